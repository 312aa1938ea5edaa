//! Ends connections and discards sessions: one at a time, or all when the node stops or is declared down.

use super::Disconnector;
use crate::{
    node::events::RefusedClient,
    observe::{plugins::client_of, reasons},
    scheduler,
    session::{
        connection::{Connection, Written},
        entries::SessionKey,
    },
    shard::{deliver::Discard, proposals},
};
use raftmq_mqtt::codec::{Diagnostics, Disconnect, ReasonCode, Version};
use raftmq_net::transport::Transport;
use raftmq_proto::v1;
use raftmq_store::table::{Outcome, Refusal};
use raftmq_telemetry::counters::Metric;
use std::{sync::Arc, time::Duration};
use tokio::time::timeout;

/// Why a connection ends.
pub(crate) enum End {
    /// The socket failed or was closed without DISCONNECT.
    Lost { why: String },
    /// The client sent DISCONNECT.
    Disconnect {
        discard_will: bool,
        expiry_seconds: Option<u32>,
    },
    /// The broker closes the connection with a reason.
    Broker { reason: ReasonCode, why: String },
    /// The node is draining, and the client should connect to another node.
    Redirected { server_reference: Option<String> },
}

/// How long the client has to read the last bytes of a closing connection.
const LINGER: Duration = Duration::from_secs(1);
/// Bytes that a client may still send meanwhile.
const LINGER_BYTES_MAX: usize = 64 * 1024;
/// Pause before a release is proposed again.
const RELEASE_RETRY: Duration = Duration::from_millis(100);

/// Whether the cause lies with the server, so the client should reconnect: here later, or to another node.
fn should_reconnect(reason: ReasonCode) -> bool {
    matches!(
        reason,
        ReasonCode::ServerShuttingDown | ReasonCode::UseAnotherServer | ReasonCode::ServerBusy
    )
}

/// Shuts down the write side, and waits briefly for the client to close. Closing a socket with unread bytes would reset
/// the connection, and the client would lose data that it has not read yet. Returns whether the client has closed.
pub(crate) async fn linger(stream: &Transport) -> bool {
    let mut discarded = [0; 1024];
    let mut total = 0;
    timeout(LINGER, async {
        if stream.close_writing().await.is_err() {
            return false;
        }
        while total < LINGER_BYTES_MAX && stream.discardable().await.is_ok() {
            match stream.try_discard(&mut discarded) {
                Ok(0) => return true,
                Ok(n) => total += n,
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                Err(_) => return false,
            }
        }
        false
    })
    .await
    .unwrap_or(false)
}

/// At a planned end, a client that reads slowly still gets its answers.
async fn write_rest(mut connection: Box<Connection>, applied: u64) {
    let stream = connection.stream.clone();
    while stream.writable().await.is_ok()
        && matches!(connection.write(applied), Ok(Written::Blocked))
    {}
}

impl Disconnector<'_> {
    /// Ends a connection without sending anything more, usually because its socket failed or closed.
    pub(crate) fn lost(&mut self, key: SessionKey, why: &str) {
        self.end_connection(
            key,
            End::Lost {
                why: why.to_owned(),
            },
        );
    }

    /// Ends a connection whose client has stopped sending. It may still read, so it gets the answers that are ready.
    pub(crate) fn closed_by_client(&mut self, key: SessionKey) {
        let entry = self.deliverer.sessions.get_mut(key);
        if let Some(connection) = entry.and_then(|entry| entry.connection.as_deref_mut()) {
            let _ = connection.write(self.deliverer.records.applied());
            connection.stream.answer_close();
        }
        self.lost(key, "closed by the client");
    }

    /// Ends a connection whose client sent DISCONNECT.
    pub(crate) fn goodbye(
        &mut self,
        key: SessionKey,
        discard_will: bool,
        expiry_seconds: Option<u32>,
    ) {
        self.end_connection(
            key,
            End::Disconnect {
                discard_will,
                expiry_seconds,
            },
        );
    }

    /// Ends the connection and releases the session in the table.
    /// [MQTT-3.1.2-23], [MQTT-4.1.0-1]
    pub(crate) fn end_connection(&mut self, key: SessionKey, end: End) {
        self.deliverer.end_stored(key, |_| true);
        let Some(connection) = self.deliverer.sessions.disconnect(key) else {
            return;
        };
        self.counters.add(Metric::ClientDisconnected, 1);
        let broken = self.is_counted(&end);
        if matches!(
            end,
            End::Lost { .. }
                | End::Disconnect {
                    discard_will: false,
                    ..
                }
        ) {
            self.deliverer.count_strikes(key, &connection);
        }
        let (discard_will, asked_seconds, reason) = match end {
            End::Lost { why } => {
                self.deliverer
                    .reporter()
                    .report_disconnected(key, &connection, &why, None);
                (false, None, why)
            }
            End::Disconnect {
                discard_will,
                expiry_seconds,
            } => {
                let why = "disconnected by the client".to_owned();
                self.deliverer
                    .reporter()
                    .report_disconnected(key, &connection, &why, None);
                if !self.is_silent(key, &connection) {
                    self.finish(*connection, None);
                }
                (discard_will, expiry_seconds, why)
            }
            End::Broker { reason, why } => {
                self.log_closed(key, &connection, reason, &why);
                self.deliverer
                    .reporter()
                    .report_disconnected(key, &connection, &why, Some(reason));
                self.disconnect_with_reason(*connection, reason, &why, None);
                (false, None, why)
            }
            End::Redirected { server_reference } => {
                let reason = ReasonCode::UseAnotherServer;
                let why = reasons::of_end(reason);
                self.log_closed(key, &connection, reason, why);
                self.deliverer
                    .reporter()
                    .report_disconnected(key, &connection, why, Some(reason));
                let server_reference = server_reference.as_deref();
                self.say(
                    *connection,
                    &Disconnect {
                        server_reference,
                        ..Disconnect::new(reason)
                    },
                    None,
                );
                (false, None, why.to_owned())
            }
        };
        self.deliverer.record_connection_end(key);
        let expiry = asked_seconds.map(|seconds| {
            let table = self.engine.store.table().read();
            self.engine.common_settings(&table).limited_expiry(seconds)
        });
        let expiry_seconds = expiry.map(|expiry| expiry.seconds);
        let Some(entry) = self.deliverer.sessions.get_mut(key) else {
            return;
        };
        entry.expiry_seconds = expiry_seconds.unwrap_or(entry.expiry_seconds);
        let client_id = entry.client_id.clone();
        let release = v1::ReleaseSession {
            client_id: entry.client_id.to_string(),
            epoch: entry.ownership.epoch(),
            discard_will: discard_will || entry.last_login.is_some_and(|it| it.is_will_denied),
            expiry_seconds,
            reason,
            now_ms: self.clock.steady_ms(),
            broken,
            asked_expiry_seconds: expiry.map_or(0, |expiry| expiry.asked_seconds),
        };
        let (ends, is_claimed) = (entry.expiry_seconds == 0, entry.ownership.is_claiming());
        if ends && !is_claimed {
            self.deliverer.leave_groups(key);
            self.discard(key);
        }
        self.release(&client_id, release);
    }

    /// Whether a client that has sent DISCONNECT has nothing left to read or to answer. Its socket then needs no
    /// [`linger`], and closes when the connection's task returns. A layer still has its closing messages.
    fn is_silent(&self, key: SessionKey, connection: &Connection) -> bool {
        let entry = self.deliverer.sessions.get(key);
        matches!(*connection.stream, Transport::Tcp(_))
            && connection.out.is_empty()
            && entry.is_some_and(|entry| entry.session.outbound.inflight_len() == 0)
    }

    fn log_closed(&self, key: SessionKey, connection: &Connection, code: ReasonCode, why: &str) {
        let refused_client = RefusedClient {
            client_id: self
                .deliverer
                .sessions
                .get(key)
                .map_or("", |entry| &*entry.client_id),
            username: connection.identity.user_name.as_deref(),
            address: connection.identity.peer,
            reason: why,
            code: Some(code),
        };
        self.engine
            .events
            .client_log
            .closed(refused_client, self.clock.now);
    }

    /// Proposes the release, and retries until it is decided. Gives up when the node's life ends, because the cluster
    /// then releases all sessions of the node.
    ///
    /// The release follows the commands of this turn, because the table refuses a retained message behind it.
    pub(crate) fn release(&mut self, client_id: &Arc<str>, release: v1::ReleaseSession) {
        let engine = self.engine.clone();
        let life = engine.life();
        let under_way = self.releases.begin(client_id);
        let (me, client_id, epoch) = (self.me.clone(), client_id.clone(), release.epoch);
        self.me.spawn(|shard| async move {
            let _under_way = under_way;
            let op = v1::Op {
                kind: Some(v1::op::Kind::ReleaseSession(release)),
            };
            let mut is_released = false;
            while engine.life() == life && !*engine.stopping.borrow() {
                match proposals::ask(&shard, op.clone()).await {
                    Ok(Outcome::Refused(Refusal::NodeNotUp)) | Err(_) => {
                        tokio::time::sleep(RELEASE_RETRY).await;
                    }
                    Ok(outcome) => {
                        is_released = outcome == Outcome::Released;
                        break;
                    }
                }
            }
            me.enter(|shard| {
                shard.publishing().member_removed(&client_id, epoch);
                if is_released {
                    shard.disconnector().forget_offline(&client_id, epoch);
                }
            });
        });
    }

    /// Sends the remaining output, then DISCONNECT to an MQTT 5 client, and closes the connection.
    /// [MQTT-3.14.4-1], [MQTT-3.14.4-2], [MQTT-4.13.2-1]
    fn disconnect_with_reason(
        &self,
        connection: Connection,
        reason: ReasonCode,
        why: &str,
        taken_over: Option<Arc<str>>,
    ) {
        let goodbye = Disconnect {
            diagnostics: Diagnostics {
                reason_string: connection.reason_string(why),
                ..Diagnostics::default()
            },
            ..Disconnect::new(reason)
        };
        self.say(connection, &goodbye, taken_over);
    }

    fn say(
        &self,
        mut connection: Connection,
        goodbye: &Disconnect<'_>,
        taken_over: Option<Arc<str>>,
    ) {
        connection.drop_held(self.deliverer.records.applied());
        let is_sent =
            self.engine.settings.disconnect_at_stop || !should_reconnect(goodbye.reason_code);
        if connection.version == Version::V5 && is_sent {
            let max_packet_size = connection.recipient.max_packet_size;
            let _ = goodbye.encode(Version::V5, max_packet_size, &mut connection.out);
        }
        self.finish(connection, taken_over);
    }

    /// Sends the remaining output and closes the connection. After a takeover, `taken_over` is the client identifier.
    fn finish(&self, mut connection: Connection, taken_over: Option<Arc<str>>) {
        let applied = self.deliverer.records.applied();
        let is_blocked = matches!(connection.write(applied), Ok(Written::Blocked));
        // The connection's task exits when it finds that the session entry no longer has this connection.
        connection.wake();
        let stream: Arc<Transport> = connection.stream.clone();
        // A stopping node waits for its tickets.
        let unsent = (is_blocked && connection.is_closing())
            .then(|| (Box::new(connection), self.engine.entrance.admission.enter()));
        let me = self.me.clone();
        scheduler::spawn(async move {
            if let Some((connection, _ticket)) = unsent {
                let _ = timeout(LINGER, write_rest(connection, applied)).await;
            }
            if linger(&stream).await
                && let Some(client_id) = taken_over
            {
                me.enter(|shard| shard.reporter().record_noticed_takeover(&client_id));
            }
        });
    }

    /// Removes the session's entry, and drops the messages in this shard's memory.
    pub(crate) fn discard(&mut self, key: SessionKey) {
        // A node that thaws may first find that its clients have given up.
        let why = if self.engine.lease.is_held() {
            Discard::Chosen
        } else {
            Discard::NodeFailed
        };
        self.discard_for(key, why);
    }

    pub(crate) fn discard_for(&mut self, key: SessionKey, why: Discard) {
        if let Some(entry) = self.deliverer.sessions.remove(key) {
            self.deliverer
                .count_discarded(client_of(&entry), &entry.session, why);
        }
    }

    /// Ends a connection without proposing a release, because another command updates its session in the table.
    pub(crate) fn drop_connection(&mut self, key: SessionKey, reason: ReasonCode) {
        self.deliverer.end_stored(key, |_| true);
        let Some(connection) = self.deliverer.sessions.disconnect(key) else {
            return;
        };
        self.counters.add(Metric::ClientDisconnected, 1);
        self.deliverer.reporter().report_disconnected(
            key,
            &connection,
            reasons::of_end(reason),
            Some(reason),
        );
        let entry = self.deliverer.sessions.get(key);
        let taken_over = entry
            .filter(|_| reason == ReasonCode::SessionTakenOver)
            .map(|entry| entry.client_id.clone());
        self.disconnect_with_reason(*connection, reason, reasons::of_end(reason), taken_over);
        self.deliverer.record_connection_end(key);
    }

    /// Closes the connection from the broker's side, with a reason.
    pub(crate) fn close(&mut self, key: SessionKey, reason: ReasonCode, why: &str) {
        self.end_connection(
            key,
            End::Broker {
                reason,
                why: why.to_owned(),
            },
        );
    }
}
