//! Foretells the first loss of a few backlogs: by the expiry of the session, or for lack of space.
//!
//! The survey chooses the sessions. [`Queues::space_of`] knows the limits of a queue, and a [`Trend`] for each limit gives
//! the time until it is reached.

use super::{
    trend::Trend,
    unread::{Unread, readers_of},
};
use raftmq_net::connect_request::is_reserved;
use raftmq_proto::v1::{LossCause, LossForecast};
use raftmq_store::{
    queues::{DropPolicy, Limit, Queue, Queues, SessionId},
    table::{Session, Table},
};
use std::collections::BTreeMap;

/// A backlog is large from this many messages on, which the alert `RaftmqQueueGrows` uses, too.
const LARGE_MESSAGES: u64 = 10_000;
/// Fewer messages are a large backlog if they take this part of the queues' memory.
const LARGE_ROOM_PARTS: u64 = 16;
/// It takes at least this many, because one firmware image counts in the queue of each device.
const LARGE_MESSAGES_MIN: u64 = 100;
/// A connected client whose oldest message is younger than this has a burst, and no backlog.
const BEHIND_MS: u64 = 10_000;

/// The backlog of one session.
#[derive(Clone, Copy)]
pub(super) struct Size {
    pub queued_messages: u64,
    pub queued_bytes: u64,
    pub unread: Unread,
}

impl Size {
    /// The streams of a connected client are left out, because the findings on streams and consumers cover them.
    pub fn of(queue: &Queue, queues: &Queues, unread: impl FnOnce() -> Unread) -> Size {
        let (fed, unread) = match queue.is_connected() {
            true => (queue.fed(), Unread::default()),
            false => (Default::default(), unread()),
        };
        Size {
            queued_messages: queues.counts_of(queue).deliveries() - fed.count as u64,
            queued_bytes: queues.bytes_of(queue) - fed.bytes,
            unread,
        }
    }

    pub fn messages(self) -> u64 {
        self.queued_messages + self.unread.certain
    }

    /// Bridges are left out, because they have findings and alerts of their own.
    pub fn is_large(self, client_id: &str, queues: &Queues) -> bool {
        let room_bytes = queues.room().map_or(u64::MAX, |room| room.bytes);
        let is_heavy = self.queued_bytes >= room_bytes / LARGE_ROOM_PARTS
            && self.queued_messages >= LARGE_MESSAGES_MIN;
        (is_heavy || self.messages() >= LARGE_MESSAGES) && !is_reserved(client_id)
    }
}

/// One way in which a session will lose messages.
struct Threat<'t> {
    in_ms: u64,
    cause: LossCause,
    refuses: bool,
    stream: &'t str,
}

type Trends = BTreeMap<(SessionId, Limit), Trend>;

/// Keeps the trends of the sessions of its latest call.
#[derive(Default)]
pub(super) struct Forecaster {
    trends: Trends,
    /// The space that only the cluster's own messages use up.
    own_space: Option<Trend>,
}

impl Forecaster {
    /// The forecasts of those clients that will lose messages, the earliest first. The largest queue must come first.
    pub fn forecast(
        &mut self,
        client_ids: &[&str],
        (queues, table): (&Queues, &Table),
        now_ms: u64,
    ) -> Vec<LossForecast> {
        let is_growing = self.note_own_growth(stored_bytes(queues), now_ms);
        let mut earlier = std::mem::take(&mut self.trends);
        let (mut forecasts, mut has_victim) = (Vec::new(), false);
        for session in client_ids
            .iter()
            .filter_map(|client_id| table.session(client_id))
        {
            let Some(queue) = queues.queue(session.id) else {
                continue;
            };
            let mut threats = self.lack_of_space(&mut earlier, (session.id, queue), queues, now_ms);
            // A disk that other programs fill costs no message until further ones arrive.
            threats.retain(|threat| {
                threat.cause != LossCause::Disk || threat.in_ms == 0 || is_growing
            });
            // Only the largest queue drops for lack of memory, even if its trend is too young to tell when.
            if self.trends.contains_key(&(session.id, Limit::Memory))
                && queue.limits().policy != DropPolicy::Refuse
                && std::mem::replace(&mut has_victim, true)
            {
                threats.retain(|threat| threat.cause != LossCause::Memory);
            }
            if !queue.is_connected() {
                threats.extend(threats_of_absence(session, (queues, table), now_ms));
            } else if !is_behind(queue, queues, now_ms) {
                continue;
            }
            let size = Size::of(queue, queues, || {
                Unread::of_session(queues, table, session.id)
            });
            let first = threats.into_iter().min_by_key(|threat| threat.in_ms);
            let first = first.filter(|_| size.messages() + size.unread.possible > 0);
            forecasts.extend(first.map(|threat| LossForecast {
                client_id: session.client_id.to_string(),
                cause: threat.cause.into(),
                in_seconds: threat.in_ms / 1_000,
                refuses: threat.refuses,
                stream: threat.stream.to_owned(),
                queued_messages: size.queued_messages,
                queued_bytes: size.queued_bytes,
                unread_messages: size.unread.certain,
                possible_messages: size.unread.possible,
                is_large: size.is_large(&session.client_id, queues),
                is_connected: queue.is_connected(),
                has_default_expiry: session.has_default_expiry(),
            }));
        }
        forecasts.sort_by_key(|forecast| forecast.in_seconds);
        forecasts
    }

    /// Whether the queues and streams have grown lately.
    fn note_own_growth(&mut self, stored_bytes: u64, now_ms: u64) -> bool {
        let free = u64::MAX - stored_bytes;
        let trend = self
            .own_space
            .get_or_insert_with(|| Trend::new(free, now_ms));
        trend.note(free, now_ms);
        trend.is_shrinking()
    }

    /// Continues the trends of a queue.
    fn lack_of_space(
        &mut self,
        earlier: &mut Trends,
        (session, queue): (SessionId, &Queue),
        queues: &Queues,
        now_ms: u64,
    ) -> Vec<Threat<'static>> {
        // No limit drops the deliveries that a reader has taken from a stream.
        if queues.counts_of(queue).deliveries() == queue.fed().count as u64 {
            return Vec::new();
        }
        let threats = queues.space_of(queue, now_ms).filter_map(|space| {
            let key = (session, space.limit);
            let known = earlier.remove(&key);
            let known = known.unwrap_or_else(|| Trend::new(space.free, now_ms));
            let trend = self.trends.entry(key).or_insert(known);
            trend.note(space.free, now_ms);
            let catches_up = queue.is_connected() && trend.is_recovering();
            Some(Threat {
                in_ms: trend.lasts_ms().filter(|_| !catches_up)?,
                cause: match space.limit {
                    Limit::Length => LossCause::Length,
                    Limit::Quota => LossCause::Quota,
                    Limit::Memory => LossCause::Memory,
                    Limit::Disk => LossCause::Disk,
                },
                refuses: queue.limits().policy == DropPolicy::Refuse,
                stream: "",
            })
        });
        threats.collect()
    }
}

fn stored_bytes(queues: &Queues) -> u64 {
    let segments = queues.segment_lists().flat_map(|list| list.segments);
    queues.message_bytes() + segments.map(|segment| segment.bytes).sum::<u64>()
}

fn is_behind(queue: &Queue, queues: &Queues, now_ms: u64) -> bool {
    let oldest_ms = queues.oldest_ms(queue);
    oldest_ms.is_some_and(|at_ms| at_ms.saturating_add(BEHIND_MS) <= now_ms)
}

/// The expiry of an offline session, and the limits of the streams that it has yet to read.
fn threats_of_absence<'t>(
    session: &Session,
    (queues, table): (&Queues, &'t Table),
    now_ms: u64,
) -> Vec<Threat<'t>> {
    let expiry = table.expires_at_ms(session).map(|at_ms| Threat {
        in_ms: at_ms.saturating_sub(now_ms),
        cause: LossCause::Expiry,
        refuses: false,
        stream: "",
    });
    let limits = readers_of(queues, session.id)
        .filter(|(stream, reader)| Unread::of_reader(table, *stream, reader).certain > 0)
        .filter_map(|((id, stream), reader)| {
            let outlook = stream.outlook(reader.position(), now_ms)?;
            Some(Threat {
                in_ms: outlook.in_ms,
                cause: LossCause::Stream,
                refuses: outlook.refuses,
                stream: &table.stream_by_id(id)?.name,
            })
        });
    expiry.into_iter().chain(limits).collect()
}
