//! Requests that outlive their clients, or meet a closed connection.

use super::*;
use futures::FutureExt;
use std::time::Duration;
use tokio::time::sleep;

#[tokio::test]
async fn nobody_asks_for_a_client_that_has_left_and_a_sent_request_keeps_its_place() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let extensions = prepare(&format!(
        "http_timeout = '10s'\nhttp_auth_req = {{ url = 'http://{address}/', params = {{ c = '%c' }} }}"
    ))
    .expect("good settings");
    let login = |client_id: &str| {
        extensions.authenticators[0].decide(Arc::new(Credentials {
            client_id: client_id.into(),
            ..credentials()
        }))
    };
    let sent = Vec::from_iter((0..REQUESTS_MAX).map(|_| login("sent")));
    let mut streams = Vec::new();
    for _ in 0..REQUESTS_MAX {
        streams.push(listener.accept().await.expect("a connection").0);
    }
    drop(sent);
    let left = login("left");
    sleep(Duration::from_millis(20)).await;
    drop(left);
    let stays = login("stays");
    sleep(Duration::from_millis(20)).await;
    assert!(listener.accept().now_or_never().is_none());

    let (seen, mut requests) = mpsc::unbounded_channel();
    let answer = "200 OK\r\nconnection: close\r\ncontent-length: 5\r\n\r\nallow";
    serve(streams.remove(0), Some(answer.into()), seen.clone()).await;
    let (stream, _) = listener.accept().await.expect("a connection");
    serve(stream, Some(answer.into()), seen).await;
    for client in ["c=sent", "c=stays"] {
        let request = requests.try_recv().expect("a request");
        assert!(request.ends_with(client), "{request}");
    }
    assert!(matches!(stays.await, Decision::Admit(_)));
}

#[tokio::test]
async fn a_question_is_repeated_once_if_the_server_closes_the_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("an address");
    let settings = format!("http_auth_req.url = 'http://{address}/'");
    let prepared = OWN.prepare(&settings).expect("good settings");
    let mut extensions = Extensions::default();
    prepared.extend(&mut extensions);
    // The number of requests that each connection answers, before it closes on the next one.
    tokio::spawn(async move {
        for mut answers in [1, 1, 0, 0, 1] {
            let (mut stream, _) = listener.accept().await.expect("a connection");
            while stream
                .read_buf(&mut Vec::with_capacity(4_096))
                .await
                .is_ok()
                && answers > 0
            {
                let answer = b"HTTP/1.1 200 OK\r\ncontent-length: 5\r\n\r\nallow";
                stream.write_all(answer).await.expect("an open connection");
                answers -= 1;
            }
        }
    });
    let login = || raftmq_plugin_api::decide(&extensions.authenticators, credentials());
    for _ in 0..2 {
        assert!(matches!(login().await, Decision::Admit(_)));
    }
    assert!(is_unavailable(&login().await));
    let trouble = prepared.trouble().expect("trouble");
    assert!(
        trouble.ends_with("connection closed before message completed"),
        "{trouble}"
    );
}
