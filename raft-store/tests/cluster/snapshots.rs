use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::{StreamExt, stream};
use prost::Message;
use raftmq_proto::v1::{self as proto, raft_client::RaftClient, snapshot_part::Part};
use raftmq_store::{Limits, OpenError, Store};

use crate::harness::{
    Cluster, Condition, TestResult, Witness, note, noted, propose_until_done, until,
};
use crate::queues::{all_hold, enqueue, log_bytes};

fn small() -> Limits {
    Limits {
        snapshot_log_bytes: 64 << 10,
        log_keep_bytes: 16 << 10,
        ..Limits::default()
    }
}

async fn write(store: &Store, round: u64) -> TestResult {
    let proposals: Vec<_> = (0..400)
        .map(|n| store.propose(note(&format!("{round}/{n}"), &"x".repeat(200))))
        .collect();
    for proposal in proposals {
        proposal.await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_stays_short_and_a_restart_begins_with_the_snapshot() -> TestResult {
    let mut cluster = Cluster::serving_with(1, small()).await?;
    for round in 0..5 {
        write(cluster.store(1), round).await?;
    }
    until("the log is purged", || async {
        let status = cluster.store(1).status();
        (status.snapshot_index.is_some() && status.log_bytes < 200 << 10).then_some(())
    })
    .await?;
    propose_until_done(cluster.store(1), &note("after", "the snapshot")).await?;
    let hash = cluster.store(1).table().read().retained("4/399").cloned();
    cluster.kill(1).await?;
    cluster.start(1).await?;
    cluster.all_serve().await?;
    assert_eq!(
        cluster.store(1).table().read().retained("4/399").cloned(),
        hash
    );
    assert_eq!(
        noted(cluster.store(1), "after").as_deref(),
        Some("the snapshot")
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_down_for_long_gets_the_snapshot() -> TestResult {
    let mut cluster = Cluster::serving_with(3, small()).await?;
    let leader = cluster.leader().await?;
    let away = 1 + leader % 3;
    cluster.kill(away).await?;
    propose_until_done(cluster.store(leader), &note("first", "x")).await?;
    let before = cluster.store(leader).status().applied_index;
    // The same topics, because the kept log grows with the table.
    for _ in 0..6 {
        write(cluster.store(leader), 0).await?;
    }
    until("the logs do not reach back", || async {
        let purged = |id| {
            let status = cluster.store(id).status();
            status.snapshot_index > Some(before) && status.log_bytes < 200 << 10
        };
        cluster.running().into_iter().all(purged).then_some(())
    })
    .await?;
    cluster.start(away).await?;
    cluster.all_serve().await?;
    assert!(
        cluster.witness(away).replaced.load(Ordering::SeqCst) >= 2,
        "at the start, and by the snapshot"
    );
    assert_eq!(noted(cluster.store(away), "first").as_deref(), Some("x"));
    cluster.tables_agree().await
}

/// The log grows by many times `log_keep_bytes` during the transfer.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_catches_up_with_a_large_table_while_a_load_takes_much_of_its_line() -> TestResult {
    const TOPICS: u64 = 80;
    let mut cluster = Cluster::serving_with(3, small()).await?;
    let leader = cluster.leader().await?;
    let away = 1 + leader % 3;
    cluster.kill(away).await?;
    let store = cluster.store(leader).clone();
    let replace = |number: u64| note(&(number % TOPICS).to_string(), &"x".repeat(50_000));
    for number in 0..2 * TOPICS {
        propose_until_done(&store, &replace(number)).await?;
    }
    until("the log is purged", || async {
        (store.status().log_bytes < 1 << 20).then_some(())
    })
    .await?;
    // The line carries up to 1.6 MB/s, and the load 0.33 MB/s.
    cluster.set_all(
        |(_, to)| to == away,
        Condition::Slow(Duration::from_millis(40)),
    );
    cluster.start(away).await?;
    let load = async {
        for number in 0..u64::MAX {
            _ = store.propose(replace(number)).await;
            tokio::time::sleep(Duration::from_millis(150)).await;
        }
    };
    tokio::select! {
        () = load => {}
        served = cluster.all_serve() => served?,
    }
    assert!(
        cluster.witness(away).replaced.load(Ordering::SeqCst) >= 2,
        "at the start, and by a snapshot"
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_or_missing_snapshot_is_refused() -> TestResult {
    let mut cluster = Cluster::serving_with(1, small()).await?;
    for round in 0..5 {
        write(cluster.store(1), round).await?;
    }
    until("the log is purged", || async {
        let status = cluster.store(1).status();
        (status.snapshot_index.is_some() && status.log_bytes < 200 << 10).then_some(())
    })
    .await?;
    cluster.stop(1).await?;
    let snapshots = cluster.data_dir(1).join("snapshots");
    // Ignore the temporary file of a snapshot that was being written when the node stopped.
    let finished = |entry: &std::fs::DirEntry| entry.path().extension().is_none();
    let path = std::fs::read_dir(&snapshots)?
        .filter_map(Result::ok)
        .find(finished)
        .ok_or("a snapshot")?
        .path();
    let whole = std::fs::read(&path)?;
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    for content in [
        &damaged[..],
        &whole[..whole.len() - 10],
        b"",
        b"something else entirely",
    ] {
        std::fs::write(&path, content)?;
        let refused = Store::open(cluster.config(1), Witness::default()).await;
        assert!(
            matches!(refused, Err(OpenError::OnlyCopy(_))),
            "{} bytes",
            content.len()
        );
    }
    std::fs::remove_file(&path)?;
    assert!(
        matches!(cluster.open(1).await, Err(OpenError::OnlyCopy(_))),
        "missing"
    );
    std::fs::write(&path, whole)?;
    cluster.start(1).await?;
    cluster.all_serve().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dropped_transfer_leaves_no_file() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    cluster.tables_agree().await?;
    let leader = cluster.leader().await?;
    let follower = 1 + leader % 3;
    let begin = begin(cluster.header(leader, follower)?, 2_000);
    let parts = [Part::Begin(begin), Part::Chunk(vec![0; 1_000].into())];
    let parts = parts.map(|part| proto::SnapshotPart { part: Some(part) });
    let mut request = tonic::Request::new(stream::iter(parts).chain(stream::pending()));
    // At the deadline the server drops the handler, as it does when a stream is reset.
    request.set_timeout(Duration::from_secs(2));
    let dir = cluster.data_dir(follower).join("snapshots");
    let has_incoming = async |count: usize| {
        let files = std::fs::read_dir(&dir).ok()?.flatten();
        let incoming =
            files.filter(|file| file.file_name().to_string_lossy().starts_with("incoming-"));
        (incoming.count() == count).then_some(())
    };
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(follower))).await?;
    let created = until("the file is created", || has_incoming(1));
    let (reply, created) = tokio::join!(client.install_snapshot(request), created);
    assert!(reply.is_err() && created.is_ok(), "{reply:?} {created:?}");
    until("the file is removed", || has_incoming(0)).await
}

/// The first part of a snapshot from a leader of a later term.
fn begin(header: proto::RaftHeader, length_bytes: usize) -> proto::SnapshotBegin {
    proto::SnapshotBegin {
        vote: Some(proto::RaftVote {
            term: 1_000,
            node_id: header.from,
            committed: true,
        }),
        meta: Some(proto::SnapshotMeta {
            last_log_id: Some(proto::RaftLogId {
                term: 1_000,
                leader_id: header.from,
                index: 1_000_000,
            }),
            membership: Some(proto::RaftMembership::default()),
            ..proto::SnapshotMeta::default()
        }),
        header: Some(header),
        length_bytes: length_bytes as u64,
    }
}

/// The parts of a complete transfer of a file that ends with `state`.
fn transfer(header: proto::RaftHeader, magic: &[u8], state: &[u8]) -> [proto::SnapshotPart; 3] {
    let meta = begin(header.clone(), 0).meta.unwrap_or_default();
    let meta_bytes = (meta.encoded_len() as u32).to_be_bytes();
    let file = [magic, &meta_bytes, &meta.encode_to_vec(), state].concat();
    let crc = crc32fast::hash(&file);
    let parts = [
        Part::Begin(begin(header, file.len())),
        Part::Chunk(file.into()),
        Part::End(proto::SnapshotEnd { crc }),
    ];
    parts.map(|part| proto::SnapshotPart { part: Some(part) })
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_a_later_format_is_refused_and_the_follower_goes_on() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    cluster.tables_agree().await?;
    let leader = cluster.leader().await?;
    let follower = 1 + leader % 3;
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(follower))).await?;
    let formats: [(u32, &[u8], &[u8]); 3] = [
        (0, b"RMQSNAP\x63", b"RAFTMQTB\x03\0\0\0"),
        (0, b"RMQSNAP\x01", b"RAFTMQTB\x63\0\0\0"),
        (1, b"RMQSNAP\x01", b"\0\0\0\0\0\0\0\0\x03\0\0\0\x01\x63\0"),
    ];
    for (group_id, magic, state) in formats {
        let header = proto::RaftHeader {
            group_id,
            ..cluster.header(leader, follower)?
        };
        let parts = transfer(header, magic, state);
        let reply = client.install_snapshot(stream::iter(parts)).await;
        let refusal = reply.err().ok_or("the snapshot was accepted")?;
        assert!(refusal.message().contains("upgrade it"), "{refusal}");
    }
    propose_until_done(cluster.store(follower), &note("t", "it goes on")).await?;
    cluster.tables_agree().await
}

/// Flips a bit in place, so that the node's open descriptor sees it. `None`: the group has no snapshot.
fn damage_snapshot(cluster: &Cluster, id: u64, group: u32) -> Option<()> {
    let files = std::fs::read_dir(cluster.data_dir(id).join("snapshots")).ok()?;
    let prefix = format!("snapshot-{group:08x}-");
    let mut files = files.flatten();
    let path = files
        .find(|file| file.file_name().to_string_lossy().starts_with(&prefix))?
        .path();
    let bytes = std::fs::read(&path).ok()?;
    let (file, at) = (
        std::fs::File::options().write(true).open(path).ok()?,
        bytes.len() - 10,
    );
    std::os::unix::fs::FileExt::write_all_at(&file, &[bytes[at] ^ 1], at as u64).ok()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_writes_its_damaged_snapshots_anew_and_the_follower_catches_up() -> TestResult {
    let mut cluster = Cluster::serving_with(3, small()).await?;
    let leader = cluster.leader().await?;
    let (away, term) = (1 + leader % 3, cluster.store(leader).status().term);
    cluster.stop(away).await?;
    enqueue(cluster.store(leader), 0..10).await?;
    log_bytes(cluster.store(leader), 400 << 10).await?;
    for _ in 0..4 {
        write(cluster.store(leader), 0).await?;
    }
    until("the logs are purged", || async {
        let is_short = |id| {
            let store = cluster.store(id);
            store
                .status()
                .log_bytes
                .max(store.queues().status().log_bytes)
                < 120 << 10
        };
        cluster.running().into_iter().all(is_short).then_some(())
    })
    .await?;
    for id in cluster.running() {
        for group in [0, 1] {
            until("a snapshot", || async {
                damage_snapshot(&cluster, id, group)
            })
            .await?;
        }
    }
    cluster.start(away).await?;
    cluster.all_serve().await?;
    cluster.tables_agree().await?;
    all_hold(&cluster, 10).await?;
    // A node refuses to start with a damaged file. After an election on a stalled machine, another node may have sent.
    if cluster.store(leader).status().term == term {
        cluster.stop(leader).await?;
        cluster.start(leader).await?;
    }
    Ok(())
}

/// The checksum of the transfer is valid, so only that of the file shows the damage.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_damaged_snapshot_is_refused_and_the_follower_goes_on() -> TestResult {
    let cluster = Cluster::serving(3).await?;
    cluster.tables_agree().await?;
    let leader = cluster.leader().await?;
    let follower = 1 + leader % 3;
    let mut client = RaftClient::connect(format!("http://{}", cluster.address(follower))).await?;
    let states: [&[u8]; 2] = [
        b"RAFTMQTB\x03\0\0\0",
        b"\0\0\0\0\0\0\0\0\x03\0\0\0\x01\x01\0",
    ];
    for (group_id, state) in (0..).zip(states) {
        let header = proto::RaftHeader {
            group_id,
            ..cluster.header(leader, follower)?
        };
        let parts = transfer(header, b"RMQSNAP\x01", &[state, b"rotten bytes"].concat());
        let reply = client.install_snapshot(stream::iter(parts)).await;
        let refusal = reply.err().ok_or("the snapshot was accepted")?;
        let file = format!("snapshots/snapshot-{group_id:08x}-");
        assert!(refusal.message().contains(&file), "{refusal}");
    }
    propose_until_done(cluster.store(follower), &note("t", "it goes on")).await?;
    cluster.tables_agree().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_snapshot_of_the_table_ends_the_life_of_a_node_that_is_up() -> TestResult {
    let limits = Limits {
        log_keep_bytes: 128,
        ..small()
    };
    let mut cluster = Cluster::with_limits(3, limits).await?;
    // The follower must still be up when the leader has purged its log.
    cluster.timing.down_after = Duration::from_secs(5);
    for id in 1..=3 {
        cluster.start(id).await?;
    }
    cluster.all_serve().await?;
    let leader = cluster.leader().await?;
    let (late, store) = (1 + leader % 3, cluster.store(leader));
    let life = cluster.store(late).incarnation();
    cluster.set_all(|(from, to)| from == late || to == late, Condition::Cut);
    // The answers would wait for the follower.
    let notes = (0..40)
        .map(|n| store.propose(note(if n < 39 { "same" } else { "39" }, &"x".repeat(8_000))));
    let _unanswered: Vec<_> = notes.collect();
    until("the log is purged", || async {
        (noted(store, "39").is_some() && store.status().log_bytes < 120 << 10).then_some(())
    })
    .await?;
    cluster.heal_all();
    until("a new life", || async {
        (cluster.store(late).incarnation() > life).then_some(())
    })
    .await?;
    cluster.all_serve().await?;
    cluster.tables_agree().await
}
