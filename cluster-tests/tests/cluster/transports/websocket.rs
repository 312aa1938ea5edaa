//! Invalid and unusual behaviour of WebSocket clients.

use std::assert_matches;

use futures::{SinkExt, StreamExt};
use raftmq_cluster_tests::{Authority, SOON, over_websocket, packet, within};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

use super::{WS_PORT, at, one_node};

async fn opened(address: std::net::SocketAddr) -> WebSocketStream<TcpStream> {
    let socket = TcpStream::connect(address).await.expect("open");
    let opened = over_websocket(socket, "/mqtt", "mqtt").await;
    opened.expect("WebSocket")
}

async fn status(address: std::net::SocketAddr, path: &str, subprotocol: &str) -> u16 {
    let socket = TcpStream::connect(address).await.expect("open");
    match over_websocket(socket, path, subprotocol).await {
        Err(Error::Http(answer)) => answer.status().as_u16(),
        other => panic!("{:?}", other.err()),
    }
}

async fn next(websocket: &mut WebSocketStream<TcpStream>) -> Message {
    let next = within("a message", SOON, websocket.next()).await;
    next.expect("not the end").expect("a message")
}

/// [MQTT-6.0.0-3]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_path_and_another_subprotocol_are_refused() {
    let cluster = one_node(&Authority::new("ca")).await;
    let address = at(cluster.node(1), WS_PORT);
    assert_eq!(status(address, "/other", "mqtt").await, 404);
    assert_eq!(status(address, "/mqtt", "").await, 400);
    assert_eq!(status(address, "/mqtt", "soap").await, 400);
}

/// Libraries default to different paths, and Paho for JavaScript uses the old subprotocol for MQTT 3.1.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_usual_paths_and_the_old_subprotocol_are_served_by_one_listener() {
    let cluster = one_node(&Authority::new("ca")).await;
    let address = at(cluster.node(1), WS_PORT);
    for path in ["/", "/mqtt", "/mqtt/", "/ws", "/ws?room=1"] {
        let socket = TcpStream::connect(address).await.expect("open");
        over_websocket(socket, path, "mqtt").await.expect(path);
    }
    let socket = TcpStream::connect(address).await.expect("open");
    let mut request = format!("ws://{address}/mqtt")
        .into_client_request()
        .expect("a request");
    let offered = "mqttv3.1".parse().expect("a header's value");
    request
        .headers_mut()
        .insert("Sec-WebSocket-Protocol", offered);
    let (_, answer) = client_async(request, socket).await.expect("WebSocket");
    assert_eq!(answer.headers()["Sec-WebSocket-Protocol"], "mqttv3.1");
}

/// [MQTT-6.0.0-1], 3.1.1 [MQTT-6.0.0-1]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_text_frame_closes_the_connection() {
    let cluster = one_node(&Authority::new("ca")).await;
    let mut websocket = opened(at(cluster.node(1), WS_PORT)).await;
    let connect = packet::connect(5, "texter", true, 30);
    websocket
        .send(Message::binary(connect))
        .await
        .expect("sent");
    assert_matches!(next(&mut websocket).await, Message::Binary(_));
    websocket.send(Message::text("hello")).await.expect("sent");
    match next(&mut websocket).await {
        Message::Close(Some(close)) => assert_eq!(u16::from(close.code), 1003),
        other => panic!("{other:?}"),
    }
}

/// [MQTT-6.0.0-2], 3.1.1 [MQTT-6.0.0-2]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn packets_share_frames_and_are_split_over_them() {
    let cluster = one_node(&Authority::new("ca")).await;
    let mut websocket = opened(at(cluster.node(1), WS_PORT)).await;
    let bytes = [
        packet::connect(4, "splitter", true, 30),
        packet::subscribe(4, 1, "a", 0),
        packet::PINGREQ.to_vec(),
    ]
    .concat();
    for piece in bytes.chunks(5) {
        websocket
            .send(Message::binary(piece.to_vec()))
            .await
            .expect("sent");
    }
    let together = [packet::PINGREQ, packet::PINGREQ].concat();
    websocket
        .send(Message::binary(together))
        .await
        .expect("sent");
    let mut answers = Vec::new();
    while answers.len() < 15 {
        match next(&mut websocket).await {
            Message::Binary(bytes) => answers.extend_from_slice(&bytes),
            other => panic!("{other:?}"),
        }
    }
    // CONNACK comes first. PINGRESP may overtake SUBACK, which waits for the cluster.
    let (connack, mut rest) = (&answers[..4], answers[4..].to_vec());
    assert_eq!(connack, [0x20, 2, 0, 0]);
    let suback = rest.windows(5).position(|part| part == [0x90, 3, 0, 1, 0]);
    rest.drain(suback.expect("a SUBACK")..)
        .take(5)
        .for_each(drop);
    assert!(rest.chunks(2).all(|pong| pong == [0xD0, 0]), "{answers:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_ping_is_answered_and_a_close_is_too() {
    let cluster = one_node(&Authority::new("ca")).await;
    let mut websocket = opened(at(cluster.node(1), WS_PORT)).await;
    let connect = packet::connect(4, "pinger", true, 30);
    websocket
        .send(Message::binary(connect))
        .await
        .expect("sent");
    assert_matches!(next(&mut websocket).await, Message::Binary(_));
    websocket
        .send(Message::Ping(b"there?"[..].into()))
        .await
        .expect("sent");
    assert_eq!(
        next(&mut websocket).await,
        Message::Pong(b"there?"[..].into())
    );
    websocket.send(Message::Close(None)).await.expect("sent");
    assert_matches!(next(&mut websocket).await, Message::Close(_));
    let end = within("the end", SOON, websocket.next()).await;
    assert_matches!(end, None | Some(Err(_)));
}

/// RFC 6455 §5.5.3 and §5.5.1.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_latest_ping_is_answered_behind_pending_output_and_close_comes_last() {
    let cluster = one_node(&Authority::new("ca")).await;
    let mut websocket = opened(at(cluster.node(1), WS_PORT)).await;
    let connect = packet::connect(4, "pinger", true, 30);
    websocket
        .send(Message::binary(connect))
        .await
        .expect("sent");
    assert_matches!(next(&mut websocket).await, Message::Binary(_));
    // All pings arrive in one segment, so the first pong is pending when the node reads the others.
    for ping in ["first", "second", "last"] {
        websocket
            .feed(Message::Ping(ping.into()))
            .await
            .expect("queued");
    }
    websocket.flush().await.expect("sent");
    while next(&mut websocket).await != Message::Pong("last".into()) {}

    websocket
        .feed(Message::binary(packet::PINGREQ.to_vec()))
        .await
        .expect("queued");
    websocket.send(Message::Close(None)).await.expect("sent");
    assert_eq!(
        next(&mut websocket).await,
        Message::binary(vec![0xD0_u8, 0])
    );
    assert!(next(&mut websocket).await.is_close());
}
