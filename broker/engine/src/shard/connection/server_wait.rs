//! Lets a PUBLISH or SUBSCRIBE wait for the access server.
//!
//! The packet stays unread in the connection's buffer, and is handled again once the answer is kept. So it holds up no
//! other connection, keeps its place, and has left no trace if the connection ends first.

use super::PacketHandler;
use crate::{
    access::{
        questions::{Occasion, Question},
        server_access::{NO_ANSWER, Waited},
    },
    session::{
        connection::{ConnectionId, Next},
        entries::SessionKey,
    },
    shard::{
        Shard,
        deliver::Deliverer,
        publish::{Publishing, packet::NotPublished},
    },
};
use raftmq_mqtt::{
    codec::{Publish, QoS, ReasonCode, Subscribe},
    topic,
};
use raftmq_plugin_api::AccessRequest;
use raftmq_telemetry::counters::LossReason;

/// The most open questions of one SUBSCRIBE. A question takes many times the memory of its filter in the packet.
const QUESTIONS_MAX: usize = 4_096;

/// The packet that waits.
#[derive(Clone, Copy)]
enum Waiting {
    Subscribe,
    /// With its number.
    Publish(QoS, u32),
}

impl Publishing<'_> {
    /// Succeeds if the access rules can decide on the PUBLISH now. Call it before the packet identifier is registered,
    /// or a QoS 2 message would count as its own duplicate after the wait.
    #[inline(never)]
    pub(crate) fn consult_server(
        &mut self,
        key: SessionKey,
        publish: &Publish<'_>,
    ) -> Result<(), NotPublished> {
        let policy = self.policy(key);
        let Some((entry, questioner)) = policy.entry.zip(policy.questioner()) else {
            return Ok(());
        };
        let number = entry
            .connection
            .as_ref()
            .map_or(0, |connection| connection.messages_in);
        let request = AccessRequest::publish(publish.topic, publish.qos, publish.retain);
        if questioner
            .server
            .has_answer(&request, Some(number), self.deliverer.clock.now)
        {
            return Ok(());
        }
        let Some(question) = questioner.question(request, Occasion::Publish(number)) else {
            return Ok(());
        };
        // [MQTT-3.3.2-2]
        topic::validate_name(publish.topic).map_err(|_| ReasonCode::TopicNameInvalid)?;
        if questioner.server.replace_waited(None) == Some(Waited::InVain(number)) {
            let client_id = entry.client_id.clone();
            self.deliverer
                .count_loss(&client_id, Some(publish.topic), LossReason::Unchecked, 1);
            return Err(NotPublished::Dropped);
        }
        begin_wait(
            &mut self.deliverer,
            key,
            vec![question],
            Waiting::Publish(publish.qos, number),
        );
        Err(NotPublished::AwaitsServer)
    }
}

impl PacketHandler<'_> {
    /// Asks about the filters that need it. After `None`, the caller must handle the packet.
    pub(super) fn ask_server_about(
        &mut self,
        key: SessionKey,
        subscribe: &Subscribe<'_>,
    ) -> Option<Next> {
        let policy = self.publishing.policy(key);
        let questioner = policy.questioner()?;
        let has_waited = questioner.server.replace_waited(None) == Some(Waited::Subscribe);
        if !has_waited && self.requests_of(key) == 0 {
            questioner.drop_unneeded_pins(self.engine);
        }
        let filters = subscribe
            .filters
            .iter()
            .map(|wanted| (wanted.filter, wanted.options.qos));
        let mut questions = policy.open_questions(filters, self.clock.now);
        // New roles or rewrite rules can raise other questions during the wait.
        questions.retain(|question| !(has_waited && questioner.server.is_pinned(question)));
        if questions.is_empty() {
            return None;
        }
        self.charge_filters(key, questions.len());
        if questions.len() > QUESTIONS_MAX {
            let why = format!(
                "the access server is asked about at most {QUESTIONS_MAX} filters of one SUBSCRIBE"
            );
            return Some(Next::Close(ReasonCode::QuotaExceeded, why));
        }
        begin_wait(self.deliverer(), key, questions, Waiting::Subscribe);
        Some(Next::AwaitServer)
    }
}

fn begin_wait(
    deliverer: &mut Deliverer<'_>,
    key: SessionKey,
    questions: Vec<Question>,
    waiting: Waiting,
) {
    let Some(connection) = deliverer
        .sessions
        .get_mut(key)
        .and_then(|entry| entry.connection.as_deref_mut())
    else {
        return;
    };
    let Some(server) = connection.identity.server_access().cloned() else {
        return;
    };
    // As at the read barrier, nothing else resumes the connection, and a new CONNECT of the client waits a moment for it.
    connection.paused = true;
    connection.is_at_read_barrier = true;
    let id = connection.id;
    let now = deliverer.clock.now;
    deliverer.me.spawn(move |shard| async move {
        let waited = match (server.ask(&questions, now).await, waiting) {
            (Ok(()), Waiting::Publish(..)) => None,
            (Ok(()), Waiting::Subscribe) => Some(Waited::Subscribe),
            (Err(_), Waiting::Publish(QoS::AtMostOnce, number)) => Some(Waited::InVain(number)),
            (Err(_), _) => return close(&mut Shard::enter(&shard), key, id),
        };
        server.replace_waited(waited);
        if let Some(connection) = shard.lock().sessions.connection_of(key, id) {
            connection.is_at_read_barrier = false;
            connection.has_yielded = true;
            connection.unpause();
        }
    });
}

/// The packet has no acknowledgement, so the client repeats it on its next connection.
fn close(shard: &mut Shard, key: SessionKey, id: ConnectionId) {
    if shard.sessions.connection_of(key, id).is_some() {
        shard
            .disconnector()
            .close(key, ReasonCode::ServerBusy, NO_ANSWER);
    }
}
