//! A planned end of connections: the shard stops reading, sends the answers that are due, and then closes.
//!
//! A client repeats each packet whose answer it lacks. That doubles QoS 1, and with some libraries QoS 2, too.

use super::{Disconnector, end::End};
use crate::{
    session::{
        connection::ConnectionId,
        entries::{SessionEntry, SessionKey},
    },
    shard::Shard,
};
use raftmq_mqtt::codec::ReasonCode;
use std::time::{Duration, Instant};
use tokio::time::sleep;

/// The longest wait for answers. A commit takes milliseconds, and the default `node.stop_timeout` is ten times as long.
const ANSWERS_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval of the checks, which is about one commit.
pub(crate) const POLL: Duration = Duration::from_millis(5);

/// The cause of a planned end.
pub(crate) enum Plan {
    /// The node stops. Its own `NodeDown` releases the sessions.
    Stop,
    /// A drain or a rebalance sends the client to another node.
    Redirect { server_reference: Option<String> },
}

struct Closing {
    key: SessionKey,
    id: ConnectionId,
    plan: Plan,
}

/// A node without a lease writes nothing, so its clients need not wait.
fn has_answers_due(entry: &SessionEntry) -> bool {
    entry.connection.as_deref().is_some_and(|connection| {
        !connection.is_withheld()
            && (entry.session.inbound.deferred() > 0
                || connection.requests > 0
                || connection.awaits_suback()
                || connection.awaits_records())
    })
}

impl Disconnector<'_> {
    /// Ends each connection as soon as it has its answers.
    pub(crate) fn close_when_answered(
        &mut self,
        plans: impl IntoIterator<Item = (SessionKey, Plan)>,
    ) {
        let mut waiting = Vec::new();
        for (key, plan) in plans {
            let entry = self.deliverer.sessions.get_mut(key);
            if let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) {
                connection.paused = true;
                connection.extras().is_closing = true;
                waiting.push(Closing {
                    key,
                    id: connection.id,
                    plan,
                });
            }
        }
        let deadline = self.clock.now + ANSWERS_TIMEOUT;
        self.close_answered(&mut waiting, deadline);
        if waiting.is_empty() {
            return;
        }
        self.me.spawn(|shard| async move {
            while !waiting.is_empty() {
                sleep(POLL).await;
                Shard::enter(&shard)
                    .disconnector()
                    .close_answered(&mut waiting, deadline);
            }
        });
    }

    /// Closes the connections that have their answers, and after the deadline all.
    fn close_answered(&mut self, waiting: &mut Vec<Closing>, deadline: Instant) {
        let has_time = self.clock.now < deadline;
        for closing in std::mem::take(waiting) {
            let sessions = &mut *self.deliverer.sessions;
            if sessions.connection_of(closing.key, closing.id).is_none() {
                continue;
            }
            if has_time && sessions.get(closing.key).is_some_and(has_answers_due) {
                waiting.push(closing);
                continue;
            }
            match closing.plan {
                Plan::Stop => self.drop_connection(closing.key, ReasonCode::ServerShuttingDown),
                Plan::Redirect { server_reference } => {
                    self.end_connection(closing.key, End::Redirected { server_reference });
                }
            }
        }
    }
}
