//! Nodes that speak different versions of the protocol.

use std::collections::BTreeMap;
use std::fmt::{Debug, Write};
use std::sync::{Mutex, Once, PoisonError};
use std::time::Duration;

use raftmq_proto::versions::{REMEDY, Spoken, UPGRADE_OF_OLDER};
use raftmq_store::{Limits, MembershipError, Mode};
use tracing::field::Field;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use crate::harness::{Cluster, Condition, TestResult, note, noted, propose_until_done, until};

/// Errors in the logs of all nodes of this process.
static ERRORS: Mutex<Vec<String>> = Mutex::new(Vec::new());

struct Log;

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::ERROR
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = String::new();
        event.record(&mut |_: &Field, value: &dyn Debug| {
            let _ = write!(line, "{value:?} ");
        });
        let mut errors = ERRORS.lock().unwrap_or_else(PoisonError::into_inner);
        errors.push(line);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}
    fn record_follows_from(&self, _: &Id, _: &Id) {}
    fn enter(&self, _: &Id) {}
    fn exit(&self, _: &Id) {}
}

fn keep_log() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| tracing::subscriber::set_global_default(Log).expect("the only log"));
}

/// Lines about two nodes of which one speaks version 7 and the other one version 8.
fn lines_about_7_and_8() -> usize {
    let parts = [
        "(RaftMQ test) speaks version 7",
        "(RaftMQ test) speaks version 8",
        REMEDY,
    ];
    let errors = ERRORS.lock().unwrap_or_else(PoisonError::into_inner);
    let lines = errors
        .iter()
        .filter(|line| !line.contains("cannot become part"));
    lines
        .filter(|line| parts.iter().all(|part| line.contains(part)))
        .count()
}

fn spoken(oldest: u32, newest: u32) -> Spoken {
    Spoken { oldest, newest }
}

/// Waits until the node reports that its version is incompatible.
async fn refuses(cluster: &Cluster, id: u64) -> TestResult {
    until(&format!("node {id} says what to do"), || async {
        let health = cluster.store(id).health();
        health.to_string().contains(REMEDY).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_with_a_common_version_form_a_cluster_and_both_know_the_version() -> TestResult {
    let mut cluster = Cluster::new(2).await?;
    cluster.protocol = BTreeMap::from([(1, spoken(1, 2)), (2, spoken(2, 3))]);
    for id in [1, 2] {
        cluster.start(id).await?;
    }
    cluster.all_serve().await?;
    for (here, there) in [(1, 2), (2, 1)] {
        let versions = cluster.store(here).peer_versions();
        until("the common version", || async {
            versions.common(there).filter(|version| *version == 2)
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_serves_with_the_version_of_all_founders_though_one_is_never_up() -> TestResult
{
    let oldest = Spoken::OWN.oldest;
    for of_third in [oldest + 1, oldest] {
        let mut cluster = Cluster::new(3).await?;
        let newer = spoken(oldest, oldest + 1);
        cluster.protocol = BTreeMap::from([(1, newer), (2, newer), (3, spoken(oldest, of_third))]);
        // Node 3 answers node 1, but cannot announce its life.
        cluster.set_all(|(from, _)| from == 3, Condition::Cut);
        for id in 1..=3 {
            cluster.start(id).await?;
        }
        let in_use = until("the first node is up", || async {
            let table = cluster.store(2).table().read();
            table.nodes().next().map(|_| table.protocol_in_use())
        })
        .await?;
        assert_eq!(in_use, of_third);
        cluster.heal_all();
        cluster.all_serve().await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_without_a_common_version_refuse_each_other_and_both_logs_say_what_to_do()
-> TestResult {
    keep_log();
    let mut cluster = Cluster::new(2).await?;
    cluster.protocol = BTreeMap::from([(1, spoken(7, 7)), (2, spoken(8, 8))]);
    for id in [1, 2] {
        cluster.start(id).await?;
    }
    for id in [1, 2] {
        refuses(&cluster, id).await?;
        assert_eq!(cluster.store(id).identity().cluster_id, None);
    }
    // Each node logs one line, and repeats it after half a minute at the earliest.
    until("a line in both logs", || async {
        (lines_about_7_and_8() == 2).then_some(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_restarts_with_another_version_is_refused_until_it_is_compatible()
-> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    cluster.stop(3).await?;
    let newest = Spoken::OWN.newest;
    cluster.protocol.insert(3, spoken(newest + 1, newest + 1));
    cluster.start(3).await?;
    refuses(&cluster, 3).await?;
    until("the others know why", || async {
        let obstacle = cluster.store(1).peer_versions().obstacle(3)?;
        obstacle.contains(REMEDY).then_some(())
    })
    .await?;
    assert!(cluster.store(1).health().state.is_current());
    cluster.stop(3).await?;
    cluster.protocol.insert(3, spoken(newest, newest + 1));
    cluster.start(3).await?;
    cluster.all_serve().await?;
    until("the common version", || async {
        let common = cluster.store(3).peer_versions().common(1);
        common.filter(|version| *version == newest)
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_with_another_version_cannot_join() -> TestResult {
    let mut cluster = Cluster::with_newcomer(3).await?;
    cluster.stop(3).await?;
    let newest = Spoken::OWN.newest;
    cluster.protocol.insert(3, spoken(newest + 1, newest + 1));
    cluster.start(3).await?;
    refuses(&cluster, 3).await?;
    let address = cluster.address_for_others(3);
    let refused = cluster.store(1).admit(3, &address, Mode::Do).await;
    let Err(MembershipError::Refused { code, reason }) = refused else {
        return Err(format!("{refused:?}").into());
    };
    assert_eq!(code, "other_protocol");
    assert!(reason.contains(REMEDY), "{reason}");
    Ok(())
}

/// Three running nodes of the protocol before the oldest one, with a note of 100 kB in their logs.
async fn older_cluster() -> Result<Cluster, Box<dyn std::error::Error>> {
    let mut cluster = Cluster::new(3).await?;
    let older = Spoken::OWN.oldest - 1;
    for id in 1..=3 {
        cluster.protocol.insert(id, spoken(older, older));
        cluster.start(id).await?;
    }
    cluster.all_serve().await?;
    propose_until_done(cluster.store(1), &note("old", &"x".repeat(100_000))).await?;
    cluster.tables_agree().await?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_majority_migrates_older_data_before_it_serves() -> TestResult {
    let mut cluster = older_cluster().await?;
    for id in 1..=3 {
        cluster.kill(id).await?;
    }
    cluster.protocol.clear();
    for id in [1, 2] {
        cluster.start(id).await?;
    }
    cluster.all_serve().await?;
    for id in [1, 2] {
        let store = cluster.store(id);
        assert_eq!(store.table().read().protocol_in_use(), Spoken::OWN.oldest);
        assert!(store.is_migrated() && noted(store, "old").is_some());
    }
    cluster.start(3).await?;
    cluster.all_serve().await?;
    cluster.tables_agree().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_is_upgraded_alone_writes_no_snapshot_and_can_go_back() -> TestResult {
    let mut cluster = older_cluster().await?;
    cluster.stop(3).await?;
    let older = cluster.protocol.remove(&3).expect("its versions");
    cluster.limits = Limits {
        snapshot_log_bytes: 16 << 10,
        ..Limits::default()
    };
    cluster.start(3).await?;
    refuses(&cluster, 3).await?;
    let health = cluster.store(3).health().to_string();
    assert!(health.contains(UPGRADE_OF_OLDER), "{health}");
    // Compaction looks twice a second.
    tokio::time::sleep(Duration::from_millis(1500)).await;
    assert!(noted(cluster.store(3), "old").is_some());
    assert_eq!(cluster.store(3).status().snapshot_index, None);
    assert!(!cluster.store(3).is_migrated());

    cluster.stop(3).await?;
    cluster.protocol.insert(3, older);
    cluster.start(3).await?;
    cluster.all_serve().await?;
    until("the log is long enough for a snapshot", || async {
        cluster.store(3).status().snapshot_index
    })
    .await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_newer_version_is_held_back_until_all_members_are_up_and_speak_it() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let next = Spoken::OWN.newest + 1;
    for id in 1..=3 {
        cluster.stop(id).await?;
        cluster
            .protocol
            .insert(id, spoken(Spoken::OWN.oldest, next));
        cluster.start(id).await?;
        cluster.all_serve().await?;
        if id < 3 {
            let obstacle = cluster.store(1).use_protocol(next).await.expect_err("held");
            assert!(obstacle.contains("node 3"), "{obstacle}");
            assert!(!cluster.store(1).uses_protocol(next));
        }
    }
    until("the version is in use", || async {
        cluster.store(1).use_protocol(next).await.ok()
    })
    .await?;
    assert!(cluster.store(1).uses_protocol(next));
    Ok(())
}
