//! The order of a list of clients: by one field, with the client identifier breaking ties.

use std::cmp::Ordering;

use super::order::{Order, OrderField};
use super::{ClientFacts, ClientPlace, ClientRow, shown_username};

/// A field by which clients can be sorted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ClientField {
    /// Client identifier.
    #[default]
    ClientId,
    /// User name.
    Username,
    /// Node of the session.
    NodeId,
    /// Start of the latest connection.
    ConnectedAt,
    /// Start of the session.
    CreatedAt,
    /// End of the latest connection; 0 while connected.
    DisconnectedAt,
    /// Number of subscriptions.
    Subscriptions,
    /// Deliveries in flight.
    Inflight,
    /// Queued messages.
    Queue,
    /// Messages lost in the last minutes.
    Dropped,
    /// PUBLISH packets from the client on its present connection.
    MessagesIn,
    /// PUBLISH packets to it.
    MessagesOut,
}

impl OrderField for ClientField {
    const NAMED: &'static [(&'static str, Self)] = &[
        ("clientid", ClientField::ClientId),
        ("username", ClientField::Username),
        ("node_id", ClientField::NodeId),
        ("connected_at", ClientField::ConnectedAt),
        ("created_at", ClientField::CreatedAt),
        ("disconnected_at", ClientField::DisconnectedAt),
        ("subscriptions_cnt", ClientField::Subscriptions),
        ("inflight", ClientField::Inflight),
        ("mqueue_len", ClientField::Queue),
        ("dropped_recently", ClientField::Dropped),
        ("messages_in", ClientField::MessagesIn),
        ("messages_out", ClientField::MessagesOut),
    ];
}

/// The order of a list of clients. By default: ascending by client identifier.
pub type ClientOrder = Order<ClientField>;

/// The sort value of a row.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Value<'a>(u64, &'a str);

impl ClientOrder {
    /// Whether only the session's node knows the values.
    pub fn is_live(self) -> bool {
        use ClientField::{Dropped, Inflight, MessagesIn, MessagesOut, Queue};
        matches!(
            self.field,
            Inflight | Queue | Dropped | MessagesIn | MessagesOut
        )
    }

    fn value<'a>(self, row: &ClientFacts<'a>) -> Value<'a> {
        match self.field {
            ClientField::ClientId => Value(0, row.client_id),
            ClientField::Username => Value(0, shown_username(row.username)),
            ClientField::NodeId => Value(row.node_id, ""),
            ClientField::ConnectedAt => Value(row.connected_at_ms, ""),
            ClientField::CreatedAt => Value(row.created_at_ms, ""),
            ClientField::DisconnectedAt if row.connected => Value(0, ""),
            ClientField::DisconnectedAt => Value(row.disconnected_at_ms, ""),
            ClientField::Subscriptions => Value(row.subscriptions, ""),
            ClientField::Inflight => Value(row.inflight, ""),
            ClientField::Queue => Value(row.queue, ""),
            ClientField::Dropped => Value(row.dropped_recently, ""),
            ClientField::MessagesIn => Value(row.messages_in, ""),
            ClientField::MessagesOut => Value(row.messages_out, ""),
        }
    }

    /// The row's position in the list.
    pub fn place(self, row: &ClientRow) -> ClientPlace {
        let Value(number, text) = self.value(&row.into());
        ClientPlace {
            number,
            text: text.to_owned(),
            client_id: row.client_id.clone(),
        }
    }

    /// Which of two rows comes first.
    pub fn compare(self, a: &ClientRow, b: &ClientRow) -> Ordering {
        self.compare_facts(&a.into(), &b.into())
    }

    /// Which of two sessions comes first.
    pub fn compare_facts(self, a: &ClientFacts<'_>, b: &ClientFacts<'_>) -> Ordering {
        let values = self.value(a).cmp(&self.value(b));
        let ids = || a.client_id.cmp(b.client_id);
        self.direction.of(values).then_with(ids)
    }

    /// Compares a row with a position in the list.
    pub fn compare_place(self, row: &ClientFacts<'_>, place: &ClientPlace) -> Ordering {
        let values = self.value(row).cmp(&Value(place.number, &place.text));
        let ids = || row.client_id.cmp(&place.client_id);
        self.direction.of(values).then_with(ids)
    }
}

#[cfg(test)]
mod tests {
    use super::super::order::Direction;
    use super::*;

    fn row(client_id: &str, queue: u64) -> ClientRow {
        ClientRow {
            client_id: client_id.into(),
            queue,
            ..Default::default()
        }
    }

    #[test]
    fn every_field_is_read_back_in_both_directions() {
        for (name, field) in ClientField::NAMED.iter().copied() {
            for (text, direction) in [
                (name.to_owned(), Direction::Ascending),
                (format!("-{name}"), Direction::Descending),
            ] {
                let order = ClientOrder { field, direction };
                assert_eq!(ClientOrder::parse(&text), Some(order));
                assert_eq!(order.name(), text);
            }
        }
        for text in ["", "-", "--clientid", "queue"] {
            assert_eq!(ClientOrder::parse(text), None, "{text}");
        }
    }

    #[test]
    fn clients_with_equal_values_ascend_by_identifier_in_both_directions() {
        let mut rows = [row("b", 1), row("c", 5), row("a", 1)];
        for (sort, expected) in [
            ("mqueue_len", ["a", "b", "c"]),
            ("-mqueue_len", ["c", "a", "b"]),
            ("-clientid", ["c", "b", "a"]),
        ] {
            let order = ClientOrder::parse(sort).unwrap();
            rows.sort_by(|a, b| order.compare(a, b));
            let ids: Vec<_> = rows.iter().map(|row| row.client_id.as_str()).collect();
            assert_eq!(ids, expected, "{sort}");
        }
    }

    #[test]
    fn a_position_divides_the_list() {
        let order = ClientOrder::parse("-mqueue_len").unwrap();
        let place = order.place(&row("b", 5));
        let compare = |row: ClientRow| order.compare_place(&(&row).into(), &place);
        assert_eq!(compare(row("z", 9)), Ordering::Less);
        assert_eq!(compare(row("b", 5)), Ordering::Equal);
        assert_eq!(compare(row("c", 5)), Ordering::Greater);
        assert_eq!(compare(row("a", 1)), Ordering::Greater);
    }
}
