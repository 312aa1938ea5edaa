//! The limits of pages, listeners and series of streams.

use std::sync::Arc;
use std::time::Duration;

use raftmq_api::Phase;
use raftmq_store::StreamCopyProgress;
use serde_json::{Value, json};

use crate::streams::Streams;
use crate::world::{Setup, View, World};

const SOON: Duration = Duration::from_secs(10);
const STREAM: &str = "/api/v1/streams/telemetry";

async fn world(streams: Streams) -> World {
    let view = Arc::new(View {
        streams,
        ..View::default()
    });
    Setup {
        view,
        ..Setup::default()
    }
    .start()
    .await
}

/// The sequence numbers, `next`, `gap` and `at_end`.
async fn page(world: &World, query: &str) -> Value {
    let page = world
        .get(&format!("{STREAM}/messages?{query}"))
        .await
        .json();
    let numbers: Vec<_> = page["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| &it["sequence"])
        .collect();
    json!([numbers, page["next"], page["gap"], page["at_end"]])
}

#[tokio::test]
async fn a_page_has_the_numbers_between_from_and_until() {
    let world = world(Streams::telemetry(3, 6)).await;
    for (query, expected) in [
        ("", json!([[3, 4, 5, 6], 7, 0, true])),
        ("from=0&limit=2", json!([[3, 4], 5, 2, false])),
        ("from=5&limit=2", json!([[5, 6], 7, 0, true])),
        ("from=4&until=5", json!([[4, 5], 6, 0, true])),
        ("from=1&until=1", json!([[], 2, 1, true])),
        ("from=5&until=4", json!([[], 5, 0, true])),
        ("from=latest", json!([[], 7, 0, true])),
        ("from=99", json!([[], 99, 0, true])),
        ("until=earliest", json!([[3], 4, 0, true])),
        (
            "from=2022-07-30T10:14:12Z&until=2022-07-30T10:14:13Z",
            json!([[4, 5], 6, 0, true]),
        ),
        ("topic=%2B/5", json!([[5], 7, 0, true])),
    ] {
        assert_eq!(page(&world, query).await, expected, "{query}");
    }
    for (query, code) in [
        ("from=2h", "invalid_parameter"),
        ("until=", "invalid_parameter"),
        ("topic=a%23", "invalid_topic"),
    ] {
        assert_eq!(
            world
                .get(&format!("{STREAM}/messages?{query}"))
                .await
                .code(),
            code
        );
    }
}

#[tokio::test]
async fn a_page_ends_at_its_size_and_at_its_effort() {
    let small = world(Streams::telemetry(1, 100_001)).await;
    assert_eq!(
        page(&small, "topic=none").await,
        json!([[], 100_001, 0, false])
    );
    let large = world(Streams {
        payload: vec![b'x'; 1 << 20],
        ..Streams::telemetry(1, 40)
    })
    .await;
    assert_eq!(page(&large, "").await, json!([[1, 2, 3, 4], 5, 0, false]));
    assert_eq!(page(&large, "topic=none").await, json!([[], 33, 0, false]));
}

#[tokio::test]
async fn a_page_ends_before_damage_and_the_next_one_reports_it() {
    let world = world(Streams {
        damaged_from: Some(3),
        ..Streams::telemetry(1, 5)
    })
    .await;
    assert_eq!(page(&world, "").await, json!([[1, 2], 3, 0, false]));
    let reply = world.get(&format!("{STREAM}/messages?from=3")).await;
    assert_eq!((reply.status, &*reply.code()), (503, "stream_unreadable"));
}

#[tokio::test]
async fn listeners_are_limited_and_a_drain_ends_them() {
    let view = Arc::new(View {
        streams: Streams::telemetry(1, 2),
        ..View::default()
    });
    let mut setup = Setup {
        view,
        ..Setup::default()
    };
    setup.config.max_listeners = 1;
    let world = setup.start().await;
    let path = format!("{STREAM}/follow");
    let first = world
        .http
        .get(format!("{}{path}", world.base))
        .send()
        .await
        .unwrap();
    assert_eq!(world.get(&path).await.code(), "too_many_listeners");
    world.phase.send_replace(Phase::Draining);
    let text = tokio::time::timeout(SOON, first.text())
        .await
        .unwrap()
        .unwrap();
    assert!(
        text.contains("event: ended\ndata: {\"code\":\"draining\""),
        "{text}"
    );
}

#[tokio::test]
async fn only_so_many_readers_have_series_and_a_copy_shows_its_progress() {
    let copies = vec![StreamCopyProgress {
        node_id: 3,
        done_bytes: 10,
        total_bytes: 30,
    }];
    let streams = Streams {
        copies,
        ..Streams::telemetry(1, 2)
    };
    streams.all.lock().unwrap()[0].readers = 2_000;
    let world = world(streams).await;
    let metrics = world.get("/metrics").await.body;
    assert_eq!(
        metrics
            .matches("raftmq_stream_reader_lag_messages{")
            .count(),
        512
    );
    assert!(metrics.contains("raftmq_streams_copy_remaining_bytes{node=\"1\"} 20\n"));
    let copying = json!([{"node_id": 3, "done_bytes": 10, "total_bytes": 30}]);
    assert_eq!(world.get(STREAM).await.json()["copying"], copying);
}

#[tokio::test]
async fn wrong_passwords_count_like_wrong_tokens() {
    let mut setup = Setup::default();
    setup.config.max_wrong_tokens_per_minute = 2;
    let world = setup.start().await;
    for status in [401, 401, 429] {
        let request = world.http.get(format!("{}{STREAM}/messages", world.base));
        assert_eq!(
            world
                .send(request.basic_auth("ada", Some("wrong")))
                .await
                .status,
            status
        );
    }
}
