//! Finding clients: the conditions of `GET /clients`.

use std::cmp::Ordering;

use raftmq_plugin_api::token_name::{has_part, is_named};
use raftmq_store::table::PeerAddress;

use super::{ClientFacts, ClientFilter, ClientOrder, ClientPlace, Direction};

/// The placeholder for a missing username, in responses and in filters.
pub(crate) const NO_USERNAME: &str = "undefined";

/// A query for one page of clients.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct ClientQuery {
    /// All conditions that a row must meet.
    pub filter: ClientFilter,
    /// The order of the rows.
    pub order: ClientOrder,
    /// Only rows after this position.
    pub after: Option<ClientPlace>,
    /// The only sessions to examine; empty: all.
    pub client_ids: Vec<String>,
    /// Maximum number of rows; at least 1.
    pub limit: u32,
    /// Whether all rows that match are counted, also those outside of the page.
    pub count_all: bool,
}

impl ClientQuery {
    /// Whether the row meets all conditions.
    pub fn selects(&self, row: &ClientFacts<'_>) -> bool {
        let filter = &self.filter;
        self.may_select(row)
            && filter.connected.is_none_or(|v| v == row.connected)
            && within(filter.queue_from, filter.queue_to, row.queue)
    }

    /// Like `selects`, without the conditions that only the session's node can evaluate: whether the client is
    /// connected, and the length of the queue.
    pub fn may_select(&self, row: &ClientFacts<'_>) -> bool {
        names_match(&self.filter, row)
            && flags_match(&self.filter, row)
            && times_match(&self.filter, row)
    }

    /// Whether the row is after the start of the page.
    pub fn is_in_range(&self, row: &ClientFacts<'_>) -> bool {
        let is_behind = |after| self.order.compare_place(row, after) == Ordering::Greater;
        self.after.as_ref().is_none_or(is_behind)
    }

    /// The client identifier after which to read the table; `None`: from the beginning.
    pub fn read_after(&self) -> Option<&str> {
        let after = self.after.as_ref().filter(|_| self.ends_early());
        after.map(|place| place.client_id.as_str())
    }

    /// The direction in which to read the table.
    pub fn direction(&self) -> Direction {
        self.order.in_table().unwrap_or_default()
    }

    /// Whether a scan in that direction can stop at a full page.
    pub(super) fn ends_early(&self) -> bool {
        self.order.in_table().is_some() && !self.count_all
    }

    /// Whether the conditions or the order need live state from the sessions' nodes.
    pub fn needs_queues(&self) -> bool {
        self.order.is_live() || self.filters_queues()
    }

    /// Whether there are conditions on the length of the queue.
    pub(crate) fn filters_queues(&self) -> bool {
        self.filter.queue_from.is_some() || self.filter.queue_to.is_some()
    }
}

fn names_match(filter: &ClientFilter, row: &ClientFacts<'_>) -> bool {
    let username = shown_username(row.username);
    let is =
        |wanted: &Option<String>, value: &str| wanted.as_deref().is_none_or(|w| is_named(value, w));
    let has =
        |wanted: &Option<String>, value: &str| wanted.as_deref().is_none_or(|w| has_part(value, w));
    is(&filter.client_id, row.client_id)
        && is(&filter.username, username)
        && filter
            .ip_address
            .as_deref()
            .is_none_or(|wanted| has_ip(row.peer_address, wanted))
        && is(&filter.listener, row.listener)
        && has(&filter.like_client_id, row.client_id)
        && has(&filter.like_username, username)
}

fn flags_match(filter: &ClientFilter, row: &ClientFacts<'_>) -> bool {
    filter.clean_start.is_none_or(|v| v == row.clean_start)
        && filter
            .session_present
            .is_none_or(|v| v == row.session_present)
        && filter
            .protocol_version
            .is_none_or(|v| v == row.protocol_version)
}

fn within(from: Option<u64>, to: Option<u64>, value: u64) -> bool {
    from.is_none_or(|v| value >= v) && to.is_none_or(|v| value <= v)
}

fn times_match(filter: &ClientFilter, row: &ClientFacts<'_>) -> bool {
    within(
        filter.created_from_ms,
        filter.created_to_ms,
        row.created_at_ms,
    ) && within(
        filter.connected_from_ms,
        filter.connected_to_ms,
        row.connected_at_ms,
    )
}

/// The username as the API shows it.
pub(crate) fn shown_username(username: &str) -> &str {
    if username.is_empty() {
        NO_USERNAME
    } else {
        username
    }
}

/// An IPv4 address without the prefix that maps it into IPv6. Sessions of earlier versions can have that form.
fn unmapped(ip: &str) -> &str {
    ip.strip_prefix("::ffff:")
        .filter(|rest| rest.contains('.'))
        .unwrap_or(ip)
}

fn has_ip(address: PeerAddress<'_>, wanted: &str) -> bool {
    let wanted = unmapped(wanted);
    match address {
        PeerAddress::V4(ip) => wanted.parse() == Ok(ip),
        PeerAddress::Text(text) => split_address(text).0 == wanted,
    }
}

/// "ip:port" in its parts; IPv6 without its brackets; an unknown port is 0.
pub(crate) fn split_address(address: &str) -> (&str, u16) {
    let Some((ip, port)) = address.rsplit_once(':') else {
        return (address, 0);
    };
    (
        unmapped(ip.trim_start_matches('[').trim_end_matches(']')),
        port.parse().unwrap_or(0),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::ClientRow;

    #[test]
    fn addresses_of_both_families_are_split() {
        for (address, parts) in [
            ("10.0.0.1:80", ("10.0.0.1", 80)),
            ("[::1]:1883", ("::1", 1883)),
            ("", ("", 0)),
            ("host", ("host", 0)),
        ] {
            assert_eq!(split_address(address), parts, "{address}");
        }
    }

    #[test]
    fn every_condition_alone_keeps_its_rows_and_drops_the_others() {
        let row = ClientRow {
            client_id: "sensor-1".into(),
            peer_address: "10.0.0.1:5".into(),
            listener: "tls".into(),
            connected: true,
            protocol_version: 5,
            created_at_ms: 1000,
            connected_at_ms: 2000,
            queue: 7,
            ..Default::default()
        };
        let f = ClientFilter::default;
        let cases = [
            (
                ClientFilter {
                    client_id: Some("sensor-1".into()),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    client_id: Some("sensor".into()),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    listener: Some("tls".into()),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    listener: Some("mqtt".into()),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    username: Some("undefined".into()),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    username: Some("u".into()),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    ip_address: Some("10.0.0.1".into()),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    ip_address: Some("10.0.0.1:5".into()),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    connected: Some(true),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    connected: Some(false),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    clean_start: Some(true),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    session_present: Some(false),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    protocol_version: Some(4),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    like_client_id: Some("nsor".into()),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    like_client_id: Some("x".into()),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    like_username: Some("defin".into()),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    created_from_ms: Some(1000),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    created_from_ms: Some(1001),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    created_to_ms: Some(999),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    connected_from_ms: Some(2001),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    connected_to_ms: Some(2000),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    queue_from: Some(8),
                    ..f()
                },
                false,
            ),
            (
                ClientFilter {
                    queue_to: Some(7),
                    ..f()
                },
                true,
            ),
            (
                ClientFilter {
                    queue_to: Some(6),
                    connected: Some(true),
                    ..f()
                },
                false,
            ),
        ];
        for (filter, expected) in cases {
            let query = ClientQuery {
                filter: filter.clone(),
                limit: 1,
                ..Default::default()
            };
            assert_eq!(query.selects(&(&row).into()), expected, "{filter:?}");
        }
    }
}
