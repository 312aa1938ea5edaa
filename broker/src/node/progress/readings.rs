//! The progress of each kind of consumer. It comes from the queues and the streams wherever they have it.

use super::watch::{Oldest, Reading};
use crate::node::{local::LocalNode, streams::connected_groups, unread};
use futures::future::join_all;
use raftmq_connector_runner::State;
use raftmq_engine::{Consumer, Engine};
use raftmq_mqtt::publication::Publication;
use raftmq_net::connect_request::is_reserved;
use raftmq_plugin_api::{Progress, ProgressOf};
use raftmq_proto::v1::OldestMessage;
use raftmq_store::streams::{ReaderKey, connector_of};
use raftmq_telemetry::clock::{on_calendar, steady_ms};
use std::{collections::HashMap, time::Duration};

/// The most consumers of one shard.
const OF_SHARD_MAX: usize = 4096;
/// Sessions read per lock, so that neither log waits for long.
const PIECE_SESSIONS: usize = 256;

const UNACKNOWLEDGED: &str = "the client does not acknowledge its messages";
const BRIDGE_BOUNDS: &str =
    "; its rate is at most limits.max_rate, and v5.receive_maximum messages for each round trip";
const DENIED: &str = "access rules deny the client all its topics, or the nodes differ on this one";
const UNREAD: &str = "the client does not read from its connection";

/// `interval` is the time since the last round.
pub(super) async fn all(node: &LocalNode, interval: Duration) -> Vec<Reading> {
    let engine = &*node.engine;
    let mut readings = of_shards(engine).await;
    for piece in node.sampler.waiting_sessions().chunks(PIECE_SESSIONS) {
        let of_clients = piece.iter().filter(|client_id| !is_reserved(client_id));
        readings.extend(of_clients.filter_map(|it| of_queue(engine, it, interval)));
        let of_bridges = piece.iter().filter(|client_id| is_reserved(client_id));
        readings.extend(of_bridges.filter_map(|client_id| of_unused_session(engine, client_id)));
        tokio::task::yield_now().await;
    }
    readings.extend(of_groups(engine));
    readings.extend(of_connectors(node));
    readings.extend(of_plugins(engine, node.plugins.progress().await));
    readings.retain(|reading| reading.waiting > 0);
    readings
}

async fn of_shards(engine: &Engine) -> Vec<Reading> {
    let mailboxes = engine.mailboxes.iter();
    let asked = mailboxes.map(|it| it.ask(|shard| shard.inspector().consumers(OF_SHARD_MAX)));
    let consumers = join_all(asked).await.into_iter().flatten().flatten();
    let reading = |it: Consumer| {
        let (kind, source, oldest) = match it.stream {
            Some((stream, filter)) => ("stream_reader", filter, Oldest::Stored(stream, it.front)),
            None => (
                "session",
                String::new(),
                it.oldest.map_or(Oldest::Unknown, Oldest::Known),
            ),
        };
        Reading {
            name: (kind, it.client_id.to_string(), source),
            front: it.front,
            done: it.done,
            waiting: it.waiting,
            is_present: true,
            is_own: true,
            oldest,
            cause: if it.is_denied {
                DENIED
            } else if it.is_blocked {
                UNREAD
            } else {
                UNACKNOWLEDGED
            }
            .to_owned(),
            ..Reading::default()
        }
    };
    consumers
        .filter(|it| !is_reserved(&it.client_id))
        .map(reading)
        .collect()
}

fn of_queue(engine: &Engine, client_id: &str, interval: Duration) -> Option<Reading> {
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    let session = table.session(client_id)?;
    let queue = queues.queue(session.id)?;
    let first = queue.after(0).next()?;
    let message = queues.message(first);
    let (publication, _) = Publication::parse(&message.frame).ok()?;
    let is_recent =
        |at_ms: u64| u128::from(steady_ms().saturating_sub(at_ms)) <= interval.as_millis();
    Some(Reading {
        name: ("session", client_id.to_owned(), String::new()),
        front: first.number,
        done: first.number,
        waiting: queues.counts_of(queue).deliveries(),
        is_present: session.connected || is_recent(session.disconnected_at_ms),
        is_own: u64::from(session.node) == engine.node_id,
        oldest: Oldest::Known(OldestMessage {
            topic: publication.topic.to_owned(),
            sequence: 0,
            at_ms: on_calendar(message.at_ms),
        }),
        cause: match session.connected && !is_recent(session.attributes().connected_at_ms) {
            true => UNACKNOWLEDGED,
            false => "its connections end before it acknowledges",
        }
        .to_owned(),
        ..Reading::default()
    })
}

/// The session of a bridge that was changed, removed or disabled. A running bridge is always connected to its own node.
fn of_unused_session(engine: &Engine, client_id: &str) -> Option<Reading> {
    let reading = of_queue(engine, client_id, Duration::ZERO)?;
    (!reading.is_present).then(|| Reading {
        name: ("bridge_session", client_id.to_owned(), String::new()),
        is_present: true,
        cause: "no node runs a bridge with this session, which keeps collecting messages"
            .to_owned(),
        ..reading
    })
}

fn of_groups(engine: &Engine) -> Vec<Reading> {
    let (has_joined, mut readings) = (engine.streaming.joined_groups.take(), Vec::new());
    let ids = Vec::from_iter(engine.store.queues().read().streams().map(|(id, _)| id));
    for id in ids {
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        let found = queues.stream(id).zip(table.stream_by_id(id));
        let Some((stream, definition)) = found.filter(|(_, it)| connector_of(&it.name).is_none())
        else {
            continue;
        };
        let is_connected = std::cell::LazyCell::new(|| connected_groups(&table, id));
        for (key, group) in stream.groups().filter(|(key, _)| !key.is_of_connector()) {
            let position = group.position();
            let ReaderKey::Group { name, filter } = key else {
                continue;
            };
            if position >= stream.next() {
                continue;
            }
            let is_coming_back = has_joined(id, key);
            let source = [&*definition.name, filter].join("/");
            readings.push(Reading {
                name: (
                    "stream_group",
                    name.to_owned(),
                    source.trim_end_matches('/').to_owned(),
                ),
                front: position,
                done: position,
                waiting: stream.next() - position.max(stream.first()),
                is_present: is_coming_back || (*is_connected)(name, filter),
                is_own: true,
                oldest: Oldest::Stored(id, position),
                cause: match group.bookings().next().filter(|it| it.first == position) {
                    Some(_) if !is_coming_back => {
                        "a member has the job, and does not acknowledge it"
                    }
                    _ => "the connections of its members end before they acknowledge the job",
                }
                .to_owned(),
                ..Reading::default()
            });
        }
    }
    readings
}

/// A connector's errors can have secrets. They are in its own log lines and findings.
fn of_connectors(node: &LocalNode) -> Vec<Reading> {
    let statuses = node.connectors.statuses();
    let all = node.connectors.cluster.all().into_iter();
    let reading = |known: raftmq_connector_runner::Known| {
        let (connector, progress) = (known.connector, known.progress);
        let status = statuses
            .iter()
            .find(|it| it.id == connector.id && it.state.is_some());
        let (done, waiting) = match connector.stream {
            Some(_) => (
                progress.next + progress.next_dead_letter,
                known.lag + known.dead_letters_to_resend,
            ),
            None => (
                progress.sent + progress.dead_letters,
                status.and_then(|it| it.waiting).unwrap_or(0),
            ),
        };
        let cause = match status.and_then(|it| it.state) {
            Some(State::Starting | State::Running) => "its target confirms nothing",
            Some(_) if connector.stream.is_none() => "it cannot read or store its messages",
            Some(_) => "it fails to use its target",
            None if connector.node.is_none() => "no node runs it",
            None => "",
        };
        Reading {
            name: ("connector", connector.definition.name, String::new()),
            front: done,
            done,
            waiting,
            is_present: !connector.is_paused,
            is_own: connector.node.is_none_or(|it| it == node.engine.node_id),
            oldest: connector
                .stream
                .map_or(Oldest::Unknown, |it| Oldest::Stored(it, progress.next)),
            cause: cause.to_owned(),
            ..Reading::default()
        }
    };
    all.map(reading).collect()
}

fn of_plugins(engine: &Engine, all: Vec<Progress>) -> Vec<Reading> {
    let mut namesakes = HashMap::new();
    let reading = |progress: Progress| {
        let in_plugin = Reading {
            front: progress.done,
            done: progress.done,
            waiting: progress.waiting,
            ..Reading::default()
        };
        let reading = match progress.of {
            // The path of a URL can be a secret, so the further hooks of a host get numbers.
            ProgressOf::WebHook(url) => {
                let mut name = raftmq_api::without_url_paths(&url);
                let number = namesakes.entry(name.clone()).or_insert(0);
                *number += 1;
                if *number > 1 {
                    name += &format!(" ({number})");
                }
                Reading {
                    name: ("web_hook", name, String::new()),
                    cause: raftmq_api::without_url_paths(&progress.cause),
                    ..in_plugin
                }
            }
            // Outgoing messages wait in the bridge's stream or in the queue of its session, and incoming ones in the bridge.
            ProgressOf::Bridge {
                name,
                filter,
                client_id,
                stream,
            } => {
                let waiting = stream.and_then(|stream| in_stream(engine, &stream, &client_id));
                let waiting = waiting.or_else(|| of_queue(engine, &client_id, Duration::ZERO));
                Reading {
                    name: ("bridge", name, filter),
                    cause: progress.cause,
                    bounds: BRIDGE_BOUNDS,
                    ..waiting.unwrap_or(in_plugin)
                }
            }
        };
        Reading {
            is_present: true,
            is_own: progress.is_own,
            ..reading
        }
    };
    all.into_iter().map(reading).collect()
}

/// `None` also if nothing waits, because a two-way bridge can still have incoming messages.
fn in_stream(engine: &Engine, name: &str, client_id: &str) -> Option<Reading> {
    let unread = unread::of(engine, name, client_id)?;
    let front = unread.position.saturating_sub(unread.queued);
    let waiting = unread.queued + unread.known.lag;
    (waiting > 0).then(|| Reading {
        front,
        done: front,
        waiting,
        oldest: Oldest::Stored(unread.stream, front),
        full_in_seconds: unread.known.full_in_seconds,
        ..Reading::default()
    })
}
