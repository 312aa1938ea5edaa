//! Pages of clients: the first rows of one node, and those of several nodes put together.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use prost::Message;

use super::{ClientFacts, ClientOrder, ClientQuery, ClientRow};

/// Approximate memory limit for the rows of one page, regardless of the row limit (a Will may be large). A page that
/// reaches it sets `more`, and the cursor continues from there.
const PAGE_BYTES_MAX: usize = 64 * 1024 * 1024;

/// Rows in the order of their query, and whether more follow.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClientPage {
    /// The rows.
    pub rows: Vec<ClientRow>,
    /// Whether matching rows were left out. They all sort after the last row.
    pub more: bool,
    /// All rows that match, those outside of the page included; `None`: they were not counted.
    pub total: Option<u64>,
}

/// Collects the first rows of a page out of rows in any order, holding no more than the page.
#[derive(Debug)]
pub struct PageBuilder {
    query: ClientQuery,
    rows: BinaryHeap<Ordered>,
    bytes: usize,
    bytes_max: usize,
    more: bool,
    selected: u64,
}

impl PageBuilder {
    /// An empty page for this query.
    pub fn new(query: ClientQuery) -> Self {
        Self {
            query,
            rows: BinaryHeap::new(),
            bytes: 0,
            bytes_max: PAGE_BYTES_MAX,
            more: false,
            selected: 0,
        }
    }

    /// Lowers the memory limit of the page to what the budget allows.
    #[must_use]
    pub fn within(mut self, budget: &raftmq_mqtt::budget::Budget) -> Self {
        self.bytes_max = crate::config::ApiConfig::row_page_bytes(budget);
        self
    }

    /// Offers a row. The page keeps it if it matches and sorts among the first.
    pub fn offer(&mut self, row: ClientRow) {
        if self.admits(&(&row).into()) {
            self.insert(row);
        }
    }

    /// Like [`offer`](Self::offer), but builds the row only if the page keeps it for now.
    pub fn offer_with(&mut self, facts: &ClientFacts<'_>, row: impl FnOnce() -> ClientRow) {
        if self.admits(facts) {
            self.insert(row());
        }
    }

    /// Counts a matching session, and returns whether it can be on the page.
    fn admits(&mut self, facts: &ClientFacts<'_>) -> bool {
        if !self.query.selects(facts) {
            return false;
        }
        self.selected += 1;
        let end = self.rows.peek().filter(|_| self.more);
        let is_before = |end: &Ordered| end.order.compare_facts(facts, &(&*end.row).into()).is_lt();
        end.is_none_or(is_before) && self.query.is_in_range(facts)
    }

    fn insert(&mut self, row: ClientRow) {
        let row = Box::new(row);
        self.bytes += weight(&row);
        let order = self.query.order;
        self.rows.push(Ordered { row, order });
        while self.is_too_large() {
            self.more = true;
            self.bytes -= self.rows.pop().map_or(0, |last| weight(&last.row));
        }
    }

    /// Whether further rows make no difference, if they are offered in the [direction](ClientQuery::direction).
    pub fn is_complete(&self) -> bool {
        self.more && self.query.ends_early()
    }

    fn is_too_large(&self) -> bool {
        let limit = self.query.limit.max(1) as usize;
        self.rows.len() > limit || (self.rows.len() > 1 && self.bytes > self.bytes_max)
    }

    /// The page.
    pub fn finish(self) -> ClientPage {
        let rows = self.rows.into_sorted_vec().into_iter();
        ClientPage {
            rows: rows.map(|ordered| *ordered.row).collect(),
            more: self.more,
            total: self.query.count_all.then_some(self.selected),
        }
    }
}

fn weight(row: &ClientRow) -> usize {
    size_of::<ClientRow>() + row.encoded_len()
}

/// A row that is compared by its position in the list.
#[derive(Debug)]
struct Ordered {
    /// Boxed, because the heap moves its elements often.
    row: Box<ClientRow>,
    order: ClientOrder,
}

impl PartialEq for Ordered {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Ordered {}

impl PartialOrd for Ordered {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Ordered {
    fn cmp(&self, other: &Self) -> Ordering {
        self.order.compare(&self.row, &other.row)
    }
}

/// Merges the pages of several nodes into one of the same order.
///
/// A truncated page lacks the rows after its last one, so the merged page must not go beyond that row. A client that
/// moves between two nodes during the query appears twice: the connected row with the later connection wins.
pub(crate) fn merge(pages: Vec<ClientPage>, order: ClientOrder, limit: u32) -> ClientPage {
    let cut = pages.iter().filter(|page| page.more);
    let ends = cut.filter_map(|page| page.rows.last());
    let end = ends.min_by(|a, b| order.compare(a, b));
    let end = end.map(|row| order.place(row));
    let mut more = pages.iter().any(|page| page.more);
    let total = pages.iter().map(|page| page.total).sum();
    let mut rows: Vec<ClientRow> = pages.into_iter().flat_map(|page| page.rows).collect();
    rows.sort_by(|a, b| {
        a.client_id
            .cmp(&b.client_id)
            .then_with(|| freshness(b).cmp(&freshness(a)))
    });
    rows.dedup_by(|later, first| later.client_id == first.client_id);
    if !order.is_of_table() {
        rows.sort_by(|a, b| order.compare(a, b));
    }
    if let Some(end) = end {
        rows.retain(|row| order.compare_place(&row.into(), &end) != Ordering::Greater);
    }
    if rows.len() > limit as usize {
        more = true;
        rows.truncate(limit as usize);
    }
    ClientPage { rows, more, total }
}

fn freshness(row: &ClientRow) -> (bool, u64) {
    (row.connected, row.connected_at_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(id: &str) -> ClientRow {
        ClientRow {
            client_id: id.into(),
            ..Default::default()
        }
    }

    fn ids(page: &ClientPage) -> Vec<&str> {
        page.rows.iter().map(|row| row.client_id.as_str()).collect()
    }

    fn page(ids: &[&str], more: bool) -> ClientPage {
        ClientPage {
            rows: ids.iter().map(|id| row(id)).collect(),
            more,
            total: None,
        }
    }

    #[test]
    fn a_page_holds_the_first_rows_in_order_whatever_the_order_of_the_offers() {
        let mut builder = PageBuilder::new(ClientQuery {
            limit: 2,
            ..Default::default()
        });
        ["d", "a", "c", "b"]
            .iter()
            .for_each(|id| builder.offer(row(id)));
        let page = builder.finish();
        assert_eq!(ids(&page), ["a", "b"]);
        assert!(page.more);
    }

    #[test]
    fn rows_are_built_for_the_page_and_not_for_the_total() {
        let mut query = ClientQuery {
            limit: 2,
            count_all: true,
            ..Default::default()
        };
        query.filter.like_client_id = Some("7".into());
        let mut builder = PageBuilder::new(query);
        let mut built = 0;
        for session in (0..100).map(|number| row(&format!("{number:02}"))) {
            builder.offer_with(&(&session).into(), || {
                built += 1;
                session.clone()
            });
        }
        let page = builder.finish();
        assert_eq!((ids(&page), page.total), (vec!["07", "17"], Some(19)));
        assert_eq!(built, 3, "the page, and the row that overflows it");
    }

    #[test]
    fn a_page_that_holds_all_rows_has_no_more() {
        let query = ClientQuery {
            after: Some(ClientOrder::default().place(&row("a"))),
            limit: 2,
            ..Default::default()
        };
        let mut builder = PageBuilder::new(query);
        ["a", "c", "b"].iter().for_each(|id| builder.offer(row(id)));
        let page = builder.finish();
        assert_eq!(ids(&page), ["b", "c"]);
        assert!(!page.more);
    }

    #[test]
    fn a_page_stops_at_its_memory_bound() {
        let large = |id: &str| ClientRow {
            will: Some(super::super::WillRow {
                message: vec![0; PAGE_BYTES_MAX / 2].into(),
                ..Default::default()
            }),
            ..row(id)
        };
        let mut builder = PageBuilder::new(ClientQuery {
            limit: 10,
            ..Default::default()
        });
        ["b", "a"].iter().for_each(|id| builder.offer(large(id)));
        let page = builder.finish();
        assert_eq!(ids(&page), ["a"]);
        assert!(page.more);
    }

    #[test]
    fn a_merged_page_ends_at_the_last_row_of_a_truncated_page() {
        let merged = merge(
            vec![page(&["a", "c"], true), page(&["b", "d", "e"], false)],
            ClientOrder::default(),
            10,
        );
        assert_eq!(ids(&merged), ["a", "b", "c"]);
        assert!(merged.more);
    }

    #[test]
    fn merged_pages_keep_the_limit() {
        let pages = vec![page(&["a", "c"], false), page(&["b", "d"], false)];
        let merged = merge(pages, ClientOrder::default(), 3);
        assert_eq!(ids(&merged), ["a", "b", "c"]);
        assert!(merged.more);
    }

    #[test]
    fn a_client_that_two_nodes_report_is_shown_where_it_is_connected() {
        let old = ClientPage {
            rows: vec![ClientRow {
                node_id: 1,
                ..row("a")
            }],
            ..Default::default()
        };
        let new = ClientRow {
            node_id: 2,
            connected: true,
            ..row("a")
        };
        let new = ClientPage {
            rows: vec![new],
            ..Default::default()
        };
        let merged = merge(vec![old, new], ClientOrder::default(), 10);
        assert_eq!(merged.rows.len(), 1);
        assert_eq!(merged.rows[0].node_id, 2);
    }

    fn queued(id: &str, queue: u64) -> ClientRow {
        ClientRow { queue, ..row(id) }
    }

    fn longest_first(limit: u32) -> ClientQuery {
        ClientQuery {
            order: ClientOrder::parse("-mqueue_len").unwrap(),
            limit,
            count_all: true,
            ..Default::default()
        }
    }

    fn sorted_page(query: ClientQuery, rows: &[ClientRow]) -> ClientPage {
        let mut builder = PageBuilder::new(query);
        rows.iter().for_each(|row| builder.offer(row.clone()));
        assert!(
            !builder.is_complete(),
            "a later row may have a longer queue"
        );
        builder.finish()
    }

    #[test]
    fn pages_of_a_sorted_list_follow_each_other_across_nodes_and_count_all() {
        let here = [queued("a", 3), queued("b", 9), queued("c", 0)];
        let there = [queued("d", 3), queued("e", 7)];
        let (mut seen, mut query) = (Vec::new(), longest_first(2));
        loop {
            let pages = [&here[..], &there].map(|rows| sorted_page(query.clone(), rows));
            let page = merge(pages.into(), query.order, query.limit);
            assert_eq!(page.total, Some(5));
            assert!(page.rows.len() <= 2);
            seen.extend(page.rows.iter().map(|row| row.client_id.clone()));
            query.after = page.rows.last().map(|row| query.order.place(row));
            if !page.more {
                break;
            }
        }
        assert_eq!(seen, ["b", "e", "a", "d", "c"]);
    }

    #[test]
    fn a_total_that_one_node_does_not_know_is_unknown() {
        let counted = sorted_page(longest_first(2), &[queued("a", 1)]);
        let merged = merge(
            vec![counted, page(&["b"], false)],
            ClientOrder::default(),
            9,
        );
        assert_eq!(merged.total, None);
    }
}
