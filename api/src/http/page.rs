//! Cursor pagination and read consistency.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use raftmq_plugin_api::token_name::{seal, unseal};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::access::has_hidden_token;
use super::parameters::Parameters;
use crate::error::ApiError;
use crate::node::{Direction, Order, OrderField};

/// The value of the sort field: a number or a text. A list in table order uses the default value.
pub(crate) type Value = (u64, String);

/// Collects the rows of one page from a list in any order, holding no more than the page. `K` is the sort key of the
/// replicated table.
pub(crate) struct Page<K, R> {
    /// `None`: the order of the table.
    sort: Option<String>,
    sorting: Sorting,
    after: Option<(Value, K)>,
    limit: usize,
    /// A page that reaches this memory ends early, and its cursor continues from there.
    bytes_max: usize,
    count_all: bool,
    /// The total, if it need not be counted.
    known_total: Option<u64>,
    offered: Offered,
    /// Whether a row was offered whose value sorts behind all of a full page.
    is_passed: bool,
    rows: BinaryHeap<Row<K, R>>,
    bytes: usize,
    more: bool,
    selected: u64,
}

/// The order in which a page gets its rows.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Offered {
    /// Any order.
    Unordered,
    /// The values are in the order of the page, but not the rows that have the same value.
    ByValue,
    /// The order of the page.
    InOrder,
}

impl<K: Ord + Serialize + DeserializeOwned, R> Page<K, R> {
    /// The empty page that `_limit`, `_cursor` and `_total` ask for.
    pub(crate) fn new<F: OrderField>(
        parameters: &Parameters,
        order: Order<F>,
    ) -> Result<Self, ApiError> {
        Ok(Self {
            after: parameters.place(order)?,
            count_all: parameters.total()?,
            ..Self::first(order, parameters.limit()? as usize, parameters.page_bytes)
        })
    }

    /// An empty page for the first rows of the list.
    pub(crate) fn first<F: OrderField>(order: Order<F>, limit: usize, bytes_max: usize) -> Self {
        Self {
            sort: (!order.is_of_table()).then_some(order.name()),
            sorting: match order.field == F::default() {
                true => Sorting::ByKey(order.direction),
                false => Sorting::ByValue(order.direction),
            },
            after: None,
            limit,
            bytes_max,
            count_all: false,
            known_total: None,
            offered: order
                .in_table()
                .map_or(Offered::Unordered, |_| Offered::InOrder),
            is_passed: false,
            rows: BinaryHeap::new(),
            bytes: 0,
            more: false,
            selected: 0,
        }
    }

    /// Promises an order of the rows, although the page is not sorted by the table's key.
    pub(crate) fn offered(self, offered: Offered) -> Self {
        Self { offered, ..self }
    }

    /// Takes the total from a count that is kept, so that the page can end early.
    pub(crate) fn with_total(mut self, total: impl FnOnce() -> usize) -> Self {
        self.known_total = std::mem::take(&mut self.count_all).then(|| total() as u64);
        self
    }

    /// The direction in which to read the table.
    pub(crate) fn direction(&self) -> Direction {
        match self.sorting {
            Sorting::ByKey(direction) => direction,
            Sorting::ByValue(_) => Direction::Ascending,
        }
    }

    /// The sort value of the cursor, if the page may end early.
    pub(crate) fn value_before(&self) -> Option<Value> {
        let after = self.after.as_ref().filter(|_| !self.count_all);
        after.map(|(value, _)| value.clone())
    }

    /// The key after which to read the table; `None`: from the beginning.
    pub(crate) fn read_after(&self) -> Option<&K> {
        let after = self.after.as_ref().filter(|_| self.ends_early());
        after.map(|(_, key)| key)
    }

    /// Whether the reader has to begin with the first row that has the cursor's value.
    pub(crate) fn is_offered_by_value(&self) -> bool {
        self.offered == Offered::ByValue
    }

    fn ends_early(&self) -> bool {
        self.offered != Offered::Unordered && !self.count_all
    }

    /// Whether further rows make no difference, if they are offered as promised.
    pub(crate) fn is_complete(&self) -> bool {
        self.more && self.ends_early() && (self.offered == Offered::InOrder || self.is_passed)
    }

    /// Offers a row of about `bytes` bytes. The page keeps the row if it sorts among the first.
    pub(crate) fn offer(&mut self, value: Value, key: K, row: R, bytes: usize) {
        self.selected += 1;
        let bytes = bytes + value.1.len();
        let sorting = self.sorting;
        let is_before = |after: &(Value, K)| {
            let place = sorting.compare((&value, &key), (&after.0, &after.1));
            place.is_le()
        };
        if self.after.as_ref().is_some_and(is_before) {
            return;
        }
        if self.more && self.offered == Offered::ByValue {
            let is_behind =
                |last: &Row<K, R>| sorting.compare((&value, &key), (&last.value, &key)).is_gt();
            self.is_passed |= self.rows.peek().is_some_and(is_behind);
        }
        self.bytes += bytes;
        self.rows.push(Row {
            value,
            key,
            row,
            bytes,
            sorting,
        });
        while self.rows.len() > self.limit.max(1)
            || (self.rows.len() > 1 && self.bytes > self.bytes_max)
        {
            self.more = true;
            self.bytes -= self.rows.pop().map_or(0, |last| last.bytes);
        }
    }

    /// The rows, with the next cursor and the total.
    pub(crate) fn finish(self) -> Finished<R> {
        let total = self.known_total.or(self.count_all.then_some(self.selected));
        let last = self.rows.peek().filter(|_| self.more);
        let next_cursor = last.and_then(|last| match &self.sort {
            None => encode_cursor(&last.key),
            Some(sort) => encode_cursor(&(sort, &last.value, &last.key)),
        });
        let rows = self.rows.into_sorted_vec().into_iter();
        Finished {
            rows: rows.map(|row| row.row).collect(),
            next_cursor,
            total,
        }
    }
}

/// A completed page.
pub(crate) struct Finished<R> {
    pub(crate) rows: Vec<R>,
    /// `None`: there is no next page.
    pub(crate) next_cursor: Option<String>,
    /// Rows on all pages, if they were to be counted.
    pub(crate) total: Option<u64>,
}

/// A row with its sort keys.
struct Row<K, R> {
    value: Value,
    key: K,
    row: R,
    bytes: usize,
    sorting: Sorting,
}

/// The sort criterion.
#[derive(Debug, Clone, Copy)]
enum Sorting {
    /// The key alone.
    ByKey(Direction),
    /// The value of a field; rows with equal values ascend by their keys.
    ByValue(Direction),
}

impl Sorting {
    fn compare<K: Ord>(self, a: (&Value, &K), b: (&Value, &K)) -> Ordering {
        match self {
            Self::ByKey(direction) => direction.of(a.1.cmp(b.1)),
            Self::ByValue(direction) => direction.of(a.0.cmp(b.0)).then_with(|| a.1.cmp(b.1)),
        }
    }
}

impl<K: Ord, R> Ord for Row<K, R> {
    fn cmp(&self, other: &Self) -> Ordering {
        let other = (&other.value, &other.key);
        self.sorting.compare((&self.value, &self.key), other)
    }
}

impl<K: Ord, R> PartialOrd for Row<K, R> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl<K: Ord, R> PartialEq for Row<K, R> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl<K: Ord, R> Eq for Row<K, R> {}

/// The key of a page's last row, opaque to clients.
pub(crate) fn encode_cursor<T: Serialize>(key: &T) -> Option<String> {
    let json = serde_json::to_string(key).ok()?;
    Some(URL_SAFE_NO_PAD.encode(match has_hidden_token(&json) {
        true => seal(json.into_bytes())?,
        false => json.into_bytes(),
    }))
}

pub(crate) fn decode_cursor<T: DeserializeOwned>(text: &str) -> Option<T> {
    let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
    if let Some(json) = unseal(&bytes) {
        return serde_json::from_slice(&json).ok();
    }
    // With cursors of its own making, a caller could find a token by bisection.
    let key: serde_json::Value = serde_json::from_slice(&bytes).ok()?;
    serde_json::from_slice(&bytes)
        .ok()
        .filter(|_| !has_hidden_token(&key.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Clone, Copy, Default, PartialEq)]
    enum Field {
        #[default]
        Name,
        Size,
    }

    impl OrderField for Field {
        const NAMED: &'static [(&'static str, Self)] =
            &[("name", Field::Name), ("size", Field::Size)];
    }

    fn page(query: &str) -> Page<String, &'static str> {
        let parameters = Parameters::parse(query, 10).unwrap();
        let order = parameters.sort::<Field>().unwrap();
        Page::new(&parameters, order).unwrap()
    }

    #[test]
    fn a_cursor_is_read_back_whatever_is_in_the_key() {
        let key = ("client \u{1F600}/\"".to_owned(), "a/+/#".to_owned());
        let text = encode_cursor(&key).unwrap();
        assert!(
            text.bytes()
                .all(|b| b.is_ascii_alphanumeric() || b == b'-' || b == b'_')
        );
        assert_eq!(decode_cursor(&text), Some(key));
    }

    #[test]
    fn a_page_has_a_next_one_only_if_a_row_was_left_out() {
        let mut two = page("_limit=2");
        for name in ["a", "b"] {
            two.offer(Value::default(), name.into(), name, 1);
        }
        assert!(!two.is_complete());
        two.offer(Value::default(), "c".into(), "c", 1);
        assert!(two.is_complete());
        let two = two.finish();
        assert_eq!(two.rows, ["a", "b"]);
        assert_eq!(two.next_cursor, encode_cursor(&"b"));
        assert_eq!(two.total, None);
    }

    #[test]
    fn sorted_pages_follow_each_other_and_count_all_rows() {
        let rows = [("a", 3), ("b", 0), ("c", 7), ("d", 3), ("e", 0)];
        for (sort, expected) in [
            ("name", ["a", "b", "c", "d", "e"]),
            ("-name", ["e", "d", "c", "b", "a"]),
            ("size", ["b", "e", "a", "d", "c"]),
            ("-size", ["c", "a", "d", "b", "e"]),
        ] {
            for limit in 1..=5 {
                let (mut seen, mut cursor) = (Vec::new(), String::new());
                loop {
                    let mut page =
                        page(&format!("_sort={sort}&_limit={limit}&_total=true{cursor}"));
                    for (name, size) in rows {
                        let value = match sort.ends_with("size") {
                            true => (size, String::new()),
                            false => Value::default(),
                        };
                        page.offer(value, name.into(), name, 1);
                    }
                    let page = page.finish();
                    assert_eq!(page.total, Some(5));
                    seen.extend(page.rows);
                    let Some(next) = page.next_cursor else { break };
                    cursor = format!("&_cursor={next}");
                }
                assert_eq!(seen, expected, "{sort} by {limit}");
            }
        }
    }

    #[test]
    fn a_page_stops_at_its_memory_bound_but_holds_at_least_one_row() {
        let mut page = Page::<String, _>::first(Order::<Field>::default(), 10, 100);
        page.offer(Value::default(), "a".into(), "a", 200);
        page.offer(Value::default(), "b".into(), "b", 1);
        assert_eq!(page.finish().rows, ["a"]);
    }

    #[test]
    fn a_cursor_of_another_list_is_refused() {
        let text = encode_cursor(&"client").unwrap();
        assert_eq!(decode_cursor::<(String, u64)>(&text), None);
    }
}
