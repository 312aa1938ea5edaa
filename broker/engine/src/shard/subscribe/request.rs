//! Proposes a SUBSCRIBE to the replicated table, and answers it when every serving node has applied it (guarantee G2).
//! Publications from this node reach the subscriber as soon as the SUBSCRIBE is read (`node/router/pending`).

use super::{
    Subscriptions,
    flow::{Request, Source},
    suback,
};
use crate::{
    node::router::PendingRequest,
    session::{
        connection::{ConnectionId, Next},
        entries::SessionKey,
    },
    shard::proposals::Continuation,
};
use raftmq_mqtt::{
    codec::{ReasonCode, Subscribe, Version},
    stream_filter::OFFSET_PROPERTY,
};
use raftmq_store::{
    ProposeError,
    table::{Outcome, Subscribed},
};
use raftmq_telemetry::log_limit::LogLimit;

static TOO_LARGE: LogLimit = LogLimit::new(10);

impl Subscriptions<'_> {
    pub(crate) fn subscribe_packet(&mut self, key: SessionKey, subscribe: &Subscribe<'_>) -> Next {
        let Some(entry) = self.deliverer.sessions.get(key) else {
            return Next::More;
        };
        let Some(connection) = entry.connection.as_deref() else {
            return Next::More;
        };
        let (client_id, epoch) = (entry.client_id.clone(), entry.ownership.epoch());
        let version = connection.version;
        let identifier = subscribe.subscription_identifier;
        if version == Version::V5
            && let Some(reason) = self.not_offered(subscribe)
        {
            return Next::Close(
                reason,
                "SUBSCRIBE uses a feature that CONNACK said is not available".into(),
            );
        }
        if let Some(end) = suback::malformed(
            version,
            subscribe.filters.into_iter().map(|wanted| wanted.filter),
        ) {
            return end;
        }
        let filters = subscribe
            .filters
            .iter()
            .map(|wanted| (wanted.filter, wanted.options));
        let source = Source::Client(subscribe.packet_id);
        let mut properties = subscribe.user_properties.iter();
        let offset =
            properties.find_map(|(name, value)| (name == OFFSET_PROPERTY).then_some(value));
        let Some((request, op)) = self.begin_subscribe(key, source, filters, identifier, offset)
        else {
            return Next::More;
        };
        let is_unchanged = op.is_some() && self.is_subscribed_already(&request);
        self.request_begun(key);
        self.keep_messages(&request, subscribe.packet_id);
        if is_unchanged {
            let each = vec![Subscribed::Replaced; request.pending_subscriptions().count()];
            let connection = request.connection;
            let continuation = Continuation::Subscribe(request, PendingRequest::default());
            self.skip_commit(connection, continuation, Outcome::Subscribed { each });
            return Next::More;
        }
        let (table, pending) = (self.engine.store.table(), request.pending_subscriptions());
        let pending = self.engine.pending.begin(table, &client_id, epoch, pending);
        self.propose(op, Continuation::Subscribe(request, pending));
        Next::More
    }

    pub(crate) fn request_begun(&mut self, key: SessionKey) {
        if let Some(connection) = self
            .deliverer
            .sessions
            .get_mut(key)
            .and_then(|s| s.connection.as_deref_mut())
        {
            connection.requests += 1;
        }
    }

    /// Ends a SUBSCRIBE or UNSUBSCRIBE that the table has decided. Resumes a paused connection after its last request.
    pub(crate) fn request_ended(&mut self, key: SessionKey, id: ConnectionId) {
        self.proposals.request_ended(id);
        self.uncount_request(key, id);
    }

    /// Like `request_ended`, for a request whose command did not go with the batch of a turn.
    pub(crate) fn uncount_request(&mut self, key: SessionKey, id: ConnectionId) {
        let Some(connection) = self.deliverer.sessions.connection_of(key, id) else {
            return;
        };
        connection.requests -= 1;
        if connection.requests == 0 && connection.paused {
            connection.unpause();
        }
    }

    /// Sends SUBACK and then the retained messages, once the table has decided.
    /// [MQTT-3.8.4-1], [MQTT-3.8.4-5]
    pub(crate) fn subscribed(
        &mut self,
        mut request: Request,
        outcome: Option<Result<Outcome, ProposeError>>,
    ) {
        let each = match outcome {
            None => Vec::new(),
            Some(Ok(Outcome::Subscribed { each })) => each,
            Some(Err(ProposeError::TooLarge { bytes, limit })) => {
                if let Some(left_out) = TOO_LARGE.admit(self.clock.now) {
                    let client_id = self
                        .deliverer
                        .sessions
                        .get(request.key)
                        .map(|entry| &*entry.client_id);
                    let left_out = Some(left_out).filter(|count| *count > 0);
                    tracing::warn!(
                        client_id,
                        bytes,
                        limit,
                        left_out,
                        "refused a SUBSCRIBE that is too large to replicate: send its filters in several packets"
                    );
                }
                request.refuse(ReasonCode::QuotaExceeded);
                Vec::new()
            }
            Some(other) => {
                tracing::debug!(?other, "SUBSCRIBE was not applied");
                return self.refuse_subscribe(&request);
            }
        };
        if request.keep_granted_readers(&each) {
            return self.finish_when_placed(request, each);
        }
        self.finish_subscribe(request, &each);
    }

    /// Closes the connection with 0x89 (Server busy) when the table could not be changed, so that the client reconnects
    /// and retries.
    pub(crate) fn refuse_subscribe(&mut self, request: &Request) {
        self.count_unsettled(request);
        if self
            .deliverer
            .sessions
            .connection_of(request.key, request.connection)
            .is_some()
        {
            let why = "the cluster could not store the subscriptions";
            self.disconnector()
                .close(request.key, ReasonCode::ServerBusy, why);
        }
    }
}
