//! Applies the roles and the plugins' rules to a client: permissions to publish, subscribe and retain, and topic rewriting.

use super::{
    Policy, login::LoginCheck, login_extras::LoginExtras, retain_limits::NotRetained,
    shown_names::ShownNames,
};
use crate::{
    account::{Account, concerns_control, request_of},
    control_topics::is_control,
};
use raftmq_mqtt::{
    codec::{PayloadFormat, Publish, QoS, ReasonCode, Version},
    topic::SharedFilter,
};
use raftmq_net::{connect_request::ConnectRequest, listener::Listener};
use raftmq_plugin_api::{
    Access, AccessRequest, AccessRules, Client, Doubt, Extensions, Grant, Judgement, LoginKind,
    LoginStamp, Logins, PasswordMark, Principal, ReadFilter, Receiver, Ruling, ServerVerdict,
    Source, TopicRules,
};
use raftmq_proto::v1::ClientAttributes;
use raftmq_store::table::accounts::Request;
use raftmq_telemetry::{counters::Metric, log_limit::LogLimit};
use std::{borrow::Cow, net::SocketAddr, sync::Arc, time::Instant};

/// Rate-limited across all shards, because a client can send any number of denied filters.
static DENIED_FILTERS: LogLimit = LogLimit::new(10);
static DENIED_MESSAGES: LogLimit = LogLimit::new(10);

/// The attributes of a connected client that its permissions depend on.
#[derive(Clone)]
pub(crate) struct ClientIdentity {
    pub user_name: Option<Arc<str>>,
    /// The client's address, from the socket or from a trusted proxy.
    pub peer: SocketAddr,
    pub superuser: bool,
    listener: Arc<str>,
    pub(in crate::shard) password: Option<Box<PasswordMark>>,
    protocol_version: u8,
    pub(super) rules: Option<Arc<AccessRules>>,
    pub(super) extras: Option<Box<LoginExtras>>,
    /// Set if one of the client's names has a token.
    pub(super) shown_names: Option<Box<ShownNames>>,
    pub(super) stamp: Option<LoginStamp>,
    /// Set if no login plugin has admitted the client, but a rule or the default. A plugin that is loaded later revokes
    /// no such login.
    pub undecided_as: Option<(LoginKind, Logins)>,
    pub check: LoginCheck,
    /// The table's accounts have changed against the login.
    pub is_withdrawn: bool,
    pub(super) account: Option<Arc<Account>>,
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
    pub(super) fn asking<'a>(&'a self, client_id: &'a str) -> Asking<'a> {
        Asking {
            identity: self,
            client_id,
            names_stream: false,
            assumed_answer: None,
        }
    }

    /// Whether the request is certainly allowed.
    pub(super) fn allows(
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
    pub(super) fn allows_with_any_qos(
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
    pub(super) fn verdict_of_roles(&self, request: Request<'_>) -> Option<bool> {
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

    fn has_rules(&self, extensions: &Extensions) -> bool {
        extensions.restricts_topics()
            || self.rules.is_some()
            || self.account.is_some()
            || self.server_access().is_some()
    }
}

/// A connected client in the terms of [`TopicRules::decide`].
#[derive(Clone, Copy)]
pub(super) struct Asking<'a> {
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
            (None, None) => Some(ServerVerdict::Ignore),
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
fn has_invalid_utf8(publish: &Publish<'_>) -> bool {
    publish.properties.payload_format_indicator() == Some(PayloadFormat::Utf8)
        && std::str::from_utf8(publish.payload).is_err()
}

/// The decision on a PUBLISH.
pub(in crate::shard) enum PublishDecision {
    Accepted,
    /// The message is delivered but not retained.
    WithoutRetaining,
    Refused(ReasonCode),
    /// The disk is too full to retain the message. The client may retry.
    NotKept,
}

impl Policy<'_> {
    /// The client identifier and the identity of a connected client.
    fn identity(&self) -> Option<(&str, &ClientIdentity)> {
        let entry = self.entry?;
        let connection = entry.connection.as_deref()?;
        Some((&entry.client_id, &connection.identity))
    }

    /// A topic name or filter with the client's mount point. An empty topic stays invalid.
    #[inline]
    fn mounted<'t>(&self, topic: &'t str) -> Cow<'t, str> {
        if !self.listeners_differ || topic.is_empty() {
            return Cow::Borrowed(topic);
        }
        let connection = self.entry.and_then(|entry| entry.connection.as_deref());
        match connection.map_or("", |it| it.identity.mount_point(&it.listener)) {
            "" => Cow::Borrowed(topic),
            mount_point => Cow::Owned([mount_point, topic].concat()),
        }
    }

    /// The topic of a PUBLISH after rewriting.
    #[inline(always)]
    pub(in crate::shard) fn rewritten_name<'t>(&self, name: &'t str) -> Cow<'t, str> {
        let name = self.mounted(name);
        let rewritten = self.extensions.rewrite.as_ref().and_then(|rules| {
            let (client_id, identity) = self.identity()?;
            rules.name(&name, client_id, identity.user_name.as_deref())
        });
        rewritten.map_or(name, Cow::Owned)
    }

    /// The filter of a SUBSCRIBE or UNSUBSCRIBE after rewriting, without `$share/<group>/`.
    pub(in crate::shard) fn rewritten_filter<'t>(&self, filter: &'t str) -> Cow<'t, str> {
        let filter = self.mounted(filter);
        let rewritten = self.extensions.rewrite.as_ref().and_then(|rules| {
            let (client_id, identity) = self.identity()?;
            rules.filter(&filter, client_id, identity.user_name.as_deref())
        });
        rewritten.map_or(filter, Cow::Owned)
    }

    /// Whether the client may subscribe to the filter with this QoS. `share` is empty without a share group.
    pub(in crate::shard) fn may_subscribe(&self, filter: &str, share: &str, qos: QoS) -> bool {
        let extensions = self.extensions;
        let Some((client_id, identity)) = self.identity() else {
            return true;
        };
        if !identity.has_rules(extensions) && !concerns_control(Request::Subscribe(filter)) {
            return true;
        }
        self.counters.add(Metric::ClientSubscribeCheckAcl, 1);
        let request = AccessRequest::subscribe(filter, qos).in_group(share);
        let allowed = identity.allows(client_id, extensions, &request);
        if !allowed {
            self.counters.add(Metric::ClientSubscribeAuthError, 1);
            if let Some(left_out) = DENIED_FILTERS.admit(Instant::now()) {
                let left_out = Some(left_out).filter(|count| *count > 0);
                let because = identity
                    .asking(client_id)
                    .judgement(extensions, request)
                    .to_string();
                tracing::info!(
                    client_id,
                    filter,
                    share = Some(share).filter(|share| !share.is_empty()),
                    because,
                    left_out,
                    "a subscription was denied: access rules do not allow all topics of its filter"
                );
            }
        }
        allowed
    }

    /// Whether the client's roles let it unsubscribe from the filter, as it writes it.
    pub(in crate::shard) fn may_unsubscribe(&self, filter: &str) -> bool {
        let account = self.identity().and_then(|(_, identity)| identity.account());
        account.is_none_or(|account| {
            let filter = SharedFilter::parse(filter).map_or(filter, |parsed| parsed.filter);
            !account.denies(Request::Unsubscribe(&self.rewritten_filter(filter)))
        })
    }

    /// Evaluates the access rules without changing any metric. Returns `None` if the client is not connected here.
    pub(in crate::shard) fn judgement(&self, request: AccessRequest<'_>) -> Option<Judgement> {
        let (client_id, identity) = self.identity()?;
        Some(
            identity
                .asking(client_id)
                .judgement(self.extensions, request),
        )
    }

    /// The rule that decides on a PUBLISH, in words.
    pub(in crate::shard) fn rule_for(&self, publish: &Publish<'_>) -> Option<String> {
        let request = AccessRequest::publish(publish.topic, publish.qos, publish.retain);
        self.judgement(request).map(|it| it.to_string())
    }

    /// Whether a PUBLISH is accepted.
    pub(in crate::shard) fn admit_publish(&self, publish: &Publish<'_>) -> PublishDecision {
        if self.engine.settings.check_payload_format && has_invalid_utf8(publish) {
            return PublishDecision::Refused(ReasonCode::PayloadFormatInvalid);
        }
        if publish.payload.len() > self.engine.settings.payload_bytes_max {
            // PUBACK cannot carry 0x95 (Packet too large), and 0x97 (Quota exceeded) would invite a retry.
            return PublishDecision::Refused(ReasonCode::ImplementationSpecificError);
        }
        if !self.may_publish(publish) {
            return PublishDecision::Refused(ReasonCode::NotAuthorized);
        }
        if !publish.retain {
            return PublishDecision::Accepted;
        }
        match self.may_client_retain(publish) {
            Ok(()) => return PublishDecision::Accepted,
            Err(NotRetained::DiskFull | NotRetained::TableFull)
                if publish.qos != QoS::AtMostOnce =>
            {
                return PublishDecision::NotKept;
            }
            Err(_) => {}
        }
        let connection = self.entry.and_then(|entry| entry.connection.as_deref());
        let has_refusal_code = connection
            .is_some_and(|connection| connection.version == Version::V5)
            && publish.qos != QoS::AtMostOnce;
        if has_refusal_code {
            return PublishDecision::Refused(ReasonCode::QuotaExceeded);
        }
        PublishDecision::WithoutRetaining
    }

    fn may_publish(&self, publish: &Publish<'_>) -> bool {
        let extensions = self.extensions;
        let Some((client_id, identity)) = self.identity() else {
            return true;
        };
        let request = AccessRequest::publish(publish.topic, publish.qos, publish.retain);
        if !identity.has_rules(extensions)
            && !request.access.is_to_system()
            && !is_control(publish.topic)
        {
            return true;
        }
        self.counters.add(Metric::ClientPublishCheckAcl, 1);
        let allowed = identity.allows(client_id, extensions, &request);
        if !allowed {
            self.counters.add(Metric::ClientPublishAuthError, 1);
            self.log_denied(client_id, publish);
        }
        allowed
    }

    #[cold]
    fn log_denied(&self, client_id: &str, publish: &Publish<'_>) {
        if let Some(left_out) = DENIED_MESSAGES.admit(Instant::now()) {
            let left_out = Some(left_out).filter(|count| *count > 0);
            tracing::info!(
                client_id,
                topic = publish.topic,
                because = self.rule_for(publish),
                left_out,
                "a PUBLISH was denied by access rules"
            );
        }
    }

    /// Whether the rules that deny this PUBLISH also require disconnecting the publisher.
    pub(in crate::shard) fn disconnects_for(&self, publish: &Publish<'_>) -> bool {
        let Some((client_id, identity)) = self.identity() else {
            return false;
        };
        let request = AccessRequest::publish(publish.topic, publish.qos, publish.retain);
        // A guard disconnects no client, and saves none from that.
        let rules = TopicRules {
            guards: &[],
            ..self.extensions.topic_rules()
        };
        match rules.decide(&identity.asking(client_id), &request) {
            Ruling::Denied(Source::Login(_)) => identity
                .rules
                .as_ref()
                .is_some_and(|rules| rules.disconnects_publishers),
            Ruling::Denied(Source::Rule(_) | Source::NoMatch) => {
                rules.file.is_some_and(|file| file.disconnects_publishers)
            }
            Ruling::Denied(Source::Server(_)) | Ruling::Unknown(_) => {
                let server = self.extensions.access_server.as_ref();
                server.is_some_and(|server| server.disconnects_publishers())
            }
            _ => false,
        }
    }
}
