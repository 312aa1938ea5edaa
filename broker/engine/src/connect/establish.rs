//! From a complete CONNECT to an established connection: the claim of the client identifier.
//!
//! The replicated table decides which node owns the identifier (guarantee G1). The shard sends CONNACK after every
//! serving node has applied the claim. A persistent session also claims its queue (`queue_claim`). Messages
//! for the client can arrive between the claim and CONNACK. QoS 1 and 2 messages for a persistent session wait in its
//! replicated queue. Others are offered to the session entry, which is created before the claim is proposed.
//!
//! Start reading at `admit`. Its `win_session` has the steps in order: wait until the node serves, authenticate, let the
//! client's old connection finish, propose the claim, and claim the queue.

use super::{
    ask_server,
    auth_exchange::ConnectStream,
    authorize::{self, Authorized, Refusal},
    bans, claim,
    handshake::{Connecting, HandedOver},
    lost_wills, old_connection, other_user, queue_claim,
    refusal::{has_refusal_code, send_refusal},
    wait_until_serving::ServingWait,
};
use crate::{
    node::{
        engine::Engine, events::RefusedClient, ids::shard_of, metrics::counters::ShardCounters,
    },
    scheduler,
    session::{cursor::PendingClaim, ownership::ClaimInFlight},
    shard::{Shard, ShardRef, connection::read_loop, proposals},
};
use raftmq_mqtt::codec::{
    ConnAck, ConnAckProperties, Diagnostics, Disconnect, ReasonCode, Version,
};
use raftmq_net::{connect_request::ConnectRequest, listener::Listener, transport::Transport};
use raftmq_store::{
    ProposeError,
    queues::Claim,
    table::{self, Outcome, Previous},
};
use raftmq_telemetry::counters::{Metric, Stat};
use std::{net::SocketAddr, sync::Arc};

/// Takes over a connection that another shard accepted.
pub(crate) fn adopt(shard: &ShardRef, handed_over: HandedOver) {
    let peer = handed_over.peer;
    match handed_over.moved(raftmq_net::transport::Detached::attach) {
        Ok(connecting) => scheduler::spawn(admit(shard.clone(), connecting)),
        Err(error) => tracing::debug!(%peer, %error, "connection lost between shards"),
    }
}

/// A claim that has been won.
pub(crate) struct WonClaim {
    /// The session's lifetime behind this connection.
    pub expiry_seconds: u32,
    pub epoch: u64,
    pub session_present: bool,
    /// The claim of a persistent session's queue.
    pub queue: Option<Claim>,
    /// Set if CONNACK does not wait for that claim.
    pub pending_queue: Option<PendingClaim>,
    /// The index at which the queues have all messages that were acknowledged before the CONNECT, if it is known.
    pub queues_index: Option<u64>,
    /// The previous claim of the client identifier, if the table still had its session.
    pub previous: Option<Previous>,
}

/// Runs the claim and establishes the connection, or refuses it.
pub(crate) async fn admit(shard: ShardRef, connecting: Connecting<Transport>) {
    let Connecting {
        transport: stream,
        listener,
        mut request,
        mut rest,
        peer,
        accepted_at_ms,
        received_at,
        tickets,
        handshaking,
        reserved: _reserved,
    } = connecting;
    let engine = shard.lock().engine.clone();
    debug_assert_eq!(
        shard_of(&request.client_id, engine.mailboxes.len()),
        shard.lock().id
    );
    Shard::enter(&shard)
        .reporter()
        .notify_connect(&request, peer);
    let won = {
        let _active = engine.gauges.counted(Stat::HandshakingsActive);
        let connect_stream = ConnectStream {
            stream: &stream,
            listener: &listener,
            rest: &mut rest,
        };
        win_session(&shard, connect_stream, &mut request, peer, accepted_at_ms).await
    };
    let (in_flight, won, authorized) = match won {
        Ok(won) => won,
        Err(refusal) => {
            if !refusal.is_hung_up() && !listener.is_internal {
                let reason = refusal.for_operator();
                let refused_client = RefusedClient {
                    client_id: &request.client_id,
                    username: request.user_name.as_deref(),
                    address: peer,
                    reason: &reason,
                    code: Some(refusal.reason),
                };
                engine.events.refused(engine.node_id, refused_client);
                let password = request
                    .password
                    .as_ref()
                    .map_or(&[][..], |password| &password.0);
                let refused = engine.refused_login(refused_client, password);
                Shard::enter(&shard).reports.history.add_refusal(refused);
            }
            // Close the connection, and ignore all data after CONNECT [MQTT-3.1.4-6], [MQTT-3.2.2-7], [MQTT-3.14.0-1].
            if !refusal.is_silent {
                refuse(&shard, &stream, &request, peer, &refusal).await;
            }
            drop(handshaking);
            crate::shard::disconnect::end::linger(&stream).await;
            return;
        }
    };
    let stream = Arc::new(stream);
    let is_internal = listener.is_internal;
    let key = in_flight.key();
    if authorized.identity.prefixed_mount_point().is_some() {
        shard.lock().listeners_differ = true;
    }
    let established = Shard::enter(&shard).installer().install(
        in_flight,
        &request,
        &won,
        (stream.clone(), listener),
        rest,
        authorized,
    );
    drop(handshaking);
    match established {
        Some(id) => {
            if !is_internal {
                let mut shard = shard.lock();
                let took = received_at.elapsed();
                shard.counters.connect_times.lock().record(took);
                // The plugins may have changed during the claim.
                shard.subscriptions().end_revoked_login(key);
                shard.subscriptions().review(key);
                shard.subscriptions().auto_subscribe(key);
            }
            lost_wills::delay_publishes(&shard, key, id);
            scheduler::spawn_bounded(read_loop::drive(shard, key, id, stream, tickets));
        }
        None => {
            let counters = shard.lock().counters.clone();
            shard
                .lock()
                .reporter()
                .notify_connack(&request, peer, ReasonCode::Success);
            send_taken_over(&stream, &request, &won, &counters).await;
        }
    }
}

/// Answers a CONNECT that is not accepted.
async fn refuse(
    shard: &ShardRef,
    stream: &Transport,
    request: &ConnectRequest,
    peer: SocketAddr,
    refusal: &Refusal,
) {
    let engine = shard.lock().engine.clone();
    if has_refusal_code(request.version, refusal.reason) {
        let mut shard = shard.lock();
        shard
            .reporter()
            .notify_connack(request, peer, refusal.reason);
    }
    let why = request.wants_reason_strings.then_some(&*refusal.why);
    let connack = ConnAck {
        reason_code: refusal.reason,
        properties: ConnAckProperties {
            server_reference: refusal.server_reference.as_deref(),
            ..ConnAckProperties::default()
        },
        diagnostics: Diagnostics {
            reason_string: why,
            ..Diagnostics::default()
        },
        ..ConnAck::default()
    };
    let max_packet_size = request.maximum_packet_size;
    send_refusal(
        stream,
        request.version,
        max_packet_size,
        &connack,
        &engine.counters,
    )
    .await;
}

/// The refusal for a claim whose proposal failed.
fn not_claimed(error: &ProposeError) -> Refusal {
    match error {
        // A retry is useless: every node would refuse a claim of this size.
        ProposeError::TooLarge { .. } => Refusal::new(
            ReasonCode::QuotaExceeded,
            "client identifier, user name and will are too long together",
        ),
        ProposeError::TableFull => Refusal::new(ReasonCode::QuotaExceeded, error.to_string()),
        other => Refusal::try_again(other.to_string()),
    }
}

/// Counts a retained will as a message that was not retained, when its claim is too large to replicate.
fn count_large_will(engine: &Engine, request: &ConnectRequest) {
    let message = request.will.as_ref().and_then(|will| will.message.as_ref());
    if let Some(message) = message.filter(|message| message.retain) {
        let why = "its CONNECT is larger than the cluster can keep";
        let bytes = message.payload.len();
        engine.not_retained.note(&message.topic, bytes, &why);
    }
}

/// Takes all steps between CONNECT and CONNACK that may wait or refuse.
async fn win_session(
    shard: &ShardRef,
    connect_stream: ConnectStream<'_>,
    request: &mut ConnectRequest,
    peer: SocketAddr,
    accepted_at_ms: u64,
) -> Result<(ClaimInFlight, WonClaim, Authorized), Refusal> {
    let engine = shard.lock().engine.clone();
    let ConnectStream {
        stream,
        listener,
        rest,
    } = connect_stream;
    let arrival = shard.lock().arrivals.number();
    // Enhanced authentication waits for the client, and a slow client must not hold back the handshakes of others.
    let gate = engine.entrance.gates.of(listener.transport);
    let login = gate
        .filter(|_| request.authentication_method.is_none())
        .map(|gate| gate.login());
    let hold = ServingWait::new(&engine);
    hold.until_serving(&engine, request.version, stream, rest)
        .await?;
    let connect_stream = ConnectStream {
        stream,
        listener,
        rest,
    };
    let mut authorized = authorize::authorize(shard, request, peer, connect_stream).await?;
    drop(login);
    let connect_stream = ConnectStream {
        stream,
        listener,
        rest,
    };
    let asking = ask_server::about_session(shard, request, &authorized.identity);
    ask_server::unless_abandoned(connect_stream, asking).await?;
    hold.until_serving(&engine, request.version, stream, rest)
        .await?;
    let identity = &authorized.identity;
    let user_guard =
        other_user::guard_for_claim(shard, &request.client_id, identity, listener).await?;
    if !old_connection::finish_old_connection(shard, &request.client_id, arrival).await {
        return Err(Refusal::new(
            ReasonCode::ServerUnavailable,
            "the client opened another connection meanwhile",
        ));
    }
    hold.until_serving(&engine, request.version, stream, rest)
        .await?;
    check_disk_space(&engine, request, listener)?;
    let expiry = engine
        .common_settings(&engine.store.table().read())
        .session_expiry(request);
    queue_claim::require_queue(&engine, request, expiry.seconds).await?;
    if old_connection::is_superseded(&engine, &request.client_id, accepted_at_ms, (stream, rest)) {
        return Err(Refusal::hung_up());
    }
    // No await may lie between this check and the claim: a drained node without claims goes on standby.
    if engine.draining.order().is_some() {
        return Err(Refusal::try_again("this node is draining"));
    }
    let mut op = claim::claim_op(request, listener, engine.node_id, expiry, stream, peer);
    claim::set_rights(&mut op, identity, user_guard);
    let limits = engine.settings.outbound_limits_of(&request.client_id);
    let in_flight = shard
        .lock()
        .sessions
        .begin_claim(&request.client_id, arrival, limits);
    let key = in_flight.key();
    let life = engine.life();
    let (outcome, queues_index) = tokio::join!(
        biased;
        proposals::ask(shard, op),
        Box::pin(queue_claim::index_for_rest(&engine, request))
    );
    let mut won = match outcome {
        Ok(Outcome::Claimed {
            epoch,
            session_present,
            session,
            is_persistent,
            previous,
        }) => WonClaim {
            epoch: epoch.into(),
            session_present,
            expiry_seconds: expiry.seconds,
            previous,
            pending_queue: None,
            queues_index,
            queue: is_persistent.then_some(Claim {
                session,
                epoch: epoch.into(),
            }),
        },
        Ok(other) => {
            shard.lock().claimant().abandon_claim(in_flight);
            if other == Outcome::Refused(table::Refusal::OtherUser) {
                // The session has changed since `guard_for_claim` checked it, so check again. A client that passes
                // is still refused now, and gets the session with its next CONNECT.
                Box::pin(other_user::guard_for_claim(
                    shard,
                    &request.client_id,
                    identity,
                    listener,
                ))
                .await?;
            }
            return Err(bans::refused_claim(&other));
        }
        Err(error) => {
            shard.lock().claimant().abandon_claim(in_flight);
            if claim::may_be_applied(&error) {
                claim::release_unanswered(shard, &request.client_id);
            }
            if matches!(error, ProposeError::TooLarge { .. }) {
                count_large_will(&engine, request);
            }
            return Err(not_claimed(&error));
        }
    };
    lost_wills::delay_connack(shard).await;
    let claimed = queue_claim::claim_queue(shard, key, request, &won, listener).await;
    let claimed = claimed.map(|pending| won.pending_queue = pending);
    // The old connection or the API may have added a subscription before the claim.
    let claimed = claimed.and(ask_server::about_session(shard, request, identity).await);
    // A node that is declared down loses its claims, and returns with a new life. Nothing would close a connection of the
    // old life later, so no await may follow this check.
    let claimed = claimed.and_then(|()| match engine.life() == life {
        true => Ok(()),
        false => Err(Refusal::try_again(
            "the node was declared down during the CONNECT",
        )),
    });
    if let Err(refusal) = claimed {
        shard.lock().claimant().lost_before_established(key, &won);
        shard.lock().claimant().abandon_claim(in_flight);
        claim::release_unanswered(shard, &request.client_id);
        return Err(refusal);
    }
    if !authorized.follow_accounts(&engine, &request.client_id, listener) {
        let mut shard = Shard::enter(shard);
        shard
            .claimant()
            .own_offline(in_flight, &won, &listener.settings);
        return Err(shard
            .claimant()
            .release_withdrawn(&request.client_id, won.epoch));
    }
    if let Some(refusal) = bans::withdrawn(shard, request, peer, won.epoch) {
        let settings = &listener.settings;
        Shard::enter(shard)
            .claimant()
            .own_offline(in_flight, &won, settings);
        return Err(refusal);
    }
    Ok((in_flight, won, authorized))
}

/// Answers a CONNECT that was taken over before its CONNACK. The table had accepted it and publishes its will, so the
/// client gets a successful CONNACK before it is disconnected. [MQTT-3.2.2-3], 3.1.1 [MQTT-3.1.4-4]
async fn send_taken_over(
    stream: &Transport,
    request: &ConnectRequest,
    won: &WonClaim,
    counters: &ShardCounters,
) {
    let mut out = Vec::new();
    let connack = ConnAck {
        session_present: won.session_present,
        ..ConnAck::default()
    };
    let _ = connack.encode(request.version, request.maximum_packet_size, &mut out);
    if request.version == Version::V5 {
        let goodbye = Disconnect::new(ReasonCode::SessionTakenOver);
        let _ = goodbye.encode(request.version, request.maximum_packet_size, &mut out);
    }
    let _ = stream.try_write(&out);
    counters.add(Metric::ClientConnack, 1);
    crate::shard::disconnect::end::linger(stream).await;
}

/// Refuses a CONNECT while the disk is nearly full, unless the client has a session to resume or replace.
pub(crate) fn check_disk_space(
    engine: &Engine,
    request: &ConnectRequest,
    listener: &Listener,
) -> Result<(), Refusal> {
    if !engine.is_disk_full() || listener.is_internal {
        return Ok(());
    }
    let table = engine.store.table().read();
    match table.session(&request.client_id) {
        Some(_) => Ok(()),
        None => Err(Refusal::new(
            ReasonCode::QuotaExceeded,
            "the disk of this node is nearly full, so it accepts no new sessions",
        )),
    }
}
