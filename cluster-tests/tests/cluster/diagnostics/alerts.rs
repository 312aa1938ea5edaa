//! Every outage pages. promtool evaluates the shipped rules on the metrics of real nodes and a real HAProxy.

use std::collections::{BTreeMap, BTreeSet};
use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use raftmq_cluster_tests::{Cluster, Http, START, eventually, needed_program};
use serde_json::json;
use tokio::process::{Child, Command};

/// Values by series.
type Scrape = BTreeMap<String, String>;

const BALANCER: &str = "job=\"raftmq-balancer\",instance=\"lb\"";

/// The series that Prometheus stores for a target with these labels.
async fn scrape(http: &Http, labels: &str) -> Scrape {
    let answer = http.try_get("/metrics").await;
    let text = answer.map_or("up 0".to_owned(), |answer| answer.body + "up 1");
    let lines = text
        .lines()
        .filter(|line| !line.starts_with('#') && !line.ends_with("NaN"));
    let samples = lines
        .filter_map(|line| line.rsplit_once(' '))
        .map(|(series, value)| {
            let (name, own) = series.split_once('{').unwrap_or((series, "}"));
            (format!("{name}{{{labels},{own}"), value.to_owned())
        });
    samples.collect()
}

/// Scrapes the nodes and HAProxy until a series with all these parts has this value.
async fn scrape_until(
    cluster: &Cluster,
    ids: &[u64],
    balancer: &Http,
    parts: &[&str],
    value: &str,
) -> Scrape {
    eventually(&format!("{parts:?} {value}"), START, async || {
        let mut all = scrape(balancer, BALANCER).await;
        for id in ids {
            all.extend(
                scrape(
                    cluster.node(*id).http(),
                    &format!("job=\"raftmq\",instance=\"{id}\""),
                )
                .await,
            );
        }
        let is_there = all.iter().any(|(series, found)| {
            found == value && parts.iter().all(|part| series.contains(part))
        });
        is_there.then_some(all).ok_or(String::new())
    })
    .await
}

/// Plays each scrape for five minutes. The alert must be quiet during the first, and fire during the second.
async fn assert_pages(promtool: &Path, before: &Scrape, after: &Scrape, alert: &str) {
    let names = BTreeSet::from_iter(before.keys().chain(after.keys()));
    let input = names.into_iter().map(|series| {
        let first = before
            .get(series)
            .map_or("_x5".to_owned(), |value| format!("{value}x4"));
        let second = after
            .get(series)
            .map_or("stale".to_owned(), |value| format!("{value}x4"));
        json!({"series": series, "values": format!("{first} {second}")})
    });
    let expr = format!("count(ALERTS{{severity='page', alertstate='firing', {alert}}})");
    let test = json!({
        "rule_files": [concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/alerts.yml")],
        "tests": [{"interval": "1m", "input_series": Vec::from_iter(input), "promql_expr_test": [
            {"expr": expr, "eval_time": "4m", "exp_samples": []},
            {"expr": expr, "eval_time": "9m", "exp_samples": [{"labels": "{}", "value": 1}]},
        ]}],
    });
    let file = tempfile::NamedTempFile::new().expect("a file");
    std::fs::write(&file, test.to_string()).expect("a file");
    let ran = Command::new(promtool)
        .args(["test", "rules"])
        .arg(file.path())
        .output()
        .await
        .expect("promtool");
    assert!(ran.status.success(), "{ran:?}");
}

fn start_haproxy(program: &Path, folder: &Path, cluster: &Cluster) -> (Child, Http) {
    let node = cluster.node(1).http_address();
    let address = TcpListener::bind((node.ip(), 0))
        .and_then(|listener| listener.local_addr())
        .expect("a free port");
    let settings = format!(
        "global\n maxconn 20\n\
         backend mqtt\n option httpchk GET /ready\n timeout check 5s\n server raftmq1 {node} check inter 200ms\n\
         listen statistics\n bind {address}\n mode http\n http-request use-service prometheus-exporter\n"
    );
    std::fs::write(folder.join("haproxy.cfg"), settings).expect("a file");
    let child = Command::new(program)
        .current_dir(folder)
        .args(["-f", "haproxy.cfg"])
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn();
    (child.expect("HAProxy"), Http::new(address))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_vanished_node_a_vanished_cluster_and_a_dead_load_balancer_page() {
    let Some((promtool, haproxy)) = needed_program("promtool").zip(needed_program("haproxy"))
    else {
        return;
    };
    let mut cluster = Cluster::start(3).await;
    let folder = tempfile::tempdir().expect("a folder");
    let (mut process, balancer) = start_haproxy(&haproxy, folder.path(), &cluster);
    let servers = ["haproxy_backend_active_servers", "mqtt"];
    // A node's own round may have missed a peer that was still starting.
    for node in cluster.nodes() {
        node.http().json("/api/v1/cluster/doctor").await;
    }
    let healthy = scrape_until(&cluster, &[1, 2, 3], &balancer, &servers, "1").await;

    cluster.node_mut(3).kill9();
    let survivors = scrape_until(&cluster, &[1, 2], &balancer, &["node_unreachable"], "1").await;
    let critical = "alertname='RaftmqCriticalFinding', code='node_unreachable'";
    assert_pages(&promtool, &healthy, &survivors, critical).await;

    cluster.node_mut(1).kill9();
    let no_node = scrape_until(&cluster, &[], &balancer, &servers, "0").await;
    let balancer_down = "alertname='RaftmqLoadBalancerDown'";
    assert_pages(
        &promtool,
        &healthy,
        &no_node,
        "alertname='RaftmqClusterVanished'",
    )
    .await;
    assert_pages(&promtool, &healthy, &no_node, balancer_down).await;

    process.kill().await.expect("HAProxy ends");
    let mut no_balancer = healthy.clone();
    no_balancer.retain(|series, _| !series.contains(BALANCER));
    no_balancer.extend(scrape(&balancer, BALANCER).await);
    assert_pages(&promtool, &healthy, &no_balancer, balancer_down).await;
}
