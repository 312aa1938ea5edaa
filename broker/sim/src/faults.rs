//! Faults that come at random and overlap. No promise depends on how many there are, with one condition: only one
//! node, the unlucky one, loses data or its membership, and only one has a wrong clock.

mod uneven_flushes;

use self::uneven_flushes::UnevenFlushes;
use crate::{
    client::STIR_MS,
    cluster::{Cluster, Ending, Job},
    disk::{Condition, FileKind, Image},
    fleet::LOSSY_READER,
    machine::{CLOCK_ERRORS_MS, now_ms},
    network::{CLIENTS, Obstacle},
    streams::check_copies,
};
use rand::{
    RngExt,
    seq::{IndexedRandom, IteratorRandom},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Kill,
    PowerCut,
    PowerCutInFlush,
    Stop,
    KillAll,
    PowerCutOfAll,
    Pause,
    Isolate,
    CutPair,
    CutOneWay,
    Firewall,
    Mtu,
    Delay,
    Reset,
    CutClients,
    SlowDisk,
    TightDisks,
    FullDisk,
    FlipBit,
    Wipe,
    OlderDisk,
    Remove,
    Drain,
    Purge,
    Flood,
    FlipStreamBit,
    WrongClock,
}

#[rustfmt::skip]
const KINDS: [Kind; 25] = {
    use Kind::*;
    [
        Kill, PowerCut, PowerCutInFlush, Stop, KillAll, PowerCutOfAll, Pause, Isolate, CutPair, CutOneWay, Firewall,
        Mtu, Delay, Reset, CutClients, SlowDisk, TightDisks, FullDisk, FlipBit, Wipe, OlderDisk, Remove, Drain,
        Purge, Flood,
    ]
};

/// A run with streams has two of these, too.
#[rustfmt::skip]
const STREAM_KINDS: [Kind; 6] = {
    use Kind::*;
    [PowerCutInFlush, PowerCutOfAll, TightDisks, Wipe, OlderDisk, FlipStreamBit]
};

/// Free space at which a node refuses new data, but goes on.
const TIGHT_BYTES: u64 = 24 << 20;
/// Streams stop earlier: a node refuses their messages below 64 MiB, and leaves gaps in their files below 48 MiB.
/// They drop messages below 80 MiB, but only if that can free enough, so a small stream does it just below.
const TIGHT_FOR_STREAMS_BYTES: [u64; 4] = [TIGHT_BYTES, 40 << 20, 56 << 20, (80 << 20) - 2048];
/// How often the disks are searched for the messages of the stream, in a run whose disks can be tight.
const COPIES_INTERVAL_MS: u64 = 1000;

pub struct Faults {
    /// Each run has only some kinds, so that each of them comes often.
    kinds: Vec<Kind>,
    interval_ms: u64,
    next_at_ms: u64,
    unlucky: usize,
    /// The node whose clock can be wrong.
    mistimed: usize,
    /// The node whose disk is nearly full during all other faults, with its free bytes.
    cramped: Option<(usize, u64)>,
    /// An earlier copy of the unlucky node's disk.
    copy: Option<Image>,
    /// Each with its end.
    obstacles: Vec<(u64, Obstacle)>,
    bad_disks: Vec<(u64, usize)>,
    uneven_flushes: UnevenFlushes,
}

impl Faults {
    pub fn new(cluster: &mut Cluster) -> Faults {
        let (ids, dice) = (cluster.ids(), &mut cluster.dice);
        let count = dice.random_range(2..10);
        let mut kinds: Vec<_> = KINDS.sample(dice, count).copied().collect();
        if cluster.history.stream.is_some() {
            kinds.extend(STREAM_KINDS.sample(dice, 2));
        }
        if dice.random_ratio(1, 3) {
            kinds.push(Kind::WrongClock);
        }
        // With a majority of tight disks, a stream drops messages that the database has confirmed.
        if cluster.history.database_goes_back() {
            for kind in &mut kinds {
                if matches!(kind, Kind::TightDisks | Kind::FullDisk) {
                    *kind = Kind::SlowDisk;
                }
            }
        }
        let is_cramped = cluster.history.stream.is_some() && dice.random_ratio(1, 3);
        let cramped = is_cramped.then(|| {
            let free_bytes = TIGHT_FOR_STREAMS_BYTES[[0, 1, 3][dice.random_range(0..3)]];
            (dice.random_range(ids.clone()), free_bytes)
        });
        let (interval_ms, unlucky, any) = (
            [600, 1500, 3000][dice.random_range(0..3)],
            dice.random_range(ids.clone()),
            dice.random_range(ids.clone()),
        );
        let uneven_flushes = UnevenFlushes::new(dice);
        let is_wrong = |id: &usize| cluster.node(*id).clock_error_ms != 0;
        let faults = Faults {
            kinds,
            interval_ms,
            next_at_ms: 0,
            unlucky,
            mistimed: ids.into_iter().find(is_wrong).unwrap_or(any),
            cramped,
            copy: None,
            obstacles: Vec::new(),
            bad_disks: Vec::new(),
            uneven_flushes,
        };
        if let Some((id, free_bytes)) = cramped {
            tracing::info!("node {id} has {free_bytes} bytes free during all faults");
            cluster.history.has_lacked_space = true;
            cluster.node(id).condition = faults.usual_disk(id);
        }
        faults
    }

    fn usual_disk(&self, id: usize) -> Condition {
        match self.cramped {
            Some((cramped, free_bytes)) if cramped == id => Condition {
                free_bytes,
                ..Condition::GOOD
            },
            _ => Condition::GOOD,
        }
    }

    pub fn is_imminent(&self) -> bool {
        now_ms() + STIR_MS == self.next_at_ms || self.uneven_flushes.is_imminent()
    }

    pub fn step(&mut self, cluster: &mut Cluster) {
        if now_ms() >= self.next_at_ms {
            self.next_at_ms = now_ms() + cluster.dice.random_range(1..2 * self.interval_ms);
            let kind = self.kinds[cluster.dice.random_range(0..self.kinds.len())];
            self.begin(kind, cluster);
        }
        self.uneven_flushes.step(cluster, &mut self.bad_disks);
        self.end_before(now_ms(), cluster);
        if cluster.history.has_lacked_space && now_ms().is_multiple_of(COPIES_INTERVAL_MS) {
            check_copies(cluster);
        }
    }

    /// Ends all faults, except for the damage that they have done. A wrong clock stays wrong.
    pub fn heal(mut self, cluster: &mut Cluster) {
        check_copies(cluster);
        self.end_before(u64::MAX, cluster);
        for id in cluster.ids() {
            let node = cluster.node(id);
            (node.start_at_ms, node.paused_until_ms) = (0, 0);
            node.process
                .iter()
                .for_each(|process| process.machine.disk.lock().fuse = None);
        }
        cluster.history.end_isolations();
    }

    fn end_before(&mut self, time_ms: u64, cluster: &mut Cluster) {
        self.obstacles.retain(|(end_ms, _)| *end_ms > time_ms);
        cluster.network.set_obstacles(
            self.obstacles
                .iter()
                .map(|(_, obstacle)| *obstacle)
                .collect(),
        );
        let ended = (self.bad_disks).extract_if(.., |(end_ms, _)| *end_ms <= time_ms);
        for (_, id) in ended.collect::<Vec<_>>() {
            cluster.node(id).condition = self.usual_disk(id);
        }
    }

    fn begin(&mut self, kind: Kind, cluster: &mut Cluster) {
        let (ids, leader, dice) = (cluster.ids(), cluster.leader(), &mut cluster.dice);
        let id = leader
            .filter(|_| dice.random())
            .unwrap_or_else(|| dice.random_range(ids.clone()));
        let others = || ids.clone().filter(|other| *other != id);
        let other = others().choose(dice).expect("several nodes");
        // Around the times of elections, leases and a node that is declared down.
        let longest = [100, 700, 1200, 2000, 5000][dice.random_range(0..5)];
        let ms = dice.random_range(longest / 3..longest);
        let (roll, end_ms, unlucky) = (dice.random_range(0..100), now_ms() + ms, self.unlucky);
        tracing::info!(id, other, ms, unlucky, "fault: {kind:?}");
        cluster.history.faults += 1;
        let usual_disk = self.usual_disk(id);
        let mut obstruct = |obstacle| self.obstacles.push((end_ms, obstacle));
        let mut spoil = |cluster: &mut Cluster, id, condition: Condition| {
            self.bad_disks.push((end_ms + ms, id));
            cluster.history.has_lacked_space |= condition.free_bytes < Condition::GOOD.free_bytes;
            let node = cluster.node(id);
            node.condition = condition;
            node.has_lacked_space |= condition.is_failing || condition.free_bytes == 0;
        };
        match kind {
            Kind::Kill => cluster.end(id, Ending::Kill, ms),
            Kind::PowerCut => cluster.end(id, Ending::PowerCut, ms),
            Kind::PowerCutInFlush => cluster.cut_power_in_flush(id, ms),
            Kind::Stop => cluster.stop(id, ms),
            Kind::KillAll | Kind::PowerCutOfAll => {
                let ending = if kind == Kind::KillAll {
                    Ending::Kill
                } else {
                    Ending::PowerCut
                };
                for id in ids {
                    let down_ms = cluster.dice.random_range(0..ms);
                    cluster.end(id, ending, down_ms);
                }
            }
            Kind::Pause => cluster.node(id).paused_until_ms = end_ms,
            Kind::Isolate => {
                let has_company = cluster.setup.nodes == 5 && roll < 50;
                let minority = [id, if has_company { other } else { id }];
                for inside in minority {
                    cluster.history.isolate(inside, now_ms()..end_ms);
                    for outside in ids.clone().filter(|outside| !minority.contains(outside)) {
                        obstruct(Obstacle::Cut(inside, outside));
                        obstruct(Obstacle::Cut(outside, inside));
                    }
                }
            }
            Kind::CutPair => [Obstacle::Cut(id, other), Obstacle::Cut(other, id)]
                .into_iter()
                .for_each(obstruct),
            Kind::CutOneWay if roll < 30 => {
                others().for_each(|other| obstruct(Obstacle::Cut(other, id)))
            }
            Kind::CutOneWay if roll < 60 => {
                others().for_each(|other| obstruct(Obstacle::Cut(id, other)))
            }
            Kind::CutOneWay => obstruct(Obstacle::Cut(id, other)),
            Kind::Firewall => others().for_each(|other| obstruct(Obstacle::Firewall(other, id))),
            Kind::Mtu => others().for_each(|other| obstruct(Obstacle::Mtu(id, other))),
            Kind::Delay => obstruct(Obstacle::Delay(id, other, 10 + roll * 6)),
            Kind::Reset => cluster.network.reset(id),
            Kind::CutClients if roll < 50 => obstruct(Obstacle::Cut(id, CLIENTS)),
            Kind::CutClients => obstruct(Obstacle::Cut(CLIENTS, id)),
            Kind::SlowDisk => spoil(
                cluster,
                id,
                Condition {
                    flush_ms: 20 + roll * roll / 5,
                    ..usual_disk
                },
            ),
            Kind::TightDisks => {
                let free_bytes = match cluster.history.stream {
                    Some(_) => TIGHT_FOR_STREAMS_BYTES[roll as usize % 4],
                    None => TIGHT_BYTES,
                };
                let is_alone = cluster.history.stream.is_some() && roll >= 75;
                let levels = [Some(free_bytes), self.cramped.map(|(_, bytes)| bytes)];
                cluster.history.may_have_evicted_spills |=
                    cluster.setup.spill_memory_bytes.is_some()
                        && levels.contains(&Some(TIGHT_FOR_STREAMS_BYTES[3]));
                let is_tight =
                    |any: &usize| *any == id || (!is_alone && (*any != other || roll < 50));
                for id in ids.filter(is_tight) {
                    spoil(
                        cluster,
                        id,
                        Condition {
                            free_bytes,
                            ..Condition::GOOD
                        },
                    );
                }
            }
            Kind::FullDisk if roll < 50 => spoil(
                cluster,
                id,
                Condition {
                    free_bytes: 0,
                    ..Condition::GOOD
                },
            ),
            Kind::FullDisk => spoil(
                cluster,
                id,
                Condition {
                    is_failing: true,
                    ..Condition::GOOD
                },
            ),
            Kind::FlipBit => flip_bits(
                cluster,
                unlucky,
                &[FileKind::Segment, FileKind::Snapshot],
                1,
            ),
            Kind::FlipStreamBit => flip_bits(cluster, unlucky, &[FileKind::Stream], 1),
            Kind::WrongClock => {
                let error_ms = CLOCK_ERRORS_MS.get(roll as usize % 8);
                cluster.node(self.mistimed).clock_error_ms = error_ms.copied().unwrap_or(0);
            }
            Kind::Purge => cluster.purge(LOSSY_READER),
            Kind::Flood => cluster.flood(id),
            Kind::Drain => {
                cluster.drain(id, (!cluster.is_draining(id)).then_some(roll as u32 / 10))
            }
            // The operator finishes one job on a node before the next.
            Kind::Wipe | Kind::OlderDisk | Kind::Remove
                if cluster.node(unlucky).job == Some(Job::Remove) => {}
            Kind::Wipe => cluster.wipe(unlucky),
            Kind::OlderDisk | Kind::Remove if cluster.node(unlucky).job.is_some() => {}
            Kind::Remove => cluster.node(unlucky).job = Some(Job::Remove),
            Kind::OlderDisk => match self.copy.take() {
                None => self.copy = Some(cluster.image(unlucky).copied()),
                Some(copy) => {
                    cluster.end(unlucky, Ending::Kill, ms);
                    cluster.replace_disk(unlucky, copy);
                    cluster.node(unlucky).has_lost_data = true;
                }
            },
        }
        // A copy from before a replacement is no older disk of this member, and one with damage is no copy.
        if cluster.node(unlucky).job.is_some() || cluster.node(unlucky).is_damaged {
            self.copy = None;
        }
    }
}

/// Flips one bit in each of `count` files.
pub fn flip_bits(cluster: &mut Cluster, id: usize, kinds: &[FileKind], count: usize) {
    let Some(machine) = cluster.process(id).map(|process| process.machine.clone()) else {
        return;
    };
    let mut disk = machine.disk.lock();
    let files: Vec<_> = kinds
        .iter()
        .flat_map(|kind| disk.finished_files(*kind))
        .collect();
    for file in files.into_iter().sample(&mut cluster.dice, count) {
        if disk.flip_bit(&file, &mut cluster.dice).expect("the file") {
            tracing::info!(
                "a bit of {:?} on node {id} flips",
                file.file_name().unwrap_or_default()
            );
            match kinds {
                [FileKind::Stream] => cluster.node(id).has_damaged_stream = true,
                _ => cluster.node(id).is_damaged = true,
            }
        }
    }
}
