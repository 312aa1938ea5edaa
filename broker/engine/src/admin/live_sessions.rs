//! Serves the HTTP API: reads the live state of sessions, and subscribes or unsubscribes for a client.

use super::Inspector;
use crate::{
    access::login::LoginCheck,
    session::{connection::Connection, entries::SessionKey},
    shard::{Shard, ShardRef, subscribe::flow::Source},
};
use raftmq_config::TransportKind;
use raftmq_mqtt::codec::{QoS, SubscriptionOptions};
use raftmq_proto::v1;
use raftmq_store::table::Outcome;
use std::sync::Arc;

/// The state of a session that only its shard knows. The table has the rest.
#[derive(Clone, Debug)]
pub struct LiveSession {
    /// Client identifier.
    pub client_id: Arc<str>,
    /// Deliveries in flight.
    pub inflight: usize,
    /// The limit for deliveries in flight.
    pub inflight_max: u16,
    /// Queued messages.
    pub queue: usize,
    /// PUBLISH packets from the client on this connection.
    pub messages_in: u64,
    /// PUBLISH packets to it.
    pub messages_out: u64,
}

/// The clients of one shard that a drain affects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DrainLoad {
    /// Connected clients.
    pub clients: u64,
    /// Connected clients with persistent sessions.
    pub persistent_clients: u64,
    /// Connected clients that could use another node.
    pub movable_clients: u64,
}

/// A candidate for a rebalance.
pub(crate) struct MovableClient {
    pub client_id: Arc<str>,
    pub is_persistent: bool,
}

/// Clients on a Unix socket, which include the bridges, can only return to the same node.
fn is_movable(connection: &Connection) -> bool {
    connection.listener.transport != TransportKind::Unix
}

/// Why the HTTP API cannot subscribe for a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SubscribeRefusal {
    /// This node has no such session.
    UnknownClient,
    /// The client is not connected.
    Offline,
    /// The table could not be changed.
    NotReplicated,
    /// The access server gives no valid answer.
    Unanswered,
}

impl std::ops::Add for DrainLoad {
    type Output = DrainLoad;

    fn add(self, other: DrainLoad) -> DrainLoad {
        DrainLoad {
            clients: self.clients + other.clients,
            persistent_clients: self.persistent_clients + other.persistent_clients,
            movable_clients: self.movable_clients + other.movable_clients,
        }
    }
}

impl Inspector<'_> {
    /// Counts the connected clients.
    pub fn drain_load(&self) -> DrainLoad {
        let mut load = DrainLoad::default();
        for (_, entry) in self
            .sessions
            .iter()
            .filter(|(_, entry)| entry.ownership.epoch() != 0)
        {
            if let Some(connection) = &entry.connection {
                load.clients += 1;
                load.movable_clients += u64::from(is_movable(connection));
                load.persistent_clients += u64::from(entry.expiry_seconds > 0);
            }
        }
        load
    }

    /// Up to `count` clients that could use another node, those with persistent sessions first.
    pub(crate) fn movable_clients(&self, count: usize) -> Vec<MovableClient> {
        let of_kind = |is_persistent| {
            self.sessions
                .iter()
                .filter(|(_, entry)| entry.connection.as_deref().is_some_and(is_movable))
                .filter(move |(_, entry)| (entry.expiry_seconds > 0) == is_persistent)
                .map(move |(_, entry)| MovableClient {
                    client_id: entry.client_id.clone(),
                    is_persistent,
                })
        };
        of_kind(true).chain(of_kind(false)).take(count).collect()
    }

    /// The connected clients without a login: their number, and the first `limit` by client identifier.
    pub fn unchecked_clients(&self, limit: usize) -> v1::UncheckedReply {
        let connected = self
            .sessions
            .iter()
            .filter_map(|(_, it)| Some((&it.client_id, it.connection.as_deref()?)));
        let mut all: Vec<_> = connected
            .filter(|(_, it)| it.identity.check == LoginCheck::Unchecked)
            .collect();
        let count = all.len() as u64;
        if all.len() > limit {
            all.select_nth_unstable_by_key(limit, |(client_id, _)| *client_id);
            all.truncate(limit);
        }
        let table = self.engine.store.table().read();
        let clients = all.into_iter().map(|(client_id, connection)| {
            let username = connection.identity.user_name.as_deref().unwrap_or_default();
            v1::UncheckedClient {
                client_id: client_id.to_string(),
                username: username.to_owned(),
                ip_address: connection.identity.peer.ip().to_canonical().to_string(),
                listener: connection.listener.name.to_string(),
                is_table_name: table.accounts().login(username).is_some(),
            }
        });
        v1::UncheckedReply {
            count,
            clients: clients.collect(),
        }
    }

    /// The live state of a session, if its client is connected here.
    pub fn live_session(&self, client_id: &str) -> Option<LiveSession> {
        let entry = self.sessions.get(self.sessions.find(client_id)?)?;
        let connection = entry.connection.as_ref()?;
        let (messages_in, messages_out) = connection.messages();
        Some(LiveSession {
            client_id: entry.client_id.clone(),
            inflight: entry.session.outbound.inflight_len(),
            inflight_max: connection.window.max(),
            queue: entry.queue_len(),
            messages_in,
            messages_out,
        })
    }

    /// The number of connected clients.
    pub fn connections(&self) -> usize {
        self.sessions.connected()
    }

    /// Whether a client is connected, or between its claim and its CONNACK.
    pub(crate) fn has_clients(&self) -> bool {
        self.connections() > 0
            || self
                .sessions
                .iter()
                .any(|(_, entry)| entry.ownership.is_claiming())
    }

    /// The live state of these sessions. Skips clients that are not connected here.
    pub fn live_sessions(&self, client_ids: &[Arc<str>]) -> Vec<LiveSession> {
        let live = client_ids.iter().filter_map(|id| self.live_session(id));
        live.collect()
    }

    /// Up to `count` sessions with the longest non-empty queues, in no particular order.
    pub fn longest_queues(&self, count: usize) -> Vec<LiveSession> {
        let queues = self.sessions.iter().filter_map(|(_, entry)| {
            let queue = entry.queue_len();
            (queue > 0).then_some((queue, &entry.client_id))
        });
        let mut queues: Vec<_> = queues.collect();
        if queues.len() > count {
            queues.select_nth_unstable_by(count, |a, b| b.cmp(a));
            queues.truncate(count);
        }
        let longest = queues.into_iter();
        longest
            .filter_map(|(_, client_id)| self.live_session(client_id))
            .collect()
    }

    fn online(&self, client_id: &str) -> Result<SessionKey, SubscribeRefusal> {
        let key = self
            .sessions
            .find(client_id)
            .ok_or(SubscribeRefusal::UnknownClient)?;
        match self.sessions.get(key) {
            Some(entry) if entry.connection.is_some() => Ok(key),
            Some(_) => Err(SubscribeRefusal::Offline),
            None => Err(SubscribeRefusal::UnknownClient),
        }
    }
}

/// Subscribes for a connected client. Returns for each filter whether it was granted.
pub async fn subscribe(
    shard: ShardRef,
    client_id: String,
    filters: Vec<String>,
    qos: QoS,
) -> Result<Vec<bool>, SubscribeRefusal> {
    let key = Shard::enter(&shard).inspector().online(&client_id)?;
    let engine = shard.lock().engine.clone();
    ask_access_server(&shard, key, &filters, qos).await?;
    let options = SubscriptionOptions {
        qos,
        ..SubscriptionOptions::default()
    };
    let filters = filters.iter().map(|filter| (filter.as_str(), options));
    let begun =
        Shard::enter(&shard)
            .subscriptions()
            .begin_subscribe(key, Source::Api, filters, None, None);
    let (request, op) = begun.ok_or(SubscribeRefusal::UnknownClient)?;
    // If the rules change meanwhile, the session's review waits for this subscription.
    shard.lock().subscriptions().request_begun(key);
    let each = request.propose(&engine, op).await;
    shard
        .lock()
        .subscriptions()
        .uncount_request(key, request.connection);
    let Some(each) = each else {
        shard.lock().subscriptions().count_unsettled(&request);
        return Err(SubscribeRefusal::NotReplicated);
    };
    let codes = Shard::enter(&shard)
        .subscriptions()
        .finish_subscribe(request, &each);
    Ok(codes.iter().map(|code| !code.is_failure()).collect())
}

async fn ask_access_server(
    shard: &ShardRef,
    key: SessionKey,
    filters: &[String],
    qos: QoS,
) -> Result<(), SubscribeRefusal> {
    let (server, questions, now) = {
        let mut shard = Shard::enter(shard);
        let now = shard.clock.now;
        let inspector = shard.inspector();
        let policy = inspector.policy(key);
        let Some(questioner) = policy.questioner() else {
            return Ok(());
        };
        let filters = filters.iter().map(|filter| (filter.as_str(), qos));
        (
            questioner.server.clone(),
            policy.open_questions(filters, now),
            now,
        )
    };
    server
        .ask(&questions, now)
        .await
        .map_err(|_| SubscribeRefusal::Unanswered)
}

/// Unsubscribes for a connected client. Returns whether the subscription existed.
pub async fn unsubscribe(
    shard: ShardRef,
    client_id: String,
    filter: String,
) -> Result<bool, SubscribeRefusal> {
    let key = Shard::enter(&shard).inspector().online(&client_id)?;
    let engine = shard.lock().engine.clone();
    let begun = Shard::enter(&shard)
        .subscriptions()
        .begin_unsubscribe(key, [filter.as_str()]);
    let (removal, op) = begun.ok_or(SubscribeRefusal::UnknownClient)?;
    match engine.proposer.propose(op).await {
        Ok(Outcome::Unsubscribed { existed }) => {
            Shard::enter(&shard)
                .subscriptions()
                .finish_removal(removal, &existed);
            Ok(existed.first().copied().unwrap_or(false))
        }
        _ => Err(SubscribeRefusal::NotReplicated),
    }
}
