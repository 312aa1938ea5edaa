//! Turns the events of the shard's clients into entries of their history.

use super::{
    History, keyed_hash,
    record::{Entry, Kind, cut},
};
use crate::{
    node::{engine::Engine, events::RefusedClient, mailbox::Mail},
    observe::{Reporter, reasons::no_such_user},
    session::{connection::Connection, entries::SessionKey},
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::table::{EndReason, Session};
use raftmq_telemetry::clock::steady_ms;
use std::sync::Arc;

/// The end of a session keeps this many of its filters.
const FILTERS_MAX: usize = 32;

fn cut_shared(text: &Arc<str>) -> Arc<str> {
    match cut(text) {
        whole if whole.len() == text.len() => text.clone(),
        start => start.into(),
    }
}

impl Entry {
    fn on(mut self, connection: &Connection) -> Entry {
        self.username = connection.identity.user_name.as_ref().map(cut_shared);
        self.address = Some(connection.identity.peer.ip());
        self
    }

    fn of_refusal(client: RefusedClient<'_>, password: &[u8], now_ms: u64) -> Entry {
        Entry {
            code: client.code,
            username: client.username.map(|name| cut(name).into()),
            address: Some(client.address.ip()),
            password_tag: Some(keyed_hash(password) as u16),
            ..Entry::new(Kind::Refused, cut(client.reason).into_owned(), now_ms)
        }
    }
}

/// A refused CONNECT on its way into the history.
pub(crate) struct RefusedLogin {
    client_id: Arc<str>,
    entry: Entry,
    /// The same without the user name, unless the table knows that. A mistyped one can be a password.
    nameless: Option<Entry>,
}

impl History {
    pub fn add_refusal(&mut self, refused: RefusedLogin) {
        let RefusedLogin {
            client_id,
            entry,
            nameless,
        } = refused;
        let admitted = self
            .get(&client_id)
            .and_then(|record| record.latest(Kind::Connected));
        let was_admitted = admitted.is_some_and(|admitted| admitted.username == entry.username);
        let for_disk = match nameless {
            Some(nameless) if !was_admitted => nameless,
            _ => entry.clone(),
        };
        self.unsaved.add(&client_id, for_disk);
        self.change(&client_id, |record| record.add(entry));
    }
}

impl Engine {
    pub(crate) fn refused_login(&self, client: RefusedClient<'_>, password: &[u8]) -> RefusedLogin {
        let now_ms = steady_ms();
        let table = self.store.table().read();
        let session = table.session(client.client_id);
        let is_known = |name: &str| {
            table.accounts().login(name).is_some()
                || session.is_some_and(|session| session.user_name() == name)
        };
        let nameless = match client.username {
            Some(name) if !name.is_empty() && !is_known(name) => {
                let reason = client
                    .reason
                    .replace(&no_such_user(name), "there is no such user");
                let nameless = RefusedClient {
                    username: None,
                    reason: &reason,
                    ..client
                };
                Some(Entry::of_refusal(nameless, &[], now_ms))
            }
            _ => None,
        };
        RefusedLogin {
            client_id: client.client_id.into(),
            entry: Entry::of_refusal(client, password, now_ms),
            nameless,
        }
    }

    /// Records a refusal before the login. Clients whose CONNECT is unknown share the record of the empty identifier.
    pub(crate) fn record_refusal(&self, client: RefusedClient<'_>) {
        let refused = self.refused_login(client, &[]);
        self.mailbox_of(client.client_id)
            .put(Mail::Run(Box::new(move |shard| {
                shard.lock().reports.history.add_refusal(refused);
            })));
    }
}

impl Reporter<'_> {
    fn record(&mut self, key: SessionKey, entry: Entry) {
        if let Some(session) = self.sessions.get(key)
            && let Some(connection) = session.connection.as_deref()
        {
            self.reports
                .history
                .add(&session.client_id, entry.on(connection));
        }
    }

    pub(crate) fn record_connected(&mut self, key: SessionKey, session_present: bool) {
        let reason = match self.sessions.get(key).map(|session| session.expiry_seconds) {
            _ if session_present => "resumed its session",
            Some(0) => "new session, which ends with the connection",
            _ => "new persistent session",
        };
        self.record(
            key,
            Entry::new(Kind::Connected, reason, self.clock.steady_ms()),
        );
    }

    /// `connection` is already detached from its session entry.
    pub(crate) fn record_disconnected(
        &mut self,
        key: SessionKey,
        connection: &Connection,
        reason: &str,
        code: Option<ReasonCode>,
    ) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        self.reports
            .count_published(&session.client_id, &connection.identity);
        let kind = match code {
            Some(ReasonCode::SessionTakenOver) => Kind::TakenOver,
            _ => Kind::Disconnected,
        };
        let now_ms = self.clock.steady_ms();
        let mut reason = cut(reason).into_owned();
        if connection.has_held_message() && code != Some(ReasonCode::QuotaExceeded) {
            reason += ", while its message waited for room in a full queue, stream or disk";
        }
        let mut entry = Entry::new(kind, reason, now_ms).on(connection);
        entry.code = code;
        self.reports
            .history
            .unsaved
            .add(&session.client_id, entry.clone());
        self.reports.history.change(&session.client_id, |record| {
            record.add(entry);
            if let Some(denials) = &mut record.denials {
                denials.weigh(connection, now_ms);
            }
        });
    }

    /// The client of a connection that was taken over has closed its socket, so it was still running.
    pub(crate) fn record_noticed_takeover(&mut self, client_id: &Arc<str>) {
        self.reports.history.change(client_id, |record| {
            let mut entries = record.entries.iter_mut();
            if let Some(entry) = entries.rfind(|entry| entry.kind == Kind::TakenOver) {
                entry.noticed = entry.noticed.saturating_add(1);
            }
        });
    }

    pub(crate) fn record_refused_filter(
        &mut self,
        key: SessionKey,
        filter: &str,
        code: ReasonCode,
    ) {
        let reason = match code {
            ReasonCode::NotAuthorized => "the access rules do not allow all topics of the filter",
            ReasonCode::QuotaExceeded => {
                "a limit on subscriptions, memory or disk space is reached"
            }
            ReasonCode::TopicFilterInvalid => {
                "the filter is invalid, has too many levels, or names an unknown stream"
            }
            _ => "the broker does not offer this subscription",
        };
        let mut entry = Entry::new(Kind::SubscriptionRefused, reason, self.clock.steady_ms());
        entry.code = Some(code);
        entry.topics = [cut(filter).into()].into();
        self.record(key, entry);
    }

    pub(crate) fn record_unsubscribed<'f>(
        &mut self,
        key: SessionKey,
        filters: impl Iterator<Item = &'f str>,
        reason: &'static str,
    ) {
        let mut entry = Entry::new(Kind::Unsubscribed, reason, self.clock.steady_ms());
        entry.topics = filters
            .take(FILTERS_MAX)
            .map(|filter| cut(filter).into())
            .collect();
        if let Some(session) = self.sessions.get(key).filter(|_| !entry.topics.is_empty()) {
            self.reports.history.add(&session.client_id, entry);
        }
    }

    pub(crate) fn record_session_end(&mut self, session: &Session, reason: EndReason) {
        let reason = match reason {
            EndReason::Expired if session.expiry_seconds == 0 => {
                "the session ended with its connection"
            }
            EndReason::Expired => "the session expired",
            EndReason::Abandoned => "the session was abandoned, and the cluster state nearly full",
            EndReason::CleanStart if session.connected => {
                "another connection took the identifier, with a clean start"
            }
            EndReason::CleanStart => "the client connected again with a clean start",
            EndReason::Administrator => "an administrator ended the session",
            EndReason::NodeDown => "the session ended with its node",
        };
        let mut entry = Entry::new(Kind::SessionEnded, reason, self.clock.steady_ms());
        let kept = session.subscriptions().into_iter().take(FILTERS_MAX);
        entry.topics = kept
            .map(|subscription| cut_shared(&subscription.filter))
            .collect();
        self.reports.history.add(&session.client_id, entry);
    }
}
