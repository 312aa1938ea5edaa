//! Turns stored messages into deliveries: filter, access rules, expiry and user properties.

use super::{Feeder, task::Task};
use crate::{
    queues::log_damaged,
    shard::{deliver::Deliverer, policy::streams::StreamAccess},
};
use raftmq_mqtt::{
    codec::{PACKET_SIZE_MAX, Version},
    publication::{FrameSeries, Publication},
    session::Delivery,
    stream_filter::Stamps,
    topic,
};
use raftmq_proto::versions::WITH_MISSED_JOBS;
use raftmq_store::{Batch, queues::Record, streams::StreamRecord};
use raftmq_telemetry::counters::LossReason;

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
}

impl Position {
    pub fn at(next: u64) -> Position {
        Position {
            next,
            end: u64::MAX,
            gap: 0,
        }
    }
}

/// A message with its sequence number and the options of its delivery.
pub(super) struct Selected<'m> {
    pub sequence: u64,
    pub publication: Publication<'m>,
    pub delivery: Delivery<'m>,
}

impl Feeder<'_> {
    /// Passes the messages that the client must get to `take`, until that returns `false`. Returns whether the position
    /// has moved past the whole batch.
    pub(super) fn select(
        &mut self,
        task: &Task,
        batch: &Batch,
        at: &mut Position,
        mut take: impl FnMut(&mut Deliverer<'_>, Selected<'_>) -> bool,
    ) -> Option<bool> {
        let (key, source, granted) = (
            task.client.key,
            &*task.source,
            self.reader_of(task)?.granted,
        );
        let leased_in = self.reader_of(task)?.leased_in;
        let (options, deliverer) = (granted.options, &mut self.deliverer);
        let access = StreamAccess {
            name: &source.name,
            topics: &source.topics,
            share: &source.share,
            qos: options.qos,
        };
        let entry = deliverer.sessions.get(key)?;
        // The review of the session removes a denied subscription.
        let Some(check) = access.check_for(entry, deliverer.extensions) else {
            return Some(false);
        };
        // A persistent session may return with MQTT 5.
        let has_properties =
            task.client.is_persistent || entry.connection.as_ref()?.version == Version::V5;
        let gap = batch.gap.min(at.end - at.next);
        if let Some(stream) = leased_in.filter(|_| gap > 0)
            && deliverer.engine.store.table().read().protocol_in_use() >= WITH_MISSED_JOBS
        {
            deliverer
                .records
                .push(&Record::Stream(StreamRecord::Missed {
                    stream,
                    reader: source.key(task.client.claim.session),
                    first: at.next,
                    last: at.next + gap - 1,
                }));
        }
        (at.next, at.gap) = (at.next + gap, at.gap + gap);
        let (mut frames, mut stamps) = (FrameSeries::default(), Stamps::default());
        let (now_ms, end, mut last) = (deliverer.clock.unix_ms(), at.end, ("", false));
        for stored in batch.entries.iter().take_while(|it| it.sequence < end) {
            at.next = stored.sequence + 1;
            let Ok((message, _)) = frames.parse(&stored.frame).inspect_err(log_damaged) else {
                continue;
            };
            if last.0 != message.topic {
                let entry = deliverer.sessions.get(key)?;
                let is_wanted = (source.topics.is_empty()
                    || topic::matches(&source.topics, message.topic))
                    && access.allows(check, entry, deliverer.extensions, message.topic);
                last = (message.topic, is_wanted);
            }
            // [MQTT-3.3.2-5], [MQTT-3.8.3-3]
            let has_expired =
                (message.expiry).is_some_and(|it| it.remaining_seconds(now_ms).is_none());
            let is_own = options.no_local && *message.publisher == *task.client.id;
            if !last.1 || has_expired || is_own {
                continue;
            }
            let publication = Publication {
                properties: match has_properties {
                    true => {
                        stamps.add_to(message.properties, stored.sequence, stored.at_ms, at.gap)
                    }
                    false => &[],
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
                publication,
                delivery: Delivery {
                    qos: options.qos.min(message.qos),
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
