//! The cost of reading all pages of a sorted list.

use std::sync::Arc;

use crate::world::{Setup, View, row, session, subscription};

const CLIENTS: usize = 50;
const FILTERS: usize = 120;

#[tokio::test]
async fn all_sorted_pages_of_subscriptions_read_each_row_a_few_times() {
    let mut view = View::default();
    for id in (0..CLIENTS).map(|number| format!("c{number}")) {
        let filters = (0..FILTERS).map(|at| subscription(&format!("t/{at:03}"), "", at as u8 % 2));
        view.subscriptions.insert(id.clone(), filters.collect());
        view.sessions
            .lock()
            .unwrap()
            .insert(id.clone(), session(row(1, &id)));
    }
    let view = Arc::new(view);
    let world = Setup {
        view: view.clone(),
        ..Setup::default()
    }
    .start()
    .await;
    for sort in ["topic", "-qos", "node_id"] {
        let (mut rows, mut cursor) = (0, Some(String::new()));
        while let Some(after) = cursor {
            let page = world
                .get(&format!(
                    "/api/v1/subscriptions?_sort={sort}&_limit=500{after}"
                ))
                .await;
            rows += page.column("topic").len();
            cursor = page
                .header("x-next-cursor")
                .map(|next| format!("&_cursor={next}"));
        }
        assert_eq!(rows, CLIENTS * FILTERS, "{sort}");
        // A scan for each page would read each row twelve times.
        let read = std::mem::take(&mut *view.subscriptions_read.lock().unwrap());
        assert!(read < 7 * rows, "{sort}: {read}");
    }
}
