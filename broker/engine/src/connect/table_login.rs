//! Applies the table's accounts to a CONNECT.
//!
//! The password of a user of the table is checked here, and no plugin is asked. The gate then decides, as on all other
//! clients. The claim carries the login, so the table refuses it if the accounts have changed against it meanwhile. A change
//! after the claim is noticed before CONNACK.

use super::{
    Claimant,
    auth_exchange::ConnectStream,
    authorize::{Authorized, Refusal, abandoned, credentials, refusal_of, refused_by_plugin},
    unconfirmed_rule::confirmation_of,
};
use crate::{
    access::{
        account::Account,
        identity::ClientIdentity,
        login::{LoginCheck, door_with},
    },
    node::engine::Engine,
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::{connect_request::ConnectRequest, listener::Listener};
use raftmq_plugin_api::{
    AUTHENTICATION_TIME_MAX, Basis, ClusterUser, Denial, Door, Evidence, Gate, Grant, LoginKind,
    PasswordMark, secret,
};
use raftmq_proto::v1;
use raftmq_store::table::accounts::{Accounts, Login};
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
    gate: Gate<'_>,
    request: &ConnectRequest,
    peer: SocketAddr,
    listener: &Listener,
    connect_stream: Option<ConnectStream<'_>>,
) -> Result<Option<Admitted>, Refusal> {
    let Some(name) = request.user_name.as_deref() else {
        return Ok(None);
    };
    let mut identity;
    let (mut account, accounts_version, gate, basis, checked) = {
        let table = engine.store.table().read();
        let accounts = table.accounts();
        let Some((login, permissions)) = accounts.login_and_permissions(name) else {
            return Ok(None);
        };
        identity = ClientIdentity::new(request, peer, listener, Grant::default());
        let holder = identity.account_holder(&request.client_id, listener);
        let account = Account::new(holder, Some(login), permissions);
        let (basis, checked) = match login.by_certificate && request.is_certified {
            true => (Basis::Certificate, Ok(login.version)),
            false => (
                Basis::Secret,
                check_quickly(login, identity.password.as_deref()),
            ),
        };
        (
            account,
            accounts.version(),
            with_accounts(gate, accounts, request),
            basis,
            checked,
        )
    };
    let login_version = match checked {
        Ok(version) => Some(version),
        Err(slow) if slow.is_empty() => None,
        Err(slow) => {
            Box::pin(check_slowly(
                engine,
                slow,
                request,
                peer,
                listener,
                connect_stream,
            ))
            .await?
        }
    };
    let evidence = Evidence::OfAccount(login_version.map(|_| basis));
    gate.admit(
        &identity.who(&request.client_id),
        kind_of(request),
        evidence,
    )
    .map_err(|rejection| refusal_of(rejection, request))?;
    if let Some(version) = login_version {
        account.set_login_version(version);
    }
    identity.check = LoginCheck::Table;
    identity.set_account(Some(account));
    check_prefix(Admitted {
        identity,
        accounts_version,
    })
    .map(Some)
}

pub(super) fn kind_of(request: &ConnectRequest) -> LoginKind {
    LoginKind::new(request.is_certified, request.user_name.as_deref())
}

/// Adds the facts of the accounts, the state of the client's user name, and whether the client is local.
fn with_accounts<'g>(gate: Gate<'g>, accounts: &Accounts, request: &ConnectRequest) -> Gate<'g> {
    let name = request.user_name.as_deref().unwrap_or_default();
    let user = match accounts.login(name) {
        Some(login) if login.disabled => ClusterUser::Disabled,
        Some(login) if login.client_id.is_empty() || login.client_id == request.client_id => {
            ClusterUser::Active
        }
        Some(_) => ClusterUser::BoundElsewhere,
        None if !name.is_empty() && accounts.was_removed(name) => ClusterUser::Removed,
        None => ClusterUser::Absent,
    };
    Gate {
        user,
        door: Door {
            is_local: request.is_local,
            ..door_with(gate.door, accounts)
        },
        requires_login: gate.requires_login || accounts.policy().requires_login,
        ..gate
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
    if is_news {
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

/// Checks a password that a person chose, on other threads. Returns its login version, or `None` if it is wrong.
async fn check_slowly(
    engine: &Engine,
    hashes: SlowHashes,
    request: &ConnectRequest,
    peer: SocketAddr,
    listener: &Listener,
    connect_stream: Option<ConnectStream<'_>>,
) -> Result<Option<u64>, Refusal> {
    let checker = engine.entrance.password_checker.as_ref();
    let checker = checker.ok_or_else(|| refused_by_plugin(Denial::Unavailable))?;
    let credentials = Arc::new(credentials(request, LoginKind::Named, peer, listener));
    let checking = async {
        for (hash, version) in hashes {
            if checker.check(&hash, credentials.clone()).await? {
                return Ok(Some(version));
            }
        }
        Ok(None)
    };
    tokio::select! {
        biased;
        checked = tokio::time::timeout(AUTHENTICATION_TIME_MAX, checking) => {
            checked.unwrap_or(Err(Denial::Busy)).map_err(refused_by_plugin)
        }
        Some(()) = async { abandoned(connect_stream?).await; Some(()) } => Err(Refusal::hung_up()),
    }
}

/// Lets the gate decide on a client that the login plugins or enhanced authentication have checked.
pub(super) fn admit_other(
    engine: &Engine,
    gate: Gate<'_>,
    request: &ConnectRequest,
    peer: SocketAddr,
    listener: &Listener,
    evidence: Evidence,
) -> Result<Admitted, Refusal> {
    let client_id = &request.client_id;
    let kind = kind_of(request);
    let is_of_method = matches!(evidence, Evidence::OfMethod(_));
    let mut identity = ClientIdentity::new(request, peer, listener, Grant::default());
    let table = engine.store.table().read();
    let accounts = table.accounts();
    let gate = with_accounts(gate, accounts, request);
    let who = identity.who(client_id);
    let admission = gate.admit(&who, kind, evidence).map_err(|rejection| {
        let mut refusal = refusal_of(rejection, request);
        if let Some(rule) = gate.unconfirmed_rule(&who, kind, rejection) {
            refusal.remedy = Some(confirmation_of(rule));
        }
        refusal
    })?;
    identity.admit(admission, listener);
    if is_of_method {
        identity.check = LoginCheck::ProvedName;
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
            asked_expiry_seconds: 0,
        };
        self.disconnector().release(&client_id.into(), release);
        Refusal::try_again(why)
    }
}
