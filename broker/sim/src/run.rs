//! One run: the cluster forms, suffers faults, recovers, survives an outage, recovers, and is checked.

mod consumer_group;
mod far_nodes;
mod flushes;
mod job_burst;
mod keyed_requests;
mod limping;
mod mistakes;
mod report;
mod sessions;
mod share_group;
mod waits;

use self::report::Report;
use crate::{
    accounts::Administrator,
    backup, checker,
    cluster::{Cluster, Ending},
    connectors::ConnectorOperator,
    crowd::{self, Crowd},
    disk::Condition,
    distance::Distance,
    faults::Faults,
    fleet::Fleet,
    inspection::{self, RetainedWatch},
    machine::{self, CLOCK_ERRORS_MS, JUMP_MS, now_ms},
    node::Setup,
    outages,
    plugin_loads::PluginOperator,
    streams::{self, PresenceOperator, StreamOperator, StreamWatch},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// The time for each step of a recovery. A removal that its leader did not survive can take 40 s.
pub const RECOVERY_MS: u64 = 90_000;
const LOOK_INTERVAL_MS: u64 = 10;

/// The run cannot go on. The history has the reason.
pub struct Stuck;

pub struct Run {
    pub cluster: Cluster,
    pub fleet: Fleet,
    pub stream_watch: StreamWatch,
    pub presence_operator: Option<PresenceOperator>,
    seed: u64,
    stream_operator: Option<StreamOperator>,
    connector_operator: Option<ConnectorOperator>,
    pub plugin_operator: Option<PluginOperator>,
    crowd: Option<Crowd>,
    faults: Option<Faults>,
    administrator: Option<Administrator>,
    /// The clients wait for their users.
    is_fleet_held: bool,
    retained: RetainedWatch,
}

/// The seeds from this one on play [`mistakes`] instead of faults. The odd ones have a single node.
const FIRST_SEED_OF_MISTAKES: u64 = 1_000_000_000;
/// The seeds from this one on have [`limping`] nodes.
const FIRST_SEED_OF_LIMPING: u64 = 2_000_000_000;
/// The seeds from this one on count the [`flushes`] for which a client waits.
const FIRST_SEED_OF_FLUSHES: u64 = 3_000_000_000;
/// The seeds from this one on have [`far_nodes`].
const FIRST_SEED_OF_FAR_NODES: u64 = 3_500_000_000;
/// The seeds from this one on are about the expiry of [`sessions`].
const FIRST_SEED_OF_EXPIRY: u64 = 4_000_000_000;
/// The seeds from this one on change the members of a [`share_group`].
const FIRST_SEED_OF_JOBS: u64 = 5_000_000_000;
/// The seeds from this one on have bad jobs in a [`consumer_group`].
const FIRST_SEED_OF_BAD_JOBS: u64 = 5_100_000_000;
/// The seeds from this one on repeat [`keyed_requests`] through faults.
const FIRST_SEED_OF_KEYS: u64 = 5_200_000_000;

fn has_crowd(seed: u64) -> bool {
    seed.is_multiple_of(3) && seed < FIRST_SEED_OF_MISTAKES
}

pub fn run(seed: u64) -> Report {
    let mut dice = StdRng::seed_from_u64(!seed);
    let mut setup = Setup::new(&mut dice);
    let has_mistakes = (FIRST_SEED_OF_MISTAKES..FIRST_SEED_OF_LIMPING).contains(&seed);
    let has_workers = seed >= FIRST_SEED_OF_JOBS;
    if has_workers {
        share_group::adjust(&mut setup);
    }
    let ends_sessions = (FIRST_SEED_OF_EXPIRY..FIRST_SEED_OF_JOBS).contains(&seed);
    if ends_sessions {
        sessions::adjust(&mut setup, seed);
    }
    let has_limping = (FIRST_SEED_OF_LIMPING..FIRST_SEED_OF_EXPIRY).contains(&seed);
    if has_limping {
        limping::adjust(&mut setup);
    }
    let counts_flushes = (FIRST_SEED_OF_FLUSHES..FIRST_SEED_OF_FAR_NODES).contains(&seed);
    let has_far_nodes = (FIRST_SEED_OF_FAR_NODES..FIRST_SEED_OF_EXPIRY).contains(&seed);
    if counts_flushes || has_far_nodes {
        flushes::adjust(&mut setup);
    }
    if has_mistakes {
        setup.nodes = if seed % 2 == 1 { 1 } else { 3 };
        setup.has_little_room = false;
    }
    // The outages take the seeds in turn, and three is prime to their number.
    if seed.is_multiple_of(3) && !has_limping {
        // A file then holds several messages, which are larger in the odd seeds. A new node copies the files one by one,
        // and would never catch up if each message had its own.
        setup.spill_memory_bytes = Some([16 << 10, 64 << 10][seed as usize % 2]);
    }
    if has_crowd(seed) {
        setup.has_little_room = false;
        setup.spill_memory_bytes = setup.spill_memory_bytes.map(|it| it + crowd::FIXED_BYTES);
    }
    // Five is prime to the period of the spills.
    if seed % 5 < 2 {
        setup.small_queue_drop = "oldest";
    }
    // Seven is prime to the periods of all other features.
    if seed % 7 < 4 && !has_limping {
        // A follower often finishes its flush before the leader does.
        setup.flushes_ms_min = [20, 6, 10];
        setup.flushes_ms_min.rotate_right((seed % 7 % 3) as usize);
    }
    let mut cluster = Cluster::new(setup, dice);
    if counts_flushes {
        cluster.network.make_local();
    } else if has_far_nodes {
        cluster.network.set_distance(far_nodes::DISTANCE);
    } else {
        cluster.network.set_distance(Distance::of(seed));
    }
    // Each slice of a broadcast waits for a commit. If commits are slow, the clients' repeats and wills pile up.
    if has_limping || outages::has_slow_commits(seed) || cluster.network.is_slow() {
        cluster.setup.broadcasts = Default::default();
    }
    tracing::info!("{:?}, {:?}", cluster.setup, cluster.network.distance());
    let fleet = match has_mistakes {
        true => Fleet::of_persistent_pairs(
            cluster.setup.nodes,
            mistakes::work_of_readers(seed),
            &mut cluster.dice,
        ),
        false => Fleet::new(cluster.setup.nodes, &mut cluster.dice),
    };
    let mut run = Run {
        retained: RetainedWatch::new(&fleet),
        cluster,
        fleet,
        stream_watch: StreamWatch::default(),
        seed,
        presence_operator: None,
        stream_operator: None,
        connector_operator: None,
        plugin_operator: None,
        crowd: None,
        faults: None,
        administrator: None,
        is_fleet_held: false,
    };
    let ended = match has_mistakes {
        true => run.phases_with_mistakes(),
        false if seed >= FIRST_SEED_OF_KEYS => return run.repeat_requests(),
        false if seed >= FIRST_SEED_OF_BAD_JOBS => return run.consume_jobs(),
        false if has_workers => return run.work_off_jobs(),
        false if ends_sessions => return run.let_sessions_end(),
        false if counts_flushes => return run.count_flushes(),
        false if has_far_nodes => return run.write_from_afar(),
        false if has_limping => run.phases_with_limping(),
        false => run.phases(),
    };
    if ended.is_ok() {
        let roles: Vec<_> = run.fleet.clients.iter().map(|client| client.role).collect();
        let found = checker::check(&run.cluster.history, &roles);
        let history = &mut run.cluster.history;
        let unjudged = history.copies.check_coverage(history.nodes);
        history.violations.extend(found.into_iter().chain(unjudged));
    }
    let cluster = &run.cluster;
    let records = || cluster.history.clients.values();
    let summary = format!(
        "seed {seed}: {} nodes, {} ms simulated, {} faults, {} messages, {} deliveries, {} captured, {} rows, {} spills, {} applies, trace {:08x}",
        cluster.setup.nodes,
        now_ms(),
        cluster.history.faults,
        records().map(|record| record.sent.len()).sum::<usize>(),
        records()
            .map(|record| record.deliveries.len())
            .sum::<usize>(),
        cluster
            .history
            .stream
            .as_ref()
            .map_or(0, |it| it.next() - 1),
        cluster.database.0.lock().rows.len(),
        cluster.history.spills,
        cluster.history.copies.applies(),
        cluster.network.trace(),
    );
    run.into_report(summary)
}

impl Run {
    fn into_report(self, summary: String) -> Report {
        let Run { mut cluster, .. } = self;
        cluster
            .ids()
            .for_each(|id| cluster.end(id, Ending::Kill, 0));
        Report {
            summary,
            violations: cluster.history.violations,
        }
    }

    fn phases(&mut self) -> Result<(), Stuck> {
        self.fleet.make_forgetful();
        if self.cluster.setup.spill_memory_bytes.is_some() {
            self.fleet.add_absent_reader(&mut self.cluster.dice);
        }
        let has_accounts =
            self.cluster.dice.random_ratio(1, 3) || outages::needs_accounts(self.seed);
        self.is_fleet_held = has_accounts;
        self.form()?;
        if has_accounts {
            self.administrator = Some(Administrator::new(&mut self.cluster));
            self.until("the first users", RECOVERY_MS, |run| {
                run.cluster.history.accounts.0[0].returned_at_ms.is_some()
            })?;
            self.fleet.add_users(&mut self.cluster.dice);
            self.is_fleet_held = false;
        }
        if has_crowd(self.seed) {
            self.crowd = Some(Crowd::new(&mut self.cluster));
            self.await_crowd("the subscriptions of the crowd")?;
        }
        if self.seed % 2 == 1 {
            self.stream_operator = Some(StreamOperator::new(&mut self.cluster));
            // The other runs create the stream during the faults.
            if self.cluster.dice.random_ratio(3, 4) {
                self.await_stream()?;
            }
        }
        if self.seed % 3 == 2 {
            self.connector_operator = Some(ConnectorOperator::new(&mut self.cluster));
            if self.cluster.dice.random_ratio(3, 4) {
                self.await_connector()?;
            }
        }
        if self.seed % 4 == 1 {
            self.presence_operator = Some(PresenceOperator::new(&mut self.cluster));
        }
        if self.seed % 5 == 3 {
            PluginOperator::join(self)?;
        }
        self.faults = Some(Faults::new(&mut self.cluster));
        let chaos_ms = self.cluster.dice.random_range(10_000..30_000);
        self.pass(chaos_ms)?;
        if let Some(faults) = self.faults.take() {
            faults.heal(&mut self.cluster);
        }
        self.recover()?;
        self.await_stream()?;
        self.await_connector()?;
        if self.cluster.dice.random_ratio(1, 6) {
            self.jump_all_clocks()?;
        }
        outages::survive_one(self, self.seed)?;
        self.recover()?;
        if self.stream_operator.is_some() {
            self.try_stream_files()?;
        }
        self.come_to_rest()?;
        streams::read_presence(self)?;
        if let Some(operator) = &self.stream_operator {
            operator.letters.check(&mut self.cluster);
        }
        PluginOperator::check(self);
        inspection::compare_nodes(self)
    }

    /// The nodes start in any order, and the power can fail meanwhile. One clock can be wrong from the start.
    fn form(&mut self) -> Result<(), Stuck> {
        let (ids, dice) = (self.cluster.ids(), &mut self.cluster.dice);
        if dice.random_ratio(1, 6) {
            let error_ms = CLOCK_ERRORS_MS[dice.random_range(0..CLOCK_ERRORS_MS.len())];
            let id = dice.random_range(ids);
            tracing::info!("the clock of node {id} is ahead by {error_ms} ms");
            self.cluster.node(id).clock_error_ms = error_ms;
        }
        while self.cluster.dice.random_ratio(1, 3) {
            let (ids, dice) = (self.cluster.ids(), &mut self.cluster.dice);
            let (after_ms, id) = (dice.random_range(0..900), dice.random_range(ids));
            self.pass(after_ms)?;
            self.cluster.cut_power_in_flush(id, 200);
        }
        self.until("a cluster", RECOVERY_MS, |run| run.cluster.is_healthy())
    }

    /// As on boards without a clock battery, when they get the time. No session and no message may expire for that.
    fn jump_all_clocks(&mut self) -> Result<(), Stuck> {
        tracing::info!("all clocks jump");
        self.cluster.history.jumped_at_ms = Some(now_ms());
        for id in self.cluster.ids() {
            self.cluster.node(id).clock_error_ms = JUMP_MS as i64;
            let pause_ms = self.cluster.dice.random_range(0..300);
            self.pass(pause_ms)?;
        }
        self.pass(3000)
    }

    fn await_stream(&mut self) -> Result<(), Stuck> {
        self.until("the stream", RECOVERY_MS, |run| {
            let stream = run.cluster.history.stream.as_ref();
            stream.is_none_or(|stream| stream.created.is_some())
        })
    }

    fn await_connector(&mut self) -> Result<(), Stuck> {
        self.until("the connector", RECOVERY_MS, |run| {
            let connector = run.cluster.history.connector.as_ref();
            connector.is_none_or(|connector| connector.added_at_ms.is_some())
        })
    }

    /// Makes the nodes depend on their files, because a running node has the latest messages in memory, too.
    fn try_stream_files(&mut self) -> Result<(), Stuck> {
        let (ids, roll) = (self.cluster.ids(), self.cluster.dice.random_range(0..4));
        for id in ids.clone() {
            if roll == 0 {
                self.cluster.end(id, Ending::PowerCut, 100);
            } else if self.cluster.node(id).has_damaged_stream {
                self.cluster.end(id, Ending::Kill, 100);
            }
        }
        self.await_health()?;
        if roll == 1 {
            // Each replacement begins as soon as the previous one looks finished.
            for id in ids {
                self.cluster.wipe(id);
                self.until("a replaced disk", RECOVERY_MS, |run| {
                    run.cluster.is_healthy()
                })?;
            }
            self.await_health()?;
        }
        Ok(())
    }

    fn recover(&mut self) -> Result<(), Stuck> {
        self.end_faults()?;
        self.await_acknowledgement("service after the faults", RECOVERY_MS, None)
    }

    fn end_faults(&mut self) -> Result<(), Stuck> {
        tracing::info!("all faults end");
        let cluster = &mut self.cluster;
        cluster.is_operator_away = false;
        cluster.network.set_obstacles(Vec::new());
        cluster.history.end_isolations();
        for id in cluster.ids() {
            let node = cluster.node(id);
            (node.condition, node.start_at_ms, node.paused_until_ms) = (Condition::GOOD, 0, 0);
        }
        self.await_health()?;
        // Damage that nothing has found yet would be a second lost disk in the next phase.
        let ids = self.cluster.ids();
        if let Some(id) = ids.into_iter().find(|id| self.cluster.node(*id).is_damaged) {
            self.cluster.wipe(id);
            self.await_health()?;
        }
        Ok(())
    }

    pub fn pass(&mut self, time_ms: u64) -> Result<(), Stuck> {
        for _ in 0..time_ms {
            machine::tick();
            if let Some(faults) = &mut self.faults {
                if faults.is_imminent() {
                    self.fleet.stir();
                }
                faults.step(&mut self.cluster);
            }
            self.cluster.step();
            self.stream_watch.look(&mut self.cluster);
            backup::look(&mut self.cluster);
            if let Some(administrator) = &mut self.administrator {
                administrator.step(&mut self.cluster, self.fleet.is_calm);
            }
            if let Some(operator) = &mut self.stream_operator
                && operator.step(&mut self.cluster, self.fleet.is_calm)
            {
                self.fleet.add_stream_readers(&mut self.cluster.dice);
            }
            if let Some(operator) = &mut self.connector_operator {
                operator.step(&mut self.cluster, self.faults.is_some());
            }
            if let Some(operator) = &mut self.presence_operator {
                operator.step(&mut self.cluster);
            }
            if let Some(operator) = &mut self.plugin_operator {
                operator.step(&mut self.cluster, self.fleet.is_calm);
            }
            if let Some(crowd) = &mut self.crowd {
                crowd.step(&mut self.cluster);
            }
            if !self.is_fleet_held {
                self.fleet.step(&mut self.cluster);
            }
            if now_ms().is_multiple_of(LOOK_INTERVAL_MS) {
                self.retained.look(&mut self.cluster);
            }
        }
        self.cluster
            .history
            .violations
            .is_empty()
            .then_some(())
            .ok_or(Stuck)
    }

    pub fn until(
        &mut self,
        what: &str,
        limit_ms: u64,
        mut is_done: impl FnMut(&mut Run) -> bool,
    ) -> Result<(), Stuck> {
        let end_ms = now_ms() + limit_ms;
        while !is_done(self) {
            if now_ms() > end_ms {
                let nodes = self.cluster.describe();
                self.cluster
                    .history
                    .violation(format!("liveness: waited {limit_ms} ms for {what}{nodes}"));
            }
            self.pass(LOOK_INTERVAL_MS - now_ms() % LOOK_INTERVAL_MS)?;
        }
        Ok(())
    }
}
