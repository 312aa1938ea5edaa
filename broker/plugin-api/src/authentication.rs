//! The contract of login plugins. [`crate::Gate`] turns their decisions into an admission or a refusal.

use crate::{Decision, Denial, LoginKind};
use futures::future::BoxFuture;
use std::{net::SocketAddr, sync::Arc, time::Duration};

/// The identity that a client presents in CONNECT.
#[derive(Clone)]
pub struct Credentials {
    /// The client identifier.
    pub client_id: String,
    /// The user name of CONNECT or of the client's certificate.
    pub user_name: Option<String>,
    /// The password of CONNECT.
    pub password: Option<Vec<u8>>,
    /// How the client identifies itself.
    pub login_kind: LoginKind,
    /// The client's address, from the socket or from a trusted proxy.
    pub peer: SocketAddr,
    /// The name of the client's listener.
    pub listener: Arc<str>,
    /// 3, 4 or 5.
    pub protocol_version: u8,
    /// The names in the client's certificate.
    pub certificate: CertificateNames,
}

/// The names in a verified certificate. They are empty without one.
#[derive(Clone, Default)]
pub struct CertificateNames {
    /// The common name of the subject.
    pub common_name: String,
    /// The whole subject, as in RFC 4514.
    pub subject: String,
}

/// How long all authenticators together may take.
pub const AUTHENTICATION_TIME_MAX: Duration = Duration::from_secs(10);

/// A login plugin. It is called on the runtime of a shard and must not block.
pub trait Authenticator: Send + Sync {
    /// Checks a client's credentials.
    fn decide(&self, credentials: Arc<Credentials>) -> BoxFuture<'static, Decision>;

    /// A setting with which the plugin admits clients without a clear proof, in words for the operator.
    fn leniency(&self) -> Option<&'static str> {
        None
    }

    /// Whether a [`Grant`](crate::Grant) of this plugin can have rules. A node that no longer knows the login of an offline session
    /// then cannot judge the session.
    fn may_grant_rules(&self) -> bool {
        true
    }
}

/// Verifies the passwords of the table's users. It is called on the runtime of a shard and must not block.
pub trait PasswordChecker: Send + Sync {
    /// Whether the client's password is that of `hash`. A missing password and an unreadable hash give `false`.
    ///
    /// # Errors
    /// The password was not checked, as a rule because too many checks wait: [`Denial::Busy`].
    fn check(
        &self,
        hash: &str,
        credentials: Arc<Credentials>,
    ) -> BoxFuture<'static, Result<bool, Denial>>;
}

/// Calls the authenticators in order until one decides.
pub async fn decide(
    authenticators: &[Arc<dyn Authenticator>],
    credentials: Credentials,
) -> Decision {
    let credentials = Arc::new(credentials);
    let asking = async {
        let mut undecided = Decision::Pass;
        for authenticator in authenticators {
            match authenticator.decide(credentials.clone()).await {
                Decision::Pass => {}
                Decision::Unanswered if !matches!(undecided, Decision::Pass) => {}
                doubt @ (Decision::Unanswered
                | Decision::Declined(_)
                | Decision::NeedsSecret(_)) => undecided = doubt,
                decision => return decision,
            }
        }
        undecided
    };
    let decision = tokio::time::timeout(AUTHENTICATION_TIME_MAX, asking).await;
    decision.unwrap_or(Decision::Deny(Denial::Unavailable))
}

/// Why a user may not read a stream or publish over HTTP.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LoginError {
    /// The login is wrong, or no longer holds.
    Wrong(String),
    /// The rules do not allow the request.
    Denied(String),
    /// This node cannot tell at present.
    Undecided(String),
}
