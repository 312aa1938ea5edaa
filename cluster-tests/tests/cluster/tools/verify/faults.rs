//! Each check fails when its guarantee is broken. The runs of a test are concurrent, because most of them wait.

use futures::future::join_all;
use raftmq_cluster_tests::Cluster;

use super::faulty_proxy::{self, Fault};
use super::{Verified, addresses, nothing_is_left, verify};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn brokers_that_form_no_cluster_fail_every_check_and_none_is_killed() {
    let brokers = join_all([1; 3].map(Cluster::start)).await;
    let nodes: Vec<_> = brokers.iter().map(|one| addresses(one, &[1])).collect();
    let nodes = nodes.join(",");
    let folder = tempfile::tempdir().expect("a folder");
    let mark = folder.path().join("killed");
    let kill = format!("--kill=touch '{}'", mark.display());

    let all = verify(&nodes, &["--wait=300ms", &kill]).await;
    all.fails_by("fence", "lost");
    assert_eq!(all.check("owner", "fail")["figures"]["several_owners"], 2);
    all.fails_by("order", "lost");
    all.fails_with("durability", "session is lost");
    all.check("failover", "skip");
    let alone = verify(&nodes, &["--wait=300ms", "--only=failover", &kill]).await;
    alone.fails_with("failover", "no node was killed");
    assert!(!mark.exists());
    for broker in &brokers {
        nothing_is_left(broker, 1).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lost_reordered_repeated_and_stray_messages_are_found() {
    let cluster = Cluster::start(1).await;
    let node = cluster.node(1);
    let cases = [
        (Fault::Lose, "fence", "lost"),
        (Fault::KeepSubscriptions, "fence", "after_unsuback"),
        (Fault::Lose, "order", "lost"),
        (Fault::Reorder, "order", "out_of_order"),
        (Fault::Repeat, "order", "repeated_qos_2"),
        (Fault::Lose, "durability", "lost"),
        (Fault::Reorder, "durability", "out_of_order"),
    ];
    join_all(cases.map(|(fault, check, figure)| async move {
        let always = node.data_dir().to_owned();
        let proxy = faulty_proxy::start(node.mqtt(), fault, always).await;
        let run = verify(&proxy, &["--wait=3s", "--only", check]).await;
        run.fails_by(check, figure);
    }))
    .await;
}

/// Three proxies of one node play a cluster. The kill command starts the faults of the first one and of the others.
async fn failover(cluster: &Cluster, first: Fault, others: Fault, limit: &str) -> Verified {
    let folder = tempfile::tempdir().expect("a folder");
    let switch = folder.path().join("killed");
    let start = |fault| faulty_proxy::start(cluster.node(1).mqtt(), fault, switch.clone());
    let nodes = join_all([first, others, others].map(start)).await.join(",");
    let kill = format!("--kill=echo not JSON; touch '{}'", switch.display());
    verify(
        &nodes,
        &[
            "--only=failover",
            "--wait=3s",
            "--resume-within",
            limit,
            &kill,
        ],
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failover_passes_only_if_the_node_dies_and_its_sessions_resume_whole_and_in_time() {
    let cluster = Cluster::start(1).await;
    // This check sends no UNSUBSCRIBE.
    let harmless = Fault::KeepSubscriptions;
    let cases = [
        (Fault::Silence, harmless, "60s"),
        (harmless, harmless, "60s"),
        (Fault::Close, Fault::Lose, "60s"),
        (Fault::Close, Fault::Repeat, "60s"),
        (Fault::Close, Fault::ForgetSessions, "60s"),
        (Fault::Close, Fault::SlowConnect, "200ms"),
    ];
    let runs =
        join_all(cases.map(|(first, others, limit)| failover(&cluster, first, others, limit)))
            .await;
    let [silent, alive, lossy, repeating, forgetful, slow] = &runs[..] else {
        panic!("a run for each case");
    };
    silent.check("failover", "pass");
    alive.fails_with("failover", "the node still answers");
    lossy.fails_by("failover", "lost");
    repeating.fails_by("failover", "repeated_qos_2");
    forgetful.fails_with("failover", "session is lost");
    slow.fails_with(
        "failover",
        ": 0 lost, 0 out of order, 0 repeated with QoS 2",
    );
    nothing_is_left(&cluster, 1).await;
}
