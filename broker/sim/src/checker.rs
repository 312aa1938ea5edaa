//! The promises of docs/reference/promises.md, for the history of a run that has come to rest.
//!
//! Clients and operator check G1, G8 and G9 while they run, and `inspection` checks G7. `copies` checks each step of
//! Raft when it happens. An exception of a guarantee is named where the checker makes it.

mod connectors;
pub mod copies;
mod lost_wills;
mod presence;
mod streams;

use crate::{
    fleet::{Role, Session, Work},
    history::{ClientIndex, Connection, Delivery, History, Item, Record, Sent},
};
use rumqttc::v5::mqttbytes::QoS;
use std::collections::{BTreeMap, BTreeSet};

pub fn check(history: &History, roles: &[Role]) -> Vec<String> {
    let mut checker = Checker {
        history,
        roles,
        violations: Vec::new(),
    };
    let of_work = |is_meant: fn(Work) -> bool| {
        (0..roles.len()).filter(move |client| is_meant(roles[*client].work))
    };
    for reader in of_work(|work| {
        matches!(
            work,
            Work::Read | Work::ReadLossy | Work::ReadRefusing | Work::ReadSmall
        )
    }) {
        match roles[reader].session {
            _ if roles[reader].qos == QoS::AtMostOnce => checker.unqueued(reader),
            Session::Persistent => checker.persistent(&[reader]),
            Session::Ordinary => checker.ordinary(reader),
        }
    }
    let group: Vec<_> = (0..roles.len())
        .filter(|client| roles[*client].shares())
        .collect();
    if !group.is_empty() {
        checker.persistent(&group);
    }
    (0..roles.len()).for_each(|reader| checker.refusals(reader));
    checker.retained(&of_work(|work| matches!(work, Work::ReadRetained(_))).collect::<Vec<_>>());
    if !history.accounts.0.is_empty() {
        (0..roles.len()).for_each(|client| checker.rights(client));
    }
    streams::check(&mut checker);
    connectors::check(&mut checker);
    presence::check(&mut checker);
    checker.violations
}

struct Checker<'a> {
    history: &'a History,
    roles: &'a [Role],
    violations: Vec<String>,
}

impl<'a> Checker<'a> {
    fn record(&self, client: ClientIndex) -> &'a Record {
        &self.history.clients[&client]
    }

    fn sent(&self, client: ClientIndex, number: u32) -> &'a Sent {
        &self.record(client).sent[number as usize]
    }

    fn publishers(&self) -> impl Iterator<Item = ClientIndex> + use<'a> {
        let roles = self.roles;
        (0..roles.len()).filter(move |client| roles[*client].publishes())
    }

    fn report(&mut self, promise: &str, reader: ClientIndex, fault: &str, item: Item) {
        let (Item::Message(from, _) | Item::Will(from, _)) = item;
        let (reader, from) = (self.roles[reader].name, self.roles[from].name);
        self.violations
            .push(format!("{promise}: {reader} {fault} {item:?} of {from}"));
    }

    /// A subscription with QoS 0. It can miss any message.
    fn unqueued(&mut self, reader: ClientIndex) {
        // Exceptions: the repeat of a QoS 1 message is a new message, and wills travel apart from QoS 2 messages.
        let counts = |delivery: &&Delivery| match delivery.item {
            Item::Message(from, _) => self.roles[from].qos != QoS::AtLeastOnce,
            Item::Will(..) => false,
        };
        let live = self.record(reader).deliveries.iter();
        let live = live.filter(|delivery| !delivery.is_retained);
        let deliveries: Vec<_> = live.filter(counts).copied().collect();
        self.at_most_once(reader, &deliveries);
        self.order(reader, &deliveries, 0);
    }

    /// One persistent session, or the members of a share group together.
    fn persistent(&mut self, readers: &[ClientIndex]) {
        let (reader, role) = (readers[0], self.roles[readers[0]]);
        let lasting = readers
            .iter()
            .filter(|reader| self.roles[**reader].work != Work::ShareBriefly);
        let records: Vec<_> = lasting.map(|reader| self.record(*reader)).collect();
        let connections = records.iter().flat_map(|record| &record.connections);
        let since_ms = connections
            .filter_map(|connection| connection.subscribed_at_ms)
            .min()
            .unwrap_or(u64::MAX);
        let deliveries = readers
            .iter()
            .flat_map(|reader| &self.record(*reader).deliveries);
        let deliveries: Vec<_> = deliveries
            .filter(|delivery| !delivery.is_retained)
            .copied()
            .collect();
        self.at_most_once(reader, &deliveries);
        // Exception: the members of a share group get messages in any order.
        if !role.shares() {
            self.order(reader, &deliveries, since_ms);
        }
        // Exception: a full queue drops messages.
        if role.work == Work::ReadLossy {
            return;
        }
        // Exception: memory and disk were both short. Beside a free disk, a lack of memory drops nothing.
        if self.history.has_little_room && self.history.has_lacked_space {
            return;
        }
        // Exception: backlogs on disk give way to streams and logs.
        if self.history.may_have_evicted_spills {
            return;
        }
        let received: BTreeSet<_> = deliveries.iter().map(|delivery| delivery.item).collect();
        for from in self
            .publishers()
            .filter(|from| self.roles[*from].qos != QoS::AtMostOnce)
        {
            for item in self
                .due(reader, from, since_ms)
                .filter(|item| !received.contains(item))
            {
                // Exception: withheld messages give way to live ones.
                if self.history.evicted_publisher != Some(from) {
                    self.report("G3", reader, "lacks", item);
                }
            }
            for (connection, number) in self.record(from).connections.iter().zip(0..) {
                let Connection {
                    is_accepted,
                    has_ended,
                    has_said_goodbye,
                    opened_at_ms,
                    ..
                } = *connection;
                let (will, is_due) = (
                    Item::Will(from, number),
                    is_accepted && has_ended && !has_said_goodbye,
                );
                match received.contains(&will) {
                    false if is_due && opened_at_ms > since_ms => {
                        self.report("G5", reader, "lacks", will)
                    }
                    true if !has_ended => {
                        self.report("G5", reader, "has, during its connection,", will)
                    }
                    _ => {}
                }
            }
        }
    }

    /// The acknowledged messages that were first sent after this time, and that the reader must get.
    fn due(
        &self,
        reader: ClientIndex,
        from: ClientIndex,
        since_ms: u64,
    ) -> impl Iterator<Item = Item> + use<'a> {
        // Exceptions: a message expires, or exceeds the reader's Maximum Packet Size.
        let (expires, is_narrow) = (
            self.roles[from].work == Work::Expire,
            self.roles[reader].work == Work::ReadSmall,
        );
        let sent = self.record(from).sent.iter().zip(0..);
        sent.filter(move |(sent, _)| sent.at_ms > since_ms && sent.acknowledged_at_ms.is_some())
            .filter(move |(sent, _)| !(expires || (is_narrow && sent.is_large)))
            .map(move |(_, number)| Item::Message(from, number))
    }

    /// No subscriber gets a refused message.
    fn refusals(&mut self, reader: ClientIndex) {
        for &Delivery { item, .. } in &self.record(reader).deliveries {
            if self.is_refused(item) {
                self.report("G3", reader, "has the refused", item);
            }
        }
    }

    fn is_refused(&self, item: Item) -> bool {
        let Item::Message(from, number) = item else {
            return false;
        };
        let sent = self.sent(from, number);
        // Exception: the first copy of a repeat may have arrived with QoS 1, and may have been retained.
        let Role { qos, work, .. } = self.roles[from];
        let has_copy = sent.is_repeated && (qos == QoS::AtLeastOnce || work == Work::Retain);
        sent.is_refused && !has_copy
    }

    /// Whether a disk, a queue or the stream can have been full.
    fn may_have_refused(&self) -> bool {
        let history = self.history;
        history.has_lacked_space
            || history.has_little_room
            || history
                .stream
                .as_ref()
                .is_some_and(|it| it.definition.refuses)
            || history.connector.as_ref().is_some_and(|it| it.is_small)
            || self.roles.iter().any(|it| it.work == Work::ReadRefusing)
    }

    /// Each connection is a session of its own. Its end may lack messages, unless it has lasted until now.
    fn ordinary(&mut self, reader: ClientIndex) {
        let record = self.record(reader);
        for (connection, number) in record.connections.iter().zip(0..) {
            let Some(since_ms) = connection.subscribed_at_ms else {
                continue;
            };
            let deliveries = record
                .deliveries
                .iter()
                .filter(|it| it.connection == number && !it.is_retained);
            let deliveries: Vec<_> = deliveries.copied().collect();
            self.at_most_once(reader, &deliveries);
            self.order(reader, &deliveries, since_ms);
            let received: BTreeSet<_> = deliveries.iter().map(|delivery| delivery.item).collect();
            for from in self.publishers() {
                let last = received
                    .range(Item::Message(from, 0)..=Item::Message(from, u32::MAX))
                    .next_back();
                // Exception: as in `order`, the repeat of a refused message can follow newer ones, and so the end.
                let may_be_late = |item: &Item| {
                    matches!(*item, Item::Message(_, number) if self.sent(from, number).is_repeated)
                        && self.may_have_refused()
                };
                let is_due = |item: &Item| {
                    !connection.has_ended || (Some(item) < last && !may_be_late(item))
                };
                let due = self.due(reader, from, since_ms).filter(is_due);
                let lacking =
                    due.filter(|item| !connection.is_unsubscribing && !received.contains(item));
                for item in Vec::from_iter(lacking) {
                    self.report("G2", reader, "lacks", item);
                }
            }
            for &item in &received {
                if let (Item::Message(from, number), Some(end_ms)) =
                    (item, connection.unsubscribed_at_ms)
                    && self.sent(from, number).at_ms > end_ms
                {
                    self.report("G2", reader, "has, after UNSUBACK,", item);
                }
            }
        }
    }

    fn at_most_once(&mut self, reader: ClientIndex, deliveries: &[Delivery]) {
        let mut seen = BTreeSet::new();
        // Exception: one member of the share group subscribes with QoS 1, and its messages can go to the others.
        let counts =
            |delivery: &&Delivery| !self.roles[reader].shares() || delivery.qos == QoS::ExactlyOnce;
        for Delivery { item, .. } in deliveries
            .iter()
            .filter(counts)
            .copied()
            .collect::<Vec<_>>()
        {
            let (Item::Message(from, _) | Item::Will(from, _)) = item;
            let may_repeat = (self.roles[from].qos as u8).min(self.roles[reader].qos as u8) == 1;
            if !seen.insert(item) && !may_repeat {
                let promise = if matches!(item, Item::Will(..)) {
                    "G5"
                } else {
                    "G3"
                };
                self.report(promise, reader, "has twice", item);
            }
        }
    }

    /// The first arrival of each message counts, because QoS 1 may repeat.
    fn order(&mut self, reader: ClientIndex, deliveries: &[Delivery], since_ms: u64) {
        lost_wills::check(self, reader, deliveries);
        // Exception: the repeat of a refused message can follow newer ones. So can that of a dropped one.
        let may_be_late = self.may_have_refused() || self.roles[reader].work == Work::ReadLossy;
        let (mut seen, mut latest) = (BTreeSet::new(), BTreeMap::new());
        for &Delivery { item, .. } in deliveries
            .iter()
            .filter(|delivery| seen.insert(delivery.item))
        {
            let is_late = match item {
                Item::Message(from, number) => {
                    let sent = self.sent(from, number);
                    // Exception: a message that was too large for one connection can reach the next.
                    let was_skipped = sent.is_large && self.roles[reader].work == Work::ReadSmall;
                    let counts =
                        sent.at_ms > since_ms && !(sent.is_repeated && may_be_late) && !was_skipped;
                    let latest = latest.entry(from).or_insert(number);
                    *latest = number.max(*latest);
                    counts && number < *latest
                }
                // Exception: a node can still take up a CONNECT that the client has given up.
                Item::Will(from, number)
                    if !self.record(from).connections[number as usize].is_accepted =>
                {
                    false
                }
                Item::Will(from, number) => latest
                    .get(&from)
                    .is_some_and(|latest| self.sent(from, *latest).connection > number),
            };
            if is_late {
                self.report("G6", reader, "has, behind a newer message,", item);
            }
        }
    }

    /// Each answer and each delivery agrees with accounts that a node could have at that time.
    fn rights(&mut self, client: ClientIndex) {
        let (record, name, accounts) = (
            self.record(client),
            self.roles[client].name,
            &self.history.accounts,
        );
        for (number, connection) in record.connections.iter().enumerate() {
            let login = connection.login.as_ref();
            let Connection {
                opened_at_ms,
                answered_at_ms,
                ..
            } = *connection;
            let at_login = || accounts.during(opened_at_ms..=answered_at_ms).iter();
            let mut later = accounts
                .0
                .iter()
                .filter(|edition| edition.begun_at_ms > answered_at_ms);
            let is_withdrawn = match login {
                Some(_) => later.any(|edition| !edition.admits(login)),
                // A node that applies two changes at once may never require logins.
                None => later
                    .next_back()
                    .is_some_and(|edition| !edition.admits(None)),
            };
            let fault = if connection.is_accepted
                && !at_login().any(|edition| edition.accepts(login))
            {
                "is admitted without a valid login"
            } else if connection.is_unauthorized && at_login().all(|edition| edition.accepts(login))
            {
                "is refused with a valid login"
            } else if connection.is_accepted && !connection.has_ended && is_withdrawn {
                "has outlived its login"
            } else {
                continue;
            };
            self.violations.push(format!(
                "G10: connection {number} of {name}, from {opened_at_ms} ms, {fault}"
            ));
        }
        for delivery in &record.deliveries {
            let connection = &record.connections[delivery.connection as usize];
            let login = connection.login.as_ref();
            let (made_at_ms, is_will) = match delivery.item {
                Item::Message(from, number) => (self.sent(from, number).at_ms, false),
                Item::Will(from, number) => (
                    self.record(from).connections[number as usize].opened_at_ms,
                    true,
                ),
            };
            // Exception: a message that a node has buffered under its lease, and before the change, still arrives.
            let earliest_ms = made_at_ms.max(connection.opened_at_ms);
            let editions =
                accounts.during(delivery.unleased_at_ms.unwrap_or(earliest_ms)..=delivery.at_ms);
            let is_allowed = editions.iter().any(|edition| {
                edition.admits(login)
                    && (is_will
                        || login.is_none_or(|(user, _)| !edition.users[*user].is_restricted))
            });
            if !is_allowed {
                self.report("G10", client, "has, without the right,", delivery.item);
            }
        }
    }

    /// `readers` have subscribed after all messages, one on each node.
    fn retained(&mut self, readers: &[ClientIndex]) {
        let items = |reader| {
            self.record(reader)
                .deliveries
                .iter()
                .map(|it| it.item)
                .collect::<BTreeSet<_>>()
        };
        let all: Vec<_> = readers.iter().map(|reader| items(*reader)).collect();
        if all.iter().any(|items| *items != all[0]) {
            self.violations.push(format!(
                "G4: the nodes have different retained messages: {all:?}"
            ));
        }
        for from in self
            .publishers()
            .filter(|from| self.roles[*from].work == Work::Retain)
        {
            let kept = all[0]
                .range(Item::Message(from, 0)..=Item::Message(from, u32::MAX))
                .next();
            // Exception: the repeat of a QoS 2 message can set the value again, also over a newer one.
            let is_repeat = matches!(kept, Some(Item::Message(_, number)) if self.sent(from, *number).is_repeated);
            if let Some(last) = self.due(readers[0], from, 0).last()
                && kept < Some(&last)
                && !(is_repeat && self.roles[from].qos == QoS::ExactlyOnce)
            {
                self.report("G4", readers[0], "has an older retained message than", last);
            }
        }
    }
}
