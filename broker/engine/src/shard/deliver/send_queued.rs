//! Sends a session's waiting messages when the client connects, the in-flight window opens, or the socket becomes
//! writable.

use super::{Deliverer, fan_out::count_dropped};
use crate::{
    node::metrics::counters,
    observe::{denials::Denied, plugins::DequeuedNotice, tail::drop_name},
    session::entries::SessionKey,
};
use raftmq_mqtt::{
    publication::{Origin, Stored},
    session::{DropReason, Pumped},
};

/// The messages that left one queue, collected so that they are counted and reported once.
#[derive(Default)]
pub(crate) struct Dequeued {
    /// Indexed by `Origin`.
    sent: [u32; Origin::ALL.len()],
    /// Indexed by `DropReason`.
    dropped: [u32; DropReason::ALL.len()],
    /// `None` if no plugin asks for them.
    notices: Option<Vec<DequeuedNotice>>,
    /// The number of messages that the client may not receive, and the last of them.
    withheld: Option<Box<(u64, Stored)>>,
}

impl Dequeued {
    pub fn has_notices(&self) -> bool {
        self.notices.is_some()
    }

    pub fn count_sent(&mut self, origin: Origin) {
        self.sent[origin as usize] += 1;
    }

    #[cold]
    pub fn withhold(&mut self, message: &Stored) {
        let count = self.withheld.as_ref().map_or(0, |it| it.0);
        self.withheld = Some(Box::new((count + 1, message.clone())));
    }

    pub fn add(&mut self, pumped: Pumped<'_>) {
        let (packet_id, waiting, dropped) = match pumped {
            Pumped::Sent(packet_id, waiting) => {
                self.count_sent(waiting.message().origin());
                (packet_id, waiting, None)
            }
            Pumped::Dropped(reason, waiting) | Pumped::Forgone(reason, _, waiting) => {
                self.dropped[reason as usize] += 1;
                (0, waiting, Some(drop_name(reason)))
            }
        };
        if let Some(notices) = &mut self.notices {
            notices.push(DequeuedNotice {
                waiting: waiting.clone(),
                packet_id,
                dropped,
            });
        }
    }
}

impl Deliverer<'_> {
    /// Sends queued messages, then retained messages, as far as the in-flight window and the out-buffer allow.
    pub(crate) fn send_pending(&mut self, key: SessionKey) {
        let Some(entry) = self.sessions.get(key).filter(|it| it.has_pending()) else {
            return;
        };
        let reads_streams = entry.stream_readers.is_some();
        match self.has_room_for(0) {
            true => self.send_all_pending(key),
            false => self.send_little(key),
        }
        if reads_streams {
            self.serve_stream_readers(key);
        }
    }

    pub(super) fn send_all_pending(&mut self, key: SessionKey) {
        if self.sessions.get(key).is_some_and(|it| it.cursor.is_some()) {
            self.send_from_queue(key);
        }
        self.send_queued(key);
        self.continue_replay(key);
        let entry = self.sessions.get_mut(key);
        let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) else {
            return;
        };
        self.memory.spend(connection.out.len());
        if !connection.out.is_empty() && !std::mem::replace(&mut connection.dirty, true) {
            self.output.add(key);
        }
    }

    /// Sends from the queue in this shard's memory. That of a persistent session holds only QoS 0 messages.
    fn send_queued(&mut self, key: SessionKey) {
        let mut dequeued = self.begin_dequeuing();
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let outbound = &mut entry.session.outbound;
        let must_wait = entry
            .cursor
            .as_ref()
            .is_some_and(|cursor| cursor.has_qos_0());
        let Some(connection) = entry
            .connection
            .as_deref_mut()
            .filter(|_| outbound.queue_len() > 0 && !must_wait)
        else {
            return;
        };
        outbound.pump(
            &mut connection.wire(),
            self.clock.steady_ms(),
            self.fanout,
            |pumped| dequeued.add(pumped),
        );
        self.end_dequeuing(key, dequeued);
    }

    pub(crate) fn begin_dequeuing(&mut self) -> Dequeued {
        Dequeued {
            notices: self.reporter().wants_dequeued().then(Vec::new),
            ..Dequeued::default()
        }
    }

    pub(crate) fn end_dequeuing(&mut self, key: SessionKey, dequeued: Dequeued) {
        for (origin, count) in Origin::ALL.into_iter().zip(dequeued.sent) {
            if count > 0 {
                self.counters.add(counters::delivered(origin), count.into());
                if let Some(connection) = self
                    .sessions
                    .get_mut(key)
                    .and_then(|it| it.connection.as_mut())
                {
                    connection.count_sent(count);
                }
            }
        }
        if let Some(withheld) = dequeued.withheld
            && let Some(entry) = self.sessions.get(key)
        {
            let (count, last) = (withheld.0, withheld.1.publication());
            let denied = Denied {
                count,
                ..Denied::of_subscriber(&last)
            };
            self.reports
                .count_denied(entry, denied, self.counters, self.clock);
        }
        for (reason, count) in DropReason::ALL.into_iter().zip(dequeued.dropped) {
            if count > 0 {
                count_dropped(self.counters, reason, count.into());
                self.reporter().count_lost(key, None, reason, count.into());
                self.reporter()
                    .report_drops(key, None, reason, count.into());
            }
        }
        if let Some(notices) = dequeued.notices {
            self.reporter().notify_dequeued(key, notices);
        }
        self.output.wake();
    }
}
