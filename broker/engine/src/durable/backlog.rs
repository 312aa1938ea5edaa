//! Finds the longest, oldest and fullest queues of persistent sessions, and those that will expire with messages. Sums up
//! the suspended parts of all sessions, and chooses the backlogs that get a [`forecast`].
//!
//! A round adds up the findings for all pages of queues, and reads only those that have changed, a bounded number in each
//! second. So the message path keeps no index for these figures, and a million busy sessions make them older, not more
//! expensive. While its [`Validity`] lasts, no round runs, and only the times advance.

mod forecast;
mod largest;
mod trend;
mod unread;

pub(crate) use self::unread::Unread;
pub use self::unread::backlog_length;
use self::{
    forecast::{Forecaster, Size},
    largest::Largest,
    unread::reads_stream,
};
use super::idle::{PageValidity, Revision, Validity};
use crate::revoke::suspended::suspended_parts;
use raftmq_mqtt::budget::WARNING_PERCENT;
use raftmq_net::connect_request::is_reserved;
use raftmq_proto::v1::{Backlog, LossForecast, QueueMark, SuspendedParts};
use raftmq_store::{
    queues::{Growth, Queue, Queues, SessionId},
    table::{Session, Table},
};
use std::{
    cmp::{
        Ordering::{self, Greater, Less},
        Reverse,
    },
    sync::Arc,
};

/// Sessions read per lock, so that neither log waits for long.
const PIECE_SESSIONS: usize = 1_024;
/// A round that reads a million sessions takes about a minute.
pub const PIECES_PER_SECOND: usize = 16;
/// A session is about to expire when less than its expiry interval divided by this is left.
const EXPIRING_DIVISOR: u64 = 4;

/// The most sessions whose progress is watched at once.
const WATCHED_MAX: usize = 4096;
/// A session is watched once its oldest message has this age, unless its client has been away for the second time.
const WATCHED_AGE_MS: u64 = 500;
const AWAY_MS: u64 = 60_000;

/// A change that only the table has, such as a later expiry, shows after this time.
const REFRESH_MS: u64 = 60_000;
/// The same for the messages that streams get while their readers are offline.
const UNREAD_REFRESH_MS: u64 = 10_000;

/// The most large backlogs whose space is watched, and the most of their forecasts in a result.
const LARGE_MAX: usize = 64;
const LARGE_REPORTED_MAX: usize = 5;

/// One round over all sessions.
#[derive(Default)]
pub struct BacklogScan {
    /// `None` between two rounds.
    next: Option<Step>,
    found: Findings,
    pages: Vec<Page>,
    validity: Validity,
    forecaster: Forecaster,
}

enum Step {
    /// The suspended parts of the sessions after this client identifier.
    Suspended(Option<String>),
    Page(usize),
}

/// The last reading of a page of queues.
#[derive(Default)]
struct Page {
    validity: PageValidity,
    /// `None`: its queues are empty, and none belongs to an offline reader of a stream.
    found: Option<Box<Findings>>,
    table_index: u64,
    /// The [`streams_extent`] at the reading, if the page has an offline reader of a stream.
    streams_extent: Option<u64>,
    read_at_ms: u64,
}

/// The extremes and sums of some sessions.
#[derive(Default)]
struct Findings {
    /// Without the figures that depend on the time.
    so_far: Backlog,
    /// The arrival of the oldest message, and the first expiry of a session that is about to expire.
    oldest_ms: Option<QueueMark>,
    next_expiry_ms: Option<QueueMark>,
    /// The same expiry among the sessions that have only [`Unread::possible`] messages, and among all large backlogs.
    doubtful_expiry_ms: Option<QueueMark>,
    large_expiry_ms: Option<QueueMark>,
    /// The large backlogs with their bytes and messages, the largest first.
    large: Vec<LargeBacklog>,
    largest: Largest,
    waiting: Vec<Arc<str>>,
}

type LargeBacklog = (Reverse<(u64, u64)>, Arc<str>);

impl BacklogScan {
    /// Visits the next sessions. Returns the result if the round is complete, or if the last one still holds.
    pub fn advance(
        &mut self,
        queues: &Queues,
        table: &Table,
        revision: Revision,
        now_ms: u64,
    ) -> Option<Backlog> {
        let step = match self.next.take() {
            Some(step) => step,
            None if self.validity.lasts(revision, now_ms) => {
                return Some(self.result((queues, table), now_ms));
            }
            None => {
                self.validity = Validity::after_scan_of(revision, now_ms);
                self.found = Findings::default();
                match table.suspension_count() + queues.withheld_count() {
                    0 => Step::Page(0),
                    _ => Step::Suspended(None),
                }
            }
        };
        self.next = match step {
            Step::Suspended(after) => match self.sum_suspended(queues, table, after.as_deref()) {
                None => self.sum_pages(queues, table, 0, now_ms),
                last => Some(Step::Suspended(last)),
            },
            Step::Page(first) => self.sum_pages(queues, table, first, now_ms),
        };
        self.next
            .is_none()
            .then(|| self.result((queues, table), now_ms))
    }

    fn result(&mut self, state: (&Queues, &Table), now_ms: u64) -> Backlog {
        let mut backlog = self.found.result(now_ms);
        let fullest = backlog.fullest_percent.as_ref();
        // Its trend needs some time before the doctor asks for it.
        let fullest = fullest.filter(|mark| mark.value >= WARNING_PERCENT / 2);
        let named = fullest.into_iter().chain(&backlog.next_expiry_seconds);
        let named = Vec::from_iter(named.map(|mark| mark.client_id.as_str()));
        let mut watched =
            Vec::from_iter(self.found.large.iter().map(|(_, client_id)| &**client_id));
        let first_large = self
            .found
            .large_expiry_ms
            .iter()
            .map(|mark| mark.client_id.as_str());
        for client_id in first_large.chain(named.iter().copied()) {
            if !watched.contains(&client_id) {
                watched.push(client_id);
            }
        }
        let mut large_count = 0;
        let is_reported = |forecast: &LossForecast| {
            large_count += usize::from(forecast.is_large);
            large_count <= LARGE_REPORTED_MAX || named.contains(&forecast.client_id.as_str())
        };
        let mut forecasts = self.forecaster.forecast(&watched, state, now_ms);
        forecasts.retain(is_reported);
        backlog.forecasts = forecasts;
        backlog
    }

    /// After a complete round: the clients that are connected, or were a moment ago, and for which messages wait.
    /// The session of a bridge never expires, so it always counts.
    pub fn waiting(&self) -> Vec<Arc<str>> {
        self.found.waiting.clone()
    }

    /// Visits one piece. Returns its last client identifier, if more may follow.
    fn sum_suspended(
        &mut self,
        queues: &Queues,
        table: &Table,
        after: Option<&str>,
    ) -> Option<String> {
        let mut last = None;
        for (session, count) in table.sessions_from(after).zip(1..=PIECE_SESSIONS) {
            let queue = queues.queue(session.id);
            if let Some(parts) = suspended_parts(table, &session.client_id, queue) {
                self.found.add_suspended(&session.client_id, parts);
            }
            last = (count == PIECE_SESSIONS).then(|| session.client_id.to_string());
        }
        last
    }

    /// Visits one piece of the pages from `number` on. Returns the next step, if any.
    fn sum_pages(
        &mut self,
        queues: &Queues,
        table: &Table,
        mut number: usize,
        now_ms: u64,
    ) -> Option<Step> {
        let (mut steps, streams_extent) = (0, streams_extent(queues));
        while steps < PIECE_SESSIONS {
            let all = queues.page(number)?;
            if self.pages.len() <= number {
                self.pages.resize_with(number + 1, Page::default);
            }
            let page = &mut self.pages[number];
            let version = queues.page_version(number);
            if !page.validity.lasts(version, now_ms)
                || page.refresh_ms(table, streams_extent) <= now_ms
            {
                *page = Page {
                    validity: PageValidity(Validity::after_scan_of(version, now_ms)),
                    found: None,
                    table_index: table.applied_index(),
                    streams_extent: None,
                    read_at_ms: now_ms,
                };
                for (id, queue) in all {
                    steps += 1;
                    if page.read(id, queue, (queues, table), now_ms) {
                        page.streams_extent = Some(streams_extent);
                    }
                }
            }
            self.validity.end_by(page.validity.0.deadline_ms());
            self.validity.end_by(page.refresh_ms(table, streams_extent));
            page.found.iter().for_each(|found| self.found.add(found));
            steps += 1;
            number += 1;
        }
        Some(Step::Page(number))
    }
}

/// A number that changes when a stream gains or drops messages.
fn streams_extent(queues: &Queues) -> u64 {
    let ends = queues
        .streams()
        .map(|(_, stream)| stream.first() + stream.next());
    ends.fold(0, u64::wrapping_add)
}

impl Page {
    fn refresh_ms(&self, table: &Table, streams_extent: u64) -> u64 {
        if self
            .streams_extent
            .is_some_and(|read| read != streams_extent)
        {
            self.read_at_ms + UNREAD_REFRESH_MS
        } else if self.found.is_some() && self.table_index != table.applied_index() {
            self.read_at_ms + REFRESH_MS
        } else {
            u64::MAX
        }
    }

    /// Returns whether the queue belongs to an offline reader of a stream.
    fn read(
        &mut self,
        id: SessionId,
        queue: &Queue,
        (queues, table): (&Queues, &Table),
        now_ms: u64,
    ) -> bool {
        let is_empty = queue.after(0).len() == 0 && !queue.has_spill();
        let may_have_unread = !queue.is_connected() && queues.streams().len() > 0;
        if is_empty && !may_have_unread {
            return false;
        }
        let session = table.session(queue.client_id());
        let session = session.filter(|session| session.id == id);
        let is_reader = may_have_unread && session.is_some_and(reads_stream);
        if is_empty && !is_reader {
            return false;
        }
        let PageValidity(validity) = &mut self.validity;
        // One state is ahead of the other, and the table's part of the change gives the page no new version.
        if session.is_none_or(|session| session.connected != queue.is_connected()) {
            validity.end_by(now_ms);
        }
        // Each comparison with the time goes through here, so that the validity ends when its answer changes.
        let mut has_come = |at_ms: u64| {
            if now_ms < at_ms {
                validity.end_by(at_ms);
            }
            now_ms >= at_ms
        };
        // An own spill grows without giving the page a new version.
        if queues.own_spill_of(queue).is_some() {
            has_come(now_ms + 1);
        }
        if let Some(session) = session {
            let size = Size::of(queue, queues, || match is_reader {
                true => Unread::of_session(queues, table, id),
                false => Unread::default(),
            });
            let found = self.found.get_or_insert_default();
            found.visit_queue(session, (queue, queues), &mut has_come);
            found.visit_expiry(
                session,
                table,
                queues.counts_of(queue).waiting,
                size.unread,
                &mut has_come,
            );
            (found.largest).visit(session, table, size, queues.oldest_ms(queue));
            if size.is_large(&session.client_id, queues) {
                found.visit_large(session, table, size);
            }
        }
        is_reader
    }
}

/// Keeps the mark whose value has the order `better` to the other's. The client identifier decides between equal ones.
fn keep_best(best: &mut Option<QueueMark>, better: Ordering, client_id: &str, value: u64) {
    let is_better = |known: &QueueMark| match value.cmp(&known.value) {
        Ordering::Equal => client_id < known.client_id.as_str(),
        order => order == better,
    };
    if best.as_ref().is_none_or(is_better) {
        let client_id = client_id.to_owned();
        *best = Some(QueueMark { client_id, value });
    }
}

impl Findings {
    fn add(&mut self, other: &Findings) {
        let (own, more) = (&mut self.so_far, &other.so_far);
        own.messages += more.messages;
        own.expiring_messages += more.expiring_messages;
        for (best, mark, better) in [
            (&mut own.longest_messages, &more.longest_messages, Greater),
            (&mut own.largest_bytes, &more.largest_bytes, Greater),
            (&mut own.fullest_percent, &more.fullest_percent, Greater),
            (&mut self.oldest_ms, &other.oldest_ms, Less),
            (&mut self.next_expiry_ms, &other.next_expiry_ms, Less),
            (
                &mut self.doubtful_expiry_ms,
                &other.doubtful_expiry_ms,
                Less,
            ),
            (&mut self.large_expiry_ms, &other.large_expiry_ms, Less),
        ] {
            if let Some(mark) = mark {
                keep_best(best, better, &mark.client_id, mark.value);
            }
        }
        other
            .large
            .iter()
            .for_each(|backlog| self.add_large(backlog));
        self.largest.add(&other.largest);
        let places = WATCHED_MAX - self.waiting.len();
        self.waiting
            .extend(other.waiting.iter().take(places).cloned());
    }

    fn result(&self, now_ms: u64) -> Backlog {
        let in_seconds = |mark: &QueueMark, ms: u64| QueueMark {
            client_id: mark.client_id.clone(),
            value: ms / 1_000,
        };
        let since = |mark: &QueueMark| in_seconds(mark, now_ms.saturating_sub(mark.value));
        let until = |mark: &QueueMark| in_seconds(mark, mark.value.saturating_sub(now_ms));
        let next_expiry_ms = self.next_expiry_ms.as_ref();
        Backlog {
            oldest_seconds: self.oldest_ms.as_ref().map(since),
            next_expiry_seconds: next_expiry_ms
                .or(self.doubtful_expiry_ms.as_ref())
                .map(until),
            largest: self.largest.named(),
            roles: self.largest.roles(),
            ..self.so_far.clone()
        }
    }

    fn add_suspended(&mut self, client_id: &str, parts: SuspendedParts) {
        let found = &mut self.so_far;
        let sum = found.suspended.get_or_insert_default();
        let ends_first = parts.until_ms.unwrap_or(u64::MAX) < sum.until_ms.unwrap_or(u64::MAX);
        if ends_first || found.suspended_sessions == 0 {
            sum.until_ms = parts.until_ms;
            client_id.clone_into(&mut found.first_suspended_client_id);
        }
        found.suspended_sessions += 1;
        sum.subscriptions += parts.subscriptions;
        sum.stream_readers += parts.stream_readers;
        sum.withheld_messages += parts.withheld_messages;
    }

    fn add_large(&mut self, backlog: &LargeBacklog) {
        // A walk can see a queue twice.
        let is_known = || self.large.iter().any(|known| known.1 == backlog.1);
        let place = self.large.partition_point(|known| known < backlog);
        if place < LARGE_MAX && !is_known() {
            self.large.insert(place, backlog.clone());
            self.large.truncate(LARGE_MAX);
        }
    }

    fn visit_large(&mut self, session: &Session, table: &Table, size: Size) {
        let weight = Reverse((size.queued_bytes, size.messages()));
        self.add_large(&(weight, session.client_id.clone()));
        if let Some(at_ms) = table.expires_at_ms(session) {
            keep_best(&mut self.large_expiry_ms, Less, &session.client_id, at_ms);
        }
    }

    fn visit_queue(
        &mut self,
        session: &Session,
        (queue, queues): (&Queue, &Queues),
        has_come: &mut impl FnMut(u64) -> bool,
    ) {
        let Some(arrival_ms) = queues.oldest_ms(queue) else {
            return;
        };
        let (counts, found) = (queues.counts_of(queue), &mut self.so_far);
        let client_id = &*session.client_id;
        keep_best(&mut self.oldest_ms, Less, client_id, arrival_ms);
        found.messages += counts.deliveries();
        let is_present = session.connected
            || is_reserved(&session.client_id)
            || !has_come(session.disconnected_at_ms.saturating_add(AWAY_MS));
        if is_present && has_come(arrival_ms.saturating_add(WATCHED_AGE_MS)) {
            self.waiting.push(session.client_id.clone());
        }
        let percent = match queue.limits().growth {
            // The budget warns for such a queue.
            Growth::Auto => 0,
            _ => counts.waiting * 100 / u64::from(queue.limits().waiting_max).max(1),
        };
        for (highest, value) in [
            (&mut found.longest_messages, counts.deliveries()),
            (&mut found.largest_bytes, queues.bytes_of(queue)),
            (&mut found.fullest_percent, percent),
        ] {
            keep_best(highest, Greater, client_id, value);
        }
    }

    fn visit_expiry(
        &mut self,
        session: &Session,
        table: &Table,
        waiting: u64,
        unread: Unread,
        has_come: &mut impl FnMut(u64) -> bool,
    ) {
        let expiring_ms = u64::from(session.expiry_seconds) / EXPIRING_DIVISOR * 1_000;
        let Some(at_ms) = table.expires_at_ms(session).filter(|_| expiring_ms > 0) else {
            return;
        };
        if !has_come(at_ms.saturating_sub(expiring_ms) + 1) {
            return;
        }
        let messages = waiting + unread.certain;
        self.so_far.expiring_messages += messages;
        if messages > 0 {
            keep_best(&mut self.next_expiry_ms, Less, &session.client_id, at_ms);
        } else if unread.possible > 0 {
            keep_best(
                &mut self.doubtful_expiry_ms,
                Less,
                &session.client_id,
                at_ms,
            );
        }
    }
}

#[cfg(test)]
mod tests;
