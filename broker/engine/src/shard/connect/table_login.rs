//! Applies the table's accounts to a CONNECT.
//!
//! A user of the table decides for good, before any plugin. Other clients are checked here after the plugins have admitted
//! them. The claim carries the login, so the table refuses it if the accounts have changed against it meanwhile. A change
//! after the claim is noticed before CONNACK.

use super::{
    Claimant,
    auth_exchange::ConnectStream,
    authorize::{Authorized, Refusal, abandoned, credentials, refused_by_plugin},
};
use crate::{
    account::Account,
    engine::Engine,
    shard::policy::{access::ClientIdentity, login::LoginCheck},
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::{connect_request::ConnectRequest, listener::Listener};
use raftmq_plugin_api::{AUTHENTICATION_TIME_MAX, Denial, Grant, LoginKind, secret};
use raftmq_proto::v1;
use std::{net::SocketAddr, sync::Arc};

/// A client that the accounts have admitted.
pub(super) struct Admitted {
    pub identity: ClientIdentity,
    /// The version of the accounts that decided.
    pub accounts_version: u64,
}

fn not_authorized(why: &str) -> Refusal {
    Refusal::new(ReasonCode::NotAuthorized, why)
}

/// Returns `None` if the table has no user with the client's name. A slow check ends if `connect_stream` closes.
pub(super) async fn log_in(
    engine: &Engine,
    request: &ConnectRequest,
    peer: SocketAddr,
    listener: &Listener,
    connect_stream: Option<ConnectStream<'_>>,
) -> Result<Option<Admitted>, Refusal> {
    let Some(name) = request.user_name.as_deref() else {
        return Ok(None);
    };
    let (admitted, obstacle, slow_hash) = {
        let table = engine.store.table().read();
        let accounts = table.accounts();
        let Some((login, permissions)) = accounts.login_and_permissions(name) else {
            return Ok(None);
        };
        let mut identity = ClientIdentity::new(request, peer, listener, Grant::default());
        let is_right = match &identity.password {
            _ if login.by_certificate && request.is_certified => Some(true),
            Some(password) if !login.password_hash.is_empty() => {
                secret::verify_mark(login.password_hash, password)
            }
            _ => Some(false),
        };
        if is_right == Some(false) {
            return Err(refused_by_plugin(Denial::BadCredentials));
        }
        identity.check = LoginCheck::Table;
        let holder = identity.account_holder(&request.client_id, listener);
        identity.set_account(Some(Account::new(holder, Some(login), permissions)));
        let obstacle = match login.client_id {
            _ if login.disabled => Some("the user is disabled"),
            "" => None,
            bound => (bound != request.client_id)
                .then_some("the user is bound to another client identifier"),
        };
        let admitted = Admitted {
            identity,
            accounts_version: accounts.version(),
        };
        (
            admitted,
            obstacle,
            is_right.is_none().then(|| login.password_hash.to_owned()),
        )
    };
    if let Some(hash) = slow_hash {
        Box::pin(check_slowly(
            engine,
            &hash,
            request,
            peer,
            listener,
            connect_stream,
        ))
        .await?;
    }
    // Only a client with the right password learns the state of the account.
    match obstacle {
        Some(why) => Err(not_authorized(why)),
        None => check_prefix(admitted).map(Some),
    }
}

/// Checks a password that a person chose, on other threads.
async fn check_slowly(
    engine: &Engine,
    hash: &str,
    request: &ConnectRequest,
    peer: SocketAddr,
    listener: &Listener,
    connect_stream: Option<ConnectStream<'_>>,
) -> Result<(), Refusal> {
    let checker = engine.password_checker.as_ref();
    let checker = checker.ok_or_else(|| refused_by_plugin(Denial::Unavailable))?;
    let credentials = credentials(request, LoginKind::Named, peer, listener);
    let checking = checker.check(hash, Arc::new(credentials));
    let is_right = tokio::select! {
        biased;
        checked = tokio::time::timeout(AUTHENTICATION_TIME_MAX, checking) => checked.unwrap_or(Err(Denial::Busy)),
        Some(()) = async { abandoned(connect_stream?).await; Some(()) } => return Err(Refusal::hung_up()),
    };
    match is_right.map_err(refused_by_plugin)? {
        true => Ok(()),
        false => Err(refused_by_plugin(Denial::BadCredentials)),
    }
}

/// Applies the accounts to a client that a plugin, a rule or the default has admitted.
pub(super) fn admit_other(
    engine: &Engine,
    client_id: &str,
    listener: &Listener,
    mut identity: ClientIdentity,
) -> Result<Admitted, Refusal> {
    let table = engine.store.table().read();
    let accounts = table.accounts();
    let user_name = identity.user_name.as_deref().unwrap_or_default();
    if accounts.login(user_name).is_some() {
        return Err(not_authorized(
            "a user of the cluster logs in only with its own password or certificate",
        ));
    }
    if let Some(why) = identity.check.refusal(accounts, user_name) {
        return Err(not_authorized(why));
    }
    identity.set_account(identity.find_account(accounts, client_id, listener));
    check_prefix(Admitted {
        identity,
        accounts_version: accounts.version(),
    })
}

fn check_prefix(admitted: Admitted) -> Result<Admitted, Refusal> {
    match admitted.identity.account().is_some_and(|it| it.is_unfit()) {
        true => Err(not_authorized(
            "the user name does not fit into the topic prefix of its role",
        )),
        false => Ok(admitted),
    }
}

impl Authorized {
    /// Applies the changes of the accounts since the login. Returns whether the login still holds.
    pub(super) fn follow_accounts(
        &mut self,
        engine: &Engine,
        client_id: &str,
        listener: &Listener,
    ) -> bool {
        let table = engine.store.table().read();
        let accounts = table.accounts();
        if std::mem::replace(&mut self.accounts_version, accounts.version()) != accounts.version() {
            self.identity.follow(accounts, client_id, listener);
        }
        !self.identity.is_withdrawn
    }
}

impl Claimant<'_> {
    /// Releases a won claim whose login was withdrawn before CONNACK. The client's next CONNECT gets the reason.
    pub(super) fn release_withdrawn(&mut self, client_id: &str, epoch: u64) -> Refusal {
        let why = "the account changed before the connection was complete";
        let release = v1::ReleaseSession {
            client_id: client_id.to_owned(),
            epoch,
            discard_will: true,
            expiry_seconds: None,
            reason: why.to_owned(),
            now_ms: self.clock.steady_ms(),
            broken: false,
        };
        self.disconnector().release(&client_id.into(), release);
        Refusal::try_again(why)
    }
}
