//! `deploy/haproxy.cfg` with real nodes. HAProxy disconnects the clients of an unreachable host, but not those of a
//! node that reports that it is not ready.

use std::time::Duration;

use raftmq_cluster_tests::{
    RawClient, SOON, Setup, Unplugged, eventually, kind, needed_program, packet,
};

use super::haproxy::{Haproxy, MQTT};

/// Shorter than a client needs to notice the failure itself, even with a keep alive of 10 s.
const NOTICED_WITHIN: Duration = Duration::from_secs(12);

/// The edit that the manual names for a faster failover.
fn impatient(text: &str) -> String {
    assert!(text.contains("inter 4s fall 3"));
    text.replace("inter 4s fall 3", "inter 1s fall 3")
}

fn setup() -> Option<Setup> {
    needed_program("haproxy")?;
    Some(
        Setup::nodes(3)
            .production_timing()
            .set("RAFTMQ_MQTT_PROXY_PROTOCOL", "v2"),
    )
}

async fn is_there(client: &mut RawClient) {
    client.send(&packet::PINGREQ).await;
    let pong = client.next_frame(SOON).await.expect("a PINGRESP");
    assert_eq!(pong.kind(), kind::PINGRESP);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reload_disconnects_nobody() {
    const OLD_PROCESS_IS_ALONE: Duration = Duration::from_secs(11);
    let Some(setup) = setup() else { return };
    let cluster = setup.start().await;
    let mut haproxy = Haproxy::start(&cluster);
    haproxy.shows(["UP", "UP", "UP"]).await;
    let mut clients = haproxy.clients(&cluster).await;
    haproxy.start_process();
    tokio::time::sleep(OLD_PROCESS_IS_ALONE).await;
    haproxy.shows(["UP", "UP", "UP"]).await;
    for client in &mut clients {
        is_there(client).await;
    }
}

#[tokio::test]
async fn a_name_of_the_hosts_file_is_found() {
    let Some(setup) = setup() else { return };
    let server = tokio::net::TcpListener::bind("127.0.0.1:0")
        .await
        .expect("a port");
    let silent = std::net::UdpSocket::bind("127.0.0.1:0").expect("a port");
    let port = server.local_addr().expect("an address").port();
    let name_server = format!(
        "nameserver silent {}",
        silent.local_addr().expect("an address")
    );
    let cluster = setup.build();
    let _haproxy = Haproxy::start_with(&cluster, |text| {
        let last = "raftmq3:6060\n";
        text.replace(
            last,
            &format!("{last}    server named ipv4@localhost:{port}\n"),
        )
        .replace("    parse-resolv-conf", &name_server)
    });
    let check = tokio::time::timeout(SOON, server.accept()).await;
    check.expect("a health check").expect("a connection");
}

/// During a drain or a slow election, the node decides when to disconnect its clients.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_says_that_it_is_not_ready_keeps_its_clients() {
    let Some(setup) = setup() else { return };
    let cluster = setup
        .set("RAFTMQ_CLUSTER_PARTITION_GRACE", "60s")
        .start()
        .await;
    let haproxy = Haproxy::start_with(&cluster, impatient);
    haproxy.shows(["UP", "UP", "UP"]).await;
    let mut clients = haproxy.clients(&cluster).await;
    for id in [2, 3] {
        cluster.node(id).sigstop().await;
    }
    // The node does not read from its client until it serves again.
    haproxy.shows(["NOLB", "DOWN", "DOWN"]).await;
    for id in [2, 3] {
        cluster.node(id).sigcont();
    }
    haproxy.shows(["UP", "UP", "UP"]).await;
    is_there(&mut clients[0]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_at_the_address_of_another_one_gets_no_clients_in_its_name() {
    let Some(setup) = setup() else { return };
    let cluster = setup.start().await;
    let haproxy = Haproxy::start_with(&cluster, |text| {
        text.replace("server raftmq2 ", "server raftmq4 ")
    });
    haproxy.shows(["UP", "NOLB", "UP"]).await;
}

/// HAProxy 2.6 once crashed at its first check when the later sections were missing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_connect_without_any_other_section() {
    const SECTIONS: [&str; 4] = [
        "backend ready_nodes",
        "listen http",
        "backend http_live",
        "listen statistics",
    ];
    let Some(setup) = setup() else { return };
    let cluster = setup.start().await;
    for deleted in SECTIONS.chunks(1).chain([&SECTIONS[..]]) {
        let haproxy = Haproxy::start_without(&cluster, deleted);
        eventually(&format!("a client without {deleted:?}"), SOON, async || {
            let connected = RawClient::try_connect(haproxy.at.port(MQTT), 4, "alone", true).await;
            connected.map(drop).ok_or("no CONNACK".to_owned())
        })
        .await;
    }
    let haproxy = Haproxy::start_without(&cluster, &["listen mqtt"]);
    haproxy.shows_in("http", ["UP", "UP", "UP"]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_misses_its_checks_gets_no_new_clients_and_keeps_its_own() {
    let Some(setup) = setup() else { return };
    let cluster = setup.start().await;
    // The slow checks do not give up while this test runs, however busy the machine is.
    let haproxy = Haproxy::start_with(&cluster, |text| text.replace("4s fall 3", "4s fall 99"));
    for backend in ["mqtt", "ready_nodes"] {
        haproxy.shows_in(backend, ["UP", "UP", "UP"]).await;
    }
    let mut clients = haproxy.clients(&cluster).await;
    let Some(_unplugged) = Unplugged::between(&[(cluster.node(3).http_address(), None)]) else {
        return;
    };
    haproxy.shows_in("ready_nodes", ["UP", "UP", "DOWN"]).await;
    for number in 0..3 {
        let id = format!("later-{number}");
        let client = RawClient::open(haproxy.at.port(MQTT)).await;
        clients.push(client.connected(4, &id).await);
        let path = format!("/api/v1/clients/{id}");
        assert_ne!(cluster.node(1).http().json(&path).await["node_id"], 3);
    }
    is_there(&mut clients[2]).await;
}

mod timed {
    use raftmq_cluster_tests::bound;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn clients_of_an_unreachable_host_fail_over_within_seconds() {
        let Some(setup) = setup() else { return };
        let cluster = setup.start().await;
        let haproxy = Haproxy::start_with(&cluster, impatient);
        haproxy.shows(["UP", "UP", "UP"]).await;
        let mut clients = haproxy.clients(&cluster).await;
        let gone = cluster.node(3);
        gone.sigstop().await;
        let ends = [(gone.mqtt(), None), (gone.http_address(), None)];
        let Some(_unplugged) = Unplugged::between(&ends) else {
            gone.sigcont();
            return;
        };
        let closed = clients[2].frames_until_closed(bound(NOTICED_WITHIN)).await;
        assert!(closed.is_empty(), "{closed:?}");
        eventually("the client is on another node", SOON, async || {
            let address = haproxy.at.port(MQTT);
            let again = RawClient::try_connect(address, 4, "behind-again", true).await;
            let connack = again.map(|(_, connack)| connack.connack_code());
            match connack {
                Some(0) => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        for client in &mut clients[..2] {
            is_there(client).await;
        }
        gone.sigcont();
    }
}

mod long {
    use std::time::Instant;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn clients_of_a_frozen_node_are_released_after_about_15_seconds() {
        let Some(setup) = setup() else { return };
        let cluster = setup.start().await;
        let haproxy = Haproxy::start(&cluster);
        haproxy.shows(["UP", "UP", "UP"]).await;
        let mut clients = haproxy.clients(&cluster).await;
        cluster.node(3).sigstop().await;
        let frozen_at = Instant::now();
        clients[2]
            .frames_until_closed(Duration::from_secs(25))
            .await;
        let waited = frozen_at.elapsed();
        cluster.node(3).sigcont();
        assert!(waited > Duration::from_secs(12), "{waited:?}");
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn clients_of_a_dead_machine_are_released_after_a_reload() {
        let Some(setup) = setup() else { return };
        let cluster = setup.start().await;
        let mut haproxy = Haproxy::start(&cluster);
        haproxy.shows(["UP", "UP", "UP"]).await;
        let mut clients = haproxy.clients(&cluster).await;
        haproxy.start_process();
        tokio::time::sleep(Duration::from_secs(3)).await;
        let ends = [2, 3].map(|id| (cluster.node(id).mqtt(), None));
        let Some(_unplugged) = Unplugged::between(&ends) else {
            return;
        };
        // TCP sends no probes while it has unacknowledged data, so a silent client and a sending one differ.
        clients[2].send(&packet::PINGREQ).await;
        for client in &mut clients[1..] {
            assert!(
                client
                    .frames_until_closed(Duration::from_secs(60))
                    .await
                    .is_empty()
            );
        }
        is_there(&mut clients[0]).await;
    }
}
