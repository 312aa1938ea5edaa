//! Identifies the caller of a request by its bearer token (RFC 6750 §2.1): a configured one, or one of the table.
//! While there is no token, only callers on this machine are admitted.

use std::hint::black_box;
use std::net::IpAddr;

use raftmq_accounts::Author;
use raftmq_api_types::Code;
use raftmq_plugin_api::secret::token_hash;
use raftmq_proto::v1::TokenScope;

use super::access::Access;
use crate::api::Api;
use crate::error::ApiError;
use crate::replicated::TokenKnowledge;

/// The audit trail's names for callers without a token of the table.
pub(crate) const RESERVED_NAMES: [&str; 3] = [CONFIGURED, CONFIGURED_READ_ONLY, NO_TOKEN];
const CONFIGURED: &str = "http.bearer_token";
const CONFIGURED_READ_ONLY: &str = "http.read_only_token";
const NO_TOKEN: &str = "(no token)";

const SCHEME: &[u8] = b"Bearer ";

const NOT_LOCAL: &str = "This node has no token, so its API serves only its own machine. Set http.bearer_token \
    (RAFTMQ_HTTP_BEARER_TOKEN) on every node, and send that token. Or give everybody who reaches this port full access: \
    http.allow_without_token = true (RAFTMQ_HTTP_ALLOW_WITHOUT_TOKEN=true).";

/// The facts about a request that decide while there is no token.
#[derive(Clone, Copy)]
pub(super) struct Sender {
    pub address: IpAddr,
    /// Whether the request has begun on this machine.
    pub is_local: bool,
    /// Whether it asks for Prometheus' metrics or for a health check.
    pub is_monitoring: bool,
}

/// The admitted sender of a request.
#[derive(Clone)]
pub(crate) struct Caller {
    pub(super) access: Access,
    pub(crate) author: Author,
    has_token: bool,
    /// The value of `Authorization`.
    header: Option<Vec<u8>>,
    sender: Sender,
}

/// Why a sender is not admitted.
pub(super) enum Rejection {
    /// The token is missing or unknown, so the request counts as a guess.
    Wrong(ApiError),
    /// This node cannot tell whether the sender may use the API.
    Undecided(ApiError),
    /// The API has no token, so no guess can admit the sender.
    Closed(ApiError),
}

impl From<Rejection> for ApiError {
    fn from(rejection: Rejection) -> ApiError {
        let (Rejection::Wrong(error) | Rejection::Undecided(error) | Rejection::Closed(error)) =
            rejection;
        error
    }
}

impl Caller {
    pub(super) fn identify(
        api: &Api,
        header: Option<&[u8]>,
        sender: Sender,
    ) -> Result<Caller, Rejection> {
        let (config, given) = (api.config(), header.and_then(token_in));
        let caller = |access, name: &str, has_token| Caller {
            access,
            author: Author {
                by: name.to_owned(),
                from: sender.address.to_canonical().to_string(),
            },
            has_token,
            header: header.map(<[u8]>::to_vec),
            sender,
        };
        let is = |token: &Option<String>| {
            let both = given.zip(token.as_deref());
            both.is_some_and(|(given, token)| same(given, token.as_bytes()))
        };
        let is_configured = config.http_bearer_token.is_some();
        if is(&config.http_bearer_token) {
            return Ok(caller(Access::Full, CONFIGURED, true));
        }
        if is_configured && is(&config.http_read_only_token) {
            return Ok(caller(Access::ReadOnly, CONFIGURED_READ_ONLY, true));
        }
        // In this order: if the node had its lease, the accounts show every change that returned before.
        let knowledge = api.replicated().token_knowledge();
        let accounts = api.replicated().accounts();
        let text = given.and_then(|given| std::str::from_utf8(given).ok());
        let token = text.and_then(|text| accounts.token_by_hash(&token_hash(text)));
        let has_tokens = accounts.tokens().next().is_some()
            || matches!(knowledge, TokenKnowledge::Outdated { had_tokens: true });
        match (token, knowledge == TokenKnowledge::Current) {
            (Some(token), true) => Ok(caller(access_of(token.scope()), &token.name, true)),
            (Some(_), false) => Err(Rejection::Undecided(undecided(api))),
            // After a restart, the node's copy may still lack the token.
            (None, false) if has_tokens && given.is_some() => Err(Rejection::Wrong(undecided(api))),
            (None, _) if has_tokens || is_configured => Err(Rejection::Wrong(unauthorized(header))),
            // The node can already ask its peers, but may not have reached the first token in the log.
            (None, _)
                if is_new_on_the_network(api, knowledge) && api.knows_its_cluster().is_ok() =>
            {
                Err(Rejection::Undecided(undecided(api)))
            }
            // Behind a local proxy, each stranger would be local. The metrics stay open for the alert.
            (None, _)
                if !sender.is_monitoring
                    && let Some(why) = api.replicated().lost_token() =>
            {
                Err(Rejection::Closed(ApiError::new(Code::Forbidden, why)))
            }
            (None, _) if sender.is_local || config.allows_without_token => {
                Ok(caller(Access::Full, NO_TOKEN, false))
            }
            (None, _) if sender.is_monitoring => Ok(caller(Access::ReadOnly, NO_TOKEN, false)),
            // The cluster that this node will join may have the token.
            (None, _) if given.is_some() && knowledge == TokenKnowledge::Absent => {
                Err(Rejection::Undecided(undecided(api)))
            }
            (None, _) => Err(Rejection::Closed(ApiError::new(Code::NotLocal, NOT_LOCAL))),
        }
    }

    /// Checks again, because a token can be revoked, and the API closed, while a request lasts.
    pub(crate) fn confirm(&self, api: &Api) -> Result<(), ApiError> {
        Caller::identify(api, self.header.as_deref(), self.sender)?;
        Ok(())
    }

    /// A node that has not joined yet cannot know whether its cluster has tokens. A change would outlast the joining.
    pub(super) fn may_change_the_node(&self, api: &Api) -> Result<(), ApiError> {
        match !self.has_token && is_new_on_the_network(api, api.replicated().token_knowledge()) {
            true => Err(undecided(api)),
            false => Ok(()),
        }
    }

    /// Even in an API that is open to all, only a caller on this machine may change accounts or see their hashes.
    pub(crate) fn may_manage_accounts(&self) -> Result<(), ApiError> {
        self.may_manage("accounts and tokens")
    }

    /// The same for connectors, which send messages and the node's files to any server.
    pub(crate) fn may_manage_connectors(&self) -> Result<(), ApiError> {
        self.may_manage("connectors")
    }

    /// Whether the caller has a token, or is on this machine.
    pub(crate) fn is_trusted(&self) -> bool {
        self.has_token || self.sender.is_local
    }

    fn may_manage(&self, subject: &str) -> Result<(), ApiError> {
        if self.is_trusted() {
            return Ok(());
        }
        let message = format!(
            "Another machine needs a token for {subject}, and for backups that hold them. Set http.bearer_token on \
             every node, or ask on the node's own machine."
        );
        Err(ApiError::new(Code::Forbidden, message))
    }
}

/// Whether requests need a token, as far as this node knows.
pub(super) fn is_token_needed(api: &Api) -> bool {
    let view = api.replicated();
    api.config().http_bearer_token.is_some()
        || view.accounts().tokens().next().is_some()
        || view.token_knowledge() == TokenKnowledge::Outdated { had_tokens: true }
}

fn is_new_on_the_network(api: &Api, knowledge: TokenKnowledge) -> bool {
    knowledge == TokenKnowledge::Absent && !api.config().listens_on_loopback
}

/// A scope of a later version gets the rights that change nothing.
fn access_of(scope: TokenScope) -> Access {
    match scope {
        TokenScope::Full => Access::Full,
        TokenScope::Accounts => Access::Accounts,
        TokenScope::ReadOnly | TokenScope::Unspecified => Access::ReadOnly,
    }
}

fn undecided(api: &Api) -> ApiError {
    let health = api.replicated().health();
    let reason = (!health.state.takes_clients()).then(|| health.to_string());
    let reason = reason.as_deref().unwrap_or("it has had no lease");
    let message = format!(
        "This node cannot know the cluster's tokens now: {reason}. Ask another node, or use http.bearer_token, \
         which needs no majority."
    );
    ApiError::new(Code::NotReady, message)
}

/// The messages use the setting's name in the node's configuration.
fn unauthorized(header: Option<&[u8]>) -> ApiError {
    let message = match header.map(token_in) {
        None => {
            "A token is needed: send the header 'Authorization: Bearer TOKEN' with the value of http.bearer_token, or \
             with a token of the cluster."
        }
        Some(None) => "The header has another form than 'Authorization: Bearer TOKEN'.",
        Some(Some(_)) => {
            "The token was refused: it is not the value of http.bearer_token or http.read_only_token on this node, \
             and the cluster has no such token."
        }
    };
    ApiError::new(Code::Unauthorized, message)
}

/// The token in `Bearer <token>`. The scheme is case-insensitive (RFC 9110 §11.1).
fn token_in(header: &[u8]) -> Option<&[u8]> {
    let (scheme, token) = header.split_at_checked(SCHEME.len())?;
    scheme.eq_ignore_ascii_case(SCHEME).then_some(token)
}

/// Compares in a time that depends on the length of `given` only, so that a token cannot be found
/// out byte by byte.
fn same(given: &[u8], token: &[u8]) -> bool {
    let mut difference = given.len() ^ token.len();
    for (i, byte) in given.iter().enumerate() {
        let other = token.get(i % token.len().max(1)).copied().unwrap_or(0);
        difference |= usize::from(black_box(byte ^ other));
    }
    black_box(difference) == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_whether_the_token_is_missing_or_wrong() {
        let cases: [(Option<&[u8]>, &str); 3] = [
            (None, "A token is needed"),
            (Some(b"Bearer wrong"), "The token was refused"),
            (Some(b"Basic x"), "another form"),
        ];
        for (given, expected) in cases {
            let told = format!("{:?}", unauthorized(given));
            assert!(told.contains(expected), "{told}");
        }
    }

    #[test]
    fn only_the_exact_token_grants_access() {
        let cases: [(Option<&[u8]>, bool); 10] = [
            (None, false),
            (Some(b"Bearer secret"), true),
            (Some(b"bearer secret"), true),
            (Some(b"Bearer SECRET"), false),
            (Some(b"Bearer secret "), false),
            (Some(b"Bearer  secret"), false),
            (Some(b"Bearer secretsecret"), false),
            (Some(b"Bearer secre"), false),
            (Some(b"Bearer "), false),
            (Some(b"Basic secret"), false),
        ];
        for (given, expected) in cases {
            let grants = given
                .and_then(token_in)
                .is_some_and(|given| same(given, b"secret"));
            assert_eq!(grants, expected, "{given:?}");
        }
    }
}
