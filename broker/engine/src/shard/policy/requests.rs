//! Applies topic rewriting and the access rules to a client's PUBLISH and SUBSCRIBE.

use super::{Policy, retain_limits::NotRetained};
use crate::{
    access::{
        account::concerns_control,
        identity::{ClientIdentity, has_invalid_utf8},
    },
    node::control_topics::is_control,
};
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode, Version},
    topic::SharedFilter,
};
use raftmq_plugin_api::{AccessRequest, Judgement, Ruling, Source, TopicRules};
use raftmq_store::table::accounts::Request;
use raftmq_telemetry::{counters::Metric, log_limit::LogLimit};
use std::{borrow::Cow, time::Instant};

/// Rate-limited across all shards, because a client can send any number of denied filters.
static DENIED_FILTERS: LogLimit = LogLimit::new(10);

static DENIED_MESSAGES: LogLimit = LogLimit::new(10);

/// The decision on a PUBLISH.
pub(crate) enum PublishDecision {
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
        let subject = self.subject()?;
        Some((subject.client_id, subject.identity))
    }

    /// A topic name or filter with the client's mount point. An empty topic stays invalid.
    #[inline]
    fn mounted<'t>(&self, topic: &'t str) -> Cow<'t, str> {
        if !self.listeners_differ || topic.is_empty() {
            return Cow::Borrowed(topic);
        }
        let subject = self.subject();
        match subject.map_or("", |subject| subject.identity.mount_point(subject.listener)) {
            "" => Cow::Borrowed(topic),
            mount_point => Cow::Owned([mount_point, topic].concat()),
        }
    }

    /// The topic of a PUBLISH after rewriting.
    #[inline(always)]
    pub(crate) fn rewritten_name<'t>(&self, name: &'t str) -> Cow<'t, str> {
        let name = self.mounted(name);
        let rewritten = self.extensions.rewrite.as_ref().and_then(|rules| {
            let (client_id, identity) = self.identity()?;
            rules.name(&name, client_id, identity.user_name.as_deref())
        });
        rewritten.map_or(name, Cow::Owned)
    }

    /// The filter of a SUBSCRIBE or UNSUBSCRIBE after rewriting, without `$share/<group>/`.
    pub(crate) fn rewritten_filter<'t>(&self, filter: &'t str) -> Cow<'t, str> {
        let filter = self.mounted(filter);
        let rewritten = self.extensions.rewrite.as_ref().and_then(|rules| {
            let (client_id, identity) = self.identity()?;
            rules.filter(&filter, client_id, identity.user_name.as_deref())
        });
        rewritten.map_or(filter, Cow::Owned)
    }

    /// Whether the client may subscribe to the filter with this QoS. `share` is empty without a share group.
    pub(crate) fn may_subscribe(&self, filter: &str, share: &str, qos: QoS) -> bool {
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
    pub(crate) fn may_unsubscribe(&self, filter: &str) -> bool {
        let account = self.identity().and_then(|(_, identity)| identity.account());
        account.is_none_or(|account| {
            let filter = SharedFilter::parse(filter).map_or(filter, |parsed| parsed.filter);
            !account.denies(Request::Unsubscribe(&self.rewritten_filter(filter)))
        })
    }

    /// Evaluates the access rules without changing any metric. Returns `None` if the client is not connected here.
    pub(crate) fn judgement(&self, request: AccessRequest<'_>) -> Option<Judgement> {
        let (client_id, identity) = self.identity()?;
        Some(
            identity
                .asking(client_id)
                .judgement(self.extensions, request),
        )
    }

    /// The rule that decides on a PUBLISH, in words.
    pub(crate) fn rule_for(&self, publish: &Publish<'_>) -> Option<String> {
        let request = AccessRequest::publish(publish.topic, publish.qos, publish.retain);
        self.judgement(request).map(|it| it.to_string())
    }

    /// Whether a PUBLISH is accepted.
    pub(crate) fn admit_publish(&self, publish: &Publish<'_>) -> PublishDecision {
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
    pub(crate) fn disconnects_for(&self, publish: &Publish<'_>) -> bool {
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
            Ruling::Denied(Source::Login(_) | Source::GrantsOfLogin) => identity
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
