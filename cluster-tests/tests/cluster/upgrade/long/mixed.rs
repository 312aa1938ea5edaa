//! Raft between the last release and the present program: each leads the other, on the way up and on the way back.

mod marks;
mod site;

use std::assert_matches;
use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_cluster_tests::{Node, START, eventually};

use self::site::{FLUSH_DELAY, Site};
use crate::upgrade::program::Program::{Present, Released};

/// With this much free space, a node replaces a log of about 16 MiB with snapshots, and still writes streams.
const TIGHT_BYTES: u64 = 96 << 20;
const FILLER_BYTES: usize = 512 << 10;
/// The start of the name of each group's snapshot.
const SNAPSHOTS: [&str; 2] = ["snapshot-00000000-", "snapshot-00000001-"];

/// Adds openraft's lines about installed snapshots to the default.
const LOG_INSTALLS: &str = "info,openraft=off,openraft::core::sm::worker=info";
const INSTALLED: &str = "Done install complete snapshot";
/// Adds its lines about refused requests, among several for each request.
const LOG_CONFLICTS: &str = "info,openraft=off,openraft::engine::handler::following_handler=debug";
/// The line for a refused request in openraft 0.9, and in 0.10.
const CONFLICTS: [&str; 2] = ["prev_log_id does not match", "prev_log_id mismatch"];

/// The parts of the nodes in one step. Leader and follower have different programs.
#[derive(Clone, Copy, Debug)]
struct Cast {
    leader: u64,
    follower: u64,
    third: u64,
}

impl Cast {
    fn new(leader: u64, follower: u64) -> Self {
        let third = (1..=3).find(|id| ![leader, follower].contains(id));
        Self {
            leader,
            follower,
            third: third.expect("three nodes"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn each_version_leads_the_other_through_snapshots_and_power_cuts_and_nothing_is_lost() {
    let Some(mut site) = Site::start().await else {
        return;
    };
    site.install(1, Present);
    a_follower_that_has_missed_an_election_catches_up(&mut site, Cast::new(2, 1)).await;
    a_follower_that_has_missed_an_election_catches_up(&mut site, Cast::new(1, 3)).await;
    lead_through_faults(&mut site, Cast::new(1, 3)).await;
    lead_through_faults(&mut site, Cast::new(2, 1)).await;

    site.delay_flushes();
    site.replace(2, Present).await;
    site.replace(3, Present).await;
    site.all_run(Present).await;

    site.replace(1, Released).await;
    for cast in [Cast::new(1, 2), Cast::new(3, 1)] {
        lead_through_faults(&mut site, cast).await;
        let flush = &site.row(cast.leader).await["flush"];
        let average = Duration::from_micros(flush["average_us"].as_u64().expect("a time"));
        assert!(average >= FLUSH_DELAY, "the leader's disk is slow: {flush}");
    }
    site.replace(2, Released).await;
    site.replace(3, Released).await;
    site.all_run(Released).await;
    site.finish().await;
}

/// The new leader does not know the end of the follower's logs. It first tries their middle, so the follower must lack more
/// than half of each to refuse a request. Only the present program adds a hint to its refusal.
async fn a_follower_that_has_missed_an_election_catches_up(site: &mut Site, cast: Cast) {
    site.announce("a follower misses an election", cast);
    site.stop(cast.follower).await;
    site.hand_over(cast.third).await;
    let left_at = site.applied(cast.third).await;
    eventually("logs of twice the length", START * 2, async || {
        let now = site.applied(cast.third).await;
        let have_doubled = (0..2).all(|group| now[group] > 2 * left_at[group]);
        have_doubled.then_some(()).ok_or(format!("{now:?}"))
    })
    .await;
    let leadership = site.hand_over(cast.leader).await;

    let log_start = site.node(cast.follower).log_text().len();
    site.start_node(cast.follower, LOG_CONFLICTS).await;
    site.serves().await;
    site.assert_mixed(cast, leadership).await;
    let log = site.node(cast.follower).log_text().split_off(log_start);
    let has_refused = CONFLICTS.iter().any(|line| log.contains(line));
    assert!(has_refused, "the follower has refused no request");
    let installed = snapshots(site.node(cast.follower));
    assert!(installed.is_empty(), "entries suffice");
}

async fn lead_through_faults(site: &mut Site, cast: Cast) {
    site.announce("a snapshot of each group", cast);
    let leadership = site.hand_over(cast.leader).await;
    site.stop(cast.follower).await;
    site.flows().await;
    purge_logs(site, cast.leader).await;
    the_follower_installs_both_snapshots(site, cast).await;
    site.serves().await;

    site.announce("commits that need the follower", cast);
    site.stop(cast.third).await;
    site.flows().await;
    site.start_node(cast.third, LOG_INSTALLS).await;
    site.serves().await;
    site.assert_mixed(cast, leadership).await;

    site.announce("a power cut", cast);
    site.cut_power();
    site.serves().await;
    site.features_work().await;
}

/// Makes the disk tight, and lengthens the log until the node removes segments. Both groups have then purged them.
async fn purge_logs(site: &Site, id: u64) {
    let log_bytes = async || site.row(id).await["disk"]["log"].as_u64().expect("a size");
    let client = site.cluster().connect(id, "filler").open().await;
    let mut largest_bytes = log_bytes().await;
    site.disk(id).fill(TIGHT_BYTES);
    eventually("a shorter log", START, async || {
        let code = client.publish_retained("filler", 1, vec![0; FILLER_BYTES]);
        assert_matches!(code.await, Ok(0 | 0x10));
        let bytes = log_bytes().await;
        largest_bytes = largest_bytes.max(bytes);
        let has_shrunk = bytes < largest_bytes / 2;
        has_shrunk.then_some(()).ok_or(format!("{bytes} bytes"))
    })
    .await;
    site.disk(id).make_room();
}

async fn the_follower_installs_both_snapshots(site: &mut Site, cast: Cast) {
    let installs = |node: &Node| node.log_text().matches(INSTALLED).count();
    let installs_before = installs(site.node(cast.follower));
    let before = snapshots(site.node(cast.follower));
    site.start_node(cast.follower, LOG_INSTALLS).await;

    let installed = installs(site.node(cast.follower)) - installs_before;
    assert_eq!(installed, SNAPSHOTS.len(), "installed snapshots");
    let sent = snapshots(site.node(cast.leader));
    let received = snapshots(site.node(cast.follower));
    for group in SNAPSHOTS {
        let name = sent.keys().rfind(|name| name.starts_with(group));
        let name = name.expect("a snapshot of the leader");
        assert!(!before.contains_key(name), "{name} is not new");
        let is_copy = received.get(name) == sent.get(name);
        assert!(is_copy, "no copy of {name} in {:?}", received.keys());
        println!("{name} has arrived, with {} bytes", sent[name].len());
    }
}

/// The files of a node's snapshots, by name.
fn snapshots(node: &Node) -> BTreeMap<String, Vec<u8>> {
    let files = std::fs::read_dir(node.data_dir().join("snapshots")).expect("a folder");
    let mut snapshots = BTreeMap::new();
    for file in files {
        let file = file.expect("a file");
        let name = file.file_name().into_string().expect("a plain name");
        snapshots.insert(name, std::fs::read(file.path()).expect("its content"));
    }
    snapshots
}
