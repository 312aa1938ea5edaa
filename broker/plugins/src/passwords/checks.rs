//! Runs password checks on a few threads, and decides which of them wait and which are refused.
//!
//! Identical logins share one check, and its outcome is remembered. The other checks wait in the order of their rank,
//! and within a rank in the [`Order`] for arrivals. A long queue so does no harm, while refused clients would return at
//! once. When the queue is full, the checks at its end make room for a better one.
//!
//! The password of an unknown user is checked against a decoy, so that its refusal takes as long as any other. While
//! logins compete, such a check waits for its turn, but then only lets the time pass. Otherwise invented user names
//! could occupy all workers.

use super::{
    demand::Demand,
    hash::PasswordHash,
    verdicts::{Tag, TagKey, Verdict, Verdicts},
};
use parking_lot::Mutex;
use raftmq_plugin_api::{AUTHENTICATION_TIME_MAX, Credentials};
use raftmq_telemetry::{
    arrivals::{self, End, Order},
    log_limit::LogLimit,
};
use rustc_hash::FxHashMap;
use std::{
    collections::BTreeMap,
    sync::{Arc, LazyLock, Weak},
    time::{Duration, Instant},
};
use tokio::{
    runtime::{Builder, Runtime},
    sync::oneshot,
};

/// Ends a wait just before the node does, so that the client is told "Server busy" and is counted.
const WAIT_MAX: Duration = AUTHENTICATION_TIME_MAX.saturating_sub(Duration::from_millis(200));
/// Cheaper decoys are always computed, because timers are not precise enough to imitate them.
const IMITATED_COST_MIN: Duration = Duration::from_millis(2);
/// How long decoys are imitated after one of them had another check behind it.
const CROWDED_TIME: Duration = Duration::from_secs(1);
/// The most clients that may wait for a check.
pub(crate) const WAITING_MAX: usize = 100_000;
/// How long the doctor reports refused logins.
const TROUBLE_TIME: Duration = Duration::from_secs(15 * 60);

static REFUSALS: LogLimit = LogLimit::new(1);

/// The workers are its blocking tasks. It has threads only while there is work, and for some seconds after that.
static THREADS: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_current_thread();
    builder
        .thread_name("passwords")
        .on_thread_start(arrivals::give_way);
    builder
        .build()
        .expect("a runtime without drivers needs nothing from the system")
});

/// The user whose hash a password is checked against.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The client's user.
    User,
    /// Another user, because the client's user does not exist. No password is right.
    Decoy,
}

/// A password to check.
pub(crate) struct Login {
    pub client: Arc<Credentials>,
    pub hash: PasswordHash,
    pub owner: Owner,
}

impl Login {
    pub fn password(&self) -> &[u8] {
        self.client.password.as_deref().unwrap_or_default()
    }
}

/// The settings `workers` and `max_waiting`.
#[derive(Clone, Copy)]
pub(crate) struct Limits {
    pub workers: u32,
    pub clients: usize,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            workers: 1,
            clients: WAITING_MAX,
        }
    }
}

/// The answer to a login.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Right,
    Wrong,
    Busy,
}

/// Counters since the node started, and the present number of waiting clients.
#[derive(Clone, Copy, Default)]
pub(crate) struct Counts {
    /// Includes the clients whose passwords are being checked.
    pub waiting: usize,
    pub hashed: u64,
    pub remembered: u64,
    pub turned_away: u64,
}

/// All password checks of a node. They outlast reloads of the plugin.
#[derive(Default)]
pub(crate) struct Checks {
    key: TagKey,
    /// For the users of the table: those of `rmqtt-auth-file` while it is loaded.
    limits: Mutex<Limits>,
    state: Mutex<State>,
}

/// Rank and number of arrival.
type Position = (u32, u64);

/// A check that waits or runs.
struct Check {
    login: Arc<Login>,
    position: Position,
    since: Instant,
    /// By number of arrival. A client whose sender is dropped is refused as busy.
    clients: FxHashMap<u64, oneshot::Sender<Verdict>>,
}

#[derive(Default)]
struct State {
    checks: FxHashMap<Tag, Check>,
    /// The checks that have not started.
    queue: BTreeMap<Position, Tag>,
    order: Order,
    workers: u32,
    arrivals: u64,
    demand: Demand,
    verdicts: Verdicts,
    /// How long the latest check of each estimated cost really took.
    durations: FxHashMap<Duration, Duration>,
    crowded_until: Option<Instant>,
    counts: Counts,
    /// The time of the latest refusal, and the number of refusals without a pause of [`TROUBLE_TIME`].
    refused: Option<(Instant, u64)>,
}

/// A client's place among those that wait. Dropping it gives the place up.
struct Place {
    checks: Arc<Checks>,
    tag: Tag,
    arrival: u64,
}

impl Drop for Place {
    fn drop(&mut self) {
        self.checks.state.lock().leave(self.tag, self.arrival);
    }
}

impl Checks {
    /// The checks of this process, so that the password file and the table share one bound on threads and memory.
    pub fn shared() -> Arc<Checks> {
        static SHARED: Mutex<Weak<Checks>> = Mutex::new(Weak::new());
        let mut shared = SHARED.lock();
        let checks = shared.upgrade().unwrap_or_default();
        *shared = Arc::downgrade(&checks);
        checks
    }

    pub fn limits(&self) -> Limits {
        *self.limits.lock()
    }

    pub fn set_limits(&self, limits: Limits) {
        *self.limits.lock() = limits;
    }

    /// Queues a login at once.
    pub fn check(
        self: &Arc<Self>,
        login: Login,
        limits: Limits,
    ) -> impl Future<Output = Outcome> + Send + use<> {
        let tag = self.key.tag(&login);
        let (sender, verdict) = oneshot::channel();
        let mut state = self.state.lock();
        let arrival = state.enter(tag, login, limits, sender);
        let needs_worker = !state.queue.is_empty() && state.workers < limits.workers;
        state.workers += u32::from(needs_worker);
        drop(state);
        if needs_worker {
            let checks = self.clone();
            THREADS.spawn_blocking(move || checks.work());
        }
        let place = Place {
            checks: self.clone(),
            tag,
            arrival,
        };
        place.outcome(verdict)
    }

    fn work(&self) {
        loop {
            let next = self.state.lock().start_next(Instant::now());
            let Some((tag, login)) = next else {
                return;
            };
            let begun = Instant::now();
            let matches = std::hint::black_box(login.hash.is_of(login.password()));
            let verdict = match matches && login.owner == Owner::User {
                true => Verdict::Right,
                false => Verdict::Wrong(begun),
            };
            let mut state = self.state.lock();
            state.counts.hashed += 1;
            state.durations.insert(login.hash.cost(), begun.elapsed());
            state.finish(tag, verdict);
        }
    }

    fn count_refusal(&self, now: Instant) {
        let mut state = self.state.lock();
        state.counts.turned_away += 1;
        let refused = state.recently_refused(now).unwrap_or(0) + 1;
        state.refused = Some((now, refused));
        drop(state);
        if REFUSALS.admit(now).is_some() {
            tracing::warn!(
                refused,
                "logins are refused as busy, because too many wait for a password check"
            );
        }
    }

    pub fn counts(&self) -> Counts {
        self.state.lock().counts
    }

    /// Describes recent refusals for the doctor.
    pub fn trouble(&self) -> Option<String> {
        let refused = self.state.lock().recently_refused(Instant::now())?;
        Some(format!(
            "{refused} logins were refused as busy, because too many waited for a password check; look for clients \
             that try wrong passwords, or raise workers and remove max_waiting"
        ))
    }
}

impl Place {
    async fn outcome(self, verdict: oneshot::Receiver<Verdict>) -> Outcome {
        match tokio::time::timeout(WAIT_MAX, verdict).await {
            Ok(Ok(Verdict::Right)) => Outcome::Right,
            Ok(Ok(Verdict::Wrong(from))) => {
                if from > Instant::now() {
                    tokio::time::sleep_until(from.into()).await;
                }
                Outcome::Wrong
            }
            Ok(Err(_)) | Err(_) => {
                self.checks.count_refusal(Instant::now());
                Outcome::Busy
            }
        }
    }
}

impl State {
    /// Answers, queues or refuses a client. Returns its number of arrival.
    fn enter(
        &mut self,
        tag: Tag,
        login: Login,
        limits: Limits,
        client: oneshot::Sender<Verdict>,
    ) -> u64 {
        self.arrivals += 1;
        let arrival = self.arrivals;
        if let Some(verdict) = self.verdicts.get(tag) {
            self.counts.remembered += 1;
            let _ = client.send(verdict);
            return arrival;
        }
        let now = Instant::now();
        let position = match self.checks.get(&tag) {
            Some(check) => check.position,
            None => {
                self.demand.count(&login.client, now);
                (self.demand.rank(&login.client, login.hash.cost()), arrival)
            }
        };
        if !self.make_room(position, limits) {
            return arrival;
        }
        let check = self.checks.entry(tag).or_insert_with(|| {
            self.queue.insert(position, tag);
            Check {
                login: Arc::new(login),
                position,
                since: now,
                clients: FxHashMap::default(),
            }
        });
        check.clients.insert(arrival, client);
        self.counts.waiting += 1;
        arrival
    }

    /// Refuses checks behind `position` until one more client fits. Returns whether it does.
    fn make_room(&mut self, position: Position, limits: Limits) -> bool {
        while self.counts.waiting >= limits.clients {
            let last = self.queue.last_key_value();
            let Some((_, &tag)) = last.filter(|(last, _)| **last > position) else {
                return false;
            };
            self.remove(tag);
        }
        true
    }

    /// A check that has started runs to its end, even without clients.
    fn leave(&mut self, tag: Tag, arrival: u64) {
        let Some(check) = self.checks.get_mut(&tag) else {
            return;
        };
        self.counts.waiting -= usize::from(check.clients.remove(&arrival).is_some());
        if check.clients.is_empty() && self.queue.contains_key(&check.position) {
            self.remove(tag);
        }
    }

    /// The next check for a worker. After `None` the worker must end.
    fn start_next(&mut self, now: Instant) -> Option<(Tag, Arc<Login>)> {
        while let Some((&(rank, arrival), &oldest)) = self.queue.first_key_value() {
            if self.has_fallen_behind(oldest) {
                continue;
            }
            let waited = now.saturating_duration_since(self.checks[&oldest].since);
            let tag = match self.order.next(waited) {
                End::Oldest => oldest,
                End::Newest => {
                    let mut of_rank = self.queue.range((rank, arrival)..=(rank, u64::MAX));
                    of_rank.next_back().map_or(oldest, |(_, newest)| *newest)
                }
            };
            if self.has_fallen_behind(tag) {
                continue;
            }
            let check = &self.checks[&tag];
            self.queue.remove(&check.position);
            let login = check.login.clone();
            match self.imitated_time(&login, now) {
                Some(time) => self.finish(tag, Verdict::Wrong(now + time)),
                None => return Some((tag, login)),
            }
        }
        self.workers -= 1;
        None
    }

    /// Moves a queued check back if its rank is worse now. The first checks of a flood were ranked before it showed.
    fn has_fallen_behind(&mut self, tag: Tag) -> bool {
        let check = self.checks.get_mut(&tag).expect("a queued check exists");
        let (rank, arrival) = check.position;
        let present = self
            .demand
            .rank(&check.login.client, check.login.hash.cost());
        if present > rank {
            self.queue.remove(&check.position);
            check.position = (present, arrival);
            self.queue.insert(check.position, tag);
        }
        present > rank
    }

    /// How long to delay the refusal, if the check is of a decoy and need not be computed.
    fn imitated_time(&mut self, login: &Login, now: Instant) -> Option<Duration> {
        let cost = login.hash.cost();
        if login.owner == Owner::User || cost < IMITATED_COST_MIN {
            return None;
        }
        if !self.queue.is_empty() {
            self.crowded_until = Some(now + CROWDED_TIME);
        }
        self.crowded_until.filter(|until| now < *until)?;
        self.durations.get(&cost).copied()
    }

    fn finish(&mut self, tag: Tag, verdict: Verdict) {
        self.verdicts.insert(tag, verdict);
        let clients = self.remove(tag).map(|check| check.clients);
        for client in clients.unwrap_or_default().into_values() {
            let _ = client.send(verdict);
        }
    }

    fn remove(&mut self, tag: Tag) -> Option<Check> {
        let check = self.checks.remove(&tag)?;
        self.queue.remove(&check.position);
        self.counts.waiting -= check.clients.len();
        Some(check)
    }

    fn recently_refused(&self, now: Instant) -> Option<u64> {
        let (latest, refused) = self.refused?;
        (now < latest + TROUBLE_TIME).then_some(refused)
    }
}

#[cfg(test)]
pub(crate) mod tests;
