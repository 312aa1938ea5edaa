//! One run: the cluster forms, suffers faults, recovers, survives an outage, recovers, and is checked.

mod far_nodes;
mod flushes;
mod limping;
mod mistakes;
mod report;
mod sessions;

use self::report::Report;
use crate::{
    accounts::Administrator,
    checker,
    client::Client,
    cluster::{Cluster, Ending},
    connectors::{self, ConnectorOperator},
    disk::Condition,
    distance::Distance,
    faults::Faults,
    fleet::Fleet,
    inspection::{self, RetainedWatch},
    machine::{self, CLOCK_ERRORS_MS, JUMP_MS, now_ms},
    node::{SMALL_QUEUE_MESSAGES, Setup},
    outages,
    plugin_loads::PluginOperator,
    streams::{self, PresenceOperator, StreamOperator, StreamWatch},
};
use rand::{RngExt, SeedableRng, rngs::StdRng};

/// The time for each step of a recovery. A removal that its leader did not survive can take 40 s.
pub const RECOVERY_MS: u64 = 90_000;
/// The time without a delivery after which no more can come.
const SILENCE_MS: u64 = 2500;
/// The workers of a stream can still have all its messages before them. With the narrowest window, the two book at most six
/// jobs at a time, and wait up to five round trips between the nodes for them.
const ROUND_TRIPS_PER_JOB: u64 = 1;
/// The head of a queue can have as little as one message of its spill at a time. The next is loaded when the
/// client's acknowledgement is committed, which is in no hurry.
const LOAD_MS: u64 = 50;
const ROUND_TRIPS_PER_LOAD: u64 = 4;
/// Each of these round trips is a commit, which under load waits for about four flushes.
const FLUSHES_PER_ROUND_TRIP: u64 = 4;
/// After this wait for an acknowledgement the clients stay, and choose a ready node. By chance they could otherwise leave
/// before each answer, or keep a refusing queue full.
const RESTLESS_MS: u64 = 5000;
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

pub fn run(seed: u64) -> Report {
    let mut dice = StdRng::seed_from_u64(!seed);
    let mut setup = Setup::new(&mut dice);
    let has_mistakes = (FIRST_SEED_OF_MISTAKES..FIRST_SEED_OF_LIMPING).contains(&seed);
    let ends_sessions = seed >= FIRST_SEED_OF_EXPIRY;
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
        faults: None,
        administrator: None,
        is_fleet_held: false,
    };
    let ended = match has_mistakes {
        true => run.phases_with_mistakes(),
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
        self.await_acknowledgement("service after the faults", RECOVERY_MS, None)
    }

    /// Every node has served for a second, and none is drained.
    fn await_health(&mut self) -> Result<(), Stuck> {
        let mut since_ms = now_ms();
        self.until("the recovery of all nodes", RECOVERY_MS, |run| {
            let cluster = &mut run.cluster;
            let drained = cluster.ids().find(|id| cluster.is_draining(*id));
            if let Some(id) = drained.filter(|_| now_ms().is_multiple_of(200)) {
                cluster.drain(id, None);
            }
            if drained.is_some() || !cluster.is_healthy() {
                since_ms = now_ms();
            }
            now_ms() > since_ms + 1000
        })
    }

    /// Waits until a node other than `except` acknowledges a message that is sent from now on.
    pub fn await_acknowledgement(
        &mut self,
        what: &str,
        limit_ms: u64,
        except: Option<usize>,
    ) -> Result<(), Stuck> {
        let since_ms = now_ms();
        let is_acknowledged = |run: &mut Run| {
            if now_ms() > since_ms + RESTLESS_MS {
                let mut ids = run.cluster.ids();
                let ready = ids.find(|id| Some(*id) != except && run.cluster.is_ready(*id));
                (run.fleet.clients.iter_mut()).for_each(|client| client.stay(ready));
            }
            if let Some(node) = except {
                run.fleet
                    .clients
                    .iter_mut()
                    .for_each(|client| client.avoid(node));
            }
            let mut latest = run.cluster.history.stored_from_ms.iter();
            latest.any(|(node, at_ms)| Some(*node) != except && *at_ms > since_ms)
        };
        // A full queue that refuses messages must first shrink, which can take as long again on a slow disk.
        let mut longest = 0;
        self.until(what, limit_ms, |run| {
            let length = inspection::refusing_queue_length(run);
            longest = longest.max(length);
            let is_shrinking = (SMALL_QUEUE_MESSAGES..longest).contains(&length);
            is_acknowledged(run) || (is_shrinking && now_ms() > since_ms + limit_ms)
        })?;
        self.until(what, limit_ms, is_acknowledged)
    }

    fn come_to_rest(&mut self) -> Result<(), Stuck> {
        self.fleet.is_calm = true;
        // A reader waits while its node repairs a file.
        streams::await_equal_files(self)?;
        self.await_silence(SILENCE_MS)?;
        inspection::await_spills(self)?;
        self.fleet.add_late_readers(&mut self.cluster.dice);
        self.await_silence(500)?;
        connectors::await_rest(self)?;
        streams::await_equal_files(self)
    }

    fn await_silence(&mut self, silence_ms: u64) -> Result<(), Stuck> {
        let mut since_ms = now_ms();
        let stream = self.cluster.history.stream.as_ref();
        let round_trips = ROUND_TRIPS_PER_JOB * stream.map_or(0, |it| it.next() - 1);
        let round_trip_ms = self.cluster.network.distance().round_trip_ms
            + FLUSHES_PER_ROUND_TRIP * self.cluster.setup.slowest_flush_ms();
        let loads_ms =
            inspection::longest_spill(self) * (LOAD_MS + ROUND_TRIPS_PER_LOAD * round_trip_ms);
        let limit_ms = RECOVERY_MS / 3 + round_trips * round_trip_ms + loads_ms;
        self.until("the last answers and deliveries", limit_ms, |run| {
            let accounts = &run.cluster.history.accounts;
            let is_expected = |client: &&Client| {
                accounts
                    .0
                    .last()
                    .is_none_or(|last| last.welcomes(client.role.user()))
            };
            let mut expected = run.fleet.clients.iter().filter(is_expected);
            if accounts.is_changing() || expected.any(|client| client.settled_at().is_none()) {
                since_ms = now_ms();
            }
            now_ms() > since_ms.max(run.cluster.history.delivered_at_ms) + silence_ms
        })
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
