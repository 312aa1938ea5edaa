//! The table and the queues as the items of a backup.

use raftmq_proto::v1::{self, backup_stream::Part};
use raftmq_proto::v1::{BackupSession, ClientAttributes, Message, backup_item::Kind};

use super::snapshot::in_order;
use super::snapshot_rows::stored_subscriptions;
use super::{Frozen, Suspension};
use crate::queues::Queues;
use crate::streams::{Reader, ReaderKey, Stream};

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

    /// Whether the session exists. This visits all sessions.
    pub fn has_session(&self, id: super::SessionId) -> bool {
        self.sessions_in_order().any(|session| session.id == id)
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

    /// The items of a backup, made on demand. Connected clients count as disconnected at `now_ms`. Of the streams, they
    /// have only the positions of the readers, and of the queues only the heads.
    pub fn backup(&self, queues: &Queues, now_ms: u64) -> impl Iterator<Item = Kind> {
        let has_accounts = self.has_accounts();
        let saved = move |mut message: Message| {
            if !has_accounts {
                message.owner.clear();
            }
            message
        };
        let streams = move || {
            let all = self.streams();
            all.filter_map(move |(id, stream)| Some((stream, queues.stream(id)?)))
        };
        let groups = streams().flat_map(|(stream, state)| {
            let is_of_clients = |(key, _): &(ReaderKey<'_>, _)| !key.is_of_connector();
            let groups = state.groups().filter(is_of_clients);
            groups.map(move |(_, reader)| position((stream, state), "", reader))
        });
        let bans = self.bans.iter().map(|ban| Kind::Ban(ban.stored()));
        let retained =
            in_order(&self.retained).map(move |message| Kind::Retained(saved(message.clone())));
        let delayed = in_order(&self.delayed).map(move |delayed| {
            let mut stored = delayed.stored();
            stored.message = stored.message.map(saved);
            Kind::Delayed(stored)
        });
        let persistent = self.sessions_in_order().filter(|s| s.is_persistent);
        let sessions = persistent.flat_map(move |session| {
            // The rules of the importing cluster judge the suspended subscriptions anew.
            let suspension = self.suspensions.get(&session.client_id);
            let suspended = suspension.into_iter().flat_map(Suspension::subscriptions);
            let saved = BackupSession {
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
            };
            let parts = queues.backup(session.id, &session.client_id);
            let readers = streams().flat_map(move |(stream, state)| {
                let readers = state.readers_of(session.id);
                readers
                    .map(move |(_, reader)| position((stream, state), &session.client_id, reader))
            });
            let items = std::iter::once(Kind::Session(saved)).chain(parts.map(Kind::Queue));
            items.chain(readers)
        });
        let accounts = self.accounts.backup();
        // The first token closes an open API, and with it the rest of an import.
        let tokens = self.accounts.backup_of_tokens();
        // Delayed messages follow the sessions, so that their subscribers exist when they become due.
        let items = groups.chain(accounts).chain(bans).chain(retained);
        let items = items.chain(sessions).chain(delayed);
        // A plugin can create a stream or a connector, in whose place the backup's own would not be imported.
        items.chain(self.backup_of_plugin_loads()).chain(tokens)
    }
}
