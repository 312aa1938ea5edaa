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
use raftmq_plugin_api::{AUTHENTICATION_TIME_MAX, Denial, Grant, LoginKind, PasswordMark, secret};
use raftmq_proto::{v1, versions::WITH_LOGIN_NOTES};
use raftmq_store::table::accounts::Login;
use raftmq_telemetry::clock::steady_ms;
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
    let mut identity;
    let (mut account, accounts_version, obstacle, slow_hashes) = {
        let table = engine.store.table().read();
        let accounts = table.accounts();
        let Some((login, permissions)) = accounts.login_and_permissions(name) else {
            return Ok(None);
        };
        identity = ClientIdentity::new(request, peer, listener, Grant::default());
        let holder = identity.account_holder(&request.client_id, listener);
        let mut account = Account::new(holder, Some(login), permissions);
        let mut slow_hashes = Vec::new();
        if !(login.by_certificate && request.is_certified) {
            match check_quickly(login, identity.password.as_deref()) {
                Ok(version) => account.set_login_version(version),
                Err(slow) if slow.is_empty() => {
                    return Err(refused_by_plugin(Denial::BadCredentials));
                }
                Err(slow) => slow_hashes = slow,
            }
        }
        let obstacle = match login.client_id {
            _ if login.disabled => Some("the user is disabled"),
            "" => None,
            bound => (bound != request.client_id)
                .then_some("the user is bound to another client identifier"),
        };
        (account, accounts.version(), obstacle, slow_hashes)
    };
    if !slow_hashes.is_empty() {
        let checking = check_slowly(engine, slow_hashes, request, peer, listener, connect_stream);
        account.set_login_version(Box::pin(checking).await?);
    }
    identity.check = LoginCheck::Table;
    identity.set_account(Some(account));
    // Only a client with the right password learns the state of the account.
    match obstacle {
        Some(why) => Err(not_authorized(why)),
        None => check_prefix(Admitted {
            identity,
            accounts_version,
        })
        .map(Some),
    }
}

/// Tells the table which of two passwords a login without a claim has used. After a failure, the next login does.
pub(super) async fn note_login(engine: &Engine, identity: &ClientIdentity) {
    let login = v1::NoteLogin {
        user: identity.user_name.as_deref().unwrap_or_default().to_owned(),
        login_version: identity
            .account()
            .and_then(|account| account.login_version())
            .unwrap_or(0),
        now_ms: steady_ms(),
    };
    let is_news = engine
        .store
        .table()
        .read()
        .accounts()
        .is_worth_noting(&login);
    if is_news && engine.store.uses_protocol(WITH_LOGIN_NOTES) {
        let kind = Some(v1::op::Kind::NoteLogin(login));
        _ = tokio::time::timeout(
            AUTHENTICATION_TIME_MAX,
            engine.proposer.propose(v1::Op { kind }),
        )
        .await;
    }
}

/// Hashes, each with the login version of its password.
type SlowHashes = Vec<(String, u64)>;

/// The login version of a generated password. Otherwise the hashes that remain, the likelier one first.
fn check_quickly(login: Login<'_>, password: Option<&PasswordMark>) -> Result<u64, SlowHashes> {
    let password = password.ok_or_else(Vec::new)?;
    let old = login.old_password.filter(|old| old.until_ms > steady_ms());
    let mut hashes = [
        (login.password_hash, login.version),
        old.map_or(("", 0), |old| (&old.hash, old.login_version)),
    ];
    if old.is_some_and(|old| !old.is_new_one_used) {
        hashes.reverse();
    }
    let mut slow = Vec::new();
    for (hash, version) in hashes.into_iter().filter(|(hash, _)| !hash.is_empty()) {
        match secret::verify_mark(hash, password) {
            Some(true) => return Ok(version),
            Some(false) => {}
            None => slow.push((hash.to_owned(), version)),
        }
    }
    Err(slow)
}

/// Checks a password that a person chose, on other threads. Returns its login version.
async fn check_slowly(
    engine: &Engine,
    hashes: SlowHashes,
    request: &ConnectRequest,
    peer: SocketAddr,
    listener: &Listener,
    connect_stream: Option<ConnectStream<'_>>,
) -> Result<u64, Refusal> {
    let checker = engine.entrance.password_checker.as_ref();
    let checker = checker.ok_or_else(|| refused_by_plugin(Denial::Unavailable))?;
    let credentials = Arc::new(credentials(request, LoginKind::Named, peer, listener));
    let checking = async {
        for (hash, version) in hashes {
            if checker.check(&hash, credentials.clone()).await? {
                return Ok(version);
            }
        }
        Err(Denial::BadCredentials)
    };
    tokio::select! {
        biased;
        checked = tokio::time::timeout(AUTHENTICATION_TIME_MAX, checking) => {
            checked.unwrap_or(Err(Denial::Busy)).map_err(refused_by_plugin)
        }
        Some(()) = async { abandoned(connect_stream?).await; Some(()) } => Err(Refusal::hung_up()),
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
