//! The identity of a connected client, and the decision of the roles and the plugins' rules on one of its requests.

use super::{
    account::{Account, request_of},
    login::LoginCheck,
    login_extras::LoginExtras,
    shown_names::ShownNames,
};
use crate::node::control_topics::is_control;
use raftmq_mqtt::codec::{PayloadFormat, Publish};
use raftmq_net::{connect_request::ConnectRequest, listener::Listener};
use raftmq_plugin_api::{
    Access, AccessRequest, AccessRules, Client, Doubt, Extensions, Grant, Judgement, LoginStamp,
    PasswordMark, Principal, ReadFilter, Receiver, Ruling, ServerVerdict, Source, Undecided,
};
use raftmq_proto::v1::ClientAttributes;
use raftmq_store::table::accounts::Request;
use std::{net::SocketAddr, sync::Arc};

/// The attributes of a connected client that its permissions depend on.
#[derive(Clone)]
pub(crate) struct ClientIdentity {
    pub user_name: Option<Arc<str>>,
    /// The client's address, from the socket or from a trusted proxy.
    pub peer: SocketAddr,
    pub superuser: bool,
    listener: Arc<str>,
    pub(crate) password: Option<Box<PasswordMark>>,
    protocol_version: u8,
    pub(crate) rules: Option<Arc<AccessRules>>,
    pub(super) extras: Option<Box<LoginExtras>>,
    /// Set if one of the client's names has a token.
    pub(super) shown_names: Option<Box<ShownNames>>,
    pub(super) stamp: Option<LoginStamp>,
    /// Set if no login plugin has admitted the client, but a rule or the default.
    pub undecided_as: Option<Undecided>,
    pub check: LoginCheck,
    /// The table's accounts have changed against the login.
    pub is_withdrawn: bool,
    pub(super) account: Option<Arc<Account>>,
    /// It is here because a `Connection` has no byte left.
    pub published: Published,
}

/// The PUBLISH packets of a client since the last patrol.
#[derive(Clone, Copy, Default)]
pub(crate) struct Published {
    pub messages: u32,
    pub bytes: u32,
}

impl Published {
    #[inline(always)]
    pub fn add(&mut self, packet_bytes: usize) {
        self.messages = self.messages.wrapping_add(1);
        self.bytes = self.bytes.wrapping_add(packet_bytes as u32);
    }
}

impl ClientIdentity {
    pub fn new(
        request: &ConnectRequest,
        peer: SocketAddr,
        listener: &Listener,
        grant: Grant,
    ) -> ClientIdentity {
        let password = request.password.as_ref();
        let mut identity = ClientIdentity {
            user_name: request.user_name.as_deref().map(Into::into),
            peer,
            superuser: false,
            listener: listener.name.clone(),
            password: password.map(|password| Box::new(PasswordMark::new(&password.0))),
            protocol_version: request.version.level(),
            rules: None,
            extras: None,
            shown_names: ShownNames::of(request),
            stamp: None,
            undecided_as: None,
            check: LoginCheck::Unchecked,
            is_withdrawn: false,
            account: None,
            published: Published::default(),
        };
        identity.grant(grant, listener);
        identity
    }

    /// An offline client as the table knows it: without its password, and without the rules of its login.
    pub fn of_absent(attributes: &ClientAttributes) -> Option<ClientIdentity> {
        let user_name = Some(attributes.username.as_str()).filter(|name| !name.is_empty());
        Some(ClientIdentity {
            user_name: user_name.map(Into::into),
            peer: attributes.peer_address.parse().ok()?,
            superuser: attributes.superuser,
            listener: attributes.listener.as_str().into(),
            password: None,
            protocol_version: u8::try_from(attributes.protocol_version).ok()?,
            rules: None,
            extras: None,
            shown_names: None,
            stamp: None,
            undecided_as: None,
            check: LoginCheck::Unchecked,
            is_withdrawn: false,
            account: None,
            published: Published::default(),
        })
    }

    /// The topics that the rules for `"receive"` and the mount point leave to the client. `None` allows all.
    pub fn read_filter(
        &self,
        client_id: &str,
        extensions: &Extensions,
        mount_point: &str,
    ) -> Option<ReadFilter> {
        let rules = extensions.access.as_ref().filter(|_| !self.superuser);
        ReadFilter::of(rules, &self.who(client_id), mount_point)
    }

    /// The roles of its user, also those of its groups.
    pub fn role_names(&self) -> impl Iterator<Item = &str> {
        let account = self.account.iter();
        account.flat_map(|account| account.permissions.role_names())
    }

    /// Whether any rule or guard can deny the client a topic.
    pub fn is_restricted(&self, extensions: &Extensions) -> bool {
        self.account.is_some()
            || self.mount_point_of_login().is_some()
            || self.has_rules(extensions) && !(self.superuser && extensions.guards.is_empty())
    }

    /// The principal that access rules match against.
    pub fn who<'a>(&'a self, client_id: &'a str) -> Principal<'a> {
        Principal {
            client_id,
            user_name: self.user_name.as_deref(),
            password: self.password.as_deref(),
            ip: self.peer.ip(),
            listener: &self.listener,
            protocol_version: Some(self.protocol_version),
        }
    }

    /// The client as the decision on a topic sees it.
    #[inline]
    pub(crate) fn asking<'a>(&'a self, client_id: &'a str) -> Asking<'a> {
        Asking {
            identity: self,
            client_id,
            names_stream: false,
            assumed_answer: None,
        }
    }

    /// Whether the request is certainly allowed.
    pub(crate) fn allows(
        &self,
        client_id: &str,
        extensions: &Extensions,
        request: &AccessRequest<'_>,
    ) -> bool {
        extensions
            .topic_rules()
            .decide(&self.asking(client_id), request)
            .is_allowed()
    }

    /// Whether the client may subscribe to the filter with some QoS.
    pub(crate) fn allows_with_any_qos(
        &self,
        client_id: &str,
        extensions: &Extensions,
        filter: &str,
    ) -> bool {
        let request = Access::Subscribe(filter).into();
        extensions
            .topic_rules()
            .decide_for_any_qos(&self.asking(client_id), request)
            .is_allowed()
    }

    /// Whether the client may get a message. `filter` is its [`read_filter`](Self::read_filter).
    pub fn may_receive(&self, filter: Option<&ReadFilter>, name: &str) -> bool {
        let roles = self.verdict_of_roles(Request::Receive(name));
        Receiver::Connected(filter).decide(roles, name).is_allowed()
    }

    /// `None` leaves the request to the plugins' rules.
    #[inline]
    pub(crate) fn verdict_of_roles(&self, request: Request<'_>) -> Option<bool> {
        Account::verdict_of(self.account.as_deref(), request)
    }

    /// Whether the client may set this will.
    pub fn may_set_will(
        &self,
        client_id: &str,
        extensions: &Extensions,
        will: &AccessRequest<'_>,
    ) -> bool {
        let rules = extensions.topic_rules();
        let is_allowed = || match rules.decide(&self.asking(client_id), will) {
            Ruling::Allowed(_) => true,
            // The exemption concerns only the plugins' rules, and `$SYS` stays closed.
            Ruling::Denied(Source::Guard(_) | Source::Roles) => false,
            _ => rules.file.is_some_and(|file| file.exempts_wills) && !will.access.is_to_system(),
        };
        !is_control(will.access.topic()) && is_allowed()
    }

    pub(crate) fn has_rules(&self, extensions: &Extensions) -> bool {
        extensions.restricts_topics()
            || self.rules.is_some()
            || self.account.is_some()
            || self.server_access().is_some()
    }
}

/// A connected client in the terms of [`TopicRules::decide`].
#[derive(Clone, Copy)]
pub(crate) struct Asking<'a> {
    pub identity: &'a ClientIdentity,
    pub client_id: &'a str,
    /// Whether the request is for `$stream/<name>`, which has no mount point.
    pub names_stream: bool,
    /// Replaces the kept answers of the access server. `Some(None)` stands for a missing answer.
    pub assumed_answer: Option<Option<ServerVerdict>>,
}

impl Client for Asking<'_> {
    const IS_STORED: bool = false;

    #[inline]
    fn who(&self) -> Principal<'_> {
        self.identity.who(self.client_id)
    }

    #[inline(always)]
    fn roles(&self, access: Access<'_>) -> Option<bool> {
        match self.names_stream {
            true => self.identity.account()?.verdict_on_stream(access.topic()),
            false => self.identity.verdict_of_roles(request_of(access)),
        }
    }

    #[inline]
    fn is_superuser(&self) -> bool {
        self.identity.superuser
    }

    #[inline]
    fn login_rules(&self) -> Result<Option<&AccessRules>, Doubt> {
        Ok(self.identity.rules.as_deref())
    }

    #[inline(always)]
    fn server(&self, request: &AccessRequest<'_>) -> Option<ServerVerdict> {
        match (self.assumed_answer, self.identity.server_access()) {
            (Some(answer), _) => answer,
            (None, Some(server)) => server.cache().verdict(request),
            (None, None) => Some(ServerVerdict::Unasked),
        }
    }
}

impl Asking<'_> {
    /// The decision with its reason.
    pub fn judgement(&self, extensions: &Extensions, request: AccessRequest<'_>) -> Judgement {
        let ruling = extensions.topic_rules().decide_for_any_qos(self, request);
        let judgement = Account::explain(
            self.identity.account.as_deref(),
            extensions,
            ruling,
            request.access,
        );
        match (ruling, request.access, &extensions.access_server) {
            // A connection keeps the answers for all its filters, so this one is not among them.
            (Ruling::Unknown(Doubt::Server), Access::Subscribe(_), Some(server)) => Judgement {
                ruling: Ruling::Denied(Source::Server(ServerVerdict::Deny)),
                why: format!(
                    "the access server {} has allowed this connection no filter that covers it",
                    server.name()
                ),
                ..judgement
            },
            _ => judgement,
        }
    }
}

/// Whether the packet declares a UTF-8 payload that is not valid UTF-8 (§3.3.2.3.2).
pub(crate) fn has_invalid_utf8(publish: &Publish<'_>) -> bool {
    publish.properties.payload_format_indicator() == Some(PayloadFormat::Utf8)
        && std::str::from_utf8(publish.payload).is_err()
}
