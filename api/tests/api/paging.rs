//! The cost of reading all pages of a sorted list.

use std::sync::Arc;

use raftmq_api::{KnownDelayed, KnownRetained};
use serde_json::Value;

use crate::world::{Setup, View, World, row, session, subscription};

/// Twelve pages. So a scan for each page reads each row twelve times, and skipping to each offset 6.5 times.
const ROWS: usize = 6_000;
const LIMIT: usize = 500;

async fn started(view: View) -> (Arc<View>, World) {
    let view = Arc::new(view);
    let setup = Setup {
        view: view.clone(),
        ..Setup::default()
    };
    (view, setup.start().await)
}

/// Clients that share `ROWS` subscriptions. Three groups subscribe to each filter.
fn with_clients(count: usize) -> View {
    let mut view = View::default();
    let each = ROWS / count;
    for number in 0..count {
        let id = format!("c{number:04}");
        let one = |at: usize| {
            let filter = format!("t/{:04}", (number * each + at) / 3);
            subscription(&filter, &format!("g{}", at % 3), at as u8 % 2)
        };
        view.subscriptions
            .insert(id.clone(), (0..each).map(one).collect());
        let sessions = view.sessions.get_mut().unwrap();
        sessions.insert(id.clone(), session(row(1, &id)));
    }
    view
}

/// Asserts that all pages, each with its total, read a row fewer than `reads_max` times. Returns their rows.
async fn all_pages((view, world): &(Arc<View>, World), path: &str, reads_max: usize) -> Vec<Value> {
    *view.rows_read.lock().unwrap() = 0;
    let (mut rows, mut next) = (Vec::new(), Some(String::new()));
    while let Some(from) = next {
        let page = world
            .get(&format!("/api/v1/{path}&_total=true{from}"))
            .await;
        assert_eq!(
            page.header("x-total-count"),
            Some(&*ROWS.to_string()),
            "{path}"
        );
        let body = page.json();
        rows.extend_from_slice(body.get("items").unwrap_or(&body).as_array().unwrap());
        let by_cursor = page
            .header("x-next-cursor")
            .map(|next| format!("&_cursor={next}"));
        next = by_cursor.or((body["has_more"] == true).then(|| format!("&offset={}", rows.len())));
    }
    assert_eq!(rows.len(), ROWS, "{path}");
    let read = *view.rows_read.lock().unwrap();
    assert!(read < reads_max * ROWS, "{path}: {read}");
    rows
}

#[tokio::test]
async fn all_sorted_pages_of_subscriptions_read_each_row_a_few_times() {
    let started = started(with_clients(50)).await;
    let ascending = all_pages(&started, &format!("subscriptions?_limit={LIMIT}"), 3).await;
    for sort in ["-clientid", "topic", "-topic", "-qos", "node_id"] {
        let path = format!("subscriptions?_sort={sort}&_limit={LIMIT}");
        let rows = all_pages(&started, &path, 7).await;
        assert!(rows == sorted(ascending.clone(), sort), "{sort}");
    }
}

#[tokio::test]
async fn the_filters_of_one_client_descend_and_their_groups_ascend() {
    let started = started(with_clients(1)).await;
    let path = format!("subscriptions/c0000?_limit={LIMIT}");
    let ascending = all_pages(&started, &path, 3).await;
    let rows = all_pages(&started, &format!("{path}&_sort=-topic"), 3).await;
    assert!(rows == sorted(ascending, "-topic"));
}

/// Sorts subscriptions that are in the order of the table.
fn sorted(mut rows: Vec<Value>, sort: &str) -> Vec<Value> {
    let value = |row: &Value| row[sort.trim_start_matches('-')].to_string();
    match sort {
        "-clientid" => rows.reverse(),
        _ if sort.starts_with('-') => rows.sort_by_cached_key(|row| std::cmp::Reverse(value(row))),
        _ => rows.sort_by_cached_key(value),
    }
    rows
}

#[tokio::test]
async fn pages_of_clients_routes_and_messages_read_each_row_a_few_times_in_both_directions() {
    let mut view = with_clients(ROWS);
    for (number, id) in (0..ROWS).map(|number| (number, format!("c{number:04}"))) {
        view.subscriptions
            .insert(id.clone(), vec![subscription(&id, "", 0)]);
        view.delayed.push(KnownDelayed {
            id: number as u64,
            due_ms: 1,
            topic: id.clone(),
            payload: "x".into(),
            qos: 0,
            retain: false,
            client_id: String::new(),
        });
        let message = KnownRetained {
            topic: id.clone(),
            payload: "x".into(),
            qos: 0,
            properties: Default::default(),
            client_id: String::new(),
            received_at_ms: 0,
        };
        view.retained.get_mut().unwrap().insert(id, message);
    }
    let started = started(view).await;
    for (path, field) in [
        ("clients?_sort=clientid&_limit", "clientid"),
        ("clients?_sort=-clientid&_limit", "clientid"),
        ("routes?_sort=topic&_limit", "topic"),
        ("routes?_sort=-topic&_limit", "topic"),
        ("retains?_sort=topic&limit", "topic"),
        ("retains?_sort=-topic&limit", "topic"),
        ("delayed_publishs?limit", "topic"),
    ] {
        let mut rows = all_pages(&started, &format!("{path}={LIMIT}"), 3).await;
        if path.contains("=-") {
            rows.reverse();
        }
        let is_in_place = |(number, row): (usize, &Value)| row[field] == format!("c{number:04}");
        assert!(rows.iter().enumerate().all(is_in_place), "{path}");
    }
}

#[tokio::test]
async fn a_search_for_connected_clients_reads_no_offline_session() {
    let mut view = with_clients(ROWS);
    for (id, session) in view.sessions.get_mut().unwrap() {
        session.row.connected = id.ends_with("000");
    }
    let (view, world) = started(view).await;
    let page = world
        .get("/api/v1/clients?connected=true&_total=true&_limit=2")
        .await;
    assert_eq!(page.column("clientid"), ["c0000", "c1000"]);
    assert_eq!(page.header("x-total-count"), Some("6"));
    assert_eq!(*view.rows_read.lock().unwrap(), 6);
}
