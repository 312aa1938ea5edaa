//! Findings of the doctor about the certificates, clock, version, settings and load of a node.

use std::process::Command;
use std::time::{Duration, SystemTime};

use raftmq_cluster_tests::{
    Cluster, RawClient, SOON, Setup, needed_program, packet, raftmq_binary,
};
use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use super::doctor::advised;

const DAY: Duration = Duration::from_secs(86_400);
/// Distinct from the nodes' ports, below the ephemeral ports.
const TLS_PORT: u16 = 28_883;

/// A preloaded library that sets the wall clock 30 s ahead.
const FAST_CLOCK: &str = r"
#define _GNU_SOURCE
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>
int clock_gettime(clockid_t clock, struct timespec *now) {
    int failed = syscall(SYS_clock_gettime, clock, now);
    if (!failed && clock == CLOCK_REALTIME) now->tv_sec += 30;
    return failed;
}
";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_certificate_outside_or_near_the_end_of_its_validity_is_found() {
    let now = date_time_ymd(1970, 1, 1) + SystemTime::UNIX_EPOCH.elapsed().expect("a clock");
    for (code, not_before, not_after, advice) in [
        ("certificate_expired", now - DAY * 9, now - DAY, "Renew"),
        (
            "certificate_expires",
            now - DAY * 81,
            now + DAY * 9,
            "Renew",
        ),
        (
            "certificate_not_yet_valid",
            now + DAY,
            now + DAY * 90,
            "Compare the clock",
        ),
    ] {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(vec!["localhost".to_owned()]).expect("a name");
        (params.not_before, params.not_after) = (not_before, not_after);
        let certificate = params.self_signed(&key).expect("a certificate");
        let folder = tempfile::tempdir().expect("a folder");
        let mut cluster = Setup::nodes(1).build();
        let address = cluster.address().port(TLS_PORT).to_string();
        let node = cluster.node_mut(1);
        node.set("RAFTMQ_LISTENER_TLS_TRANSPORT", "tls");
        node.set("RAFTMQ_LISTENER_TLS_ADDR", &address);
        for (name, pem) in [
            ("CERTIFICATE", certificate.pem()),
            ("KEY", key.serialize_pem()),
        ] {
            let path = folder.path().join(name).display().to_string();
            std::fs::write(&path, pem).expect("a file");
            node.set(&format!("RAFTMQ_LISTENER_TLS_TLS_{name}"), &path);
        }
        node.start();
        let found = advised(&cluster, 1, code, advice).await;
        assert_eq!(found["evidence"]["listener"], "tls", "{found}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_ahead_is_found() {
    let Some(compiler) = needed_program("cc") else {
        return;
    };
    let folder = tempfile::tempdir().expect("a folder");
    let source = folder.path().join("clock.c");
    let library = folder.path().join("clock.so").display().to_string();
    std::fs::write(&source, FAST_CLOCK).expect("a file");
    let mut compile = Command::new(compiler);
    compile
        .args(["-shared", "-fPIC", "-o", &library])
        .arg(source);
    assert!(compile.status().expect("cc runs").success());
    let mut cluster = Setup::nodes(3).build();
    cluster.node_mut(1).set("LD_PRELOAD", &library);
    cluster.start_all();
    let found = advised(&cluster, 2, "clock_skew", "timedatectl set-ntp true").await;
    assert_eq!(found["node_id"], 1, "{found}");
    assert!(found["evidence"]["offset_ms"].as_i64() > Some(0), "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_of_another_version_is_found() {
    let folder = tempfile::tempdir().expect("a folder");
    let copy = folder.path().join("raftmq").display().to_string();
    // The compiler may store the version in pieces, so only its first four bytes are searched.
    let own = &env!("CARGO_PKG_VERSION")[..4];
    let other = format!("9{}", &own[1..]);
    let edit = format!("s/{}/{other}/g", own.replace('.', "[.]"));
    let script = r#"LC_ALL=C sed "$0" "$2" > "$1" && chmod +x "$1""#;
    let mut patch = Command::new("sh");
    patch
        .args(["-c", script, &edit, &copy])
        .arg(raftmq_binary());
    assert!(patch.status().expect("sh runs").success());
    let mut cluster = Setup::nodes(3).build();
    // `shift` drops the path of the original program.
    let launcher = ["sh", "-c", r#"shift; exec "$0" "$@""#, &copy];
    cluster.node_mut(2).set_launcher(&launcher);
    cluster.start_all();
    let found = advised(&cluster, 1, "version_differs", "Finish the upgrade").await;
    assert!(found["message"].to_string().contains(&other), "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_near_its_connection_limit_is_found() {
    let setup = Setup::nodes(1).set("RAFTMQ_MQTT_MAX_CONNECTIONS", "5");
    let cluster = setup.start().await;
    let mut clients = Vec::new();
    for id in ["a", "b", "c", "d"] {
        clients.push(cluster.connect(1, id).open().await);
    }
    let found = advised(
        &cluster,
        1,
        "connections_near_limit",
        "Raise mqtt.max_connections",
    )
    .await;
    assert_eq!(found["evidence"]["connections"], clients.len(), "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draining_node_is_found() {
    let cluster = Cluster::start(3).await;
    let answer = cluster.node(1).http().put("/api/v1/nodes/2/drain").await;
    assert!(answer.status < 300, "{answer:?}");
    let found = advised(&cluster, 1, "node_draining", "raftmq ctl undrain 2").await;
    assert_eq!(found["node_id"], 2, "{found}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_share_group_that_acknowledges_nothing_is_found() {
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_MAX_INFLIGHT", "10")
        .set("RAFTMQ_NODE_STALL_AFTER", "2s")
        .set("RAFTMQ_MQTT_MAX_QUEUED_MESSAGES", "200")
        .start()
        .await;
    let (mut slow, _) = RawClient::connect(cluster.node(1).mqtt(), 4, "slow", true).await;
    slow.send(&packet::subscribe(4, 1, "$share/workers/jobs", 1))
        .await;
    assert!(slow.next_frame(SOON).await.is_some(), "a SUBACK");
    let publisher = cluster.connect(1, "publisher").open().await;
    for _ in 0..120 {
        publisher.publish("jobs", 1, "job").await.expect("a PUBACK");
    }
    let found = advised(
        &cluster,
        1,
        "share_group_falls_behind",
        "Start more members",
    )
    .await;
    assert_eq!(found["evidence"]["share"], "workers", "{found}");
}
