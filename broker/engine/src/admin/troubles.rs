//! Sums up the history of clients for the doctor: refusals, forced disconnects, takeovers and denied messages.

use crate::{
    node::engine::Engine,
    observe::{
        denials,
        history::{
            History,
            record::{Class, Entry, Kind, cut},
        },
    },
};
use raftmq_mqtt::{codec::ReasonCode, topic::SharedFilter};
use raftmq_proto::v1::{ClientDenial, ClientTrouble, TakeoverCount};
use raftmq_store::table::Table;
use raftmq_telemetry::clock::steady_ms;
use sha2::{Digest, Sha256};
use std::{
    borrow::Cow,
    cmp::Reverse,
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

/// A shard examines this many of the newest records of a class. Beyond them, the counts are lower bounds.
const RECORDS_MAX: usize = 1_024;
/// The most rows of takeovers, and the most names of one trouble. The doctor names fewer.
const NAMED_MAX: usize = 32;
/// A subscription that is refused this often is no experiment.
const SUBSCRIBE_ATTEMPTS: u16 = 3;
/// Tokens expire and passwords change, so "Not authorized" must end this many connections of one client.
const UNAUTHORIZED_ENDS: u16 = 3;

/// This node's evidence about its clients.
#[derive(Default)]
pub struct ClientEvidence {
    /// Refusals and forced disconnects.
    pub troubles: Vec<ClientTrouble>,
    /// The most frequent takeovers.
    pub takeovers: Vec<TakeoverCount>,
    /// The clients whose recent messages were mostly denied.
    pub denials: Vec<ClientDenial>,
}

/// An entry that can concern the doctor.
struct Case {
    client_id: Arc<str>,
    entry: Entry,
    recent: u16,
    /// The last time that this node admitted the client under the same user name.
    admitted_ms: Option<u64>,
}

fn cases_of(history: &History, now_ms: u64) -> Vec<Case> {
    let mut cases = Vec::new();
    let classes = [Class::Troubled, Class::Refused].into_iter();
    for record in classes.flat_map(|class| history.newest(class).take(RECORDS_MAX)) {
        let connected = record.latest(Kind::Connected);
        for entry in record.entries.iter().filter(|entry| entry.is_trouble()) {
            let recent = entry.recent(now_ms);
            if recent > 0 || entry.kind == Kind::SubscriptionRefused {
                let admitted = connected.filter(|connected| connected.username == entry.username);
                cases.push(Case {
                    client_id: record.client_id.clone(),
                    entry: entry.clone(),
                    recent,
                    admitted_ms: admitted.map(|connected| connected.last_ms),
                });
            }
        }
    }
    cases
}

/// The refused attempts for each user name, and for each of its passwords.
#[derive(Default)]
struct Attempts<'c> {
    of_user: HashMap<&'c str, u64>,
    of_password: HashMap<(&'c str, Option<u16>), u64>,
}

impl<'c> Attempts<'c> {
    fn new(cases: &'c [Case]) -> Self {
        let mut attempts = Attempts::default();
        for case in cases.iter().filter(|case| case.entry.kind == Kind::Refused) {
            let login = (case.user(), case.entry.password_tag);
            *attempts.of_user.entry(case.user()).or_default() += u64::from(case.entry.count);
            *attempts.of_password.entry(login).or_default() += u64::from(case.entry.count);
        }
        attempts
    }
}

impl Case {
    fn user(&self) -> &str {
        self.entry.username.as_deref().unwrap_or_default()
    }

    /// Whether the case is serious. `None`: it is over, or ordinary.
    fn judge(&self, table: &Table, attempts: &Attempts<'_>) -> Option<bool> {
        let session = table
            .session(&self.client_id)
            .filter(|session| session.user_name() == self.user());
        let admitted_ms = session
            .map(|session| session.attributes().connected_at_ms)
            .max(self.admitted_ms);
        let has_reconnected = admitted_ms > Some(self.entry.last_ms);
        let connected = session.filter(|session| session.connected);
        match self.entry.kind {
            Kind::Refused if has_reconnected => None,
            // A device repeats one password, and a guesser changes it.
            Kind::Refused => {
                let tag = self.entry.password_tag;
                let same = *attempts.of_password.get(&(self.user(), tag))?;
                let is_usual = 2 * same > *attempts.of_user.get(self.user())?;
                let is_known = match admitted_ms {
                    Some(_) => is_usual || self.entry.count > 1,
                    None => is_usual && same > 1 && table.accounts().login(self.user()).is_some(),
                };
                Some(is_known && tag.is_some() && connected.is_none())
            }
            Kind::SubscriptionRefused => {
                let wanted = SharedFilter::parse(self.entry.topics.first()?).ok();
                let is_granted = session.zip(wanted).is_some_and(|(session, wanted)| {
                    session.is_subscribed(wanted.filter, wanted.share)
                });
                // Most devices subscribe once, and ignore the answer.
                let gets_nothing =
                    connected.is_some_and(|session| session.subscription_count() == 0);
                let is_open = !is_granted && !has_reconnected && (self.recent > 0 || gets_nothing);
                is_open.then_some(connected.is_some() || self.recent >= SUBSCRIBE_ATTEMPTS)
            }
            _ if self.entry.code == Some(ReasonCode::NotAuthorized) => {
                (self.recent >= UNAUTHORIZED_ENDS).then_some(true)
            }
            _ => Some(true),
        }
    }

    fn takeovers(&self) -> TakeoverCount {
        TakeoverCount {
            client_id: cut(&self.client_id).into_owned(),
            count: self.recent.into(),
            ip_address: self.entry.address.map(|ip| ip.to_string()),
            noticed: self.entry.noticed.min(self.recent).into(),
        }
    }
}

fn summary(mut cases: Vec<&Case>, is_serious: bool) -> ClientTrouble {
    let latest = cases.iter().max_by_key(|case| case.entry.last_ms);
    let latest = latest.map(|case| case.entry.shown(&case.client_id));
    let count = cases.iter().map(|case| u64::from(case.recent.max(1))).sum();
    cases.sort_by(|one, other| one.client_id.cmp(&other.client_id));
    cases.dedup_by(|one, other| one.client_id == other.client_id);
    let names = cases
        .iter()
        .map(|case| cut(&case.client_id))
        .filter(|name| !name.is_empty());
    let hash = |name: Cow<'_, str>| {
        u32::from_be_bytes(
            Sha256::digest(name.as_bytes())
                .first_chunk()
                .copied()
                .unwrap_or_default(),
        )
    };
    ClientTrouble {
        latest,
        count,
        is_serious,
        client_ids: names.clone().take(NAMED_MAX).map(Cow::into_owned).collect(),
        client_hashes: names.map(hash).collect(),
    }
}

impl Engine {
    /// Examines the recent events of all shards.
    pub async fn client_evidence(&self) -> ClientEvidence {
        let now_ms = steady_ms();
        let asked = self.mailboxes.iter().map(|mailbox| {
            mailbox.ask(move |shard| {
                let history = &shard.reports.history;
                let troubled = history.newest(Class::Troubled).take(RECORDS_MAX);
                (
                    cases_of(history, now_ms),
                    denials::mostly_denied(troubled, &shard.sessions, now_ms),
                )
            })
        });
        let mut evidence = ClientEvidence::default();
        let mut cases = Vec::new();
        for (of_shard, denials) in futures::future::join_all(asked).await.into_iter().flatten() {
            cases.extend(of_shard);
            evidence.denials.extend(denials);
        }
        let attempts = Attempts::new(&cases);
        let mut groups: BTreeMap<_, Vec<&Case>> = BTreeMap::new();
        for case in &cases {
            if case.entry.kind == Kind::TakenOver {
                evidence.takeovers.push(case.takeovers());
            } else if let Some(is_serious) = case.judge(&self.store.table().read(), &attempts) {
                let cause = (case.entry.kind, case.entry.code.map(ReasonCode::byte));
                groups.entry((cause, is_serious)).or_default().push(case);
            }
        }
        evidence
            .takeovers
            .sort_by_key(|row| Reverse((row.noticed, row.count)));
        evidence.takeovers.truncate(NAMED_MAX);
        evidence.troubles = groups
            .into_iter()
            .map(|((_, is_serious), cases)| summary(cases, is_serious))
            .collect();
        evidence
    }
}
