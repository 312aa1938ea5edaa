//! One fault that lasts, in a healthy cluster. It leaves a working majority, which must serve without any help.

use crate::{
    client::STIR_MS,
    cluster::{Ending, Job},
    disk::{Condition, FileKind},
    failover::{self, Loss},
    faults::flip_bits,
    fleet::{Role, Work},
    network::Obstacle,
    run::{Run, Stuck},
    streams::check_copies,
};
use rand::{RngExt, seq::IteratorRandom};

#[derive(Clone, Copy, Debug)]
enum Outage {
    LeaderDies,
    LeaderHangs,
    LeaderIsIsolated,
    LeaderIsDeaf,
    LeaderDiskHangs,
    LeaderDiesWhileItIsRemoved,
    LeaderRestartsBesideEmptyNode,
    LeaderGoesBackInTime,
    LeaderHasDamagedFiles,
    LeaderHasDamagedSnapshots,
    LeaderDiesInRemovalOfFollower,
    LeaderDiesWhileFollowerLags,
    FollowerIsReplaced,
    NodeDiesWhileClientsArrive,
    NodeIsDeclaredDownWhileClientsArrive,
    PublishersOvertakeTheirMessages,
    LinkBreaks,
    OnlyMajorityRestarts,
    NodeThawsAfterAccountsChange,
    NodesLagBesideTightDisk,
}

#[rustfmt::skip]
const OUTAGES: [Outage; 20] = {
    use Outage::*;
    [
        LeaderDies, LeaderHangs, LeaderIsIsolated, LeaderIsDeaf, LeaderDiskHangs, LeaderDiesWhileItIsRemoved,
        LeaderRestartsBesideEmptyNode, LeaderGoesBackInTime, LeaderHasDamagedFiles, LeaderHasDamagedSnapshots,
        LeaderDiesInRemovalOfFollower, LeaderDiesWhileFollowerLags, FollowerIsReplaced, LinkBreaks,
        NodeDiesWhileClientsArrive, OnlyMajorityRestarts, PublishersOvertakeTheirMessages,
        NodeIsDeclaredDownWhileClientsArrive, NodeThawsAfterAccountsChange, NodesLagBesideTightDisk,
    ]
};

/// The time in which the majority must serve again. The documented times are at most 6 s.
const RECOVERY_MS: u64 = 20_000;
const FOR_GOOD_MS: u64 = 1 << 40;

/// Whether all disks are slow in the outage of this seed.
pub fn has_slow_commits(seed: u64) -> bool {
    matches!(outage_of(seed), Outage::LeaderRestartsBesideEmptyNode)
}

/// Whether the outage of this seed is about accounts.
pub fn needs_accounts(seed: u64) -> bool {
    matches!(outage_of(seed), Outage::NodeThawsAfterAccountsChange)
}

fn outage_of(seed: u64) -> Outage {
    OUTAGES[seed as usize % OUTAGES.len()]
}

/// Ends with the fault still in place. The seeds take the outages in turn, so that a short search has them all.
pub fn survive_one(run: &mut Run, seed: u64) -> Result<(), Stuck> {
    run.fleet.stir();
    run.pass(STIR_MS)?;
    let mut leader = None;
    run.until("a leader", RECOVERY_MS, |run| {
        leader = run.cluster.leader();
        leader.is_some()
    })?;
    let (leader, cluster) = (leader.unwrap_or(1), &mut run.cluster);
    let ids = cluster.ids();
    let others = || ids.clone().filter(|id| *id != leader);
    let follower = others().choose(&mut cluster.dice).expect("several nodes");
    let outage = outage_of(seed);
    tracing::info!(leader, follower, "outage: {outage:?}");
    match outage {
        Outage::LeaderDies if (seed / OUTAGES.len() as u64).is_multiple_of(2) => {
            cluster.end(leader, Ending::Kill, FOR_GOOD_MS);
            failover::expect(run, follower, Loss::Ended)?;
        }
        Outage::LeaderDies => {
            cluster.end(leader, Ending::PowerCut, FOR_GOOD_MS);
            failover::expect(run, follower, Loss::Silent)?;
        }
        Outage::LeaderHangs => {
            cluster.node(leader).paused_until_ms = FOR_GOOD_MS;
            failover::expect(run, follower, Loss::Silent)?;
        }
        Outage::LeaderIsIsolated => {
            let cuts =
                others().flat_map(|id| [Obstacle::Cut(id, leader), Obstacle::Cut(leader, id)]);
            cluster.network.set_obstacles(cuts.collect());
            cluster
                .history
                .isolate(leader, crate::machine::now_ms()..FOR_GOOD_MS);
            failover::expect(run, follower, Loss::Silent)?;
        }
        Outage::LeaderIsDeaf => {
            cluster
                .network
                .set_obstacles(others().map(|id| Obstacle::Firewall(id, leader)).collect());
        }
        Outage::LeaderDiskHangs => hang_disk(run, leader, follower)?,
        Outage::LeaderDiesWhileItIsRemoved => {
            cluster.node(leader).job = Some(Job::Remove);
            run.until("the start of the removal", RECOVERY_MS, |run| {
                !run.cluster.is_ready(leader)
            })?;
            let delay_ms = run.cluster.dice.random_range(0..40);
            run.pass(delay_ms)?;
            // The next leader is the one that has to finish the removal.
            let victim = run.cluster.leader().unwrap_or(leader);
            run.cluster.is_operator_away = true;
            run.cluster.end(
                victim,
                Ending::Kill,
                if victim == leader { FOR_GOOD_MS } else { 1000 },
            );
        }
        Outage::LeaderRestartsBesideEmptyNode => {
            cluster.is_operator_away = true;
            cluster.wipe(follower);
            for id in cluster.ids() {
                cluster.node(id).condition = Condition {
                    flush_ms: 250,
                    ..Condition::GOOD
                };
            }
            run.pass(1400)?;
            run.fleet.stir();
            run.pass(100)?;
            run.cluster.end(leader, Ending::Kill, 1500);
        }
        Outage::LeaderGoesBackInTime => {
            let snapshot = cluster.image(leader);
            run.pass(700)?;
            // Nothing tells the snapshot of a volume from a crash, so both followers must have all entries.
            run.fleet.is_calm = true;
            run.pass(2000)?;
            run.until("equal states", RECOVERY_MS, have_applied_alike)?;
            run.cluster
                .ids()
                .for_each(|id| run.cluster.end(id, Ending::Kill, 100));
            run.cluster.replace_disk(leader, snapshot);
            run.fleet.is_calm = false;
        }
        Outage::LeaderHasDamagedFiles => {
            cluster.end(follower, Ending::Kill, FOR_GOOD_MS);
            run.pass(3000)?;
            flip_bits(
                &mut run.cluster,
                leader,
                &[FileKind::Segment, FileKind::Snapshot],
                4,
            );
            run.cluster.node(follower).start_at_ms = 0;
        }
        Outage::LeaderHasDamagedSnapshots => damage_snapshots(run, leader, follower)?,
        Outage::LeaderDiesInRemovalOfFollower => interrupt_removal(run, leader, follower)?,
        Outage::LeaderDiesWhileFollowerLags => outrun_follower(run, leader, follower)?,
        Outage::FollowerIsReplaced => cluster.wipe(follower),
        Outage::NodeDiesWhileClientsArrive => {
            let (victim, delay_ms) = (
                cluster.dice.random_range(ids.clone()),
                cluster.dice.random_range(2..80),
            );
            run.fleet.move_to(victim, |_| true, &mut cluster.history);
            run.pass(delay_ms)?;
            run.cluster.end(victim, Ending::Kill, FOR_GOOD_MS);
        }
        Outage::NodeIsDeclaredDownWhileClientsArrive => outlive_claims(run, leader, follower)?,
        Outage::PublishersOvertakeTheirMessages => overtake_messages(run, leader, follower)?,
        Outage::NodeThawsAfterAccountsChange => freeze_subscribers(run, follower)?,
        Outage::NodesLagBesideTightDisk => lag_beside_tight_disk(run, leader, follower)?,
        Outage::LinkBreaks => {
            let other = ids
                .clone()
                .filter(|id| *id != follower)
                .choose(&mut cluster.dice)
                .expect("several nodes");
            cluster.network.set_obstacles(vec![
                Obstacle::Cut(follower, other),
                Obstacle::Cut(other, follower),
            ]);
        }
        Outage::OnlyMajorityRestarts => {
            let minority = ids
                .clone()
                .sample(&mut cluster.dice, cluster.setup.nodes / 2);
            for id in ids.clone() {
                cluster.end(
                    id,
                    Ending::PowerCut,
                    if minority.contains(&id) {
                        FOR_GOOD_MS
                    } else {
                        100
                    },
                );
            }
        }
    }
    // The leases have to run out first.
    run.pass(1200)?;
    // These nodes stay ready, but are no part of the majority that must serve. A deaf leader may go on serving its own
    // clients, and a tight disk makes its node refuse messages for streams.
    let except = match outage {
        Outage::LeaderIsDeaf => Some(leader),
        Outage::NodesLagBesideTightDisk => Some(follower),
        _ => None,
    };
    run.await_acknowledgement(
        &format!("service in the outage {outage:?}"),
        RECOVERY_MS,
        except,
    )
}

/// The followers' logs of the queues differ, so the table's next leader may have the shorter one.
fn hang_disk(run: &mut Run, leader: usize, follower: usize) -> Result<(), Stuck> {
    let delay_ms = run.cluster.dice.random_range(20..150);
    let slow = Obstacle::Delay(leader, follower, delay_ms);
    run.cluster.network.set_obstacles(vec![slow]);
    run.fleet.stir();
    run.pass(STIR_MS)?;
    run.cluster.node(leader).condition.flush_ms = 600_000;
    run.pass(1200)?;
    run.await_acknowledgement("service while a disk hangs", RECOVERY_MS, None)?;
    if run.cluster.setup.nodes == 3 {
        elect_shorter_log(run, leader)?;
    }
    // The flush would outlast the recovery.
    run.cluster.end(leader, Ending::PowerCut, FOR_GOOD_MS);
    Ok(())
}

/// The table's next leader lacks entries of the queues. Only the node whose disk hangs has no later log.
fn elect_shorter_log(run: &mut Run, hanging: usize) -> Result<(), Stuck> {
    run.cluster.network.set_obstacles(Vec::new());
    // Without clients the logs of the table stay equal.
    run.fleet.is_calm = true;
    run.pass(1000)?;
    let Some(longer) = run.cluster.leader().filter(|id| *id != hanging) else {
        run.fleet.is_calm = false;
        return Ok(());
    };
    let mut ids = run.cluster.ids();
    let shorter = ids
        .find(|id| ![hanging, longer].contains(id))
        .expect("three nodes");
    run.cluster
        .network
        .set_obstacles(vec![Obstacle::Cut(longer, shorter)]);
    if let Some(process) = run.cluster.process(longer) {
        process.begin(|engine| async move { engine.store.queues().checkpoint().await.ok() });
    }
    run.pass(2 * STIR_MS)?;
    run.cluster.end(longer, Ending::PowerCut, 100);
    run.fleet.is_calm = false;
    // It can vote, but cannot ask for a vote.
    run.cluster
        .network
        .set_obstacles(vec![Obstacle::Firewall(longer, shorter)]);
    run.pass(2500)?;
    run.cluster.network.set_obstacles(Vec::new());
    run.await_acknowledgement("an election while a disk hangs", RECOVERY_MS, None)
}

/// The follower needs the leader's snapshots.
fn damage_snapshots(run: &mut Run, leader: usize, follower: usize) -> Result<(), Stuck> {
    run.cluster.end(follower, Ending::Kill, FOR_GOOD_MS);
    run.cluster.flood(leader);
    // With traffic, the leader would replace the damaged files by chance.
    run.fleet.is_calm = true;
    run.pass(3000)?;
    flip_bits(&mut run.cluster, leader, &[FileKind::Snapshot], 4);
    run.cluster.node(follower).start_at_ms = 0;
    run.pass(1000)?;
    run.fleet.is_calm = false;
    Ok(())
}

/// The follower has stopped serving, is still a voter, and has the only complete log.
fn interrupt_removal(run: &mut Run, leader: usize, follower: usize) -> Result<(), Stuck> {
    run.cluster.node(follower).job = Some(Job::Remove);
    // A removal takes a few round trips, which can be less than the interval of `Run::until`.
    for _ in 0..RECOVERY_MS {
        if !run.cluster.is_ready(follower) {
            break;
        }
        run.pass(1)?;
    }
    let behind = run.cluster.ids().filter(|id| *id != follower);
    run.cluster
        .network
        .set_obstacles(behind.map(|id| Obstacle::Cut(leader, id)).collect());
    run.cluster.is_operator_away = true;
    let delay_ms = run.cluster.dice.random_range(10..150);
    run.pass(delay_ms)?;
    run.cluster.end(leader, Ending::PowerCut, FOR_GOOD_MS);
    Ok(())
}

/// The follower is never declared down, and needs a snapshot of the table from the next leader.
fn outrun_follower(run: &mut Run, leader: usize, follower: usize) -> Result<(), Stuck> {
    run.fleet.is_calm = true;
    run.fleet
        .move_to(follower, Role::publishes, &mut run.cluster.history);
    run.pass(500)?;
    let others = run.cluster.ids().filter(|id| *id != follower);
    let cuts = others.flat_map(|id| [Obstacle::Cut(id, follower), Obstacle::Cut(follower, id)]);
    run.cluster.network.set_obstacles(cuts.collect());
    run.cluster.flood(leader);
    run.pass(900)?;
    // Without a majority nobody declares the follower down, and the other node has time to compact its log.
    run.cluster.end(leader, Ending::Kill, FOR_GOOD_MS);
    let delay_ms = run.cluster.dice.random_range(200..1500);
    run.pass(delay_ms)?;
    run.cluster.network.set_obstacles(Vec::new());
    run.pass(1500)?;
    run.fleet.is_calm = false;
    Ok(())
}

/// The follower stays up, but its proposals are slow, and the publishers' next node cannot ask it to finish them.
fn overtake_messages(run: &mut Run, leader: usize, follower: usize) -> Result<(), Stuck> {
    let next = run
        .cluster
        .ids()
        .find(|id| ![leader, follower].contains(id))
        .expect("three nodes");
    for _ in 0..3 {
        run.fleet
            .move_to(follower, Role::publishes, &mut run.cluster.history);
        run.pass(500)?;
        let slow = match run.cluster.dice.random() {
            true => Obstacle::Mtu(follower, leader),
            false => Obstacle::Delay(follower, leader, run.cluster.dice.random_range(100..400)),
        };
        tracing::info!("{slow:?}");
        run.cluster
            .network
            .set_obstacles(vec![slow, Obstacle::Firewall(next, follower)]);
        for _ in 0..4 {
            run.fleet.stir();
            run.pass(2 * STIR_MS)?;
        }
        run.fleet
            .move_to(next, Role::publishes, &mut run.cluster.history);
        run.fleet.stir();
        run.pass(1200)?;
        run.cluster.network.set_obstacles(Vec::new());
        run.pass(500)?;
    }
    Ok(())
}

/// The follower has claimed sessions in the table, and is declared down before it has claimed their queues.
fn outlive_claims(run: &mut Run, leader: usize, follower: usize) -> Result<(), Stuck> {
    for _ in 0..4 {
        let slow = Obstacle::Delay(leader, follower, 20);
        run.cluster.network.set_obstacles(vec![slow]);
        run.fleet
            .move_to(follower, Role::keeps_session, &mut run.cluster.history);
        let delay_ms = run.cluster.dice.random_range(20..140);
        run.pass(delay_ms)?;
        // It still hears the leader, and so learns of its own end.
        run.cluster
            .network
            .set_obstacles(vec![Obstacle::Firewall(follower, leader)]);
        run.pass(2000)?;
        run.cluster.network.set_obstacles(Vec::new());
        run.pass(1000)?;
        run.fleet
            .move_to(leader, Role::keeps_session, &mut run.cluster.history);
        run.fleet.stir();
        run.pass(700)?;
    }
    Ok(())
}

/// Messages wait for the node of the users, and the users' rights change before it goes on.
fn freeze_subscribers(run: &mut Run, node: usize) -> Result<(), Stuck> {
    let is_user = |role: &Role| matches!(role.work, Work::ReadAs(_));
    for _ in 0..3 {
        run.fleet.move_to(node, is_user, &mut run.cluster.history);
        run.pass(400)?;
        run.cluster.node(node).paused_until_ms = FOR_GOOD_MS;
        for _ in 0..25 {
            run.fleet.stir();
            run.fleet.keep(is_user);
            run.pass(100)?;
        }
        run.cluster.node(node).paused_until_ms = 0;
        run.pass(1000)?;
    }
    Ok(())
}

/// The tight node leaves gaps, and is needed for the majority while the reports of the lagging nodes last. Then it
/// compacts its log.
fn lag_beside_tight_disk(run: &mut Run, leader: usize, tight: usize) -> Result<(), Stuck> {
    run.cluster.history.has_lacked_space = true;
    run.cluster.node(tight).condition.free_bytes = 40 << 20;
    run.pass(3500)?;
    run.fleet
        .move_to(leader, Role::publishes, &mut run.cluster.history);
    run.pass(300)?;
    let (ids, minority) = (run.cluster.ids(), run.cluster.setup.nodes / 2);
    let lagging = ids.clone().filter(|id| ![leader, tight].contains(id));
    let pairs = lagging
        .take(minority)
        .flat_map(|id| ids.clone().map(move |other| (id, other)));
    let cuts = pairs.flat_map(|(id, other)| [Obstacle::Cut(id, other), Obstacle::Cut(other, id)]);
    run.cluster.network.set_obstacles(cuts.collect());
    for _ in 0..60 {
        run.fleet.stir();
        run.pass(2 * STIR_MS)?;
    }
    for _ in 0..4 {
        run.cluster.flood(leader);
        run.pass(600)?;
        check_copies(&mut run.cluster);
    }
    run.cluster.network.set_obstacles(Vec::new());
    Ok(())
}

/// Subscribers go on emptying their queues while the publishers are calm.
fn have_applied_alike(run: &mut Run) -> bool {
    let applied = |id| {
        run.cluster.process(id)?.ask(|engine| {
            let of_table = engine.store.table().read().applied_index();
            (of_table, engine.store.queues().applied_index())
        })
    };
    run.cluster.ids().all(|id| applied(id) == applied(1))
}
