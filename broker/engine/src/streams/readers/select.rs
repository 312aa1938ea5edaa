//! Turns stored messages into deliveries: filter, access rules, expiry and user properties.

use super::{Feeder, denied::Denials, task::Task};
use crate::{
    node::{stored::log_damaged, strikes::Subscriber},
    observe::denials::Denied,
    session::{output::turn_budget::PACKET_COST, stream_readers::Skipping},
    shard::deliver::{Deliverer, set_aside::Screened},
};
use raftmq_mqtt::{
    codec::{PACKET_SIZE_MAX, Version},
    publication::{FrameSeries, Publication},
    session::Delivery,
    stream_filter::{BridgeStamp, Stamps},
    topic,
};
use raftmq_store::{
    Batch,
    queues::Record,
    streams::{Salts, StreamRecord},
};
use raftmq_telemetry::counters::{LossReason, Metric};

/// The most that a PUBLISH has beyond the frame of its message: packet identifier, subscription identifier and lengths.
const PACKET_OVERHEAD_BYTES: usize = 32;

/// A reader's way through a stream.
pub(super) struct Position {
    /// The sequence number to read next.
    pub next: u64,
    /// The sequence number at which the reader stops.
    pub end: u64,
    /// The dropped messages that the next delivery must tell of.
    pub gap: u64,
    /// Whether other members have jobs between this one's.
    pub is_sparse: bool,
}

impl Position {
    pub fn at(next: u64) -> Position {
        Position {
            next,
            end: u64::MAX,
            gap: 0,
            is_sparse: false,
        }
    }
}

/// The verdict of a reader's filter and rights on a topic.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Topic {
    Allowed,
    Denied,
    /// Its filter does not match.
    Other,
}

/// A message with its sequence number and the options of its delivery.
pub(super) struct Selected<'m> {
    pub sequence: u64,
    pub publication: Publication<'m>,
    pub delivery: Delivery<'m>,
    pub screened: Screened,
    /// Whether it tells of dropped messages.
    pub tells_gap: bool,
}

impl Feeder<'_> {
    /// Passes the messages that the client must get to `take`, until that returns `false`. Returns whether the position
    /// has moved past the whole batch. `bridged_from` has the origin and the salts of the ids, if the client is a bridge.
    pub(super) fn select(
        &mut self,
        task: &Task,
        batch: &Batch,
        at: &mut Position,
        bridged_from: Option<&(String, Salts)>,
        mut take: impl FnMut(&mut Deliverer<'_>, Selected<'_>) -> bool,
    ) -> Option<bool> {
        let (key, source, granted) = (
            task.client.key,
            &*task.source,
            self.reader_of(task)?.granted,
        );
        self.reader_of(task)?.is_denied = false;
        let (booked_in, skipping) = self.reader_of(task).map(|it| (it.booked_in, it.skipping))?;
        let booked = Vec::from_iter(self.reader_of(task)?.jobs.booked().cloned());
        let (options, deliverer) = (granted.options, &mut self.deliverer);
        let access = source.access(granted);
        let entry = deliverer.sessions.get(key)?;
        // The review of the session suspends a denied subscription.
        let Some(check) = access.check_for(entry, deliverer.extensions) else {
            return Some(false);
        };
        // A persistent session may return with MQTT 5.
        let has_properties =
            task.client.is_persistent || entry.connection.as_ref()?.version == Version::V5;
        let gap = batch.gap.min(at.end - at.next);
        if gap > 0
            && let Some(stream) = booked_in
        {
            let dropped = booked
                .iter()
                .map(|jobs| jobs.numbers.start.max(at.next)..jobs.numbers.end.min(at.next + gap));
            for numbers in dropped.filter(|numbers| !numbers.is_empty()) {
                deliverer
                    .records
                    .push(&Record::Stream(StreamRecord::Missed {
                        stream,
                        reader: source.key(task.client.claim.session),
                        first: numbers.start,
                        last: numbers.end - 1,
                    }));
            }
        }
        let mut booked = booked.iter().peekable();
        (at.next, at.gap) = (at.next + gap, at.gap + gap);
        let (mut frames, mut stamps) = (FrameSeries::default(), Stamps::default());
        let (now_ms, end, mut last) = (deliverer.clock.steady_ms(), at.end, ("", Topic::Other));
        let subscriber = source
            .group()
            .map_or(Subscriber::Client(&task.client.id), Subscriber::Group);
        let mut denials = Denials::new(task, access);
        for stored in batch.entries.iter().take_while(|it| it.sequence < end) {
            at.next = stored.sequence + 1;
            while booked
                .next_if(|jobs| jobs.numbers.end <= stored.sequence)
                .is_some()
            {}
            let attempt = match booked.peek() {
                Some(jobs) if jobs.numbers.contains(&stored.sequence) => jobs.attempt,
                _ if booked_in.is_some() => continue,
                _ => 1,
            };
            deliverer
                .output
                .turn
                .charge(PACKET_COST + stored.frame.len());
            let Ok((message, _)) = frames.parse(&stored.frame).inspect_err(log_damaged) else {
                continue;
            };
            if last.0 != message.topic {
                let entry = deliverer.sessions.get(key)?;
                let is_wanted =
                    source.topics.is_empty() || topic::matches(&source.topics, message.topic);
                let kind = match is_wanted {
                    false => Topic::Other,
                    true if access.allows(check, entry, deliverer.extensions, message.topic)
                        && !entry.is_denied_birth(deliverer.engine, message.topic) =>
                    {
                        Topic::Allowed
                    }
                    true => Topic::Denied,
                };
                last = (message.topic, kind);
            }
            // [MQTT-3.8.3-3]
            if last.1 == Topic::Other || (options.no_local && *message.publisher == *task.client.id)
            {
                continue;
            }
            if last.1 == Topic::Denied && denials.must_wait(deliverer, message.topic)? {
                self.reader_of(task)?.is_denied = true;
                at.next = stored.sequence;
                return Some(false);
            }
            if last.1 == Topic::Denied && skipping != Skipping::Allowed {
                at.next = stored.sequence;
                self.reader_of(task)?.skipping = Skipping::Needed;
                return None;
            }
            if last.1 == Topic::Denied {
                let (entry, denied) = (deliverer.sessions.get(key)?, Denied::of_reader(&message));
                deliverer
                    .reports
                    .count_denied(entry, denied, deliverer.counters, deliverer.clock);
                continue;
            }
            // [MQTT-3.3.2-5]
            if (message.expiry).is_some_and(|it| it.remaining_seconds(now_ms).is_none()) {
                deliverer.counters.add(Metric::MessagesSkipped, 1);
                continue;
            }
            let screened = deliverer.screen(subscriber, &task.client.id, &message);
            if screened == Screened::SetAside {
                continue;
            }
            let publication = Publication {
                properties: match bridged_from {
                    Some((origin, salts)) => {
                        let stamp = BridgeStamp {
                            origin,
                            sequence: stored.sequence,
                            salt: salts.of(stored.sequence, stored.written_ms),
                            at_ms: stored.at_ms,
                            user: &stored.user,
                            gap: at.gap,
                        };
                        stamps.add_for_bridge(&message, stamp)
                    }
                    None if has_properties => stamps.add_to(
                        message.properties,
                        stored.sequence,
                        stored.at_ms,
                        at.gap,
                        attempt,
                    ),
                    None => &[],
                },
                target: None,
                ..message
            };
            if publication.frame_len() + PACKET_OVERHEAD_BYTES > PACKET_SIZE_MAX as usize {
                deliverer.count_loss(
                    &task.client.id,
                    Some(message.topic),
                    LossReason::TooLarge,
                    1,
                );
                continue;
            }
            let selected = Selected {
                sequence: stored.sequence,
                screened,
                tells_gap: at.gap > 0,
                publication,
                delivery: Delivery {
                    // With QoS 0, the reader of a bridge would run on during an outage.
                    qos: bridged_from.map_or(options.qos.min(message.qos), |_| options.qos),
                    retain: message.retain && options.retain_as_published,
                    subscription_ids: granted.id.as_slice(),
                },
            };
            if !take(deliverer, selected) {
                at.next = stored.sequence;
                return Some(false);
            }
            at.gap = 0;
        }
        Some(true)
    }
}
