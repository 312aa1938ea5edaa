//! The history of one client. Repeats are folded, and each kind of event has a limit of its own.

use crate::observe::denials::Denials;
use raftmq_mqtt::codec::ReasonCode;
use raftmq_proto::v1::ClientEvent;
pub(crate) use raftmq_proto::v1::ClientEventKind as Kind;
use raftmq_telemetry::clock::on_calendar;
use std::{borrow::Cow, net::IpAddr, sync::Arc};

/// The entries of one kind in a record.
const OF_KIND_MAX: usize = 8;
/// The same for lost messages. It exceeds the number of their reasons.
const LOSSES_MAX: usize = 32;
/// An entry keeps this much of a reason, a user name or a topic.
const TEXT_BYTES_MAX: usize = 256;
/// A repeat after a longer pause gets an entry of its own, so that the pause is visible.
const PAUSE_MS: u64 = 600_000;
/// A recent count covers the current span and the previous one. Takeovers have a shorter span.
const SPAN_MS: u64 = 300_000;
const TAKEOVER_SPAN_MS: u64 = 60_000;
/// The longest connection of a [`Class::Brief`] client.
const BRIEF_MS: u64 = 60_000;
/// The overhead of one allocation, with the counts of an `Arc`.
const ALLOCATION_BYTES: usize = 24;

pub(crate) fn cut(text: &str) -> Cow<'_, str> {
    raftmq_plugin_api::token_name::cut(text, TEXT_BYTES_MAX)
}

/// Records compete for memory within their class.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// This node has only refused the client.
    Refused,
    /// The client had one short connection, as a script with a random identifier does.
    Brief,
    /// The client's last events can concern the doctor.
    Troubled,
    Regular,
}

impl Class {
    pub const COUNT: usize = 4;
}

/// An event, or several equal ones with the details of the last.
#[derive(Clone)]
pub(crate) struct Entry {
    pub kind: Kind,
    pub code: Option<ReasonCode>,
    pub reason: Cow<'static, str>,
    pub username: Option<Arc<str>>,
    pub address: Option<IpAddr>,
    pub topics: Box<[Arc<str>]>,
    pub count: u32,
    pub first_ms: u64,
    pub last_ms: u64,
    /// The counts in the span of `last_ms`, and in the span before.
    pub spans: [u16; 2],
    /// Of takeovers: how many of the recent ones the old client has noticed.
    pub noticed: u16,
    /// Of refusals: a few bits of the password's keyed hash. `None`: the attempts had different passwords.
    pub password_tag: Option<u16>,
}

impl Entry {
    pub fn new(kind: Kind, reason: impl Into<Cow<'static, str>>, now_ms: u64) -> Entry {
        Entry {
            kind,
            code: None,
            reason: reason.into(),
            username: None,
            address: None,
            topics: Box::default(),
            count: 1,
            first_ms: now_ms,
            last_ms: now_ms,
            spans: [1, 0],
            noticed: 0,
            password_tag: None,
        }
    }

    fn spans_at(&self, now_ms: u64) -> [u16; 2] {
        let span_ms = match self.kind {
            Kind::TakenOver => TAKEOVER_SPAN_MS,
            _ => SPAN_MS,
        };
        match (now_ms / span_ms).saturating_sub(self.last_ms / span_ms) {
            0 => self.spans,
            1 => [0, self.spans[0]],
            _ => [0, 0],
        }
    }

    /// The events of the last one to two spans.
    pub fn recent(&self, now_ms: u64) -> u16 {
        let [current, previous] = self.spans_at(now_ms);
        current.saturating_add(previous)
    }

    /// Whether the event points to a mistake. A lost network, an operator's order and a node out of service do not.
    pub fn is_trouble(&self) -> bool {
        use ReasonCode::*;
        match self.code {
            None => self.kind == Kind::Refused,
            Some(KeepAliveTimeout | MaximumConnectTime | AdministrativeAction | Banned) => false,
            Some(ServerBusy | ServerUnavailable | ServerShuttingDown | UseAnotherServer) => false,
            Some(_) => true,
        }
    }

    /// The broker's reasons can name sizes, which differ between repeats.
    fn is_like(&self, other: &Entry) -> bool {
        fn words(reason: &str) -> impl Iterator<Item = u8> {
            reason.bytes().filter(|byte| !byte.is_ascii_digit())
        }
        self.kind == other.kind
            && self.code == other.code
            && self.topics == other.topics
            && self.username == other.username
            && (self.reason == other.reason
                || (self.code.is_some() && words(&self.reason).eq(words(&other.reason))))
    }

    fn absorb(&mut self, earlier: &Entry) {
        self.first_ms = self.first_ms.min(earlier.first_ms);
        if self.topics.is_empty() {
            self.topics.clone_from(&earlier.topics);
        }
        self.count = self.count.saturating_add(earlier.count);
        for (sum, count) in self.spans.iter_mut().zip(earlier.spans_at(self.last_ms)) {
            *sum = sum.saturating_add(count);
        }
        let noticed = earlier.noticed.min(earlier.recent(self.last_ms));
        self.noticed = self.noticed.saturating_add(noticed);
        if self.password_tag != earlier.password_tag {
            self.password_tag = None;
        }
    }

    fn heap_bytes(&self) -> usize {
        let shared = self.topics.iter().chain(&self.username);
        let shared: usize = shared.map(|text| ALLOCATION_BYTES + text.len()).sum();
        shared + size_of_val(&*self.topics) + self.reason.len()
    }

    pub fn shown(&self, client_id: &str) -> ClientEvent {
        ClientEvent {
            client_id: cut(client_id).into_owned(),
            kind: self.kind.into(),
            count: self.count.into(),
            first_at_ms: on_calendar(self.first_ms),
            last_at_ms: on_calendar(self.last_ms),
            reason: self.reason.to_string(),
            reason_code: self.code.map(|code| code.byte().into()),
            username: self.username.as_deref().unwrap_or_default().to_owned(),
            ip_address: self.address.map(|ip| ip.to_string()).unwrap_or_default(),
            topics: self.topics.iter().map(ToString::to_string).collect(),
        }
    }
}

pub(crate) struct Record {
    pub client_id: Arc<str>,
    /// In the order of their last events.
    pub entries: Vec<Entry>,
    pub denials: Option<Box<Denials>>,
    /// The time of the latest event that may be forgotten; 0: none.
    pub(super) forgotten_ms: u64,
}

impl Record {
    pub(super) fn new(client_id: Arc<str>, forgotten_ms: u64) -> Record {
        Record {
            client_id,
            entries: Vec::new(),
            denials: None,
            forgotten_ms,
        }
    }

    pub fn add(&mut self, mut entry: Entry) {
        let is_repeat = |known: &Entry| match entry.kind {
            // The record without an identifier has the losses of many clients, which only their topic tells apart.
            Kind::MessagesLost if self.client_id.is_empty() => known.is_like(&entry),
            Kind::MessagesLost => known.kind == entry.kind && known.reason == entry.reason,
            Kind::PublishDenied | Kind::ReceiveDenied => known.kind == entry.kind,
            _ => {
                known.is_like(&entry)
                    && known.address == entry.address
                    && entry.last_ms.saturating_sub(known.last_ms) < PAUSE_MS
            }
        };
        if let Some(at) = self.entries.iter().rposition(is_repeat) {
            entry.absorb(&self.entries.remove(at));
            return self.entries.push(entry);
        }
        let kind = entry.kind;
        self.entries.reserve_exact(1);
        self.entries.push(entry);
        let entries_max = match kind {
            Kind::MessagesLost => LOSSES_MAX,
            _ => OF_KIND_MAX,
        };
        if self.positions_of(kind).count() > entries_max {
            self.shorten(kind);
        }
    }

    fn positions_of(&self, kind: Kind) -> impl Iterator<Item = usize> {
        (0..self.entries.len()).filter(move |at| self.entries[*at].kind == kind)
    }

    /// Folds the oldest two entries that differ only in time and address. Logins keep their addresses. Without such a pair,
    /// forgets the oldest.
    fn shorten(&mut self, kind: Kind) {
        let pair = self.positions_of(kind).find_map(|at| {
            let earlier = &self.entries[at];
            let may_absorb = |entry: &Entry| {
                entry.is_like(earlier)
                    && (kind != Kind::Connected || entry.address == earlier.address)
            };
            Some((at, self.entries[at + 1..].iter().position(may_absorb)?))
        });
        let oldest = self.positions_of(kind).next();
        if let Some((at, between)) = pair {
            let earlier = self.entries.remove(at);
            self.entries[at + between].absorb(&earlier);
        } else if let Some(at) = oldest {
            self.forgotten_ms = self.forgotten_ms.max(self.entries.remove(at).last_ms);
        }
    }

    pub fn latest(&self, kind: Kind) -> Option<&Entry> {
        self.entries.iter().rfind(|entry| entry.kind == kind)
    }

    pub(super) fn last_ms(&self) -> u64 {
        let denied_ms = self.denials.as_deref().map_or(0, Denials::last_ms);
        denied_ms.max(self.entries.last().map_or(0, |entry| entry.last_ms))
    }

    pub(super) fn class(&self) -> Class {
        let now_ms = self.last_ms();
        let is_recent = |at_ms: u64| now_ms.saturating_sub(at_ms) < 2 * SPAN_MS;
        let entries = || self.entries.iter();
        if self
            .denials
            .as_deref()
            .map(Denials::last_ms)
            .is_some_and(is_recent)
        {
            Class::Troubled
        } else if entries().all(|entry| entry.kind == Kind::Refused) {
            Class::Refused
        } else if entries().any(|entry| entry.is_trouble() && is_recent(entry.last_ms)) {
            Class::Troubled
        } else if self.latest(Kind::Disconnected).is_some()
            && entries().all(|entry| entry.count == 1 && entry.first_ms + BRIEF_MS > now_ms)
        {
            Class::Brief
        } else {
            Class::Regular
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        2 * ALLOCATION_BYTES
            + self.client_id.len()
            + self.entries.capacity() * size_of::<Entry>()
            + self.entries.iter().map(Entry::heap_bytes).sum::<usize>()
            + self.denials.as_deref().map_or(0, Denials::bytes)
    }
}
