//! Disks that take 300 ms for each flush. The leader stays stable unless only its disk is slow, and a dead leader is still
//! replaced.

use std::time::{Duration, Instant};

use raftmq_cluster_tests::{
    Cluster, SOON, START, Setup, eventually, needed_program, slow_flushes, within,
};

const FLUSH: Duration = Duration::from_millis(300);
/// How long clients are served before the leader is killed.
const AT_WORK: Duration = Duration::from_secs(5);

async fn term(cluster: &Cluster, id: u64) -> u64 {
    let overview = cluster.node(id).http().try_json("/api/v1/cluster").await;
    let term = overview.expect("an overview")["term"].as_u64();
    term.expect("a term")
}

async fn subscribe_repeatedly(cluster: &Cluster, id: u64) {
    let client = cluster.connect(id, &format!("busy-{id}")).open().await;
    for number in 0..5 {
        client.subscribed(&number.to_string(), 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn slow_flushes_cause_no_leader_change_and_a_dead_leader_is_replaced() {
    let Some(compiler) = needed_program("cc") else {
        return;
    };
    let folder = tempfile::tempdir().expect("a folder");
    let library = slow_flushes(&compiler, folder.path(), FLUSH);
    let setup = Setup::nodes(3)
        .production_timing()
        .set("LD_PRELOAD", &library);
    let mut cluster = setup.start().await;

    let leader = cluster.roles().await.leader;
    let first_term = term(&cluster, leader).await;
    let others = cluster.others(leader);
    let since = Instant::now();
    let mut rounds = 0;
    while since.elapsed() < AT_WORK {
        for id in cluster.ids() {
            let client = cluster.connect(id, &format!("{id}-{rounds}")).open().await;
            let asked = Instant::now();
            client.subscribed("a", 1).await;
            assert!(
                asked.elapsed() >= FLUSH,
                "nothing is promised before it is flushed"
            );
        }
        rounds += 1;
    }
    // Commands of several nodes reach the leader while it flushes.
    let [one, two, three] = [1, 2, 3].map(|id| subscribe_repeatedly(&cluster, id));
    tokio::join!(one, two, three);
    // An idle leader flushes its committed index about 200 ms after a SUBACK. The next command waits for two flushes.
    let client = cluster.connect(leader, "hesitant").open().await;
    for pause_ms in [205, 210, 215, 220] {
        client.subscribed(&format!("before/{pause_ms}"), 1).await;
        tokio::time::sleep(Duration::from_millis(pause_ms)).await;
        client.subscribed(&format!("after/{pause_ms}"), 1).await;
    }
    assert_eq!(cluster.roles().await.leader, leader);
    assert_eq!(term(&cluster, leader).await, first_term);

    let survivor = cluster.connect(others[0], "survivor").open().await;
    let killed = Instant::now();
    cluster.node_mut(leader).kill9();
    within("the next SUBACK", SOON, survivor.subscribed("b", 1)).await;
    println!("{rounds} rounds; SUBACK after {:?}", killed.elapsed());
    for id in others {
        let text = cluster.node(id).log_text();
        assert!(!text.contains("declared this node down"), "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long: scripts/test --long runs it"]
async fn a_leader_whose_disk_alone_is_slow_gives_way() {
    let Some(compiler) = needed_program("cc") else {
        return;
    };
    let folder = tempfile::tempdir().expect("a folder");
    let library = slow_flushes(&compiler, folder.path(), FLUSH);
    let mut cluster = Setup::nodes(3).production_timing().build();
    // The first node forms the cluster, and leads it.
    cluster.node_mut(1).set("LD_PRELOAD", &library);
    cluster.start_all();
    cluster.all_ready().await;
    let client = cluster.connect(2, "busy").open().await;
    let mut filters = 0..;
    eventually("another leader", START, async || {
        // Only a new filter needs a flush.
        let filter = filters.next().unwrap_or(0).to_string();
        client.subscribed(&filter, 1).await;
        let leader = cluster.roles().await.leader;
        (leader != 1).then_some(()).ok_or("node 1 leads".to_owned())
    })
    .await;
}
