//! The owner of the shared clusters. `shared.rs` describes a loan.

use std::io;
use std::os::unix::net::UnixListener;
use std::panic::AssertUnwindSafe;
use std::time::{Duration, Instant};

use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use reqwest::Url;
use rustix::process::{Pid, test_kill_process};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;
use tokio::sync::Mutex;

use crate::shared::PASSED;
use crate::{Cluster, Http, SOON};

/// How often the lender looks whether the run has ended or a cluster is empty.
const POLL: Duration = Duration::from_millis(10);
/// Without a loan for this long, the lender ends, so that its nodes do not load the rest of the run.
const IDLE_MAX: Duration = Duration::from_secs(3);

/// The gauges that are 0 on each node of an empty cluster.
const CONTENTS: [&str; 7] = [
    "handshakings.count",
    "connections.count",
    "sessions.count",
    "subscriptions.count",
    "routes.count",
    "retaineds.count",
    "delayed_publishs.count",
];

/// Lends clusters to the tests that connect, until `runner` ends or no test needs one. Then kills all nodes.
///
/// # Errors
/// When the socket fails.
pub async fn lend_clusters(listener: UnixListener, runner: Pid) -> io::Result<()> {
    listener.set_nonblocking(true)?;
    let listener = tokio::net::UnixListener::from_std(listener)?;
    let free = Mutex::new(Vec::new());
    let mut loans = FuturesUnordered::new();
    let mut used_at = Instant::now();
    while test_kill_process(runner).is_ok() && used_at.elapsed() < IDLE_MAX {
        tokio::select! {
            // A cluster that does not start panics. The other loans go on.
            accepted = listener.accept() => {
                loans.push(AssertUnwindSafe(lend(accepted?.0, &free)).catch_unwind());
            }
            Some(_ended) = loans.next() => {}
            () = tokio::time::sleep(POLL) => {}
        }
        if !loans.is_empty() {
            used_at = Instant::now();
        }
    }
    Ok(())
}

async fn lend(mut test: UnixStream, free: &Mutex<Vec<Cluster>>) -> io::Result<()> {
    let nodes = test.read_u8().await?;
    let has_size = |cluster: &mut Cluster| cluster.nodes().len() == usize::from(nodes);
    let used = free.lock().await.extract_if(.., has_size).next();
    let cluster = match used {
        Some(cluster) => cluster,
        None => Cluster::start(nodes.into()).await,
    };
    let node = cluster.node(1);
    let folder = node.data_dir().parent().expect("the cluster's folder");
    let place = format!("{} {}\n", node.mqtt().ip(), folder.display());
    test.write_all(place.as_bytes()).await?;
    if test.read_u8().await? == PASSED {
        tokio::time::timeout(SOON, empty(&cluster)).await?;
        free.lock().await.push(cluster);
    }
    Ok(())
}

async fn empty(cluster: &Cluster) {
    let http = cluster.node(1).http();
    while is_empty(http).await != Ok(true) {
        // The next round sees whether this has worked.
        let _deleted = delete_contents(http).await;
        tokio::time::sleep(POLL).await;
    }
}

/// Also false if a node does not answer.
async fn is_empty(http: &Http) -> Result<bool, String> {
    let rows = http.try_json("/api/v1/stats").await?;
    let mut rows = rows.as_array().ok_or("no list")?.iter();
    Ok(rows.all(|row| CONTENTS.iter().all(|gauge| row["stats"][gauge] == 0)))
}

async fn delete_contents(http: &Http) -> Result<(), String> {
    let clients = http.try_json("/api/v1/clients").await?;
    for client in clients.as_array().into_iter().flatten() {
        let id = [("clientid", client["clientid"].as_str().unwrap_or_default())];
        let url = Url::parse_with_params("http://node", id).expect("a URL");
        let query = url.query().expect("a query");
        http.try_delete(&format!("/api/v1/client?{query}")).await?;
    }
    let retained = "/api/v1/retains/matching?topic_filter=%23";
    http.try_delete(retained).await.map(drop)
}
