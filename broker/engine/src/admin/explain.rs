//! Queries for the dry run of a publication: the round-robin counter of share groups, access rules, and the state of
//! the receiving sessions.

use super::Inspector;
use crate::access::{
    account::{Account, request_of},
    streams::StreamAccess,
};
use futures::future::BoxFuture;
use raftmq_mqtt::{
    codec::QoS,
    stream_filter::StreamFilter,
    topic::{self, SharedFilter},
};
use raftmq_plugin_api::{Access, AccessRequest, Judgement};
use raftmq_store::table::accounts::Request;
use std::sync::Arc;

/// A client identifier, and the client's filters that match the message, with their `$share/<group>/`.
pub type Receiver = (Arc<str>, Vec<Arc<str>>);

/// The current state of a session that would receive the message.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ReceiverState {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Whether the client is connected.
    pub connected: bool,
    /// Whether the client reads more slowly than its messages arrive.
    pub slow: bool,
    /// Deliveries in flight.
    pub inflight: usize,
    /// The limit for deliveries in flight.
    pub inflight_max: u16,
    /// Queued messages.
    pub queue: usize,
    /// Whether the client may not receive the topic.
    pub withheld: bool,
    /// The current access decision for the first denied filter, or for the first filter if none is denied. A role
    /// that denies the delivery comes first. `None` if the client is not connected, and its roles do not decide.
    pub subscribe: Option<(Arc<str>, Judgement)>,
}

impl Inspector<'_> {
    /// The current state of these sessions. The counts omit the replicated queue of an offline session.
    pub fn receiver_states(&self, clients: Vec<Receiver>, topic: &str) -> Vec<ReceiverState> {
        let receiver_states = clients
            .into_iter()
            .map(|(client_id, filters)| self.reception(client_id, &filters, topic));
        receiver_states.collect()
    }

    /// The topic name after rewriting, for a PUBLISH of this client. Returns `None` if the client is not connected
    /// here.
    pub fn published_name(&self, client_id: &str, name: &str) -> Option<String> {
        let key = self.sessions.find(client_id)?;
        self.sessions.get(key)?.connection.as_ref()?;
        Some(self.policy(key).rewritten_name(name).into_owned())
    }

    /// The current access decision for a PUBLISH of this client. Returns `None` if the client is not connected here.
    pub fn publish_decision(&self, client_id: &str, topic: &str) -> Option<Judgement> {
        let key = self.sessions.find(client_id)?;
        self.policy(key).judgement(Access::Publish(topic).into())
    }

    /// Like `publish_decision`, but asks the access server if that has a say.
    pub fn ask_about_publish(
        &self,
        client_id: &str,
        topic: &str,
    ) -> Option<BoxFuture<'static, Judgement>> {
        match self.policy(self.sessions.find(client_id)?).dry_run(topic) {
            Some(asking) => Some(asking),
            None => Some(Box::pin(std::future::ready(
                self.publish_decision(client_id, topic)?,
            ))),
        }
    }

    /// Whether the access rules make a reader of a stream skip a topic. `None` if the client is not connected here.
    pub fn withholds(&self, client_id: &str, stream: &str, topic: &str) -> Option<bool> {
        let entry = self.sessions.of_client(client_id)?;
        entry.connection.as_ref()?;
        let table = self.engine.store.table().read();
        let subscriptions: Vec<_> = table.subscriptions_of(client_id).cloned().collect();
        drop(table);
        let mut verdicts = subscriptions.iter().filter_map(|subscription| {
            let parsed = StreamFilter::parse(&subscription.filter)?.ok()?;
            let is_wanted = parsed
                .filter
                .is_none_or(|filter| topic::matches(filter, topic));
            let access = (parsed.name == stream && is_wanted).then_some(StreamAccess {
                name: stream,
                topics: parsed.filter.unwrap_or_default(),
                share: subscription.share().map_or("", |share| share),
                qos: QoS::from_number(subscription.options & 0b11)?,
            })?;
            let check = access.check_for(entry, self.extensions)?;
            Some(access.allows(check, entry, self.extensions, topic))
        });
        Some(!verdicts.any(|is_allowed| is_allowed) || entry.is_denied_birth(self.engine, topic))
    }

    /// The round-robin counter that share groups would use for the next publication on this topic.
    pub fn round_robin_counter(&mut self, topic: &str) -> usize {
        self.routes.next_turn(topic)
    }

    fn account_of(&self, client_id: &str) -> Option<Account> {
        let table = self.engine.store.table().read();
        Account::of_session(self.engine, &table, table.session(client_id)?)
    }

    fn subscribe_decision(
        &self,
        client_id: &str,
        account: Option<&Account>,
        filters: &[Arc<str>],
    ) -> Option<(Arc<str>, Judgement)> {
        let key = self.sessions.find(client_id);
        let judged = filters.iter().filter_map(|filter| {
            let parsed = SharedFilter::parse(filter).ok()?;
            let request = AccessRequest::from(Access::Subscribe(parsed.filter));
            let request = request.in_group(parsed.share.unwrap_or_default());
            let of_connection = key.and_then(|key| self.policy(key).judgement(request));
            let judgement = of_connection
                .or_else(|| Account::judgement(account, request_of(request.access)))?;
            Some((filter.clone(), judgement))
        });
        let judged: Vec<_> = judged.collect();
        let denied = judged.iter().find(|(_, judgement)| judgement.denies());
        denied.or(judged.first()).cloned()
    }

    fn reception(&self, client_id: Arc<str>, filters: &[Arc<str>], topic: &str) -> ReceiverState {
        let account = self.account_of(&client_id);
        let withholding =
            Account::judgement(account.as_ref(), Request::Receive(topic)).filter(Judgement::denies);
        let is_withheld_by_roles = withholding.is_some();
        let withholding = filters.first().cloned().zip(withholding);
        let subscribe =
            withholding.or_else(|| self.subscribe_decision(&client_id, account.as_ref(), filters));
        let inflight_max = self.engine.settings.max_inflight;
        let key = self.sessions.find(&client_id);
        let Some(entry) = key.and_then(|key| self.sessions.get(key)) else {
            return ReceiverState {
                client_id,
                inflight_max,
                withheld: is_withheld_by_roles,
                subscribe,
                ..ReceiverState::default()
            };
        };
        let (inflight, queue) = (entry.session.outbound.inflight_len(), entry.queue_len());
        let withheld = is_withheld_by_roles || !entry.may_read(topic);
        let connection = entry.connection.as_deref();
        let window = connection.map(|connection| connection.window.max());
        ReceiverState {
            client_id,
            connected: connection.is_some(),
            slow: connection.is_some_and(|connection| connection.is_congested()),
            inflight,
            inflight_max: window.unwrap_or(inflight_max),
            queue,
            withheld,
            subscribe,
        }
    }
}
