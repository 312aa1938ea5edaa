//! Judges what a session already has, by the present rules: its subscriptions, its will and its messages.

use super::{
    identity::ClientIdentity,
    stream_topics::{ReaderRules, TopicsLeft},
    streams::{StreamAccess, TopicCheck},
};
use raftmq_mqtt::{
    codec::QoS,
    stream_filter::StreamFilter,
    topic::{self, SharedFilter},
};
use raftmq_plugin_api::{AccessRequest, Extensions, Receiver};
use raftmq_proto::v1;
use raftmq_store::table::{Session, Table, accounts::Request};
use std::{collections::BTreeSet, sync::Arc};

/// The QoS in the options of a subscription.
const QOS_BITS: u8 = 0b11;

/// The parts of a session whose state does not fit the rules.
#[derive(Default)]
pub(crate) struct Verdict {
    /// Subscriptions that the rules deny.
    pub denied: Vec<v1::Subscription>,
    /// Suspended subscriptions that they allow.
    pub allowed: Vec<v1::Subscription>,
    /// `None` if the will can stay as it is.
    pub is_will_allowed: Option<bool>,
}

impl Verdict {
    pub fn is_empty(&self) -> bool {
        self.denied.is_empty() && self.allowed.is_empty() && self.is_will_allowed.is_none()
    }

    pub fn denies_will(&self) -> bool {
        self.is_will_allowed == Some(false)
    }
}

/// One client under one set of rules for SUBSCRIBE and PUBLISH. Its methods take no lock, and count and log nothing.
pub(crate) struct Rights {
    client_id: Arc<str>,
    identity: ClientIdentity,
    extensions: Arc<Extensions>,
    /// The filters and share groups of the client's automatic subscriptions, which the rules do not restrict.
    automatic: Vec<(Arc<str>, String)>,
    /// The filters of its allowed subscriptions.
    granted: BTreeSet<Arc<str>>,
}

impl Rights {
    pub fn new(
        client_id: Arc<str>,
        identity: ClientIdentity,
        extensions: Arc<Extensions>,
    ) -> Rights {
        let automatic = extensions.auto_subscriptions.iter().filter_map(|wanted| {
            let text = wanted.filter_for(&client_id, identity.user_name.as_deref())?;
            let parsed = SharedFilter::parse(&text).ok()?;
            let prefix = identity.prefixed_mount_point().unwrap_or_default();
            Some((
                Arc::from([prefix, parsed.filter].concat()),
                parsed.share.unwrap_or_default().to_owned(),
            ))
        });
        let automatic: Vec<(Arc<str>, String)> = automatic.collect();
        Rights {
            granted: automatic.iter().map(|(filter, _)| filter.clone()).collect(),
            automatic,
            client_id,
            identity,
            extensions,
        }
    }

    fn allows(&self, request: AccessRequest<'_>) -> bool {
        self.identity
            .allows(&self.client_id, &self.extensions, &request)
    }

    /// Judges the active and the suspended parts of the session, and [grants](Rights::grant) the allowed subscriptions.
    pub fn judge(&mut self, table: &Table, session: &Session) -> Verdict {
        let mut verdict = Verdict::default();
        for subscription in session.subscriptions() {
            let share = subscription.share().map_or("", |share| &**share);
            if !self.judge_subscription(
                table,
                session,
                &subscription.filter,
                share,
                subscription.options,
            ) {
                verdict.denied.push(v1::Subscription {
                    filter: subscription.filter.to_string(),
                    share: share.to_owned(),
                    ..Default::default()
                });
            }
        }
        if session.will().is_some_and(|will| !self.allows_will(will)) {
            verdict.is_will_allowed = Some(false);
        }
        let Some(suspension) = table.suspension_of(&session.client_id) else {
            return verdict;
        };
        for suspended in suspension.subscriptions() {
            let filter = suspended.filter.as_str().into();
            if self.judge_subscription(
                table,
                session,
                &filter,
                &suspended.share,
                suspended.options as u8,
            ) {
                verdict.allowed.push(suspended.clone());
            }
        }
        if suspension.will().is_some_and(|will| self.allows_will(will)) {
            verdict.is_will_allowed = Some(true);
        }
        verdict
    }

    /// Whether the client may have the subscription. Grants it if so.
    fn judge_subscription(
        &mut self,
        table: &Table,
        session: &Session,
        filter: &Arc<str>,
        share: &str,
        options: u8,
    ) -> bool {
        let is_automatic = self
            .automatic
            .iter()
            .any(|(given, group)| given == filter && group == share);
        let qos = qos_of_options(options);
        let stream = StreamFilter::parse(filter).and_then(Result::ok);
        let stream = stream.filter(|_| table.streams_version() != 0);
        // The position of any other reader is only in its task, which waits for the topics to return.
        let has_position = session.is_persistent || !share.is_empty();
        let may_read = stream.map(|stream| {
            self.judge_stream(stream, share, qos)
                && !(has_position && self.has_no_topic(table, access_to(stream, share, qos)))
        });
        let is_allowed = match may_read {
            Some(is_allowed) if is_allowed || table.stream_read_by(filter).is_some() => is_allowed,
            _ => self.allows(AccessRequest::subscribe(filter, qos).in_group(share)),
        };
        if is_automatic || is_allowed {
            self.grant(filter.clone());
        }
        is_automatic || is_allowed
    }

    fn has_no_topic(&self, table: &Table, access: StreamAccess<'_>) -> bool {
        let rules = ReaderRules::new(access, &self.client_id, &self.identity, &self.extensions);
        rules.topics_left(table) == TopicsLeft::Nothing
    }

    fn allows_will(&self, will: &v1::Will) -> bool {
        will.message.as_ref().is_none_or(|will| {
            let request = AccessRequest::publish(&will.topic, qos_of(will.qos as u8), will.retain);
            self.identity
                .may_set_will(&self.client_id, &self.extensions, &request)
        })
    }

    /// Whether the client may read the stream. Grants the filter for its topics, if the rules allow that as a whole.
    pub fn judge_stream(&mut self, stream: StreamFilter<'_>, share: &str, qos: QoS) -> bool {
        let access = access_to(stream, share, qos);
        let check = access.check(&self.client_id, &self.identity, &self.extensions);
        if let (Some(TopicCheck::Receiving), Some(topics)) = (check, stream.filter) {
            self.grant(topics.into());
        }
        check.is_some()
    }

    /// Whether the client must not get a message: no subscription may bring it, or it may not be delivered.
    pub fn denies_message(&self, receiver: Receiver<'_>, name: &str) -> bool {
        let roles = self.identity.verdict_of_roles(Request::Receive(name));
        !self.covers(name) || receiver.decide(roles, name).is_denied()
    }

    /// Notes the filter of an allowed subscription.
    pub fn grant(&mut self, filter: Arc<str>) {
        self.granted.insert(filter);
    }

    /// Whether a subscription may bring the client this topic name. A rule can allow a filter without allowing each of
    /// its topics as a filter, so the granted filters count, too.
    pub fn covers(&self, name: &str) -> bool {
        self.identity
            .allows_with_any_qos(&self.client_id, &self.extensions, name)
            || self
                .granted
                .iter()
                .any(|filter| topic::matches(filter, name))
    }
}

fn access_to<'a>(stream: StreamFilter<'a>, share: &'a str, qos: QoS) -> StreamAccess<'a> {
    StreamAccess {
        name: stream.name,
        topics: stream.filter.unwrap_or_default(),
        share,
        qos,
    }
}

pub(super) fn qos_of_options(options: u8) -> QoS {
    qos_of(options & QOS_BITS)
}

fn qos_of(number: u8) -> QoS {
    QoS::from_number(number).unwrap_or(QoS::AtMostOnce)
}
