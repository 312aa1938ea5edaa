//! The login of a user that reads streams or publishes without an MQTT connection. It gets the rights of a client of the listener
//! `mqtt` whose identifier is the user name, or the identifier that the user is bound to.
//!
//! Unlike CONNECT, it needs a verified password. Otherwise a broker without logins would admit any name over HTTP.

use super::{
    authorize::{Refusal, credentials, refused_by_plugin},
    bans, table_login,
};
use crate::{
    access::{
        caller::Caller,
        identity::ClientIdentity,
        login::gate_of,
        streams::{StreamAccess, TopicCheck},
    },
    node::engine::Engine,
};
use raftmq_config::MQTT_LISTENER;
use raftmq_mqtt::{
    codec::{QoS, ReasonCode, Version},
    topic::sparkplug,
};
use raftmq_net::{
    connect_request::{ConnectRequest, Password, is_reserved},
    listener::Listener,
};
use raftmq_plugin_api::{Denial, Extensions, Gate, LoginError, LoginKind, ReadFilter, decide};
use raftmq_store::table::accounts::{Claimer, ClientIdRefusal};
use std::{
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant, UNIX_EPOCH},
};

impl From<Refusal> for LoginError {
    fn from(refusal: Refusal) -> LoginError {
        match refusal.reason {
            ReasonCode::ServerBusy | ReasonCode::ServerUnavailable => {
                LoginError::Undecided(refusal.why)
            }
            ReasonCode::Banned => LoginError::Denied(refusal.why),
            _ => LoginError::Wrong(refusal.why),
        }
    }
}

/// A user whose password was right.
pub struct HttpLogin {
    pub(crate) engine: Arc<Engine>,
    listener: Arc<Listener>,
    /// Without the password.
    request: ConnectRequest,
    identity: ClientIdentity,
}

/// The rights of a login in one stream, at one moment.
pub struct StreamRights {
    extensions: Arc<Extensions>,
    identity: ClientIdentity,
    client_id: String,
    mount_point: String,
    receivable: Option<ReadFilter>,
    check: TopicCheck,
}

impl HttpLogin {
    /// Asks the table's users, then the login plugins, then the rules for CONNECT that name a password.
    ///
    /// # Errors
    /// [`LoginError`].
    pub async fn new(
        engine: Arc<Engine>,
        user: String,
        password: Vec<u8>,
        from: IpAddr,
    ) -> Result<Self, LoginError> {
        check_serves(&engine)?;
        let (listener, peer) = (
            listener_of(&engine)?,
            SocketAddr::new(from.to_canonical(), 0),
        );
        let mut request = request_of(&engine, user, password);
        bans::check_in(&engine, &request, peer)?;
        let extensions = engine.extensions.current();
        let gate = Gate {
            requires_login: true,
            logins: extensions.logins(),
            ..gate_of(&listener, &extensions)
        };
        let admitted = match table_login::log_in(&engine, gate, &request, peer, &listener, None)
            .await?
        {
            Some(admitted) => {
                table_login::note_login(&engine, &admitted.identity).await;
                admitted
            }
            None => {
                let credentials = credentials(&request, LoginKind::Named, peer, &listener);
                let decision = decide(&extensions.authenticators, credentials).await;
                table_login::admit_other(&engine, gate, &request, peer, &listener, decision.into())
                    .map_err(without_cause)?
            }
        };
        request.password = None;
        Ok(HttpLogin {
            engine,
            listener,
            request,
            identity: admitted.identity,
        })
    }

    /// The user name, and the limit of its roles on connections; 0: none.
    pub fn user(&self) -> (&str, u32) {
        let name = self.identity.user_name.as_deref().unwrap_or_default();
        (name, self.identity.limits().map_or(0, |it| it.connections))
    }

    /// The client identifier under which the user publishes.
    pub fn client_id(&self) -> &str {
        &self.request.client_id
    }

    /// The present rights of a user whose roles let it publish over HTTP.
    pub(crate) fn caller(&self) -> Result<Caller, LoginError> {
        let (identity, _) = self.present_identity()?;
        let limits = identity.limits().filter(|_| identity.is_table_user());
        if !limits.is_some_and(|limits| limits.publishes_over_http) {
            let why = "none of its roles has publishes_over_http";
            return Err(LoginError::Denied(why.to_owned()));
        }
        let claimer = Claimer {
            client_id: self.client_id(),
            user_name: self.user().0,
            is_table_user: true,
        };
        // Rules with %c would give it the topics of the identifier's owner.
        let checked = self
            .engine
            .store
            .table()
            .read()
            .accounts()
            .check_client_id(claimer);
        if checked == Err(ClientIdRefusal::Reserved) || is_reserved(self.client_id()) {
            let why = "its name is a reserved client identifier. Bind the user to another one";
            return Err(LoginError::Denied(why.to_owned()));
        }
        Ok(Caller {
            client_id: self.client_id().into(),
            identity,
            listener: self.listener.clone(),
        })
    }

    /// The identity under the present accounts and plugins. Fails if the login has ended meanwhile.
    fn present_identity(&self) -> Result<(ClientIdentity, Arc<Extensions>), LoginError> {
        let (engine, client_id) = (&self.engine, &self.request.client_id);
        check_serves(engine)?;
        bans::check_in(engine, &self.request, self.identity.peer)?;
        let (extensions, mut identity) = (engine.extensions.current(), self.identity.clone());
        identity.follow(
            engine.store.table().read().accounts(),
            client_id,
            &self.listener,
        );
        let now = UNIX_EPOCH + Duration::from_millis(raftmq_telemetry::clock::machine_clock_ms());
        if identity.is_over(now) || identity.is_revoked(client_id, &self.listener, &extensions) {
            return Err(LoginError::Wrong(
                "it has expired, or was revoked".to_owned(),
            ));
        }
        identity.follow_server(
            client_id,
            &self.listener,
            &extensions,
            Default::default,
            Instant::now(),
        );
        Ok((identity, extensions))
    }

    /// The present rights for the messages of a stream that match `filter`, as the user writes it.
    ///
    /// # Errors
    /// [`LoginError`] if the login has ended meanwhile, or if the user may not subscribe to the stream.
    pub fn rights(&self, stream: &str, filter: Option<&str>) -> Result<StreamRights, LoginError> {
        let client_id = &self.request.client_id;
        // The access server has allowed this login nothing, so only roles and the rules of the login can.
        let (identity, extensions) = self.present_identity()?;
        let mount_point = identity.mount_point(&self.listener).to_owned();
        let topics = match filter {
            None if mount_point.is_empty() => String::new(),
            filter => [&mount_point, filter.unwrap_or("#")].concat(),
        };
        let access = StreamAccess {
            name: stream,
            topics: &topics,
            share: "",
            qos: QoS::AtMostOnce,
        };
        let denied = || LoginError::Denied("access rules do not allow $stream/<name>".to_owned());
        Ok(StreamRights {
            check: identity
                .stream_check(client_id, &extensions, access)
                .ok_or_else(denied)?,
            receivable: identity.read_filter(client_id, &extensions, &mount_point),
            client_id: client_id.clone(),
            extensions,
            identity,
            mount_point,
        })
    }
}

impl StreamRights {
    /// The topic without the user's mount point; `None` if the user may not get its messages.
    pub fn visible<'t>(&self, topic: &'t str) -> Option<&'t str> {
        let shown = topic.strip_prefix(&self.mount_point)?;
        if sparkplug::birth_of(topic)
            .is_some_and(|birth| !self.allows(&birth, TopicCheck::SubscribingAndReceiving))
        {
            return None;
        }
        self.allows(topic, self.check).then_some(shown)
    }

    fn allows(&self, topic: &str, check: TopicCheck) -> bool {
        let may_subscribe = || {
            check == TopicCheck::Receiving
                || self
                    .identity
                    .may_subscribe_to(&self.client_id, &self.extensions, topic)
        };
        self.identity.may_receive(self.receivable.as_ref(), topic) && may_subscribe()
    }
}

/// Without a lease, the table may lack a change of the accounts.
fn check_serves(engine: &Engine) -> Result<(), LoginError> {
    match engine.lease.is_held() {
        true => Ok(()),
        false => Err(LoginError::Undecided("it does not serve".to_owned())),
    }
}

/// The listener whose rules apply. Tenants that only their listeners keep apart must not meet here.
fn listener_of(engine: &Engine) -> Result<Arc<Listener>, LoginError> {
    let mut all = engine.listeners.iter().filter(|it| !it.is_internal);
    let named = all.clone().find(|it| *it.name == *MQTT_LISTENER);
    match named.or_else(|| all.clone().next()) {
        Some(one) if all.all(|it| it.settings.mount_point == one.settings.mount_point) => {
            Ok(one.clone())
        }
        _ => Err(LoginError::Denied(
            "the listeners have different mount points, so HTTP takes no logins".to_owned(),
        )),
    }
}

fn request_of(engine: &Engine, user: String, password: Vec<u8>) -> ConnectRequest {
    let table = engine.store.table().read();
    let bound = table
        .accounts()
        .login(&user)
        .map(|login| login.client_id.to_owned());
    ConnectRequest {
        version: Version::V5,
        clean_start: true,
        keep_alive_seconds: 0,
        client_id: bound
            .filter(|id| !id.is_empty())
            .unwrap_or_else(|| user.clone()),
        is_assigned: false,
        is_certified: false,
        is_local: false,
        user_name: Some(user),
        password: Some(Password(password)),
        will: None,
        will_qos: QoS::AtMostOnce,
        session_expiry_seconds: Some(0),
        receive_maximum: u16::MAX,
        maximum_packet_size: u32::MAX,
        topic_alias_maximum: 0,
        user_properties: Vec::new(),
        is_bridge: false,
        wants_response_information: false,
        wants_reason_strings: false,
        will_breaks_its_format: false,
        authentication_method: None,
        authentication_data: None,
    }
}

/// The answer does not tell whether a user exists.
fn without_cause(refusal: Refusal) -> Refusal {
    match refusal.reason {
        ReasonCode::NotAuthorized => refused_by_plugin(Denial::BadCredentials),
        _ => refusal,
    }
}
