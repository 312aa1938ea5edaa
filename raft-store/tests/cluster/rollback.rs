//! Data directories that go back in time.

use std::path::{Path, PathBuf};
use std::{fs, io};

use raftmq_store::Limits;

use crate::harness::{Cluster, TestResult, note, noted, propose_until_done, until};
use crate::membership::says;
use crate::queue_members::join;
use crate::queues::{all_hold, enqueue, log_bytes, numbers};

fn copy_folder(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    let mut entries = fs::read_dir(from)?.collect::<io::Result<Vec<_>>>()?;
    // If the node writes meanwhile, the copy must not have confirmed more than its log holds.
    entries.sort_by_key(|entry| !entry.file_name().to_string_lossy().starts_with("acked"));
    for entry in entries {
        match entry.file_type()?.is_dir() {
            true => copy_folder(&entry.path(), &to.join(entry.file_name()))?,
            false => drop(fs::copy(entry.path(), to.join(entry.file_name()))?),
        }
    }
    Ok(())
}

/// Copies the files of a node that is stopped, or that has nothing to write.
fn file_copy(cluster: &Cluster, id: u64) -> io::Result<PathBuf> {
    let copy = cluster.data_dir(id).with_extension("copy");
    copy_folder(&cluster.data_dir(id), &copy)?;
    Ok(copy)
}

/// Like the snapshot of a volume, this copy shows no sign of being one.
fn volume_copy(cluster: &Cluster, id: u64) -> io::Result<PathBuf> {
    let copy = file_copy(cluster, id)?;
    let _ = fs::remove_file(copy.join("origin"));
    Ok(copy)
}

fn shows_copies(cluster: &Cluster) -> io::Result<bool> {
    let created = fs::metadata(cluster.data_dir(1))?.created();
    Ok(created
        .inspect_err(|error| println!("left out: {error}"))
        .is_ok())
}

async fn restore(cluster: &mut Cluster, id: u64, copy: &Path) -> TestResult {
    cluster.kill(id).await?;
    fs::remove_dir_all(cluster.data_dir(id))?;
    Ok(fs::rename(copy, cluster.data_dir(id))?)
}

/// Writes to both groups. The messages have the numbers from `10 * round`.
async fn write(cluster: &Cluster, id: u64, round: u64) -> TestResult {
    for number in 10 * round..10 * (round + 1) {
        propose_until_done(cluster.store(id), &note(&format!("t/{number}"), "x")).await?;
        enqueue(cluster.store(id), number..number + 1).await?;
    }
    Ok(())
}

async fn all_have(cluster: &Cluster, rounds: u64) -> TestResult {
    all_hold(cluster, 10 * rounds).await?;
    cluster.tables_agree().await?;
    for (id, number) in cluster
        .running()
        .into_iter()
        .flat_map(|id| (0..10 * rounds).map(move |number| (id, number)))
    {
        assert!(
            noted(cluster.store(id), &format!("t/{number}")).is_some(),
            "node {id} lacks t/{number}"
        );
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_that_restarts_from_an_older_disk_gets_the_later_entries_back() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    write(&cluster, 1, 0).await?;
    all_have(&cluster, 1).await?;
    let leader = cluster.leader().await?;
    let (term, copy) = (
        cluster.store(leader).status().term,
        volume_copy(&cluster, leader)?,
    );
    write(&cluster, leader, 1).await?;
    all_have(&cluster, 2).await?;
    let order = [leader, 1 + leader % 3, 1 + (leader + 1) % 3];
    for id in order.into_iter().rev() {
        cluster.kill(id).await?;
    }
    restore(&mut cluster, leader, &copy).await?;
    for id in order {
        cluster.start(id).await?;
    }
    cluster.all_serve().await?;
    assert!(cluster.store(leader).status().term > term);
    write(&cluster, leader, 2).await?;
    all_have(&cluster, 3).await
}

/// The restart makes the copy begin a life under a number that the table has seen.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_with_an_older_disk_is_repaired_from_the_log_or_from_a_snapshot() -> TestResult {
    let limits = Limits {
        snapshot_log_bytes: 1 << 20,
        log_keep_bytes: 64 << 10,
        ..Limits::default()
    };
    let mut cluster = Cluster::serving_with(3, limits).await?;
    for (round, filler_bytes) in [(0, 0), (2, 4 << 20)] {
        let follower = 1 + cluster.leader().await? % 3;
        cluster.kill(follower).await?;
        let copy = volume_copy(&cluster, follower)?;
        cluster.start(follower).await?;
        cluster.all_serve().await?;
        let life = cluster.store(follower).incarnation();
        write(&cluster, follower, round).await?;
        log_bytes(cluster.store(follower), filler_bytes).await?;
        until("a short log", || async {
            let is_short = |id| cluster.store(id).queues().status().log_bytes < 2 << 20;
            (1..=3).all(is_short).then_some(())
        })
        .await?;
        restore(&mut cluster, follower, &copy).await?;
        cluster.start(follower).await?;
        cluster.all_serve().await?;
        assert!(cluster.store(follower).incarnation() > life);
        write(&cluster, follower, round + 1).await?;
        all_have(&cluster, round + 2).await?;
    }
    Ok(())
}

/// Two nodes run: a copy that lacks the last round, and a node that was down for it. Returns the cluster, the node with the
/// intact disk, and the copy. `None` if the file system cannot show a copy.
async fn with_a_forgetful_majority()
-> Result<Option<(Cluster, u64, u64)>, Box<dyn std::error::Error>> {
    let mut cluster = Cluster::serving(3).await?;
    let intact = cluster.leader().await?;
    let (restored, down) = (1 + intact % 3, 1 + (intact + 1) % 3);
    if !shows_copies(&cluster)? {
        return Ok(None);
    }
    cluster.stop(down).await?;
    cluster.tables_agree().await?;
    let copy = file_copy(&cluster, restored)?;
    write(&cluster, intact, 0).await?;
    cluster.kill(intact).await?;
    restore(&mut cluster, restored, &copy).await?;
    cluster.start(restored).await?;
    cluster.start(down).await?;
    says(&cluster, restored, "is a copy").await?;
    Ok(Some((cluster, intact, restored)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_elects_no_leader_that_lacks_what_it_had_confirmed() -> TestResult {
    let Some((mut cluster, intact, restored)) = with_a_forgetful_majority().await? else {
        return Ok(());
    };
    // Waits for an election that must not happen.
    tokio::time::sleep(3 * cluster.timing.election_max).await;
    cluster.kill(restored).await?;
    cluster.start(restored).await?;
    says(&cluster, restored, &format!("Start node {intact}")).await?;
    cluster.start(intact).await?;
    all_have(&cluster, 1).await?;

    until("the doubt has ended", || async {
        let origin = fs::read_to_string(cluster.data_dir(restored).join("origin")).ok()?;
        origin.parse::<u128>().ok()
    })
    .await?;
    cluster.kill(intact).await?;
    write(&cluster, restored, 1).await?;
    all_have(&cluster, 2).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_keeps_its_data_and_stays_out_if_the_majority_has_lost_that_data() -> TestResult {
    let Some((mut cluster, intact, restored)) = with_a_forgetful_majority().await? else {
        return Ok(());
    };
    cluster.kill(restored).await?;
    fs::remove_file(cluster.data_dir(restored).join("origin"))?;
    cluster.start(restored).await?;
    all_have(&cluster, 0).await?;
    for _ in 0..2 {
        cluster.start(intact).await?;
        says(&cluster, intact, "raftmq export").await?;
        // The last entry of each group may not be known as committed.
        assert!(noted(cluster.store(intact), "t/8").is_some());
        assert!(numbers(cluster.store(intact)).contains(&8));
        assert!(cluster.store(restored).health().state.is_current());
        cluster.kill(intact).await?;
    }
    fs::remove_dir_all(cluster.data_dir(intact))?;
    join(&mut cluster, restored, intact).await?;
    write(&cluster, intact, 0).await?;
    all_have(&cluster, 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn complete_copies_serve_without_a_command() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    write(&cluster, 1, 0).await?;
    for id in 1..=3 {
        cluster.kill(id).await?;
    }
    for id in 1..=3 {
        let copy = file_copy(&cluster, id)?;
        restore(&mut cluster, id, &copy).await?;
        cluster.start(id).await?;
    }
    all_have(&cluster, 1).await?;

    cluster.kill(1).await?;
    let copy = file_copy(&cluster, 1)?;
    restore(&mut cluster, 1, &copy).await?;
    cluster.start(1).await?;
    all_have(&cluster, 1).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_older_copy_gives_a_deposed_leader_no_majority() -> TestResult {
    let mut cluster = Cluster::serving(3).await?;
    let deposed = cluster.leader().await?;
    let (intact, restored) = (1 + deposed % 3, 1 + (deposed + 1) % 3);
    if !shows_copies(&cluster)? {
        return Ok(());
    }
    all_have(&cluster, 0).await?;
    let copy = file_copy(&cluster, restored)?;
    cluster.isolate(deposed);
    write(&cluster, intact, 0).await?;
    restore(&mut cluster, restored, &copy).await?;
    cluster.kill(intact).await?;
    cluster.heal_all();
    cluster.start(restored).await?;
    says(&cluster, restored, "is a copy").await?;
    assert!(!cluster.store(deposed).health().state.is_current());
    cluster.start(intact).await?;
    all_have(&cluster, 1).await
}
