//! The connector to PostgreSQL, against a real server.

mod changes;
mod connecting;
mod copies;
mod failover;
mod faults;
mod mapping;
mod outages;
mod presence;
mod tables;
mod timed;
mod trying;
mod values;

use raftmq_cluster_tests::{Cluster, Postgres, Ran, run_program};
use serde_json::{Value, json};

const PORT: u16 = 25_432;

/// `None`: PostgreSQL is not installed.
async fn cluster_and_server(nodes: u64) -> Option<(Cluster, Postgres)> {
    let cluster = Cluster::start(nodes).await;
    let server = Postgres::start(cluster.address().port(PORT)).await?;
    Some((cluster, server))
}

/// A connector from the topics below `name` to the table of that name.
fn definition(name: &str, url: &str) -> Value {
    json!({"name": name, "url": url, "topics": [format!("{name}/#")]})
}

async fn ctl(cluster: &Cluster, arguments: &[&str]) -> Ran {
    let url = format!("http://{}", cluster.node(1).http_address());
    run_program(
        &[&["ctl", "connector"], arguments].concat(),
        &[("RAFTMQ_URL", &url)],
    )
    .await
}

/// The output of `raftmq ctl connector`, which must succeed.
async fn done(cluster: &Cluster, arguments: &[&str]) -> String {
    let ran = ctl(cluster, arguments).await;
    assert_eq!(ran.code, Some(0), "{arguments:?}: {ran:?}");
    ran.stdout + &ran.stderr
}

async fn publish<P: AsRef<[u8]>>(cluster: &Cluster, topic: &str, payloads: &[P]) {
    let publisher = cluster.connect(1, "sensor").open().await;
    for payload in payloads {
        assert_eq!(
            publisher.publish(topic, 1, payload.as_ref().to_vec()).await,
            Ok(0)
        );
    }
    publisher.disconnect().await;
}
