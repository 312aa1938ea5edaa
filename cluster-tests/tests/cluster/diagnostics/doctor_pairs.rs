//! Findings of the doctor that no node shows alone: listeners that differ, and a bad line.

use raftmq_cluster_tests::{Authority, Setup};

use super::prints;

/// Distinct from the nodes' ports, below the ephemeral ports. Each node adds its number.
const FIRST_PORT: u16 = 28_880;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn half_a_rollout_of_listeners_is_found() {
    let mut cluster = Setup::nodes(3).build();
    let [old, new] = ["old", "new"].map(Authority::new);
    for (id, authority) in [(1, &new), (2, &old), (3, &old)] {
        let files = authority.sign(&format!("n{id}"), "broker", &["localhost"], id);
        let address = cluster.address().port(FIRST_PORT + id as u16);
        let node = cluster.node_mut(id);
        node.set("RAFTMQ_LISTENER_TLS_TRANSPORT", "tls");
        node.set("RAFTMQ_LISTENER_TLS_ADDR", &address.to_string());
        node.set(
            "RAFTMQ_LISTENER_TLS_TLS_CERTIFICATE",
            &files.certificate.to_string_lossy(),
        );
        node.set("RAFTMQ_LISTENER_TLS_TLS_KEY", &files.key.to_string_lossy());
    }
    cluster.node_mut(1).set("RAFTMQ_LISTENER_TLS_MAX_QOS", "1");
    cluster.node_mut(1).set("RAFTMQ_MQTT_LISTEN", "false");
    cluster.start_all();
    let expected = [
        "listener mqtt differs between the nodes in its state: configured on nodes 2 and 3 and missing on node 1.",
        "in its max_qos: 1 on node 1",
        "in its CA: CN=new",
    ];
    prints(&cluster, "doctor", &expected).await;
    let shown = cluster
        .node(1)
        .http()
        .json("/api/v1/nodes/1/settings")
        .await;
    let listeners = shown["listeners"].as_array().expect("a list");
    let names = Vec::from_iter(listeners.iter().map(|listener| &listener["name"]));
    assert_eq!(names, ["tls"], "only the open listeners");
}

mod long {
    use std::time::Duration;

    use raftmq_cluster_tests::{LinkState, START, eventually};

    use super::super::doctor::advised;
    use super::*;

    /// TCP repeats a lost packet after this time.
    const RETRANSMISSION: Duration = Duration::from_millis(200);

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_lossy_line_is_named_until_its_remedy_is_followed() {
        let cluster = Setup::nodes(3).linked().start().await;
        let roles = cluster.roles().await;
        let follower = roles.followers[0];
        let losing = async {
            for state in [LinkState::BlackHole, LinkState::Open].into_iter().cycle() {
                cluster.link(roles.leader, follower).set(state);
                cluster.link(follower, roles.leader).set(state);
                tokio::time::sleep(RETRANSMISSION).await;
            }
        };
        let http = cluster.node(roles.leader).http();
        let gauge_becomes = async |value| {
            let series = format!(
                r#"raftmq_line_slow{{node="{}",peer="{follower}"}} {value}"#,
                roles.leader
            );
            eventually(&series, START * 2, async || {
                let metrics = http.try_get("/metrics").await?.body;
                metrics
                    .contains(&series)
                    .then_some(())
                    .ok_or("another value".to_owned())
            })
            .await;
        };
        let following = async {
            gauge_becomes(1).await;
            advised(
                &cluster,
                roles.followers[1],
                "line_slow",
                &format!("ctl drain {follower}"),
            )
            .await;
            http.put(&format!("/api/v1/nodes/{follower}/drain")).await;
            gauge_becomes(0).await;
        };
        tokio::select! {
            () = losing => {}
            () = following => {}
        }
    }
}
