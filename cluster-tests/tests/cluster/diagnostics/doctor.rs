//! Findings of `/cluster/doctor` that need real sessions, certificates that have expired, and the time of the start.

use raftmq_cluster_tests::{
    Cluster, LinkState, RawClient, SOON, START, Setup, eventually, packet, run_program,
};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use serde_json::Value;

fn finding<'a>(answer: &'a Value, code: &str) -> Option<&'a Value> {
    let findings = answer["findings"].as_array()?;
    findings.iter().find(|finding| finding["code"] == code)
}

async fn found(cluster: &Cluster, asked: u64, code: &str) -> Value {
    let http = cluster.node(asked).http();
    eventually(code, START, async || {
        let answer = http.try_json("/api/v1/cluster/doctor").await?;
        finding(&answer, code).cloned().ok_or(answer.to_string())
    })
    .await
}

/// Waits for a finding, checks that its advice contains `advice`, and returns the finding.
pub(crate) async fn advised(cluster: &Cluster, asked: u64, code: &str, advice: &str) -> Value {
    let finding = found(cluster, asked, code).await;
    let fix = finding["fix"].as_str().unwrap_or_default();
    assert!(fix.contains(advice), "{finding}");
    finding
}

/// A group has two members on two nodes. The slow member acknowledges nothing, so its messages queue up. The other
/// joins later, because it would otherwise get the jobs of the slow one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_detects_a_stalled_member_of_a_share_group() {
    // With the default strategy the other member gets the waiting jobs after a few seconds, and the finding ends.
    let plugin = "rmqtt-shared-subscription";
    let folder = tempfile::tempdir().expect("a folder");
    let cluster = Setup::nodes(3)
        .plugins(folder.path(), plugin, &[(plugin, "strategy = \"sticky\"")])
        .set("RAFTMQ_MQTT_MAX_INFLIGHT", "10")
        .set("RAFTMQ_NODE_STALL_AFTER", "2s")
        .start()
        .await;
    cluster.links_up().await;
    let (mut slow, _) = RawClient::connect(cluster.node(2).mqtt(), 4, "slow", true).await;
    slow.send(&packet::subscribe(4, 1, "$share/workers/jobs/#", 1))
        .await;
    assert!(slow.next_frame(SOON).await.is_some(), "a SUBACK");
    let publisher = cluster.connect(3, "publisher").open().await;
    for job in 0..400 {
        publisher
            .publish("jobs/a", 1, format!("{job}"))
            .await
            .expect("a publish");
    }
    let quick = cluster.connect(1, "quick").open().await;
    quick.subscribed("$share/workers/jobs/#", 1).await;
    for asked in cluster.ids() {
        let hot = found(&cluster, asked, "share_group_hot_member").await;
        assert_eq!(hot["evidence"]["client_id"], "slow", "{hot}");
        assert_eq!(hot["evidence"]["share"], "workers");
        assert_eq!(hot["evidence"]["members"], 2);
        assert!(
            hot["fix"]
                .as_str()
                .is_some_and(|fix| fix.contains("rmqtt-shared-subscription"))
        );
    }
    drop((quick, slow));
}

/// The leader reaches both followers, so it declares neither down. One follower reports that it cannot reach the other.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_link_that_stays_down_between_two_running_nodes_is_found() {
    let cluster = Setup::nodes(3).production_timing().linked().start().await;
    cluster.links_up().await;
    let overview = cluster.node(1).http().json("/api/v1/cluster").await;
    let leader = overview["leader_id"].as_u64().expect("a leader");
    let followers = cluster.ids().into_iter().filter(|id| *id != leader);
    let followers: Vec<_> = followers.collect();
    let (from, to) = (followers[0], followers[1]);
    cluster.link(from, to).set(LinkState::Cut);
    let down = found(&cluster, leader, "link_down").await;
    assert_eq!(down["node_id"], from, "{down}");
    assert_eq!(down["evidence"]["peer"], to, "{down}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_reject_an_expired_certificate() {
    let mut cluster = Setup::nodes(1).build();
    let folder = tempfile::tempdir().expect("a folder");
    let address = cluster.node(1).http_address();
    let key = KeyPair::generate().expect("a key");
    let mut params = CertificateParams::new(vec![address.ip().to_string()]).expect("an address");
    params.not_before = date_time_ymd(2020, 1, 1);
    params.not_after = date_time_ymd(2020, 12, 31);
    let certificate = params.self_signed(&key).expect("a certificate");
    for (variable, name, text) in [
        ("RAFTMQ_HTTP_TLS_CERTIFICATE", "cert.pem", certificate.pem()),
        ("RAFTMQ_HTTP_TLS_KEY", "key.pem", key.serialize_pem()),
    ] {
        let path = folder.path().join(name);
        std::fs::write(&path, text).expect("a file");
        cluster
            .node_mut(1)
            .set(variable, &path.display().to_string());
    }
    cluster.start_all();
    // This is why the doctor warns before a certificate expires. That rule has its own test.
    let url = format!("https://{address}");
    let ca = folder.path().join("cert.pem").display().to_string();
    let asked = ["ctl", "--url", &url, "--ca", &ca, "doctor", "--json"];
    eventually("a refusal", START, async || {
        let ran = run_program(&asked, &[]).await;
        if ran.stderr.contains("cannot be trusted") {
            Ok(())
        } else {
            Err(format!("{ran:?}"))
        }
    })
    .await;
}

/// The value of a metric of one node.
fn metric(text: &str, name: &str) -> f64 {
    let line = text
        .lines()
        .find(|line| line.starts_with(&format!("{name}{{")));
    let value = line.and_then(|line| line.rsplit(' ').next());
    value
        .and_then(|value| value.parse().ok())
        .unwrap_or_else(|| panic!("{name}: {text}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_of_the_start_changes_with_each_start_and_at_no_other_time() {
    let mut cluster = Cluster::start(1).await;
    let name = "raftmq_process_start_time_seconds";
    let started = async |cluster: &Cluster| {
        let answer = cluster
            .node(1)
            .http()
            .get("/api/v1/metrics/prometheus/1")
            .await;
        metric(&answer.body, name)
    };
    let uptime = async |cluster: &Cluster| {
        let answer = cluster
            .node(1)
            .http()
            .get("/api/v1/metrics/prometheus/1")
            .await;
        metric(&answer.body, "raftmq_uptime_seconds")
    };
    let first = started(&cluster).await;
    eventually("two seconds of life", SOON, async || {
        let seconds = uptime(&cluster).await;
        if seconds >= 2.0 {
            Ok(())
        } else {
            Err(seconds.to_string())
        }
    })
    .await;
    assert_eq!(started(&cluster).await, first);
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    assert!(started(&cluster).await > first);
}
