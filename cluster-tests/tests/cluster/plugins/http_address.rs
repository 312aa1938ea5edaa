//! The HTTP API changes its address at runtime and answers all requests meanwhile.

use super::write;
use raftmq_cluster_tests::{Cluster, Http, SOON, Setup, eventually};
use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
};
use tempfile::TempDir;

const PLUGIN: &str = "rmqtt-http-api";
const RELOAD: &str = "/api/v1/plugins/1/rmqtt-http-api/config/reload";

/// A node whose HTTP address is set in the plugin's file. A command line flag would override it.
async fn start() -> (Cluster, TempDir) {
    let mut cluster = Setup::nodes(1).build();
    let folder = tempfile::tempdir().expect("a temporary folder");
    let first = cluster.node(1).http_address();
    write(&folder, PLUGIN, &format!("http_laddr = \"{first}\""));
    let node = cluster.node_mut(1);
    node.set("RAFTMQ_PLUGINS_DIR", &folder.path().display().to_string());
    let (mqtt, rpc) = (node.mqtt().to_string(), node.rpc().to_string());
    let data_dir = node.data_dir().display().to_string();
    node.start_with(&[
        "run",
        "--data-dir",
        &data_dir,
        "--mqtt-addr",
        &mqtt,
        "--rpc-addr",
        &rpc,
    ]);
    cluster.all_ready().await;
    (cluster, folder)
}

/// Makes the node at `from` listen at `to`.
async fn move_to(folder: &TempDir, from: SocketAddr, to: SocketAddr) {
    write(folder, PLUGIN, &format!("http_laddr = \"{to}\""));
    let moved = Http::new(from).put(RELOAD).await;
    assert_eq!(moved.status, 200, "{moved:?}");
}

/// A port that is free on all local addresses, unlike the fixed ports of the tests.
fn free_everywhere() -> SocketAddr {
    let listener = std::net::TcpListener::bind("0.0.0.0:0").expect("a port");
    listener.local_addr().expect("an address")
}

async fn nobody_answers(address: SocketAddr) {
    let http = Http::new(address);
    eventually("nobody at the old address", SOON, async || {
        match http.try_get("/live").await {
            Ok(answer) => Err(format!("{answer:?}")),
            Err(_) => Ok(()),
        }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_http_api_moves_to_another_address_while_it_runs() {
    let (cluster, folder) = start().await;
    let first = cluster.node(1).http_address();
    let second = cluster.address().port(first.port() + 500);
    let taken = std::net::TcpListener::bind(second).expect("a free address");
    write(&folder, PLUGIN, &format!("\nhttp_laddr = \"{second}\""));
    let refused = cluster.node(1).http().put(RELOAD).await;
    assert_eq!(refused.status, 400, "{refused:?}");
    let why = "line 2: http_laddr: cannot listen";
    assert!(refused.body.contains(why), "{refused:?}");
    assert_eq!(
        cluster.node(1).http().get("/live").await.status,
        200,
        "it stays"
    );
    drop(taken);
    move_to(&folder, first, second).await;
    let there = Http::new(second);
    eventually("the API at its new address", SOON, async || {
        there.try_json("/api/v1/routes").await.map(drop)
    })
    .await;
    nobody_answers(first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_http_api_moves_from_all_addresses_to_one_and_answers_every_request() {
    let (cluster, folder) = start().await;
    let first = cluster.node(1).http_address();
    let all = free_everywhere();
    let (one, other) = (
        cluster.address().port(all.port()),
        SocketAddr::new([127, 0, 0, 1].into(), all.port()),
    );
    move_to(&folder, first, all).await;
    nobody_answers(first).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let asking = [(); 4].map(|()| {
        let (http, is_over) = (Http::new(one), is_over.clone());
        tokio::spawn(async move {
            let mut answers = 0;
            while !is_over.load(Relaxed) {
                let answer = http.try_get("/live").await;
                assert_eq!(answer.map(|answer| answer.status), Ok(200));
                answers += 1;
            }
            answers
        })
    });
    move_to(&folder, one, one).await;
    nobody_answers(other).await;
    is_over.store(true, Relaxed);
    for asked in asking {
        let answers = asked.await.expect("every request is answered");
        assert!(answers > 0);
    }
    move_to(&folder, one, all).await;
    eventually("the API at all addresses", SOON, async || {
        Http::new(other).try_get("/live").await.map(drop)
    })
    .await;
}
