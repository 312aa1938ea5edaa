//! G11: the content of the stream, and the deliveries of its readers.
//!
//! `streams::watch` checks that all nodes show the same message under a number, and have the same files.

#[cfg(test)]
mod tests;

use super::Checker;
use crate::{
    fleet::{Session, Topics, Work},
    history::{ClientIndex, ConnectorHistory, Delivery, Item, Place, Start, StreamHistory},
    machine::{SKEW_MS_MAX, unix_ms_at, without_jump},
};
use raftmq_store::streams::StreamId;
use rumqttc::v5::mqttbytes::QoS;
use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    ops::Range,
};

/// Above the size of the largest message in a segment.
const ENTRY_BYTES_MAX: u64 = 7000;
/// The cluster's time is within this of the true time: the skew of the clocks, and their drift while faults hide them.
const TIME_ERROR_MS_MAX: u64 = SKEW_MS_MAX + 2000;
/// A trim can follow the reports of full disks by this much: their age, and the faults that hold up its commit.
const TRIM_DELAY_MS_MAX: u64 = 12_000;
/// A PUBACK can end with its connection if its delivery came this shortly before the last one.
const UNCONFIRMED_MS_MAX: u64 = 1000;

/// A delivery with its time.
type Arrival = (Place, u64);

/// Exception: a session gives its unacknowledged deliveries back, and the stream can drop them. The gap of the next
/// connection then counts messages that the reader has. Returns the gap without them.
fn net_gap(before: &[Delivery], connection: u32, place: Place) -> u64 {
    let Some(last) = before.last().filter(|it| it.connection < connection) else {
        return place.gap;
    };
    let is_unconfirmed =
        |it: &&Delivery| it.qos == QoS::AtLeastOnce && last.at_ms - it.at_ms <= UNCONFIRMED_MS_MAX;
    let sequence_of = |delivery: &Delivery| Some(delivery.place?.sequence);
    let unconfirmed = before.iter().rev().take_while(is_unconfirmed);
    let unconfirmed = BTreeSet::from_iter(unconfirmed.filter_map(sequence_of)).len() as u64;
    // The last delivery can be the repeat of an older message.
    let highest = before.iter().filter_map(sequence_of).max();
    let next = highest.map_or(0, |sequence| sequence + 1);
    let excess = (next + place.gap).saturating_sub(place.sequence);
    place.gap - excess.min(unconfirmed).min(place.gap)
}

pub(super) fn check(checker: &mut Checker<'_>) {
    let (history, roles) = (checker.history, checker.roles);
    let Some(stream) = &history.stream else {
        return;
    };
    let items = stream
        .messages
        .iter()
        .map(|(at, stored)| (*at, stored.item));
    let mut checker = StreamChecker {
        promise: "G11",
        lacks_wills: stream.definition.refuses,
        items: items.collect(),
        checker,
        stream,
    };
    let readers = || (0..roles.len()).filter(|client| roles[*client].reads_stream());
    readers().for_each(|reader| checker.numbers(reader));
    checker.content();
    checker.completeness();
    checker.times();
    checker.trims();
    let (workers, readers): (Vec<_>, Vec<_>) =
        readers().partition(|reader| roles[*reader].work == Work::StreamJob);
    for reader in readers {
        match roles[reader].session {
            Session::Persistent => checker.persistent(reader),
            Session::Ordinary => checker.ordinary(reader),
        }
    }
    checker.workers(&workers);
}

/// The rows and dead letters of a connector, by sequence number, must be the content of a stream that drops nothing.
pub(super) fn check_export(
    checker: &mut Checker<'_>,
    connector: &ConnectorHistory,
    items: BTreeMap<u64, Item>,
) {
    let stream = &StreamHistory {
        created: connector.added_at_ms.map(|at_ms| (StreamId(0), at_ms)),
        ..StreamHistory::default()
    };
    let mut checker = StreamChecker {
        promise: "G12",
        lacks_wills: connector.is_small || connector.is_filtered,
        items,
        checker,
        stream,
    };
    checker.content();
    checker.completeness();
}

struct StreamChecker<'c, 'a> {
    promise: &'static str,
    /// Whether the stream can be full, or leaves the wills out.
    lacks_wills: bool,
    checker: &'c mut Checker<'a>,
    stream: &'c StreamHistory,
    /// By sequence number. It lacks the messages that the stream has dropped before anybody saw them.
    items: BTreeMap<u64, Item>,
}

impl StreamChecker<'_, '_> {
    fn report(&mut self, fault: String) {
        self.checker
            .violations
            .push(format!("{}: {fault}", self.promise));
    }

    fn report_of(&mut self, reader: ClientIndex, fault: String) {
        self.report(format!("{} {fault}", self.checker.roles[reader].name));
    }

    fn may_have_refused(&self) -> bool {
        self.lacks_wills || self.checker.history.has_lacked_space
    }

    /// Each delivery has the number under which the stream has its message.
    fn numbers(&mut self, reader: ClientIndex) {
        for &Delivery { item, place, .. } in &self.checker.record(reader).deliveries {
            let stored = place.map(|it| *self.items.entry(it.sequence).or_insert(item));
            if stored != Some(item) || !self.matches(reader, item) {
                self.report_of(reader, format!("has {item:?} at {place:?}, for {stored:?}"));
            }
        }
    }

    /// No message is in the stream twice, although refused, or behind a newer one.
    fn content(&mut self) {
        let roles = self.checker.roles;
        let (mut seen, mut latest) = (BTreeSet::new(), BTreeMap::new());
        for (sequence, item) in self.items.clone() {
            let is_new = seen.insert(item);
            let fault = match item {
                Item::Will(from, _) if !is_new && roles[from].qos == QoS::ExactlyOnce => "a repeat",
                Item::Will(..) => continue,
                Item::Message(from, number) => {
                    let sent = self.checker.sent(from, number);
                    let latest = latest.entry(from).or_insert(number);
                    *latest = number.max(*latest);
                    // Exception: the publisher has sent a QoS 1 message again.
                    let may_repeat = sent.is_repeated && roles[from].qos == QoS::AtLeastOnce;
                    // Exception: the repeat of a refused message can follow newer ones. The first copy of a message can
                    // precede the stream.
                    let may_be_late = sent.is_repeated
                        && (self.checker.may_have_refused()
                            || sent.at_ms <= self.stream.created_at_ms()
                            || self.items.len() as u64 + 1 < self.stream.next());
                    let is_late = number < *latest;
                    match () {
                        () if !is_new && !may_repeat => "a repeat",
                        () if is_new && is_late && !may_be_late => "behind a newer message",
                        () if self.checker.is_refused(item) => "refused",
                        () => continue,
                    }
                }
            };
            self.report(format!("message {sequence}, {item:?}, is {fault}"));
        }
    }

    /// The stream has had each acknowledged message and each will that was made after its creation.
    fn completeness(&mut self) {
        let since_ms = self.stream.created_at_ms();
        let mut due = Vec::new();
        for from in self.checker.publishers() {
            let record = self.checker.record(from);
            let sent = record.sent.iter().zip(0..);
            let sent = sent.filter(|(sent, _)| sent.acknowledged_at_ms.is_some());
            due.extend(sent.map(|(sent, number)| (sent.at_ms, Item::Message(from, number))));
            // Exception: nobody can repeat a will that a full stream or disk does not take.
            if self.checker.roles[from].qos != QoS::AtMostOnce && !self.may_have_refused() {
                let lost = record.connections.iter().zip(0..);
                let lost =
                    lost.filter(|(it, _)| it.is_accepted && it.has_ended && !it.has_said_goodbye);
                due.extend(lost.map(|(it, number)| (it.opened_at_ms, Item::Will(from, number))));
            }
        }
        let stored: BTreeSet<_> = self.items.values().copied().collect();
        due.retain(|(at_ms, item)| *at_ms > since_ms && !stored.contains(item));
        due.sort_unstable();
        // Exception: the stream has dropped a message before anybody saw it. Each such number excuses one message that
        // was sent before the number was given out.
        let unseen = (1..self.stream.first()).filter(|at| !self.items.contains_key(at));
        let mut unseen: Vec<_> = unseen.collect();
        for (at_ms, item) in due.into_iter().rev() {
            let lowest = self.stream.next_before(at_ms);
            if unseen.pop_if(|sequence| *sequence >= lowest).is_none() {
                self.report(format!("the stream lacks {item:?}, from {at_ms} ms"));
            }
        }
    }

    /// Each message has a time between its sending and its numbering, whatever a minority of the clocks shows.
    fn times(&mut self) {
        for (sequence, stored) in &self.stream.messages {
            let made_at_ms = match stored.item {
                Item::Message(from, number) => self.checker.sent(from, number).at_ms,
                Item::Will(from, number) => {
                    self.checker.record(from).connections[number as usize].opened_at_ms
                }
            };
            let numbered = self.stream.growth.iter().find(|(_, next)| next > sequence);
            let latest_ms = numbered.map_or(u64::MAX / 2, |(at_ms, _)| *at_ms) + TIME_ERROR_MS_MAX;
            let possible = unix_ms_at(made_at_ms) - TIME_ERROR_MS_MAX..=unix_ms_at(latest_ms);
            let unix_ms = self.true_time(stored.unix_ms);
            // The stamps follow the clocks within a few seconds of their jump.
            let ignores_jump = (self.checker.history.jumped_at_ms)
                .is_some_and(|at_ms| made_at_ms > at_ms + TIME_ERROR_MS_MAX)
                && unix_ms == stored.unix_ms;
            if !possible.contains(&unix_ms) || ignores_jump {
                return self.report(format!(
                    "message {sequence}, from {made_at_ms} ms, has the wrong time {}",
                    stored.unix_ms
                ));
            }
        }
    }

    fn true_time(&self, stamp_ms: u64) -> u64 {
        match self.checker.history.jumped_at_ms {
            Some(_) => without_jump(stamp_ms),
            None => stamp_ms,
        }
    }

    /// Only a limit drops messages.
    fn trims(&mut self) {
        let definition = &self.stream.definition;
        let (max_bytes, age_ms) = (definition.max_bytes, definition.max_age_seconds * 1000);
        let mut first_bytes = self.stream.first_segment_bytes;
        for trim in &self.stream.trims {
            let segment_bytes = (max_bytes / 16).max(ENTRY_BYTES_MAX);
            let was_full = trim.bytes + segment_bytes.max(take(&mut first_bytes)) > max_bytes;
            let newest = self.stream.messages.range(..trim.first).next_back();
            let was_old = age_ms > 0
                && newest.is_none_or(|(_, it)| {
                    self.true_time(it.unix_ms) + age_ms
                        <= unix_ms_at(trim.at_ms) + TIME_ERROR_MS_MAX
                });
            // Exception: streams drop early if a majority of the disks is nearly full.
            let lately = trim.at_ms.saturating_sub(TRIM_DELAY_MS_MAX)..trim.at_ms;
            if !was_full && !was_old && !self.checker.history.was_majority_tight(lately) {
                self.report(format!("no limit explains {trim:?}"));
            }
        }
    }

    fn matches(&self, reader: ClientIndex, item: Item) -> bool {
        self.checker.roles[reader].work != Work::Stream(Topics::Values)
            || matches!(item, Item::Message(..))
    }

    /// Exceptions: a message expires. One of QoS 0 is delivered with QoS 0, so it can end with a connection of a durable
    /// reader.
    fn may_lose(&self, reader: ClientIndex, item: Item) -> bool {
        let (Item::Message(from, _) | Item::Will(from, _)) = item;
        let roles = self.checker.roles;
        (roles[from].work == Work::Expire && matches!(item, Item::Message(..)))
            || (roles[from].qos == QoS::AtMostOnce && roles[reader].is_durable_reader())
    }

    /// The numbers of the messages that this reader may not skip.
    fn owed(&self, reader: ClientIndex, numbers: Range<u64>) -> Vec<u64> {
        let items = self
            .items
            .range(numbers.start..numbers.end.max(numbers.start));
        let owed =
            items.filter(|(_, it)| self.matches(reader, **it) && !self.may_lose(reader, **it));
        owed.map(|(sequence, _)| *sequence).collect()
    }

    /// The number from which a reader must get each message, or be told of the gap.
    fn due_from(&self, start: Start, subscribed_at_ms: u64) -> u64 {
        let first = self.stream.first_at(subscribed_at_ms);
        match start {
            Start::Sequence(sequence) => sequence,
            Start::Earliest => first,
            Start::UnixMs(at_ms) => {
                let mut kept = self.stream.messages.range(first..);
                let found = kept.find(|(_, it)| it.unix_ms >= at_ms);
                found.map_or(u64::MAX, |(sequence, _)| *sequence)
            }
            Start::Latest => self.stream.next_before(subscribed_at_ms + 1),
        }
    }

    /// The same for the members of a group, or for one persistent session.
    fn durable_from(&self, readers: &[ClientIndex]) -> u64 {
        let connections = readers
            .iter()
            .flat_map(|it| &self.checker.record(*it).connections);
        let since_ms = connections.filter_map(|it| it.subscribed_at_ms).min();
        self.stream.first_at(since_ms.unwrap_or(u64::MAX))
    }

    /// The latest start that explains the first delivery. Expired and filtered messages can lie between it and its gap.
    fn begin_of(&self, arrivals: &[Arrival]) -> u64 {
        match arrivals.first() {
            None => u64::MAX,
            Some((Place { sequence, gap: 0 }, _)) => *sequence,
            Some((Place { sequence, gap }, at_ms)) => {
                let gap_end = self.stream.first_at(*at_ms).min(*sequence);
                gap_end.saturating_sub(*gap).max(1)
            }
        }
    }

    /// The numbers ascend from `next`, and each skipped message is dropped and told. Returns the next number.
    fn series(&mut self, reader: ClientIndex, mut next: u64, arrivals: &[Arrival]) -> u64 {
        for &(Place { sequence, gap }, at_ms) in arrivals {
            let (skipped, first) = (
                self.owed(reader, next..sequence),
                self.stream.first_at(at_ms),
            );
            // Exception: the notice of a gap is lost with the delivery that carries it.
            let is_lost = |number: &u64| {
                let item = self.items.get(number);
                item.is_none_or(|item| self.may_lose(reader, *item))
            };
            let carrier = (next..sequence).rev().find(is_lost);
            let carrier = carrier.filter(|_| self.checker.roles[reader].is_durable_reader());
            let untold = skipped.iter().filter(|it| Some(**it) > carrier).count() as u64;
            if sequence < next {
                self.report_of(reader, format!("has {sequence} where {next} is next"));
            } else if untold > gap || skipped.last() >= Some(&first) {
                self.report_of(reader, format!("skips {skipped:?} with a gap of {gap}"));
            } else if gap > sequence.min(first).saturating_sub(next) {
                self.report_of(
                    reader,
                    format!("is told a gap of {gap} in {next}..{sequence}"),
                );
            }
            next = next.max(sequence + 1);
        }
        next
    }

    /// A reader whose connection has lasted has all that the stream still has.
    fn end(&mut self, reader: ClientIndex, next: u64) {
        let lacking = self.owed(reader, next.max(self.stream.first())..u64::MAX);
        if let Some(first) = lacking.first() {
            self.report_of(reader, format!("stops before {first}"));
        }
    }

    /// Each connection reads from a start of its own.
    fn ordinary(&mut self, reader: ClientIndex) {
        let record = self.checker.record(reader);
        for (connection, number) in record.connections.iter().zip(0..) {
            let (Some(start), Some(since_ms)) = (connection.start, connection.subscribed_at_ms)
            else {
                continue;
            };
            let deliveries = record
                .deliveries
                .iter()
                .filter(|it| it.connection == number);
            let arrivals = Vec::from_iter(deliveries.filter_map(|it| Some((it.place?, it.at_ms))));
            let from = match start {
                Start::Sequence(sequence) => sequence,
                _ => self.due_from(start, since_ms).min(self.begin_of(&arrivals)),
            };
            let next = self.series(reader, from, &arrivals);
            if !connection.has_ended && !connection.is_unsubscribing {
                self.end(reader, next);
            }
        }
    }

    /// All connections together read one series.
    fn persistent(&mut self, reader: ClientIndex) {
        let (mut seen, mut arrivals) = (BTreeMap::new(), Vec::new());
        let deliveries = &self.checker.record(reader).deliveries;
        for (index, delivery) in deliveries.iter().enumerate() {
            let Some(place) = delivery.place else {
                continue;
            };
            match seen.insert(place.sequence, delivery.connection) {
                None => {
                    let gap = net_gap(&deliveries[..index], delivery.connection, place);
                    arrivals.push((Place { gap, ..place }, delivery.at_ms));
                }
                // Exception: a later connection can get a QoS 1 message again.
                Some(earlier)
                    if earlier < delivery.connection && delivery.qos == QoS::AtLeastOnce => {}
                Some(_) => self.report_of(reader, format!("has {} twice", place.sequence)),
            }
        }
        let from = self.durable_from(&[reader]).min(self.begin_of(&arrivals));
        let next = self.series(reader, from, &arrivals);
        self.end(reader, next);
        // Exception: the stream can drop messages while the reader's subscription is under way.
        if self.stream.definition.refuses && arrivals.iter().skip(1).any(|(place, _)| place.gap > 0)
        {
            self.report_of(reader, "has a gap in a stream that refuses".to_owned());
        }
    }

    /// Some member has each message, unless the stream has dropped it, and has counted it as missed.
    fn workers(&mut self, members: &[ClientIndex]) {
        let Some(&member) = members.first() else {
            return;
        };
        let deliveries = members
            .iter()
            .flat_map(|it| &self.checker.record(*it).deliveries);
        let received: BTreeSet<_> = deliveries
            .filter_map(|it| Some(it.place?.sequence))
            .collect();
        let first = self.stream.first();
        let mut lacking = self.owed(member, self.durable_from(members)..u64::MAX);
        lacking.retain(|sequence| !received.contains(sequence));
        let missed = match self.stream.definition.refuses {
            true => 0,
            false => self.stream.missed_by_group,
        };
        if lacking.len() as u64 > missed || lacking.last().is_some_and(|it| *it >= first) {
            self.report(format!(
                "the workers lack {lacking:?}, and have missed {missed}"
            ));
        }
    }
}
