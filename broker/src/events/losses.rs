//! Tracks the clients that lose the most messages, for the doctor, and logs one line a minute for each reason.
//!
//! Shards add their drops once a second. The Misra-Gries algorithm bounds the number of counters: when all are in use,
//! a new client decreases every count. So the heavy hitters are always included, and no count is too high.

use parking_lot::Mutex;
use rustc_hash::{FxHashMap, FxHasher};
use std::{
    collections::{BTreeMap, HashMap},
    hash::{Hash, Hasher},
    sync::Arc,
    time::{Duration, Instant},
};

/// Maximum number of clients tracked at once.
const PLACES: usize = 256;
/// Length of a counting window. A count covers the current and the previous window.
const SPAN: Duration = Duration::from_secs(5 * 60);
/// Minimum time between two log lines with the same reason.
const LINE_INTERVAL: Duration = Duration::from_secs(60);

/// Messages that one client lost for one of the reasons of `EventKind::Dropped`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Loss {
    pub client_id: Arc<str>,
    pub reason: &'static str,
    pub messages: u64,
}

/// Maximum number of (client, reason) pairs per second and shard. Further pairs are not counted.
const TALLY_MAX: usize = 1024;

/// A shard's drops in the current second. A drop costs one lookup; only a client's first drop allocates.
#[derive(Default)]
pub(crate) struct LossTally {
    /// Keyed by the hash of client and reason.
    losses: FxHashMap<u64, Loss>,
}

impl LossTally {
    /// Adds dropped messages.
    pub fn add(&mut self, client_id: &str, reason: &'static str, messages: u64) {
        let mut hasher = FxHasher::default();
        (client_id, reason).hash(&mut hasher);
        let key = hasher.finish();
        if let Some(loss) = self.losses.get_mut(&key) {
            loss.messages += messages;
        } else if self.losses.len() < TALLY_MAX {
            let client_id = client_id.into();
            let loss = Loss {
                client_id,
                reason,
                messages,
            };
            self.losses.insert(key, loss);
        }
    }

    pub fn is_empty(&self) -> bool {
        self.losses.is_empty()
    }

    pub fn take(&mut self) -> Vec<Loss> {
        self.losses.drain().map(|(_, loss)| loss).collect()
    }
}

/// Misra-Gries counters of the most frequent keys.
struct Heaviest<K>(HashMap<K, u64>);

impl<K> Default for Heaviest<K> {
    fn default() -> Heaviest<K> {
        Heaviest(HashMap::new())
    }
}

impl<K: Eq + Hash + Clone> Heaviest<K> {
    fn add(&mut self, key: &K, mut count: u64) {
        if let Some(known) = self.0.get_mut(key) {
            *known += count;
            return;
        }
        while count > 0 {
            if self.0.len() < PLACES {
                self.0.insert(key.clone(), count);
                return;
            }
            let least = self.0.values().copied().min().unwrap_or(0).min(count);
            self.0.retain(|_, known| {
                *known -= least;
                *known > 0
            });
            count -= least;
        }
    }
}

type Counts = Heaviest<(Arc<str>, &'static str)>;

/// The message losses of a node's clients.
#[derive(Default)]
pub(crate) struct Losses {
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    began: Option<Instant>,
    now: Counts,
    before: Counts,
    /// By reason.
    lines: BTreeMap<&'static str, Line>,
}

/// The counts for the next log line of one reason.
#[derive(Default)]
struct Line {
    last: Option<Instant>,
    messages: u64,
    clients: Heaviest<Arc<str>>,
}

/// A line of the log.
#[derive(Debug, PartialEq, Eq)]
struct Told {
    reason: &'static str,
    /// The client that lost most.
    client_id: Arc<str>,
    of_client: u64,
    messages: u64,
}

impl Losses {
    /// Adds a shard's drops.
    pub fn add(&self, losses: &[Loss], now: Instant) {
        self.state.lock().add(losses, now);
    }

    /// Writes the log lines that are due. Called once a second.
    pub fn log(&self, now: Instant) {
        let told = self.state.lock().due(now);
        for line in told {
            tracing::warn!(
                client_id = &*line.client_id,
                messages = line.of_client,
                messages_of_all_clients = line.messages,
                reason = cause(line.reason),
                "a client loses messages"
            );
        }
    }

    /// The largest losses of the last five to ten minutes, at most `most` of them.
    pub fn heaviest(&self, most: usize) -> Vec<Loss> {
        self.state.lock().heaviest(most, Instant::now())
    }
}

/// Explains a reason and names the relevant setting.
fn cause(reason: &str) -> &str {
    match reason {
        "queue_full" => "its queue is full (mqtt.max_queued_messages)",
        "slow_reader" => "it reads more slowly than QoS 0 messages arrive (mqtt.out_buffer)",
        "too_large" => "they are larger than the Maximum Packet Size that the client announced",
        "link_full" => {
            "the link to the node of a subscriber is full, and QoS 0 messages that this client publishes do not \
             wait (cluster.link_window)"
        }
        "shard_full" => {
            "the node is overloaded, and QoS 0 messages that this client publishes do not wait"
        }
        "publisher_moved" => {
            "they were still on a broken link when this client connected to another node"
        }
        "no_session" => "its session had ended or moved when they arrived",
        other => other,
    }
}

impl State {
    fn add(&mut self, losses: &[Loss], now: Instant) {
        self.turn(now);
        for loss in losses {
            let key = (loss.client_id.clone(), loss.reason);
            self.now.add(&key, loss.messages);
            let line = self.lines.entry(loss.reason).or_default();
            line.messages += loss.messages;
            line.clients.add(&loss.client_id, loss.messages);
        }
    }

    fn due(&mut self, now: Instant) -> Vec<Told> {
        let is_due = |line: &Line| {
            let is_early = |last| now.saturating_duration_since(last) < LINE_INTERVAL;
            line.messages > 0 && !line.last.is_some_and(is_early)
        };
        let due = self.lines.iter_mut().filter(|(_, line)| is_due(line));
        let told = due.filter_map(|(reason, line)| {
            let clients = std::mem::take(&mut line.clients).0.into_iter();
            let (client_id, of_client) = clients.max_by(|a, b| (a.1, &b.0).cmp(&(b.1, &a.0)))?;
            line.last = Some(now);
            Some(Told {
                reason,
                client_id,
                of_client,
                messages: std::mem::take(&mut line.messages),
            })
        });
        told.collect()
    }

    fn heaviest(&mut self, most: usize, now: Instant) -> Vec<Loss> {
        self.turn(now);
        let mut sums = self.before.0.clone();
        for (key, count) in &self.now.0 {
            *sums.entry(key.clone()).or_default() += count;
        }
        let losses = sums
            .into_iter()
            .map(|((client_id, reason), messages)| Loss {
                client_id,
                reason,
                messages,
            });
        let mut losses: Vec<_> = losses.collect();
        losses.sort_by(|a, b| {
            let by_name = || (&a.client_id, a.reason).cmp(&(&b.client_id, b.reason));
            b.messages.cmp(&a.messages).then_with(by_name)
        });
        losses.truncate(most);
        losses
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

    fn loss(client_id: &str, messages: u64) -> Loss {
        Loss {
            client_id: client_id.into(),
            reason: "queue_full",
            messages,
        }
    }

    fn told(client_id: &str, of_client: u64, messages: u64) -> Told {
        Told {
            reason: "queue_full",
            client_id: client_id.into(),
            of_client,
            messages,
        }
    }

    #[test]
    fn drops_are_summed_per_client_and_reason() {
        let mut tally = LossTally::default();
        for (client_id, reason) in [("a", "queue_full"), ("a", "queue_full"), ("a", "too_large")] {
            tally.add(client_id, reason, 1);
        }
        let mut losses = tally.take();
        losses.sort_by_key(|loss| loss.messages);
        let (small, large) = (&losses[0], &losses[1]);
        assert_eq!((small.reason, small.messages), ("too_large", 1));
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
        assert!(state.now.0.len() <= PLACES);
        let heaviest = state.heaviest(1, now);
        assert_eq!(&*heaviest[0].client_id, "slow");
        let most = 3 * 2 * PLACES as u64;
        assert!((1..=most).contains(&heaviest[0].messages), "{heaviest:?}");
        assert_eq!(state.heaviest(1, now + 2 * SPAN), []);
    }

    #[test]
    fn each_reason_is_logged_once_a_minute_with_the_total_loss() {
        let (mut state, start) = (State::default(), Instant::now());
        let after = |seconds| start + Duration::from_secs(seconds);
        state.add(&[loss("a", 1)], after(0));
        assert_eq!(state.due(after(0)), [told("a", 1, 1)]);
        for second in 1..=50 {
            state.add(&[loss("a", 1), loss("b", 2)], after(second));
            assert_eq!(state.due(after(second)), []);
        }
        assert_eq!(
            state.due(after(60)),
            [told("b", 100, 150)],
            "nothing new is needed"
        );
        assert_eq!(state.due(after(200)), []);
    }
}
