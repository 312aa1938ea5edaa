//! The cost of a cached answer of the access server. Both counts are of the same program, so any compiler will do.

use raftmq_cluster_tests::{
    CountedNodes, HookReply, HookServer, Loopback, needed_program, release_binary,
};

use super::accounts::per_delivery;
use crate::cost::instructions::PAIRS;
use crate::cost::instructions::traffic::Traffic;

/// The check takes about 22 %, of which any access rule would take 6.
const WORSE_MAX_PERCENT: f64 = 25.0;

async fn count(mut nodes: CountedNodes) -> f64 {
    let mut traffic = Traffic::connect(&nodes, PAIRS).await;
    // The first messages fill the caches.
    traffic.play(&nodes, 1).await;
    nodes.instrument().await;
    per_delivery(&mut nodes, &mut traffic, PAIRS.rounds).await
}

#[tokio::test]
#[ignore = "long: scripts/test --long runs it"]
async fn a_cached_answer_costs_less_than_a_quarter_of_a_delivery() {
    if needed_program("valgrind").is_none() {
        return;
    }
    let without = count(CountedNodes::single(&release_binary()).await).await;

    let loopback = Loopback::reserve();
    let address = loopback.port(25_000);
    let server = HookServer::start(address).await;
    server.reply_by(|_| HookReply::Status(200));
    let file = format!(
        "dialect = 'go-auth'\nacl_cache_time = '1h'\nhttp_acl_req.url = 'http://{address}/access'"
    );
    let folder = tempfile::tempdir().expect("a folder");
    // Without the server's answer, no message would arrive.
    let files = [
        ("rmqtt-auth-http", &*file),
        ("rmqtt-acl", "rules = [['deny', 'all', 'pubsub']]"),
    ];
    let program = release_binary();
    let nodes = CountedNodes::single_with(&program, |setup| {
        setup.plugins(folder.path(), "rmqtt-retainer,rmqtt-auth-http", &files)
    });
    let with = count(nodes.await).await;
    println!(
        "instructions of a PUBLISH: {without:.0} without a server, {with:.0} with its cached answer"
    );
    assert!(with <= without * (1.0 + WORSE_MAX_PERCENT / 100.0));
}
