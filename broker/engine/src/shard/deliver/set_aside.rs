//! Keeps a [questionable](raftmq_mqtt::questionable) message from blocking a subscriber that closes its connection on it.
//!
//! Only a message that comes back can block, so the live path checks nothing.
//!
//! | it comes back from | the end of a connection finds it | it is set aside |
//! | --- | --- | --- |
//! | a replicated queue | among the deliveries in flight | in `from_queue` |
//! | a member of a share group that has left | the same | before another member gets it |
//! | a stream, or the retained messages | as the connection's [`Suspect`] | before it is sent or fed |

use super::Deliverer;
use crate::{
    node::{stored::publication_in, strikes::Subscriber},
    session::{
        connection::{Connection, suspect::Suspect},
        entries::{SessionEntry, SessionKey},
    },
};
use raftmq_mqtt::{codec::QoS, publication::Publication, questionable};
use raftmq_net::connect_request::looks_assigned;
use raftmq_store::queues::Record;
use raftmq_telemetry::counters::LossReason;

/// Whether a subscriber gets a message.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Screened {
    Harmless,
    /// It gets the message. If its connection then ends, this pair has a strike.
    Questionable(u64),
    /// It does not, and the loss is counted.
    SetAside,
}

/// The subscriber behind a session without a name of its own, such as that of a plain `mosquitto_sub`.
#[inline(never)]
fn unnamed(entry: &SessionEntry) -> Option<Subscriber<'static>> {
    let is_unnamed = entry.cursor.is_none() && looks_assigned(&entry.client_id);
    let connection = entry.connection.as_ref().filter(|_| is_unnamed)?;
    Some(Subscriber::Unnamed(connection.identity.peer.ip()))
}

#[inline]
pub(crate) fn text_of<'p>(message: &Publication<'p>) -> Option<&'p str> {
    questionable::first_in(message.topic, message.properties)
}

impl Deliverer<'_> {
    /// Decides on a message that could come back. A loss counts for `client_id`.
    #[inline]
    pub(crate) fn screen(
        &mut self,
        subscriber: Subscriber<'_>,
        client_id: &str,
        message: &Publication<'_>,
    ) -> Screened {
        let Some(text) = text_of(message) else {
            return Screened::Harmless;
        };
        let entry = self
            .sessions
            .find(client_id)
            .and_then(|key| self.sessions.get(key));
        let subscriber = match subscriber {
            Subscriber::Client(_) => entry.and_then(unnamed).unwrap_or(subscriber),
            group => group,
        };
        let (pair, reason) = (subscriber.with(text), LossReason::SetAside);
        if !self.engine.strikes.sets_aside(pair, self.clock.steady_ms()) {
            return Screened::Questionable(pair);
        }
        self.count_loss(client_id, Some(message.topic), reason, 1);
        self.reporter()
            .notify_lost(Some(client_id), message, reason.name());
        Screened::SetAside
    }

    /// Notes that the last message to this session was questionable.
    #[cold]
    pub(crate) fn suspect(&mut self, key: SessionKey, pair: u64, qos: QoS) {
        let sent_at_ms = self.clock.steady_ms();
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let known = entry.connection.as_ref().and_then(|it| it.suspect());
        if known.is_some_and(|it| it.is_open(entry, sent_at_ms)) {
            return;
        }
        let packet_id = match qos {
            QoS::AtMostOnce => 0,
            _ => entry.session.outbound.last_packet_id(),
        };
        if let Some(connection) = &mut entry.connection {
            connection.extras().suspect = Some(Suspect {
                pair,
                packet_id,
                sent_at_ms,
            });
        }
    }

    /// Counts the strikes of a connection that its client has ended abnormally. Call it while its messages are in flight.
    pub(crate) fn count_strikes(&mut self, key: SessionKey, ended: &Connection) {
        let Some(entry) = self.sessions.get(key) else {
            return;
        };
        let at_ms = self.clock.steady_ms();
        let suspect = ended.suspect().filter(|it| it.is_open(entry, at_ms));
        let mut pairs = Vec::from_iter(suspect.map(|it| it.pair));
        if entry.session.outbound.inflight_len() > 0 {
            pairs.extend(self.pairs_in_flight(entry));
        }
        pairs.sort_unstable();
        pairs.dedup();
        for pair in pairs {
            self.records.push(&Record::Struck { pair, at_ms });
            self.records.hurry();
            self.output.wake();
        }
    }

    /// The subscribers that the first questionable delivery in flight will come back to.
    fn pairs_in_flight(&self, entry: &SessionEntry) -> Vec<u64> {
        let outbound = &entry.session.outbound;
        let Some(cursor) = &entry.cursor else {
            let of_group = outbound.unacknowledged().find_map(|sent| {
                let message = sent.message().publication();
                Some(Subscriber::Group(message.target?.group).with(text_of(&message)?))
            });
            return Vec::from_iter(of_group);
        };
        let queues = self.engine.store.queues().read();
        let text = queues.queue(cursor.claim.session).and_then(|queue| {
            outbound.numbers_in_flight().find_map(|number| {
                let delivery = queue
                    .after(number - 1)
                    .next()
                    .filter(|it| it.number == number)?;
                text_of(&publication_in(queues.message(delivery))?)
            })
        });
        let groups = entry
            .stream_readers
            .iter()
            .flat_map(|it| it.groups_with_jobs());
        let subscribers = groups
            .map(Subscriber::Group)
            .chain([Subscriber::Client(&entry.client_id)]);
        subscribers.filter_map(|it| Some(it.with(text?))).collect()
    }
}
