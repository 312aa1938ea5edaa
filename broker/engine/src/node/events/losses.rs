//! Tracks the clients that lose the most messages, for the doctor and the log.
//!
//! Shards add their drops once a second. The Misra-Gries algorithm bounds the number of counters: when all are in use,
//! a new client decreases every count. So the heavy hitters are always included, and no count is too high. Each reason
//! has its own counters and lines, so a frequent harmless loss cannot hide a grave one.

use parking_lot::Mutex;
use raftmq_plugin_api::token_name;
use raftmq_telemetry::counters::{Gravity, LossReason};
use rustc_hash::{FxHashMap, FxHasher};
use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    hash::{Hash, Hasher},
    sync::Arc,
    time::{Duration, Instant},
};

/// Maximum number of clients tracked at once for each reason.
const PLACES: usize = 256;
/// Length of a counting window. A count covers the current and the previous window.
const SPAN: Duration = Duration::from_secs(5 * 60);
/// Within this time, the log names at most [`LINES_MAX`] clients for each reason, and each of them once.
const LINE_INTERVAL: Duration = Duration::from_secs(60);
/// The interval for discards that are part of ordinary operation, and would otherwise fill the log.
const ROUTINE_LINE_INTERVAL: Duration = Duration::from_secs(3_600);
const LINES_MAX: usize = 10;
/// Longer client identifiers are cut, because they can have 64 KiB.
const CLIENT_ID_BYTES_MAX: usize = 256;

/// Messages that one client lost for one reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loss {
    /// Empty if the client is not known.
    pub client_id: Arc<str>,
    pub reason: LossReason,
    pub messages: u64,
}

/// Maximum number of (client, reason) pairs per second and shard. Further losses are counted without their client.
const TALLY_MAX: usize = 1024;

/// A shard's drops in the current second. A drop costs one lookup; only a client's first drop allocates.
#[derive(Default)]
pub(crate) struct LossTally {
    /// Keyed by the hash of client and reason.
    losses: FxHashMap<u64, Loss>,
}

impl LossTally {
    /// Adds dropped messages.
    pub fn add(&mut self, client_id: &str, reason: LossReason, messages: u64) {
        let mut hasher = FxHasher::default();
        (client_id, reason).hash(&mut hasher);
        let key = hasher.finish();
        if let Some(loss) = self.losses.get_mut(&key) {
            loss.messages += messages;
        } else if self.losses.len() < TALLY_MAX || client_id.is_empty() {
            let client_id = token_name::cut(client_id, CLIENT_ID_BYTES_MAX).into();
            let loss = Loss {
                client_id,
                reason,
                messages,
            };
            self.losses.insert(key, loss);
        } else {
            self.add("", reason, messages);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.losses.is_empty()
    }

    pub fn take(&mut self) -> Vec<Loss> {
        self.losses.drain().map(|(_, loss)| loss).collect()
    }
}

/// Misra-Gries counters of the clients with the most losses.
#[derive(Default)]
struct Heaviest(HashMap<Arc<str>, u64>);

impl Heaviest {
    fn add(&mut self, client_id: &Arc<str>, mut count: u64) {
        if let Some(known) = self.0.get_mut(client_id) {
            *known += count;
            return;
        }
        while count > 0 {
            if self.0.len() < PLACES {
                self.0.insert(client_id.clone(), count);
                return;
            }
            let least = self.0.values().copied().min().unwrap_or(0).min(count);
            self.0.retain(|_, known| {
                *known -= least;
                *known > 0
            });
            count -= least;
        }
        // Equal losses of many clients can cancel each other, but a loss must leave a trace.
        if self.0.is_empty() {
            self.0.insert(client_id.clone(), 1);
        }
    }
}

type Counts = BTreeMap<LossReason, Heaviest>;

/// The message losses of a node's clients.
#[derive(Default)]
pub struct Losses {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    began: Option<Instant>,
    now: Counts,
    before: Counts,
    lines: BTreeMap<LossReason, Lines>,
}

/// The counts for the next log lines of one reason.
#[derive(Default)]
struct Lines {
    /// The first line of the current interval, and the clients that have been named since.
    began: Option<Instant>,
    named: Vec<Arc<str>>,
    messages: u64,
    clients: Heaviest,
}

/// A line of the log.
#[derive(Debug, PartialEq, Eq)]
struct Told {
    loss: Loss,
    /// The losses of all clients for this reason since the previous lines.
    of_all: u64,
}

impl Losses {
    /// Adds a shard's drops.
    pub fn add(&self, losses: &[Loss], now: Instant) {
        self.state.lock().add(losses, now);
    }

    /// Writes the log lines that are due. Called once a second.
    pub fn log(&self, now: Instant) {
        let told = self.state.lock().due(now);
        for Told { loss, of_all } in told {
            let client_id = Some(&*loss.client_id).filter(|id| !id.is_empty());
            let (messages, reason) = (loss.messages, loss.reason.name());
            match loss.reason.gravity() {
                Gravity::Chosen => tracing::info!(
                    client_id,
                    messages,
                    messages_of_all_clients = of_all,
                    reason,
                    cause = loss.reason.cause(),
                    "messages for a client were discarded"
                ),
                Gravity::Passing | Gravity::Grave => tracing::warn!(
                    client_id,
                    messages,
                    messages_of_all_clients = of_all,
                    reason,
                    cause = loss.reason.cause(),
                    remedy = loss.reason.remedy(),
                    "a client loses messages"
                ),
            }
        }
    }

    /// The gravest and largest losses of the last five to ten minutes, at most `most` of them.
    pub fn heaviest(&self, most: usize) -> Vec<Loss> {
        self.state.lock().heaviest(most, Instant::now())
    }
}

impl Lines {
    fn due(&mut self, reason: LossReason, now: Instant) -> Vec<Told> {
        let interval = match reason {
            LossReason::Expired | LossReason::SessionEnded => ROUTINE_LINE_INTERVAL,
            _ => LINE_INTERVAL,
        };
        let is_over = |began| now.saturating_duration_since(began) >= interval;
        if self.began.is_some_and(is_over) {
            (self.began, self.named) = (None, Vec::new());
        }
        let clients = self.clients.0.iter();
        let unnamed = clients.filter(|(client_id, _)| !self.named.contains(client_id));
        let unnamed = unnamed.map(|(client_id, messages)| Loss {
            client_id: client_id.clone(),
            reason,
            messages: *messages,
        });
        let losses = worst(unnamed.collect(), LINES_MAX - self.named.len());
        if losses.is_empty() {
            return Vec::new();
        }
        self.began.get_or_insert(now);
        for loss in &losses {
            self.clients.0.remove(&loss.client_id);
            self.named.push(loss.client_id.clone());
        }
        if self.named.len() == LINES_MAX {
            // The total covers the other clients, so that one burst does not fill the log for many minutes.
            self.clients = Heaviest::default();
        }
        let of_all = std::mem::take(&mut self.messages);
        let told = |loss: Loss| Told {
            of_all: of_all.max(loss.messages),
            loss,
        };
        losses.into_iter().map(told).collect()
    }
}

fn worst(mut losses: Vec<Loss>, most: usize) -> Vec<Loss> {
    losses.sort_by_cached_key(|loss| {
        let weight = Reverse((loss.reason.gravity(), loss.messages));
        (weight, loss.client_id.clone(), loss.reason)
    });
    losses.truncate(most);
    losses
}

impl State {
    fn add(&mut self, losses: &[Loss], now: Instant) {
        self.turn(now);
        for loss in losses {
            let counts = self.now.entry(loss.reason).or_default();
            counts.add(&loss.client_id, loss.messages);
            let lines = self.lines.entry(loss.reason).or_default();
            lines.messages += loss.messages;
            lines.clients.add(&loss.client_id, loss.messages);
        }
    }

    fn due(&mut self, now: Instant) -> Vec<Told> {
        let lines = self.lines.iter_mut();
        let due = lines.flat_map(|(reason, lines)| lines.due(*reason, now));
        due.collect()
    }

    fn heaviest(&mut self, most: usize, now: Instant) -> Vec<Loss> {
        self.turn(now);
        let mut sums = HashMap::<_, u64>::new();
        for (reason, counts) in self.before.iter().chain(&self.now) {
            for (client_id, count) in &counts.0 {
                *sums.entry((client_id, *reason)).or_default() += count;
            }
        }
        let losses = sums
            .into_iter()
            .map(|((client_id, reason), messages)| Loss {
                client_id: client_id.clone(),
                reason,
                messages,
            });
        worst(losses.collect(), most)
    }

    fn turn(&mut self, now: Instant) {
        let began = *self.began.get_or_insert(now);
        let age = now.saturating_duration_since(began);
        if age < SPAN {
            return;
        }
        self.before = std::mem::take(&mut self.now);
        if age >= 2 * SPAN {
            self.before = Counts::default();
        }
        self.began = Some(now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use LossReason::{QueueFull, SessionEnded, TooLarge};

    fn loss(client_id: &str, messages: u64) -> Loss {
        Loss {
            client_id: client_id.into(),
            reason: QueueFull,
            messages,
        }
    }

    fn told(client_id: &str, messages: u64, of_all: u64) -> Told {
        let loss = loss(client_id, messages);
        Told { loss, of_all }
    }

    #[test]
    fn drops_are_summed_per_client_and_reason() {
        let mut tally = LossTally::default();
        for (client_id, reason) in [("a", QueueFull), ("a", QueueFull), ("a", TooLarge)] {
            tally.add(client_id, reason, 1);
        }
        let mut losses = tally.take();
        losses.sort_by_key(|loss| loss.messages);
        let (small, large) = (&losses[0], &losses[1]);
        assert_eq!((small.reason, small.messages), (TooLarge, 1));
        assert_eq!(*large, loss("a", 2));
        assert!(tally.is_empty());
    }

    #[test]
    fn the_heaviest_losses_of_the_last_minutes_are_kept_among_many() {
        let (mut state, now) = (State::default(), Instant::now());
        for n in 0..20 * PLACES {
            state.add(&[loss(&format!("once-{n}"), 1)], now);
            if n % 10 == 0 {
                state.add(&[loss("slow", 3)], now);
            }
        }
        assert!(state.now[&QueueFull].0.len() <= PLACES);
        let heaviest = state.heaviest(1, now);
        assert_eq!(&*heaviest[0].client_id, "slow");
        let most = 3 * 2 * PLACES as u64;
        assert!((1..=most).contains(&heaviest[0].messages), "{heaviest:?}");
        assert_eq!(state.heaviest(1, now + 2 * SPAN), []);
    }

    #[test]
    fn a_client_is_logged_at_once_and_then_once_a_minute() {
        let (mut state, start) = (State::default(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        state.add(&[loss("a", 1)], after(0));
        assert_eq!(state.due(after(0)), [told("a", 1, 1)]);
        state.add(&[loss("b", 7)], after(1));
        assert_eq!(state.due(after(1)), [told("b", 7, 7)]);
        for second in 2..52 {
            state.add(&[loss("a", 1), loss("b", 2)], after(second));
            assert_eq!(state.due(after(second)), []);
        }
        let expected = [told("b", 100, 150), told("a", 50, 150)];
        assert_eq!(state.due(after(60)), expected, "nothing new is needed");
        assert_eq!(state.due(after(200)), []);
    }

    #[test]
    fn a_fleet_gets_few_lines_with_the_exact_total() {
        let (mut state, mut tally, now) = (State::default(), LossTally::default(), Instant::now());
        (0..5_000).for_each(|n| tally.add(&format!("c{n}"), QueueFull, 2));
        state.add(&tally.take(), now);
        let lines = state.due(now);
        assert!((1..=LINES_MAX).contains(&lines.len()));
        assert_eq!(lines[0].of_all, 10_000);
        assert_eq!(state.due(now + LINE_INTERVAL), []);
    }

    #[test]
    fn routine_discards_get_ten_lines_an_hour() {
        let mut state = State::default();
        let start = Instant::now();
        let lines = (0..7_200).map(|second| {
            let now = start + Duration::from_secs(second);
            let discard = Loss {
                reason: SessionEnded,
                ..loss(&format!("c{second}"), 1)
            };
            state.add(&[discard], now);
            state.due(now).len()
        });
        assert_eq!(lines.sum::<usize>(), 2 * LINES_MAX);
    }

    #[test]
    fn chosen_losses_do_not_hide_a_grave_one() {
        let (mut state, mut tally, now) = (State::default(), LossTally::default(), Instant::now());
        state.add(&[loss("worker", 1)], now);
        (0..5_000).for_each(|n| tally.add(&format!("c{n}"), SessionEnded, 9));
        state.add(&tally.take(), now);
        assert_eq!(state.heaviest(1, now), [loss("worker", 1)]);
    }
}
