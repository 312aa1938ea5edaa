//! Claims connectors for this node, and starts and stops their runs as the table says.
//!
//! | event | this node |
//! | --- | --- |
//! | a connector has no claim, or its node is down | claims it if it has the fewest; otherwise a little later |
//! | a definition changes | lets the run finish its batch, and starts a new one |
//! | it is drained, stops, lacks segments of streams, or has two more than another node | lets the run finish its batch, and releases the claim |
//! | it loses the claim or the lease | ends the run |
//! | another node has taken a connector that failed here | claims it only after all others, for ten minutes |

use crate::{
    Connector,
    placement::{Loads, complete_ones},
    report::Report,
    run::{Run, STOP_GRACE},
    status::{State, Status},
    turns::Turns,
};
use futures::{FutureExt, StreamExt, future::BoxFuture, stream::FuturesUnordered};
use parking_lot::Mutex;
use raftmq_connector_api::{Room, Target};
use raftmq_engine::{Engine, permanent};
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1;
use raftmq_store::table::Table;
use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    sync::Arc,
    time::Duration,
};
use tokio::{runtime::Handle, sync::watch, task::JoinHandle, time::Instant};

/// How often the supervisor reads the claims.
const TICK: Duration = Duration::from_millis(50);
/// The same while the cluster has no connector.
const IDLE_TICK: Duration = Duration::from_millis(200);
/// A node waits this long for each node that should claim a connector before it. That one may be stopping.
const TURN: Duration = Duration::from_millis(300);
/// A run keeps its connection this long without a lease, and begins no batch meanwhile. It ends before the other nodes
/// can declare this one down.
const LEASE_PATIENCE: Duration = Duration::from_millis(500);
/// The time for the last position of a stopping run, beyond the grace for its batch.
const RECORD_PATIENCE: Duration = Duration::from_millis(500);
/// An imbalance must last this long, so that a node that keeps restarting gets no connectors.
const BALANCE_AFTER: Duration = Duration::from_secs(5);
/// How long a node lets the others go first for a connector that has failed on it alone.
const UNFIT_TIME: Duration = Duration::from_secs(600);
/// The turns that it then waits: more than a cluster has nodes.
const UNFIT_TURNS: u32 = 7;
/// The pause before a run that could not start, or has panicked, starts again.
const RESTART_PAUSE: Duration = Duration::from_secs(3);

/// The status of the connectors on this node. Clones share it.
#[derive(Clone, Default)]
pub struct Statuses(Arc<Mutex<BTreeMap<u64, Arc<Report>>>>);

impl Statuses {
    /// One for each existing connector that this node runs or has run.
    pub fn all(&self) -> Vec<Status> {
        self.0
            .lock()
            .values()
            .map(|report| report.status())
            .collect()
    }
}

/// A connector that is not paused.
struct Wanted {
    id: u64,
    version: u64,
    epoch: u64,
    /// `None` if it has no claim, or the life of the claim's node has ended.
    owner: Option<u64>,
}

struct Running {
    version: u64,
    epoch: u64,
    report: Arc<Report>,
    stop: watch::Sender<bool>,
    stopped_at: Option<Instant>,
    task: JoinHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Runs this node's share of the connectors.
pub struct Supervisor {
    engine: Arc<Engine>,
    /// Set before the node closes its connections, because a hand-over needs a node that serves.
    stopping: watch::Receiver<bool>,
    targets: Vec<Arc<dyn Target>>,
    runtime: Box<dyn Fn() -> io::Result<Handle> + Send>,
    statuses: Statuses,
    runs: BTreeMap<u64, Running>,
    /// The number of this node's connectors, for their runs.
    room: Room,
    turns: Turns,
    /// Since when each connector has had no owner.
    free_since: BTreeMap<u64, Instant>,
    not_before: BTreeMap<u64, Instant>,
    /// The connectors that another node has taken while they failed here, with the end of [`UNFIT_TIME`].
    unfit_until: BTreeMap<u64, Instant>,
    /// The connector that this node has last released for the balance, until a node has claimed it.
    offered: Option<(u64, u64)>,
    /// The further wait for the balance. It doubles each time that no other node has taken the offer.
    balance_pause: Duration,
    /// The connectors with a claim or release under way, and those commands.
    proposed: BTreeSet<u64>,
    proposals: FuturesUnordered<BoxFuture<'static, u64>>,
    lease_seen_at: Instant,
    balanced_at: Instant,
}

/// A running [`Supervisor`].
pub struct Supervision {
    /// The status of its connectors.
    pub statuses: Statuses,
    stop: watch::Sender<bool>,
    task: JoinHandle<()>,
}

impl Supervision {
    /// Lets the runs finish their batches, and releases the connectors to the other nodes. Waits at most `limit`.
    pub async fn hand_over(self, limit: Duration) {
        self.stop.send_replace(true);
        let _ = tokio::time::timeout(limit, self.task).await;
    }
}

impl Supervisor {
    fn new(
        engine: Arc<Engine>,
        stopping: watch::Receiver<bool>,
        targets: Vec<Arc<dyn Target>>,
        runtime: impl Fn() -> io::Result<Handle> + Send + 'static,
    ) -> Supervisor {
        let room = Room::new(&engine.budget);
        Supervisor {
            engine,
            stopping,
            targets,
            runtime: Box::new(runtime),
            statuses: Statuses::default(),
            runs: BTreeMap::new(),
            turns: Turns::new(&room),
            room,
            free_since: BTreeMap::new(),
            not_before: BTreeMap::new(),
            unfit_until: BTreeMap::new(),
            offered: None,
            balance_pause: Duration::ZERO,
            proposed: BTreeSet::new(),
            proposals: FuturesUnordered::new(),
            lease_seen_at: Instant::now(),
            balanced_at: Instant::now(),
        }
    }

    /// Starts the supervisor's task. `runtime` gives the place for the runs, and so for all calls of targets. It is first
    /// called when this node gets a connector.
    pub fn launch(
        engine: Arc<Engine>,
        targets: Vec<Arc<dyn Target>>,
        runtime: impl Fn() -> io::Result<Handle> + Send + 'static,
    ) -> Supervision {
        let (stop, stopping) = watch::channel(false);
        let supervisor = Supervisor::new(engine, stopping.clone(), targets, runtime);
        Supervision {
            statuses: supervisor.statuses.clone(),
            stop,
            task: tokio::spawn(permanent("connectors", &stopping, supervisor.run())),
        }
    }

    /// Returns when the node stops, and has handed its connectors over or has tried to for two seconds.
    async fn run(mut self) {
        let mut stopping = self.stopping.clone();
        loop {
            let pause = if self.tick(Instant::now()) {
                TICK
            } else {
                until_tick(IDLE_TICK)
            };
            tokio::select! {
                biased;
                () = stopping.wait_for(|stop| *stop).map(drop) => break,
                () = self.wait(pause) => {}
            }
        }
        let deadline = Instant::now() + STOP_GRACE + 2 * RECORD_PATIENCE;
        while Instant::now() < deadline {
            self.tick(Instant::now());
            if self.runs.is_empty() && self.proposed.is_empty() {
                return;
            }
            self.wait(TICK / 5).await;
        }
    }

    async fn wait(&mut self, pause: Duration) {
        let mut passed = std::pin::pin!(tokio::time::sleep(pause));
        loop {
            tokio::select! {
                biased;
                Some(id) = self.proposals.next() => { self.proposed.remove(&id); }
                () = &mut passed => return,
            }
        }
    }

    /// Returns whether there is anything to watch.
    fn tick(&mut self, now: Instant) -> bool {
        let (engine, me) = (self.engine.clone(), self.engine.node_id);
        let has_lease = engine.lease.is_held();
        if has_lease {
            self.lease_seen_at = now;
        }
        let copies = engine.store.queues().stream_copies();
        let incomplete = Vec::from_iter(copies.iter().map(|it| it.node_id));
        let (wanted, mut loads) = {
            let table = engine.store.table().read();
            self.statuses
                .0
                .lock()
                .retain(|id, _| table.connector_by_id(*id).is_some());
            let wanted = wanted(&table);
            let takers = complete_ones(takers(&table), &incomplete);
            let loads = Loads::new(takers, wanted.iter().filter_map(|it| it.owner));
            (wanted, loads)
        };
        let is_stopping = *self.stopping.borrow();
        let mut own: Vec<_> = wanted.iter().filter(|it| it.owner == Some(me)).collect();
        let is_all_placed = wanted.iter().all(|it| it.owner.is_some());
        if !is_all_placed || !loads.is_overloaded(me) {
            self.balanced_at = self.balanced_at.max(now);
        }
        self.note_takeovers(&wanted, now);
        let surplus = match is_stopping || !loads.includes(me) {
            true => own.len(),
            false => usize::from(now.duration_since(self.balanced_at) >= BALANCE_AFTER),
        };
        let leaving = own.split_off(own.len().saturating_sub(surplus));
        if let ([one], true) = (&leaving[..], loads.includes(me)) {
            self.offered = Some((one.id, one.epoch));
        }
        self.end_runs(&own, now);
        self.room.divide_among(own.len());
        self.not_before.retain(|_, at| now < *at);
        if has_lease {
            own.iter().for_each(|connector| self.start(connector, now));
            for connector in leaving {
                if !self.runs.contains_key(&connector.id) {
                    self.propose(connector, Claiming::Release);
                }
            }
        }
        let mut free_since = BTreeMap::new();
        for connector in wanted
            .iter()
            .filter(|it| it.owner.is_none() && has_lease && !is_stopping)
        {
            let since = self.free_since.get(&connector.id).copied().unwrap_or(now);
            free_since.insert(connector.id, since);
            let last = UNFIT_TURNS * u32::from(self.unfit_until.contains_key(&connector.id));
            if loads
                .place(me)
                .is_some_and(|rank| now >= since + TURN * (rank + last))
            {
                self.propose(connector, Claiming::Take);
            }
        }
        self.free_since = free_since;
        !wanted.is_empty() || !self.runs.is_empty()
    }

    /// Learns where connectors do not work, so that the balance neither moves them there nor keeps trying to.
    fn note_takeovers(&mut self, wanted: &[Wanted], now: Instant) {
        let me = self.engine.node_id;
        self.unfit_until.retain(|_, until| now < *until);
        for (connector, owner) in wanted.iter().filter_map(|it| Some((it, it.owner?))) {
            let run = self
                .runs
                .get(&connector.id)
                .filter(|it| it.stopped_at.is_none());
            let state = run.and_then(|it| it.report.state());
            if owner != me && matches!(state, Some(State::Retrying | State::Misconfigured)) {
                self.unfit_until.insert(connector.id, now + UNFIT_TIME);
            }
            let is_claimed = |(id, epoch): &mut _| *id == connector.id && *epoch != connector.epoch;
            if self.offered.take_if(is_claimed).is_some() {
                self.balanced_at = now + self.balance_pause;
                self.balance_pause = match owner == me {
                    true => (2 * self.balance_pause).clamp(BALANCE_AFTER, UNFIT_TIME),
                    false => Duration::ZERO,
                };
            }
        }
    }

    /// Stops the runs that are not those of `own`, and forgets the ended ones.
    fn end_runs(&mut self, own: &[&Wanted], now: Instant) {
        let is_cut_off = now.duration_since(self.lease_seen_at) >= LEASE_PATIENCE;
        self.runs.retain(|id, run| {
            if !own
                .iter()
                .any(|it| (it.id, it.version, it.epoch) == (*id, run.version, run.epoch))
            {
                run.stop.send_replace(true);
                run.stopped_at.get_or_insert(now);
            }
            let is_overdue = run
                .stopped_at
                .is_some_and(|at| now >= at + STOP_GRACE + RECORD_PATIENCE);
            let ended = (&mut run.task).now_or_never();
            if ended.is_none() && !is_overdue && !is_cut_off {
                return true;
            }
            run.report.stopped();
            if ended.is_some_and(|ended| ended.is_err()) {
                run.report
                    .failed(State::Retrying, "the connector has panicked".to_owned());
                self.not_before.insert(*id, now + RESTART_PAUSE);
            }
            false
        });
        let statuses = self.statuses.0.lock();
        let is_idle = |id: &u64| !self.runs.contains_key(id) && !own.iter().any(|it| it.id == *id);
        for (_, report) in statuses
            .iter()
            .filter(|(id, report)| is_idle(id) && report.state().is_some())
        {
            report.stopped();
        }
    }

    fn start(&mut self, wanted: &Wanted, now: Instant) {
        let id = wanted.id;
        if self.runs.contains_key(&id)
            || self.not_before.contains_key(&id)
            || self.proposed.contains(&id)
        {
            return;
        }
        let row = self
            .engine
            .store
            .table()
            .read()
            .connector_by_id(id)
            .cloned();
        let Some(row) =
            row.filter(|row| (row.version, row.epoch) == (wanted.version, wanted.epoch))
        else {
            return;
        };
        let name = row.connector.as_ref().map_or("", |it| &it.name);
        let new_report = || Arc::new(Report::new(id, name));
        let report = self
            .statuses
            .0
            .lock()
            .entry(id)
            .or_insert_with(new_report)
            .clone();
        match self.spawn(&row, &report) {
            Ok(run) => _ = self.runs.insert(id, run),
            Err(why) => {
                report.failed(State::Misconfigured, why);
                self.not_before.insert(id, now + RESTART_PAUSE);
            }
        }
    }

    fn spawn(&self, row: &v1::TableConnector, report: &Arc<Report>) -> Result<Running, String> {
        let connector = Connector::read(row)?;
        let scheme = connector.definition.scheme();
        let target = self
            .targets
            .iter()
            .find(|target| target.schemes().contains(&scheme));
        let target = target
            .ok_or_else(|| format!("this node knows no target for {scheme}://"))?
            .clone();
        let runtime =
            (self.runtime)().map_err(|error| format!("cannot start a thread: {error}"))?;
        let (stop, stopped) = watch::channel(false);
        let run = Run {
            engine: self.engine.clone(),
            target,
            connector,
            report: report.clone(),
            room: self.room.clone(),
            turns: self.turns.clone(),
            stop: stopped,
        };
        report.started();
        Ok(Running {
            version: row.version,
            epoch: row.epoch,
            report: report.clone(),
            stop,
            stopped_at: None,
            task: runtime.spawn(run.run()),
        })
    }

    /// The next tick sees the result in the table.
    fn propose(&mut self, connector: &Wanted, claiming: Claiming) {
        let (engine, id) = (self.engine.clone(), connector.id);
        if !self.proposed.insert(id) {
            return;
        }
        let claim = v1::ClaimConnector {
            id,
            epoch: connector.epoch,
            releases: claiming == Claiming::Release,
        };
        let op = v1::Op {
            kind: Some(v1::op::Kind::ClaimConnector(claim)),
        };
        self.proposals.push(Box::pin(async move {
            if let Err(error) = engine.proposer.propose(op).await {
                tracing::debug!(id, %error, "the claim of a connector was not decided");
            }
            id
        }));
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Claiming {
    Take,
    Release,
}

fn wanted(table: &Table) -> Vec<Wanted> {
    let active = table
        .connectors()
        .filter(|row| row.connector.as_ref().is_some_and(|it| !it.is_paused));
    let described = active.map(|row| Wanted {
        id: row.id,
        version: row.version,
        epoch: row.epoch,
        owner: Some(row.node_id).filter(|node| table.is_up((*node).into(), row.incarnation.into())),
    });
    described.collect()
}

/// The nodes that may get a connector. Drained ones do only if there is no other.
fn takers(table: &Table) -> Vec<u64> {
    let has_undrained = table.nodes().any(|(_, node)| node.takes_clients());
    let takers = table
        .nodes()
        .filter(|(_, node)| node.takes_clients() || (node.is_up && !has_undrained));
    takers.map(|(id, _)| id.into()).collect()
}
