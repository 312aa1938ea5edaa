//! Decides whether to admit a CONNECT, before the claim. Checks the rules of the standard, asks the table's users
//! and the authentication plugins, and validates the will.

use super::{
    ask_server,
    auth_exchange::{self, ConnectStream},
    bans,
    table_login::{self, Admitted},
    wait_until_serving::until_closed,
    will::{
        check_will, check_will_access, clear_ignored_retain, mount_will, prefix_will, rewrite_will,
        sign_will,
    },
};
use crate::{
    access::{
        identity::ClientIdentity,
        login::{LoginCheck, certificate_names, gate_of},
    },
    node::engine::Engine,
    observe::reasons::no_such_user,
    session::connection::authentication::Authentication,
    shard::{Shard, ShardRef, policy::retain_limits::retain_available},
};
use raftmq_mqtt::codec::{ReasonCode, Version};
use raftmq_net::{
    connect_request::{self, ConnectRequest},
    engine_settings::EngineSettings,
    listener::Listener,
};
use raftmq_plugin_api::{
    CertificateNames, Credentials, Decision, Denial, Evidence, Extensions, Grant, LoginKind,
    Rejection, decide,
};
use raftmq_telemetry::counters::Metric;
use std::{borrow::Cow, net::SocketAddr, time::Duration};

/// How long a login goes on after its client has closed the connection. A client that only closed its sending side
/// still gets its CONNACK from a node that is not busy.
const CLOSED_GRACE: Duration = Duration::from_millis(100);
/// The same for a client that has sent packets after CONNECT, which are handled if the login succeeds (§3.1.4).
const CLOSED_GRACE_WITH_PACKETS: Duration = Duration::from_secs(1);

const NOT_LOCAL: &str = "without authentication, only clients of the node's own machine may connect. Add a user, or admit \
                         everybody with mqtt.allow_anonymous = true";
const BESIDE_AUTHENTICATION: &str = "and beside authentication, every client needs a login. To admit clients without \
                                     one, set mqtt.allow_anonymous = true";

/// Why a CONNECT is refused.
pub(crate) struct Refusal {
    pub reason: ReasonCode,
    pub why: String,
    /// A cause or a remedy that quotes the node's files or its servers. The client does not get it.
    pub remedy: Option<String>,
    /// The server to use instead. MQTT 5 only.
    pub server_reference: Option<String>,
    /// The connection is closed without CONNACK.
    pub is_silent: bool,
}

impl Refusal {
    pub fn new(reason: ReasonCode, why: impl Into<String>) -> Refusal {
        Refusal {
            reason,
            why: why.into(),
            remedy: None,
            server_reference: None,
            is_silent: false,
        }
    }

    /// The client closed the connection before CONNACK.
    pub fn hung_up() -> Refusal {
        Refusal {
            is_silent: true,
            ..Refusal::new(
                ReasonCode::UnspecifiedError,
                "the client closed the connection",
            )
        }
    }

    /// The reason as the log, the events and the client's history show it.
    pub fn for_operator(&self) -> Cow<'_, str> {
        match &self.remedy {
            Some(remedy) => format!("{}. {remedy}", self.why).into(),
            None => self.why.as_str().into(),
        }
    }

    /// Whether the client closed the connection itself.
    pub fn is_hung_up(&self) -> bool {
        self.is_silent && self.reason == ReasonCode::UnspecifiedError
    }

    /// The cluster or this node cannot serve now. No CONNACK is sent, because many clients exit after a refusal but
    /// reconnect after a closed connection.
    pub fn try_again(why: impl Into<String>) -> Refusal {
        Refusal {
            is_silent: true,
            ..Refusal::new(ReasonCode::ServerUnavailable, why)
        }
    }

    /// The node is draining, and the client speaks MQTT 5.
    pub fn use_another_server(server_reference: String) -> Refusal {
        Refusal {
            server_reference: Some(server_reference),
            ..Refusal::new(ReasonCode::UseAnotherServer, "this node is draining")
        }
    }
}

/// An admitted client.
pub(crate) struct Authorized {
    /// The identity that access rules apply to.
    pub identity: ClientIdentity,
    /// The version of the accounts that `identity` reflects.
    pub accounts_version: u64,
    /// The state of enhanced authentication, if the client used it, and the final data for CONNACK.
    pub authentication: Option<(Box<Authentication>, Proof)>,
}

/// The server's final data in an enhanced authentication.
pub(crate) struct Proof {
    pub method: &'static str,
    pub data: Vec<u8>,
}

/// Admits or refuses a client. A user name proved by enhanced authentication replaces the one in `request`.
pub(crate) async fn authorize(
    shard: &ShardRef,
    request: &mut ConnectRequest,
    peer: SocketAddr,
    connect_stream: ConnectStream<'_>,
) -> Result<Authorized, Refusal> {
    let listener = connect_stream.listener;
    let stream = connect_stream.stream;
    mount_will(request, &listener.settings);
    clear_ignored_retain(shard, request);
    check(shard, request, &listener.settings)?;
    check_reserved(request, listener.is_internal)?;
    bans::check(shard, request, peer)?;
    if listener.is_internal {
        let mut identity = ClientIdentity::new(request, peer, listener, own_client());
        identity.check = LoginCheck::Internal;
        return Ok(Authorized {
            identity,
            accounts_version: 0,
            authentication: None,
        });
    }
    let engine = shard.lock().engine.clone();
    let extensions = Shard::enter(shard).extensions.get().clone();
    let rest = connect_stream.rest;
    let connect_stream = ConnectStream {
        stream,
        listener,
        rest,
    };
    let (admitted, authentication) = match request.authentication_method.take() {
        None => (
            log_in(shard, &engine, &extensions, request, peer, connect_stream).await?,
            None,
        ),
        Some(name) => {
            let outcome =
                auth_exchange::authenticate(shard, request, &name, connect_stream).await?;
            request.user_name = Some(outcome.proven.user_name);
            let (method, data) = (outcome.method, outcome.proven.data);
            let authentication = Box::new(Authentication::new(method));
            let proof = Proof { method, data };
            let gate = gate_of(listener, &extensions);
            let evidence = Evidence::OfMethod(outcome.proven.grant);
            let admitted =
                table_login::admit_other(&engine, gate, request, peer, listener, evidence)?;
            (admitted, Some((authentication, proof)))
        }
    };
    if !listener.client_ids.fits_user(request) {
        let why = "it has proved another user name than it sent (user_name_as_client_id)";
        return Err(Refusal::new(ReasonCode::NotAuthorized, why));
    }
    let Admitted {
        mut identity,
        accounts_version,
    } = admitted;
    prefix_will(request, &identity, &listener.settings)?;
    rewrite_will(shard, request);
    let now = shard.lock().clock.now;
    identity.follow_server(
        &request.client_id,
        listener,
        &extensions,
        || certificate_names(stream),
        now,
    );
    let connect_stream = ConnectStream {
        stream,
        listener,
        rest,
    };
    let asking = ask_server::about_will(shard, &extensions, request, &identity);
    ask_server::unless_abandoned(connect_stream, asking).await?;
    check_will_access(shard, request, &identity)?;
    sign_will(request, &identity, &listener.settings);
    Ok(Authorized {
        identity,
        accounts_version,
        authentication,
    })
}

/// A login without enhanced authentication.
async fn log_in(
    shard: &ShardRef,
    engine: &Engine,
    extensions: &Extensions,
    request: &ConnectRequest,
    peer: SocketAddr,
    connect_stream: ConnectStream<'_>,
) -> Result<Admitted, Refusal> {
    let ConnectStream {
        stream,
        listener,
        rest,
    } = connect_stream;
    let connect_stream = ConnectStream {
        stream,
        listener,
        rest,
    };
    let gate = gate_of(listener, extensions);
    if let Some(user) =
        table_login::log_in(engine, gate, request, peer, listener, Some(connect_stream)).await?
    {
        return Ok(user);
    }
    let connect_stream = ConnectStream {
        stream,
        listener,
        rest,
    };
    let kind = table_login::kind_of(request);
    let password = request.password.as_ref().map(|password| &password.0[..]);
    let decision = match gate.asks_plugins(kind, password) {
        true => ask_plugins(extensions, request, peer, connect_stream).await?,
        false => Decision::Pass,
    };
    let admitted = table_login::admit_other(engine, gate, request, peer, listener, decision.into());
    if admitted.is_err() && kind == LoginKind::Anonymous {
        shard
            .lock()
            .counters
            .add(Metric::ClientAuthAnonymousError, 1);
    }
    admitted
}

/// [MQTT-3.1.3-5], [MQTT-3.1.4-2], 3.1.1 [MQTT-3.1.3-8], 3.1.1 [MQTT-3.1.3-9]
fn check(
    shard: &ShardRef,
    request: &ConnectRequest,
    settings: &EngineSettings,
) -> Result<(), Refusal> {
    let shard = shard.lock();
    if shard.stopping {
        return Err(Refusal::try_again("this node is shutting down"));
    }
    if settings.is_closed {
        return Err(Refusal::try_again(
            "this node keeps all clients out (mqtt.closed)",
        ));
    }
    if request.is_assigned && request.version != Version::V5 && !request.clean_start {
        let why = "an empty client identifier needs a clean session: 3.1.1 [MQTT-3.1.3-8]";
        return Err(Refusal::new(ReasonCode::ClientIdentifierNotValid, why));
    }
    if request.version == Version::V3 && !is_client_id_of_3_1(request, settings) {
        let why = "a client identifier of MQTT 3.1 has 1 to mqtt.max_client_id_3_1 characters";
        return Err(Refusal::new(ReasonCode::ClientIdentifierNotValid, why));
    }
    if settings.refuses_keep_alive(request) {
        // These versions have no return code for it.
        let why = "its keep alive is above mqtt.max_keep_alive (mqtt.refuse_long_keep_alive)";
        return Err(Refusal::new(ReasonCode::ClientIdentifierNotValid, why));
    }
    shard.counters.add(Metric::ClientAuthenticate, 1);
    let may_retain = retain_available(&shard.engine, shard.extensions.get());
    check_will(request, settings, may_retain)
}

/// Only internal clients may use reserved identifiers. Another client with such an identifier would get their messages.
fn check_reserved(request: &ConnectRequest, is_internal: bool) -> Result<(), Refusal> {
    match connect_request::is_reserved(&request.client_id) == is_internal {
        true => Ok(()),
        false => Err(Refusal::new(
            ReasonCode::ClientIdentifierNotValid,
            "client identifiers that begin with $bridge: are reserved for the broker",
        )),
    }
}

/// The operator configures internal clients, so access rules do not apply to them.
fn own_client() -> Grant {
    Grant {
        superuser: true,
        ..Grant::default()
    }
}

async fn ask_plugins(
    extensions: &Extensions,
    request: &ConnectRequest,
    peer: SocketAddr,
    connect_stream: ConnectStream<'_>,
) -> Result<Decision, Refusal> {
    let credentials = Credentials {
        certificate: certificate_names(connect_stream.stream),
        ..credentials(
            request,
            table_login::kind_of(request),
            peer,
            connect_stream.listener,
        )
    };
    // Dropping the decision gives up the client's place among those that wait for a plugin.
    tokio::select! {
        biased;
        decision = decide(&extensions.authenticators, credentials) => Ok(decision),
        () = Box::pin(abandoned(connect_stream)) => Err(Refusal::hung_up()),
    }
}

/// Returns when the client has closed the connection, and its login is no longer worth waiting for.
pub(super) async fn abandoned(connect_stream: ConnectStream<'_>) {
    until_closed(connect_stream.stream, connect_stream.rest).await;
    let grace = match connect_stream.rest.is_empty() {
        true => CLOSED_GRACE,
        false => CLOSED_GRACE_WITH_PACKETS,
    };
    tokio::time::sleep(grace).await;
}

pub(super) fn credentials(
    request: &ConnectRequest,
    login_kind: LoginKind,
    peer: SocketAddr,
    listener: &Listener,
) -> Credentials {
    Credentials {
        listener: listener.name.clone(),
        client_id: request.client_id.clone(),
        user_name: request.user_name.clone(),
        password: request.password.as_ref().map(|password| password.0.clone()),
        login_kind,
        peer,
        protocol_version: request.version.level(),
        certificate: CertificateNames::default(),
    }
}

pub(super) fn refused_by_plugin(denial: Denial) -> Refusal {
    match denial {
        Denial::BadCredentials => Refusal::new(
            ReasonCode::BadUserNameOrPassword,
            "the user name or the password is wrong",
        ),
        Denial::NotAuthorized => Refusal::new(
            ReasonCode::NotAuthorized,
            "a plugin does not authorize the client",
        ),
        Denial::ByStatus { status, is_known } => {
            let told = if is_known {
                Denial::NotAuthorized
            } else {
                Denial::BadCredentials
            };
            Refusal {
                remedy: Some(format!(
                    "The login server of rmqtt-auth-http has answered with status {status}. If the login is right, \
                     check the url, the method and the headers of http_auth_req"
                )),
                ..refused_by_plugin(told)
            }
        }
        Denial::Busy => Refusal::new(
            ReasonCode::ServerBusy,
            "too many clients wait for their authentication",
        ),
        Denial::Unavailable => Refusal::new(
            ReasonCode::ServerUnavailable,
            "the authentication service does not answer",
        ),
    }
}

/// MQTT 3.1 §3.1 requires 1 to 23 characters, so the broker assigns no identifier. The maximum is a setting, because
/// few clients respect it.
fn is_client_id_of_3_1(request: &ConnectRequest, settings: &EngineSettings) -> bool {
    let characters = request.client_id.chars().count();
    !request.is_assigned && characters <= settings.client_id_chars_max_3_1
}

pub(super) fn refusal_of(rejection: Rejection, request: &ConnectRequest) -> Refusal {
    let why = match (rejection, request.user_name.as_deref().unwrap_or_default()) {
        (Rejection::ByPlugin(denial), _) => return refused_by_plugin(denial),
        (Rejection::ByRules, _) => return refused_by_plugin(Denial::NotAuthorized),
        (Rejection::Anonymous, _) => {
            "clients without a user name may not connect (mqtt.allow_anonymous)"
        }
        (Rejection::NotLocal, _) => NOT_LOCAL,
        (Rejection::BesideAuthentication, "") => {
            &format!("the client has no user name, {BESIDE_AUTHENTICATION}")
        }
        (Rejection::BesideAuthentication, name) => {
            &format!("{}, {BESIDE_AUTHENTICATION}", no_such_user(name))
        }
        (Rejection::UnknownUser, _) => "no authentication plugin knows the user",
        (Rejection::NameOfClusterUser, _) => {
            "a user of the cluster logs in only with its own password or certificate"
        }
        (Rejection::RemovedUser, _) => "the user has been removed",
        (Rejection::DisabledUser, _) => "the user is disabled",
        (Rejection::BoundElsewhere, _) => "the user is bound to another client identifier",
        (Rejection::Unverified, "") => {
            "the client has no user name, and every client needs a login"
        }
        (Rejection::Unverified, name) => {
            &format!("{}, and every client needs a login", no_such_user(name))
        }
    };
    Refusal::new(ReasonCode::NotAuthorized, why)
}
