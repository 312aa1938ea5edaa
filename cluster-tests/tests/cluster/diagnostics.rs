//! What a cluster reports about itself: log, metrics, events, explanations and the doctor's findings.

mod alerts;
mod busiest;
mod causes;
mod client_history;
pub(crate) mod doctor;
mod doctor_nodes;
mod doctor_pairs;
mod doctor_replication;
mod explain;
mod healthy;
mod history;
mod latencies;
mod logging;
mod losses;
mod metrics;
mod not_arriving;
mod outages;
mod overview;
mod stalls;
mod tail;
mod trace;

use raftmq_cluster_tests::{
    Cluster, RawClient, SOON, START, eventually, kind, packet, run_program,
};

/// Runs a command of `raftmq ctl` at node 1, and returns all that it prints, with single spaces.
pub(crate) async fn printed(cluster: &Cluster, line: &str) -> String {
    let url = format!("http://{}", cluster.node(1).http_address());
    let words = Vec::from_iter(["ctl"].into_iter().chain(line.split(' ')));
    let ran = run_program(&words, &[("RAFTMQ_URL", &url)]).await;
    let text = ran.stdout + &ran.stderr;
    Vec::from_iter(text.split_whitespace()).join(" ")
}

/// Repeats a command until it prints all these texts.
pub(crate) async fn prints(cluster: &Cluster, line: &str, texts: &[&str]) {
    eventually(&format!("{texts:?} from {line}"), START, async || {
        let printed = printed(cluster, line).await;
        let is_all = texts.iter().all(|text| printed.contains(text));
        is_all.then_some(()).ok_or(printed)
    })
    .await;
}

/// A subscriber that stays connected, and acknowledges nothing.
pub(crate) async fn mute(cluster: &Cluster, node: u64, id: &str, filter: &str) -> RawClient {
    let is_clean = filter.starts_with("$share/");
    let (mut client, _) = RawClient::connect(cluster.node(node).mqtt(), 4, id, is_clean).await;
    client.send(&packet::subscribe(4, 1, filter, 1)).await;
    let answer = client.next_frame(SOON).await.expect("a SUBACK");
    assert_eq!((answer.kind(), answer.body[2]), (kind::SUBACK, 1));
    client
}
