//! Careless callers of the HTTP API.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use futures::future::{join_all, select_all};
use raftmq_cluster_tests::{Cluster, SOON, START, Setup, Tail, eventually, run_program, within};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{capped, of_part, survives_and_restarts};

/// Sends the start of a request, and leaves the connection open. The node may close it meanwhile.
async fn begun(cluster: &Cluster, start: &[u8]) -> TcpStream {
    let stream = TcpStream::connect(cluster.node(1).http_address()).await;
    let mut stream = stream.expect("a connection");
    let _ = tokio::time::timeout(START, stream.write_all(start)).await;
    stream
}

fn post(path: &str, announced: usize, sent: usize) -> Vec<u8> {
    let head = format!(
        "POST /api/v1{path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {announced}\r\n\r\n"
    );
    [head.into_bytes(), vec![b' '; sent]].concat()
}

/// Retains 500 kB on each topic with one request, and returns its status.
async fn retain_pictures(cluster: &Cluster, topics: usize) -> u16 {
    let topics: Vec<_> = (0..topics).map(|number| format!("cam/{number}")).collect();
    let body = json!({"topics": topics.join(","), "payload": "x".repeat(500_000), "retain": true});
    let url = format!(
        "http://{}/api/v1/mqtt/publish",
        cluster.node(1).http_address()
    );
    let request = reqwest::Client::new().post(url).body(body.to_string());
    request.send().await.expect("an answer").status().as_u16()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_connections_make_room_for_the_probes() {
    let cluster = Setup::nodes(1)
        .set("RAFTMQ_HTTP_MAX_CONNECTIONS", "50")
        .start()
        .await;
    for start in [
        &b""[..],
        b"GET /live HTTP/1.1\r\n",
        &post("/mqtt/publish", 10, 1),
    ] {
        let mut held = join_all((0..80).map(|_| begun(&cluster, start))).await;
        // A probe can overtake connections that have no place yet. The first closed one shows that all places are taken.
        let ends = held.iter_mut().map(|stream| Box::pin(stream.read_u8()));
        let (end, ..) = within("a closed connection", SOON, select_all(ends)).await;
        assert!(end.is_err(), "the node has answered");
        for probe in ["/live", "/ready"] {
            let request = format!("GET {probe} HTTP/1.1\r\nHost: localhost\r\n\r\n");
            assert_eq!(
                status(begun(&cluster, request.as_bytes()).await).await,
                "200"
            );
        }
    }
    assert!(
        cluster
            .node(1)
            .log_text()
            .contains("http.max_connections is reached")
    );
}

async fn status(mut stream: TcpStream) -> String {
    let mut line = [0; 12];
    within("a status line", SOON, stream.read_exact(&mut line))
        .await
        .expect("an answer");
    String::from_utf8_lossy(&line[9..]).into_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_backup_is_imported_if_its_content_fits_and_else_refused_before_it_is_read() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let too_large = begun(&cluster, &post("/backup", 300_000_000, 0)).await;
    assert_eq!(status(too_large).await, "413");
    // More than the share of HTTP.
    assert_eq!(retain_pictures(&cluster, 30).await, 200);
    let folder = tempfile::tempdir().unwrap();
    let (file, url) = (
        folder.path().join("backup"),
        format!("http://{}", cluster.node(1).http_address()),
    );
    let exported = run_program(
        &["ctl", "export", file.to_str().unwrap()],
        &[("RAFTMQ_URL", &url)],
    )
    .await;
    assert_eq!(exported.code, Some(0), "{exported:?}");
    let all = "/api/v1/retains/matching?topic_filter=%23";
    assert_eq!(cluster.node(1).http().delete(all).await.json()["count"], 30);
    let body = format!(
        r#"{{"file": "{}"}}"#,
        BASE64_STANDARD.encode(std::fs::read(file).unwrap())
    );
    let request = reqwest::Client::new().post(format!("{url}/api/v1/backup"));
    let report = request
        .body(body)
        .send()
        .await
        .unwrap()
        .text()
        .await
        .unwrap();
    assert!(
        report.starts_with(r#"{"retained_messages":{"imported":30,"#),
        "{report}"
    );
    survives_and_restarts(&mut cluster).await;
    let counted = cluster
        .node(1)
        .http()
        .delete(&format!("{all}&dry_run=true"))
        .await;
    assert_eq!(counted.json()["payload_bytes"], 15_000_000);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_request_for_many_retained_topics_stops_at_the_share_and_a_full_table_is_cleaned_up() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    assert_eq!(retain_pictures(&cluster, 2_000).await, 409);
    survives_and_restarts(&mut cluster).await;
    let all = "/api/v1/retains/matching?topic_filter=cam/%23";
    let deleted = cluster.node(1).http().delete(all).await.json();
    assert!(deleted["count"].as_u64() > Some(30), "{deleted}");
    assert_eq!(retain_pictures(&cluster, 4).await, 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mapping_of_too_many_objects_is_refused_before_it_is_parsed() {
    let Some(mut cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let constant = vec![json!({"a": 1}); 250_000];
    let definition = json!({"name": "x", "mapping": {"columns": {"c": {"constant": constant}}}});
    for path in ["/api/v1/connector-test", "/api/v1/connectors"] {
        let answer = cluster.node(1).http().post(path, &definition).await;
        assert!(
            answer.status == 413 && answer.body.contains("objects"),
            "{answer:?}"
        );
    }
    survives_and_restarts(&mut cluster).await;
}

/// The four together stay below the whole share, so only the rule for events limits them.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watchers_of_topics_that_do_not_read_make_room_for_one_that_does() {
    let Some(cluster) = capped(Setup::nodes(1)).await else {
        return;
    };
    let (node, mut stalled) = (cluster.node(1), Vec::new());
    for _ in 0..4 {
        let socket = tokio::net::TcpSocket::new_v4().expect("a socket");
        socket.set_recv_buffer_size(4_096).expect("a size");
        let mut watcher = socket.connect(node.http_address()).await.expect("open");
        let request = b"GET /api/v1/messages?topic=large HTTP/1.1\r\nHost: localhost\r\n\r\n";
        watcher.write_all(request).await.expect("sent");
        stalled.push(watcher);
    }
    let mut reader = Tail::of(node.http_address(), "/messages?topic=small", None).await;
    reader
        .until("listening", START, |it| it["event"] == "listening")
        .await;
    let publisher = cluster.connect(1, "camera").open().await;
    eventually("a watcher has waited for room", START, async || {
        // JSON has six bytes for each of these.
        publisher
            .publish("large", 1, vec![1; 250_000])
            .await
            .expect("a PUBACK");
        let limited = of_part(node, "limited_total", "http").await;
        (limited > 0).then_some(()).ok_or(String::new())
    })
    .await;
    publisher.publish("small", 1, "x").await.expect("a PUBACK");
    reader
        .until("the message", START, |it| it["topic"] == "small")
        .await;
}

/// The HTTP threads have a low priority, so beside busy tests they would work through a flood ten times more slowly.
mod timed {
    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    async fn incomplete_requests_and_unread_answers_leave_room_for_others() {
        let Some(mut cluster) = capped(Setup::nodes(1)).await else {
            return;
        };
        assert_eq!(retain_pictures(&cluster, 4).await, 200);
        let long_header = format!("GET /live HTTP/1.1\r\nHost: {}", "x".repeat(120_000));
        let unread = b"GET /api/v1/retains HTTP/1.1\r\nHost: localhost\r\n\r\n";
        for (start, connections) in [
            (&post("/mqtt/publish", 1_000_001, 1_000_000)[..], 1_000),
            (&post("/backup", 1_000_001, 1_000_000), 300),
            (long_header.as_bytes(), 1_000),
            (unread, 150),
        ] {
            let held = join_all((0..connections).map(|_| begun(&cluster, start))).await;
            let small = json!({"topic": "small", "payload": "x"});
            let answer = cluster
                .node(1)
                .http()
                .post("/api/v1/mqtt/publish", &small)
                .await;
            assert_eq!(answer.status, 200, "{}", answer.body);
            drop(held);
        }
        assert!(
            cluster
                .node(1)
                .log_text()
                .contains("the memory for requests is used up")
        );
        survives_and_restarts(&mut cluster).await;
    }
}
