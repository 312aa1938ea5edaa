//! The table and the queues as the items of a backup.

use raftmq_proto::v1::{self, backup_stream::Part};
use raftmq_proto::v1::{BackupSession, ClientAttributes, Message, backup_item::Kind};

use super::snapshot::in_order;
use super::snapshot_rows::stored_subscriptions;
use super::{Frozen, Session, Suspension};
use crate::queues::Queues;
use crate::streams::{DEFAULT_DEADLINE_SECONDS, Reader, ReaderKey, Stream};

/// The messages that members of a group have booked count as unread.
fn position((stream, state): (&v1::Stream, &Stream), client_id: &str, reader: &Reader) -> Kind {
    let (group, filter) = match reader.key() {
        ReaderKey::Session { filter, .. } => ("", filter),
        ReaderKey::Group { name, filter } => (name, filter),
    };
    stream.backup_item(Part::Reader(v1::BackupReader {
        client_id: client_id.to_owned(),
        group: group.to_owned(),
        filter: filter.to_owned(),
        next: reader.position(),
        start: reader.start().to_owned(),
        deliveries_max: reader.deliveries_max(),
        order_levels: reader.rules().order.0,
        deadline_seconds: Some(reader.rules().deadline_seconds)
            .filter(|seconds| *seconds != DEFAULT_DEADLINE_SECONDS),
        dead_letters: reader.dead_letters(state).to_vec(),
        bridge_letters: reader
            .bridge_letters()
            .map(|letters| letters.encoded())
            .unwrap_or_default()
            .into(),
    }))
}

impl Frozen {
    /// Whether a backup has accounts. If not, none of its items needs the protocol version of the accounts.
    pub fn has_accounts(&self) -> bool {
        !self.accounts.is_empty()
    }

    /// One item for all nodes, because a member that it does not name gets the commands that they share.
    fn backup_of_plugin_loads(&self) -> Option<Kind> {
        let mut loads = self.plugin_loads.clone();
        loads.record_members(self.nodes.iter().map(|(id, _)| *id));
        let nodes = loads.stored().collect();
        loads
            .has_any()
            .then_some(Kind::PluginLoads(v1::BackupPluginLoads { nodes }))
    }

    /// The items of a backup in which each queue has its own parts, made on demand. Of the streams, they have only the
    /// positions of the readers, and of the queues only the heads.
    pub fn backup<'a>(&'a self, queues: &'a Queues, now_ms: u64) -> impl Iterator<Item = Kind> {
        let sessions = self.persistent_sessions().flat_map(move |session| {
            let parts = queues.backup(session.id, &session.client_id);
            let items = std::iter::once(self.backup_of_session(session, queues, now_ms));
            let items = items.chain(parts.map(Kind::Queue));
            items.chain(self.backup_of_readers(session, queues))
        });
        let items = self.backup_before_sessions(queues).chain(sessions);
        items.chain(self.backup_after_sessions())
    }

    /// The items that decide who has access: the accounts, the bans and the tokens, behind the audit log.
    pub fn backup_of_access(&self) -> impl Iterator<Item = Kind> {
        let audit = self.accounts.audit().cloned().map(Kind::Audit);
        let bans = self.bans.iter().map(|ban| Kind::Ban(ban.stored()));
        let items = audit.chain(self.accounts.backup()).chain(bans);
        items.chain(self.accounts.backup_of_tokens())
    }

    /// The sessions of a backup.
    pub fn persistent_sessions(&self) -> impl Iterator<Item = &Session> {
        self.sessions_in_order().filter(|it| it.is_persistent)
    }

    /// The positions of share groups, the accounts, the bans and the retained messages.
    pub fn backup_before_sessions<'a>(&'a self, queues: &'a Queues) -> impl Iterator<Item = Kind> {
        let groups = self.streams_in(queues).flat_map(|(stream, state)| {
            let is_of_clients = |(key, _): &(ReaderKey<'_>, _)| !key.is_of_connector();
            let groups = state.groups().filter(is_of_clients);
            groups.map(move |(_, reader)| position((stream, state), "", reader))
        });
        let bans = self.bans.iter().map(|ban| Kind::Ban(ban.stored()));
        let retained = in_order(&self.retained).map(|it| Kind::Retained(self.saved(it.clone())));
        groups
            .chain(self.accounts.backup())
            .chain(bans)
            .chain(retained)
    }

    /// A connected client counts as disconnected at `now_ms`.
    pub fn backup_of_session(&self, session: &Session, queues: &Queues, now_ms: u64) -> Kind {
        // The rules of the importing cluster judge the suspended subscriptions anew.
        let suspension = self.suspensions.get(&session.client_id);
        let suspended = suspension.into_iter().flat_map(Suspension::subscriptions);
        Kind::Session(BackupSession {
            client_id: session.client_id.to_string(),
            expiry_seconds: session.expiry_seconds,
            created_at_ms: session.created_at_ms,
            // The importing cluster does not know the outages of this one.
            disconnected_at_ms: if session.connected {
                now_ms
            } else {
                self.session_clock.offline_from_ms(session)
            },
            in_memory: session.in_memory,
            attributes: Some(ClientAttributes {
                by_old_password: false,
                // It serves only the will, which a backup lacks.
                mount_point: None,
                ..session.attributes()
            }),
            subscriptions: stored_subscriptions(session)
                .flat_map(|part| part.subscriptions)
                .chain(suspended.cloned())
                .collect(),
            has_messages: queues.has_messages(session.id),
        })
    }

    /// The positions of a session in the streams. They follow its queue.
    pub fn backup_of_readers<'a>(
        &'a self,
        session: &'a Session,
        queues: &'a Queues,
    ) -> impl Iterator<Item = Kind> {
        self.streams_in(queues).flat_map(move |(stream, state)| {
            let readers = state.readers_of(session.id);
            readers.map(move |(_, reader)| position((stream, state), &session.client_id, reader))
        })
    }

    /// The delayed messages, the loads of plugins and the tokens.
    pub fn backup_after_sessions(&self) -> impl Iterator<Item = Kind> {
        // Delayed messages follow the sessions, so that their subscribers exist when they become due.
        let delayed = in_order(&self.delayed).map(|delayed| {
            let mut stored = delayed.stored();
            stored.message = stored.message.map(|message| self.saved(message));
            Kind::Delayed(stored)
        });
        // A plugin can create a stream or a connector, in whose place the backup's own would not be imported.
        let items = delayed.chain(self.backup_of_plugin_loads());
        // The first token closes an open API, and with it the rest of an import.
        items.chain(self.accounts.backup_of_tokens())
    }

    fn saved(&self, mut message: Message) -> Message {
        if !self.has_accounts() {
            message.owner.clear();
        }
        message
    }

    fn streams_in<'a>(
        &'a self,
        queues: &'a Queues,
    ) -> impl Iterator<Item = (&'a v1::Stream, &'a Stream)> {
        let all = self.streams();
        all.filter_map(|(id, stream)| Some((stream, queues.stream(id)?)))
    }
}
