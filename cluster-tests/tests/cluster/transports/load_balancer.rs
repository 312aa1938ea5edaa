//! HAProxy passes the client's address to the node in both versions of the PROXY protocol.

use std::fmt::Write as _;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};

use raftmq_cluster_tests::{
    Authority, Cluster, Node, RawClient, SOON, Setup, eventually, needed_program, over_tls,
    over_websocket, packet, program_file, stream_of, tls_on,
};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use super::{
    TLS_PORT, WS_PORT, WSS_PORT, at, listen_encrypted, listen_everything, unix_socket, wss,
};

/// A documentation address, used as the source in PROXY headers.
const CLAIMED: &str = "203.0.113.7";

/// A process of HAProxy, ended with the test.
struct Haproxy(Child);

impl Drop for Haproxy {
    fn drop(&mut self) {
        let _ended = self.0.kill();
        let _waited = self.0.wait();
    }
}

/// An HAProxy frontend port and its backend server.
struct Way {
    port: u16,
    server: String,
    option: &'static str,
}

fn start(node: &Node, ways: &[Way]) -> Haproxy {
    let mut text = String::from(
        "defaults\n mode tcp\n timeout connect 5s\n timeout client 60s\n timeout server 60s\n",
    );
    for way in ways {
        let (front, server, option) = (at(node, way.port), &way.server, way.option);
        write!(
            text,
            "listen l{}\n bind {front}\n server s {server} {option}\n",
            way.port
        )
        .expect("a String");
    }
    let file = node.data_dir().with_extension("haproxy");
    std::fs::write(&file, text).expect("written");
    let mut command = Command::new(program_file("haproxy").expect("haproxy is installed"));
    command.arg("-f").arg(&file).arg("-db");
    command.stdout(Stdio::null()).stderr(Stdio::null());
    Haproxy(command.spawn().expect("it starts"))
}

/// Connects as soon as HAProxy listens.
async fn reached(address: SocketAddr) -> TcpStream {
    eventually("HAProxy listens", SOON, async || {
        TcpStream::connect(address)
            .await
            .map_err(|error| error.to_string())
    })
    .await
}

/// The client's port, as the API shows it.
async fn port_shown(cluster: &Cluster, id: &str) -> u64 {
    let row = cluster
        .node(1)
        .http()
        .json(&format!("/api/v1/clients/{id}"))
        .await;
    row["port"].as_u64().unwrap_or_else(|| panic!("{row}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clients_own_address_comes_through_haproxy_in_both_versions() {
    if needed_program("haproxy").is_none() {
        return;
    }
    let authority = Authority::new("ca");
    let certificate = authority.sign("server", "server", &["localhost"], 1);
    let mut cluster = Setup::nodes(1)
        .set("RAFTMQ_MQTT_PROXY_PROTOCOL", "any")
        .build();
    listen_everything(cluster.node_mut(1), &certificate);
    cluster.start_all();
    cluster.all_ready().await;
    let node = cluster.node(1);
    let servers = [
        node.mqtt().to_string(),
        at(node, TLS_PORT).to_string(),
        at(node, WS_PORT).to_string(),
        format!("unix@{}", unix_socket(node)),
    ];
    let mut ways = Vec::new();
    for (version, option) in ["send-proxy", "send-proxy-v2"].into_iter().enumerate() {
        for (kind, server) in servers.iter().enumerate() {
            let port = 26_000 + u16::try_from(version * 100 + kind).expect("few");
            ways.push(Way {
                port,
                server: server.clone(),
                option,
            });
        }
    }
    let _haproxy = start(node, &ways);
    for (number, way) in ways.iter().enumerate() {
        let socket = reached(at(node, way.port)).await;
        let own = socket.local_addr().expect("an address");
        let id = format!("behind-{number}");
        let client = match number % servers.len() {
            1 => {
                drop(socket);
                let config = std::sync::Arc::new(authority.client(None));
                let stream = over_tls(at(node, way.port), &config).await.expect("TLS");
                let own = stream.get_ref().0.local_addr().expect("an address");
                let client = RawClient::over(stream).connected(5, &id).await;
                assert_eq!(
                    port_shown(&cluster, &id).await,
                    u64::from(own.port()),
                    "{id}"
                );
                drop(client);
                continue;
            }
            2 => stream_of(
                over_websocket(socket, "/mqtt", "mqtt")
                    .await
                    .expect("WebSocket"),
            ),
            _ => RawClient::over(socket),
        };
        let _client = client.connected(5, &id).await;
        assert_eq!(
            port_shown(&cluster, &id).await,
            u64::from(own.port()),
            "{id}"
        );
    }
}

/// A source outside `mqtt.proxy_trusted` cannot claim another address.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_is_accepted_from_trusted_sources_only() {
    let header = format!("PROXY TCP4 {CLAIMED} 127.0.0.1 5 1883\r\n");
    for (trusted, is_believed) in [("127.0.0.0/8", true), ("192.0.2.0/24", false)] {
        let cluster = Setup::nodes(1)
            .allow_anonymous()
            .set("RAFTMQ_MQTT_PROXY_PROTOCOL", "any")
            .set("RAFTMQ_MQTT_PROXY_TRUSTED", trusted)
            .start()
            .await;
        let mut told = RawClient::open(cluster.node(1).mqtt()).await;
        told.send(header.as_bytes()).await;
        told.send(&packet::connect(4, "told", true, 30)).await;
        let connack = told.next_frame(SOON).await;
        assert_eq!(connack.is_some(), is_believed, "{connack:?}");
        if is_believed {
            let row = cluster.node(1).http().json("/api/v1/clients/told").await;
            assert_eq!(row["ip_address"], CLAIMED, "{row}");
        } else {
            eventually("the line that trusts the sender", SOON, async || {
                let log = cluster.node(1).log_text();
                log.contains(r#"set mqtt.proxy_trusted = ["192.0.2.0/24", "127."#)
                    .then_some(())
                    .ok_or(log)
            })
            .await;
        }
        let own = RawClient::open(cluster.node(1).mqtt()).await;
        own.connected(4, "own").await;
    }
}

/// A header of each version that names [`CLAIMED`].
fn headers() -> [Vec<u8>; 2] {
    let text = format!("PROXY TCP4 {CLAIMED} 127.0.0.1 5 1883\r\n");
    let mut binary = b"\r\n\r\n\0\r\nQUIT\n\x21\x11\0\x0c".to_vec();
    binary.extend([203, 0, 113, 7, 127, 0, 0, 1, 0, 5, 7, 91]);
    [text.into_bytes(), binary]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_names_the_setting_if_a_header_comes_unexpected() {
    let authority = Authority::new("ca");
    let certificate = authority.sign("server", "server", &["localhost"], 1);
    let [text, binary] = headers();
    for (is_encrypted, header) in [(false, &text), (false, &binary), (true, &binary)] {
        let mut cluster = Setup::nodes(1).build();
        listen_encrypted(cluster.node_mut(1), "wss", WSS_PORT, &certificate);
        cluster.start_all();
        cluster.all_ready().await;
        let node = cluster.node(1);
        let address = match is_encrypted {
            true => at(node, WSS_PORT),
            false => node.mqtt(),
        };
        let mut socket = TcpStream::connect(address).await.expect("open");
        socket.write_all(header).await.expect("sent");
        eventually("the cause in the log", SOON, async || {
            let log = node.log_text();
            log.contains("set mqtt.proxy_protocol")
                .then_some(())
                .ok_or(log)
        })
        .await;
    }
}

/// The header comes before the handshakes of TLS and WebSocket.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_header_before_secure_websocket_is_accepted_from_trusted_sources_only() {
    let authority = Authority::new("ca");
    let certificate = authority.sign("server", "server", &["localhost"], 1);
    let config = std::sync::Arc::new(authority.client(None));
    for (trusted, is_believed) in [("127.0.0.0/8", true), ("192.0.2.0/24", false)] {
        let mut cluster = Setup::nodes(1)
            .allow_anonymous()
            .set("RAFTMQ_MQTT_PROXY_PROTOCOL", "any")
            .set("RAFTMQ_MQTT_PROXY_TRUSTED", trusted)
            .build();
        listen_encrypted(cluster.node_mut(1), "wss", WSS_PORT, &certificate);
        cluster.start_all();
        cluster.all_ready().await;
        let node = cluster.node(1);
        let shown = async |id: &str| {
            let row = node.http().json(&format!("/api/v1/clients/{id}")).await;
            row["ip_address"].as_str().unwrap_or_default().to_owned()
        };
        for (number, header) in headers().iter().enumerate() {
            let socket = TcpStream::connect(at(node, WSS_PORT)).await;
            let mut socket = socket.expect("open");
            socket.write_all(header).await.expect("sent");
            let stream = tls_on(socket, &config).await;
            assert_eq!(stream.is_ok(), is_believed, "{number}: {stream:?}");
            let Ok(stream) = stream else { continue };
            let websocket = over_websocket(stream, "/mqtt", "mqtt").await;
            let id = format!("told-{number}");
            let client = stream_of(websocket.expect("WebSocket"));
            let _client = client.connected(5, &id).await;
            assert_eq!(shown(&id).await, CLAIMED, "{id}");
        }
        let _client = wss(node, &authority).await.connected(5, "own").await;
        let own = shown("own").await;
        assert!(own.starts_with("127."), "{own}");
    }
}

/// §2: a receiver must not guess whether there is a header.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_connection_without_the_required_header_version_is_not_served() {
    let [text, binary] = headers();
    for (version, good, other) in [("v1", &text, &binary), ("V2", &binary, &text)] {
        let cluster = Setup::nodes(1)
            .allow_anonymous()
            .set("RAFTMQ_MQTT_PROXY_PROTOCOL", version)
            .start()
            .await;
        let node = cluster.node(1);
        // Connect and close, like a load balancer's TCP health check.
        for _ in 0..3 {
            drop(TcpStream::connect(node.mqtt()).await.expect("open"));
        }
        let mut told = RawClient::open(node.mqtt()).await;
        told.send(good).await;
        let _told = told.connected(4, "told").await;
        let is_logged = || node.log_text().matches("no PROXY protocol header").count();
        assert_eq!(is_logged(), 0, "{}", node.log_text());
        for header in [&[][..], other] {
            let mut client = RawClient::open(node.mqtt()).await;
            client.send(header).await;
            client.send(&packet::connect(4, "own", true, 30)).await;
            assert_eq!(client.next_frame(SOON).await, None, "{version}");
        }
        assert_eq!(is_logged(), 1, "{}", node.log_text());
    }
}
