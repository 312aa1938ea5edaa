//! The rights of the neighbours of a node: web pages in a browser, load balancers, and other users of the machine.

use crate::transports::haproxy::{HTTP, Haproxy};
use raftmq_cluster_tests::{SOON, Setup, needed_program, within};
use std::{
    fs,
    net::SocketAddr,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};

/// Sends the pieces, and returns the status of the answer.
async fn status(address: SocketAddr, pieces: &[&[u8]]) -> String {
    let mut stream = TcpStream::connect(address).await.expect("a connection");
    stream.set_nodelay(true).expect("a socket");
    for piece in pieces {
        stream.write_all(piece).await.expect("a request");
    }
    let mut line = [0; 12];
    let read = within("an answer", SOON, stream.read_exact(&mut line)).await;
    read.expect("a status line");
    String::from_utf8_lossy(&line[9..]).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_foreign_page_neither_changes_nor_reads_a_node_without_a_token() {
    let mut cluster = Setup::nodes(1).build();
    let (listed, any) = (cluster.address().port(8083), cluster.address().port(8084));
    let node = cluster.node_mut(1);
    for (name, address) in [("LISTED", listed), ("ANY", any)] {
        node.set(&format!("RAFTMQ_LISTENER_{name}_TRANSPORT"), "ws");
        node.set(
            &format!("RAFTMQ_LISTENER_{name}_ADDR"),
            &address.to_string(),
        );
    }
    node.set(
        "RAFTMQ_LISTENER_LISTED_ALLOWED_ORIGINS",
        "https://app.example",
    );
    node.start();
    cluster.all_ready().await;
    let api = cluster.node(1).http_address();
    let body = r#"{"topic":"a","payload":"b"}"#;
    let (publish, own) = ("POST /api/v1/mqtt/publish", api.to_string());
    for (request, host, fields, expected) in [
        (publish, &*own, "Origin: https://other.example\r\n", "403"),
        (
            publish,
            "other.example",
            "Origin: http://other.example\r\n",
            "403",
        ),
        ("GET /api/v1/backup", "other.example", "", "403"),
        (publish, &*own, "", "200"),
        (publish, "raftmq1", "Origin: http://raftmq1\r\n", "200"),
        (
            "GET /metrics",
            "mq.example",
            "X-Forwarded-For: 10.0.0.1\r\n",
            "200",
        ),
        ("GET /ready", "other.example", "", "200"),
    ] {
        let length = body.len();
        let text = format!(
            "{request} HTTP/1.1\r\nHost: {host}\r\n{fields}\
             Content-Type: text/plain\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        assert_eq!(status(api, &[text.as_bytes()]).await, expected, "{text}");
    }
    for (listener, origin, expected) in [
        (listed, "Origin: https://other.example\r\n", "403"),
        (listed, "Origin: https://app.example\r\n", "101"),
        (listed, "", "101"),
        (any, "Origin: https://other.example\r\n", "101"),
    ] {
        let text = format!(
            "GET /mqtt HTTP/1.1\r\nHost: a\r\n{origin}Upgrade: websocket\r\nConnection: Upgrade\r\n\
             Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Protocol: mqtt\r\n\
             Sec-WebSocket-Version: 13\r\n\r\n"
        );
        assert_eq!(
            status(listener, &[text.as_bytes()]).await,
            expected,
            "{text}"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_trusted_load_balancer_may_send_a_proxy_header_to_the_http_port() {
    const READY: &[u8] = b"GET /ready HTTP/1.1\r\nHost: a\r\n\r\n";
    const OF_A_CHECK: &[u8] = b"\r\n\r\n\0\r\nQUIT\n\x20\0\0\0";
    let setup = Setup::nodes(1).set("RAFTMQ_HTTP_BEARER_TOKEN", "s3cret");
    let mut cluster = setup
        .set("RAFTMQ_HTTP_MAX_WRONG_TOKENS_PER_MINUTE", "1")
        .start()
        .await;
    let api = cluster.node(1).http_address();
    assert_eq!(status(api, &[OF_A_CHECK, READY]).await, "400");
    cluster
        .node_mut(1)
        .set("RAFTMQ_HTTP_PROXY_TRUSTED", "127.0.0.0/8");
    cluster.node_mut(1).restart();
    cluster.all_ready().await;
    assert_eq!(
        status(api, &[&OF_A_CHECK[..5], &OF_A_CHECK[5..], READY]).await,
        "200"
    );
    // The limit of wrong tokens shows that the address in the header counts.
    for (client, expected) in [(1, "401"), (1, "429"), (2, "401")] {
        let text = format!(
            "PROXY TCP4 192.0.2.{client} 192.0.2.9 1 2\r\nGET /api/v1 HTTP/1.1\r\nHost: a\r\n\r\n"
        );
        assert_eq!(status(api, &[text.as_bytes()]).await, expected, "{text}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_of_haproxy_cannot_choose_its_address() {
    if needed_program("haproxy").is_none() {
        return;
    }
    let cluster = Setup::nodes(3)
        .set("RAFTMQ_HTTP_BEARER_TOKEN", "s3cret")
        .set("RAFTMQ_HTTP_MAX_WRONG_TOKENS_PER_MINUTE", "1")
        .set("RAFTMQ_HTTP_PROXY_TRUSTED", "127.0.0.0/8")
        .start()
        .await;
    let haproxy = Haproxy::start(&cluster);
    haproxy.shows_in("http", ["UP", "UP", "UP"]).await;
    let mut answers = Vec::new();
    for client in 1..=9 {
        let text =
            format!("GET /api/v1 HTTP/1.1\r\nHost: a\r\nX-Forwarded-For: 192.0.2.{client}\r\n\r\n");
        answers.push(status(haproxy.at.port(HTTP), &[text.as_bytes()]).await);
    }
    assert!(answers.contains(&"429".to_owned()), "{answers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn haproxy_on_loopback_does_not_hide_a_proxy_in_front_of_it() {
    if needed_program("haproxy").is_none() {
        return;
    }
    let cluster = Setup::nodes(3)
        .set("PUBLISHED_HTTP_PORT", "127.0.0.1:6060")
        .set("RAFTMQ_HTTP_PROXY_TRUSTED", "127.0.0.0/8")
        .start()
        .await;
    let haproxy = Haproxy::start(&cluster);
    haproxy.shows_in("http", ["UP", "UP", "UP"]).await;
    let http = haproxy.http();
    assert_eq!(http.get("/api/v1").await.status, 200);
    assert_eq!(http.as_other_machine().get("/api/v1").await.status, 403);
}

fn below(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let all = entries.flat_map(|entry| below(&entry.path()).into_iter().chain([entry.path()]));
    all.collect()
}

fn mode(path: &Path) -> Option<u32> {
    Some(path.metadata().ok()?.permissions().mode() & 0o777)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_and_existing_data_files_are_private_whatever_the_umask() {
    let folder = tempfile::tempdir().expect("a folder");
    let socket = folder.path().join("mqtt.sock");
    let mut cluster = Setup::nodes(1).build();
    let node = cluster.node_mut(1);
    node.set("RAFTMQ_LISTENER_LOCAL_TRANSPORT", "unix");
    node.set(
        "RAFTMQ_LISTENER_LOCAL_SOCKET",
        &socket.display().to_string(),
    );
    node.set_launcher(&["sh", "-c", "umask 0 && exec \"$0\" \"$@\""]);
    let data_dir = node.data_dir().to_owned();
    for files in ["new", "existing"] {
        cluster.node_mut(1).start();
        cluster.all_ready().await;
        assert_eq!(
            mode(&socket),
            Some(0o777),
            "the umask still decides about sockets"
        );
        let load = "/api/v1/plugins/1/rmqtt-sys-topic/load";
        assert_eq!(cluster.node(1).http().put(load).await.status, 200);
        cluster.node_mut(1).sigterm_and_wait(SOON).await;
        let all = below(&data_dir);
        assert!(all.iter().any(|path| path.ends_with("state/db")), "{all:?}");
        for path in all {
            let (private, open) = if path.is_dir() {
                (0o700, 0o755)
            } else {
                (0o600, 0o644)
            };
            assert_eq!(mode(&path), Some(private), "{files}: {path:?}");
            fs::set_permissions(&path, fs::Permissions::from_mode(open)).expect("a mode");
        }
    }
}
