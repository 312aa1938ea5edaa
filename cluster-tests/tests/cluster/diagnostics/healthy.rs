//! A healthy cluster is quiet. Ordinary clients work, while the doctor, the log, the dashboard and a real Prometheus with
//! the shipped rules watch.

use std::cell::Cell;
use std::net::{SocketAddr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use futures::future::join_all;
use raftmq_cluster_tests::{
    Browser, Cluster, Http, Page, RawClient, START, Setup, eventually, leave_out, needed_program,
    packet,
};
use serde_json::json;
use tokio::process::{Child, Command};
use tokio::time::sleep;

use crate::connectors::{add_connector, http_target};
use crate::dashboard::{dashboard, view};

const JOBS: u32 = 1_500;
const SECOND: Duration = Duration::from_secs(1);

struct Pace {
    batches: u32,
    /// The time that a worker takes for a job.
    job: Duration,
    /// The pause between two batches.
    rest: Duration,
    /// The Message Expiry Interval of a price. The meters sleep three times as long.
    price_seconds: u8,
}

/// A subscriber with a clean session and a Receive Maximum of 1.
async fn subscriber(cluster: &Cluster, node: u64, id: &str, filter: &str) -> RawClient {
    let mut client = RawClient::open(cluster.node(node).mqtt()).await;
    let connect = [
        packet::string("MQTT"),
        vec![5, 2, 0, 0, 3, 0x21, 0, 1],
        packet::string(id),
    ];
    for bytes in [
        packet::framed(0x10, &connect.concat()),
        packet::subscribe(5, 1, filter, 1),
    ] {
        client.send(&bytes).await;
        client.next_frame(START).await.expect("an answer");
    }
    client
}

/// Two workers finish each batch before the next one comes.
async fn batches(cluster: &Cluster, pace: &Pace) {
    let done = Cell::new(0);
    let work = async |mut worker: RawClient| loop {
        if let Some(job) = worker.frame_within(START).await {
            sleep(pace.job).await;
            let packet_id = &job.body[2 + job.topic().len()..][..2];
            worker.send(&packet::framed(0x40, packet_id)).await;
            done.set(done.get() + 1);
        }
    };
    let first = subscriber(cluster, 2, "worker-1", "$share/workers/jobs").await;
    let second = subscriber(cluster, 3, "worker-2", "$share/workers/jobs").await;
    let planner = cluster.connect(1, "planner").open().await;
    let planning = async {
        for batch in 1..=pace.batches {
            sleep(pace.rest).await;
            for answer in join_all((0..JOBS).map(|_| planner.publish("jobs", 1, "job"))).await {
                assert_eq!(answer, Ok(0));
            }
            eventually("the batch", 4 * START + pace.job * JOBS, async || {
                (done.get() >= batch * JOBS)
                    .then_some(())
                    .ok_or(done.get().to_string())
            })
            .await;
        }
    };
    tokio::select! { () = planning => {} _ = join_all([work(first), work(second)]) => {} }
}

/// Readings, prices that expire for sleeping meters, visitors that leave with a queue, and a device that never closes TCP.
async fn devices(cluster: &Cluster, pace: &Pace) {
    let sensor = cluster.connect(2, "sensor").open().await;
    let (mut market, _) = RawClient::connect(cluster.node(1).mqtt(), 5, "market", true).await;
    let price = [
        packet::string("price"),
        vec![0, 1, 5, 2, 0, 0, 0, pace.price_seconds, b'7'],
    ];
    let mut forgotten = Vec::new();
    for second in 0..u64::MAX {
        let node = 1 + second % 3;
        if second % (3 * u64::from(pace.price_seconds)) == 0 {
            for meter in 0..6 {
                let connect = cluster.connect(1 + meter % 3, &format!("meter-{meter}"));
                let meter = connect.persistent().open().await;
                meter.subscribed("price", 1).await;
                meter.disconnect().await;
            }
        }
        if second % 8 == 0 {
            let (mut sleeper, _) =
                RawClient::connect(cluster.node(node).mqtt(), 4, "sleeper", true).await;
            sleeper
                .send(&packet::publish(4, "readings", 0, 0, b"1"))
                .await;
            forgotten.push(sleeper);
        }
        market.send(&packet::framed(0x32, &price.concat())).await;
        market.next_frame(START).await.expect("a PUBACK");
        let mut visitor = subscriber(cluster, node, &format!("visitor-{second}"), "readings").await;
        for _ in 0..5 {
            assert_eq!(sensor.publish("readings", 1, "21.5").await, Ok(0));
        }
        visitor.send(&packet::framed(0xE0, &[])).await;
        sleep(SECOND).await;
    }
}

fn start_prometheus(program: &Path, folder: &Path, cluster: &Cluster) -> (Child, Http) {
    let targets: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| node.http_address().to_string())
        .collect();
    let settings = json!({
        "global": {"scrape_interval": "2s", "evaluation_interval": "1s"},
        "rule_files": [concat!(env!("CARGO_MANIFEST_DIR"), "/../deploy/alerts.yml")],
        "scrape_configs": [{"job_name": "raftmq", "static_configs": [{"targets": targets}]}],
    });
    std::fs::write(folder.join("settings.yml"), settings.to_string()).expect("a file");
    let address = TcpListener::bind(SocketAddr::new(cluster.node(1).mqtt().ip(), 0))
        .and_then(|listener| listener.local_addr())
        .expect("a free port");
    let child = Command::new(program)
        .current_dir(folder)
        .args(["--config.file=settings.yml", "--storage.tsdb.path=data"])
        .arg(format!("--web.listen-address={address}"))
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn();
    (child.expect("Prometheus"), Http::new(address))
}

async fn assert_no_finding(cluster: &Cluster) {
    let report = cluster.node(1).http().json("/api/v1/cluster/doctor").await;
    for finding in report["findings"].as_array().expect("findings") {
        let code = finding["code"].as_str().expect("a code");
        let is_calm = finding["severity"] == "notice" && code != "messages_lost";
        assert!(is_calm, "{finding}");
    }
}

async fn assert_no_red_mark(page: &Page) {
    let marks = "[...document.querySelectorAll('.view .bad, #pulse .bad, .losing, .lost, [data-series=dropped] .now')]
    .map((mark) => mark.textContent).filter((text) => /[1-9A-Z]/.test(text))";
    for (name, content) in [
        ("clients", "[data-client=meter-0]"),
        ("cluster", ".tiles dd"),
    ] {
        view(page, name).await;
        page.wait_for_text(content, "", START).await;
        assert_eq!(page.try_value(marks).await, Ok(json!([])), "{name}");
    }
}

/// With less than a tenth free, `RaftmqDiskNearlyFull` is right, and the cluster is not healthy.
fn is_disk_nearly_full() -> bool {
    let disk = rustix::fs::statvfs(std::env::temp_dir()).expect("a file system");
    disk.f_bavail < disk.f_blocks / 10
}

async fn stays_quiet(pace: Pace) {
    if is_disk_nearly_full() {
        return leave_out("the disk of temporary files is nearly full");
    }
    let Some((program, browser)) = needed_program("prometheus").zip(Browser::start()) else {
        return;
    };
    let cluster = Setup::nodes(3).production_timing().start().await;
    cluster.links_up().await;
    let (_server, url) = http_target(&cluster).await;
    add_connector(
        &cluster,
        json!({"name": "rows", "url": url, "topics": ["readings"]}),
    )
    .await;
    let folder = tempfile::tempdir().expect("a folder");
    let (_process, prometheus) = start_prometheus(&program, folder.path(), &cluster);
    let page = dashboard(&browser, &cluster, 1).await;
    let log_starts: Vec<_> = cluster
        .nodes()
        .iter()
        .map(|node| node.log_text().len())
        .collect();
    let playing = async {
        batches(&cluster, &pace).await;
        // The rules have seen both kinds of discards, and have been evaluated since.
        for reason in ["expired", "session_ended"] {
            let query =
                format!("raftmq:messages_dropped:total%7Breason=%22{reason}%22%7D+offset+2s%3E0");
            eventually(reason, 4 * START, async || {
                let answer = prometheus
                    .try_json(&format!("/api/v1/query?query={query}"))
                    .await?;
                answer["data"]["result"]
                    .get(0)
                    .map(|_| ())
                    .ok_or(answer.to_string())
            })
            .await;
        }
    };
    let watching = async {
        // The page loads its list of clients once.
        eventually("the first meter", START, async || {
            cluster
                .node(1)
                .http()
                .try_json("/api/v1/clients/meter-0")
                .await
        })
        .await;
        loop {
            assert_no_finding(&cluster).await;
            assert_no_red_mark(&page).await;
            sleep(pace.rest / 4).await;
        }
    };
    tokio::select! { () = playing => {} () = devices(&cluster, &pace) => {} () = watching => {} }
    assert_no_finding(&cluster).await;
    assert_no_red_mark(&page).await;
    // This includes the alerts that were only pending.
    let alerts = prometheus.json("/api/v1/label/alertname/values").await;
    assert_eq!(alerts["data"], json!([]));
    for (node, start) in cluster.nodes().iter().zip(log_starts) {
        let log = node.log_text().split_off(start);
        assert!(log.matches("were discarded").count() <= 20, "{log}");
        for line in log.lines() {
            assert!(line.contains(" INFO "), "{line}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordinary_clients_cause_no_warning_no_red_mark_and_no_alert() {
    stays_quiet(Pace {
        batches: 1,
        job: Duration::from_millis(8),
        rest: 2 * SECOND,
        price_seconds: 1,
    })
    .await;
}

mod long {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn ten_healthy_minutes_are_quiet() {
        stays_quiet(Pace {
            batches: 5,
            job: Duration::from_millis(100),
            rest: 45 * SECOND,
            price_seconds: 20,
        })
        .await;
    }
}
