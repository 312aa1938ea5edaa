//! The steps between CONNECT and CONNACK that concern the replicated queues.
//!
//! When this node has applied `Claimed`, its replica has every record of the session's earlier connections, and a
//! later record that names their claim is refused. So the client can come from any node, dead or alive.
//!
//! CONNACK waits for that record, unless the replica shows the session [at rest](is_at_rest). The client's own records
//! follow `Claimed` in the log, so only the reading of the queue and a PUBLISH with QoS 2 wait.

use super::{
    authorize::Refusal,
    establish::WonClaim,
    old_connection::{ARRIVAL_POLL, request_hear_out},
};
use crate::{
    durable::{forwarding::carry_places, quotas::quota_record},
    node::engine::Engine,
    session::{
        cursor::PendingClaim,
        entries::{SessionEntry, SessionKey},
        records::Wait,
    },
    shard::{Shard, ShardRef},
};
use raftmq_config::Durability;
use raftmq_mqtt::{codec::ReasonCode, session::QueuedQos0, stream_filter::StreamFilter};
use raftmq_net::{
    connect_request::ConnectRequest, engine_settings::EngineSettings, listener::Listener,
};
use raftmq_plugin_api::NoticeKind;
use raftmq_store::{
    Urgency,
    queues::{Claim, Owner, Record, Records, TABLE_LOG},
    table::Previous,
};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a CONNECT waits for the queues. An election takes less.
const QUEUE_CLAIM_TIMEOUT: Duration = Duration::from_secs(5);

/// How long CONNACK waits for the first messages from the disk. A device may listen only briefly before it sleeps again.
const LOAD_WAIT_MAX: Duration = Duration::from_millis(100);

const NO_ANSWER: &str = "the queues of persistent sessions do not answer";

/// How long a CONNECT waits for the leader to carry the will of the client's previous connection.
const WILL_TIMEOUT: Duration = Duration::from_secs(2);

impl SessionEntry {
    /// Ends a pending claim that is among the proposals up to `applied`. Returns whether there was one.
    pub(crate) fn end_queue_claim(&mut self, applied: u64, engine: &Engine) -> bool {
        let Some(cursor) = &mut self.cursor else {
            return false;
        };
        let ended = cursor
            .pending_claim
            .take_if(|claim| claim.is_applied(applied));
        if ended.is_some()
            && self.connection.is_some()
            && let Some(queue) = engine.store.queues().read().served(cursor.claim)
        {
            self.session.inbound.restore_qos2(queue.fingerprints());
        }
        ended.is_some()
    }

    /// Counts a patrol. Returns why the connection must end, if the queues have not applied its claim in time.
    pub(crate) fn age_queue_claim(&mut self) -> Option<&'static str> {
        let pending = self.cursor.as_mut()?.pending_claim.as_mut()?;
        pending.patrols = pending.patrols.saturating_add(1);
        (u64::from(pending.patrols) > QUEUE_CLAIM_TIMEOUT.as_secs()).then_some(NO_ANSWER)
    }
}

/// Refuses a CONNECT whose queue is behind on this node, or is not imported in time. Call it before the claim, which ends
/// another connection.
pub(super) async fn require_queue(
    engine: &Engine,
    request: &ConnectRequest,
    expiry_seconds: u32,
) -> Result<(), Refusal> {
    if expiry_seconds > 0 && engine.store.queues().is_behind() {
        return Err(Refusal::try_again(
            "this node's copy of the queues is behind",
        ));
    }
    let admitted =
        crate::durable::inherited::admit(engine, &request.client_id, request.clean_start).await;
    admitted.map_err(|why| Refusal::new(ReasonCode::ServerUnavailable, why))
}

/// Claims the queue, if the session has one. Returns the claim if it is still under way.
pub(super) async fn claim_queue(
    shard: &ShardRef,
    key: SessionKey,
    request: &ConnectRequest,
    won: &WonClaim,
    listener: &Listener,
) -> Result<Option<PendingClaim>, Refusal> {
    let (engine, client_id) = (shard.lock().engine.clone(), &*request.client_id);
    await_will(shard, &engine, client_id).await;
    // The old connection's last records come first. Without them, more messages would be resent than were sent. Plugins
    // hear of its end before they hear of this connection.
    if let Some(previous) = won
        .previous
        .filter(|previous| is_on_other_node(&engine, *previous))
    {
        let resumed = won.queue.filter(|_| won.session_present);
        let is_reported = previous.connected
            && shard
                .lock()
                .reporter()
                .wants(NoticeKind::ClientDisconnected);
        if is_reported || resumed.is_some_and(|claim| !is_end_recorded(&engine, claim, previous)) {
            Box::pin(request_hear_out(&engine, previous.node.into(), client_id)).await;
        }
    }
    let Some(claim) = won.queue else {
        return Ok(None);
    };
    crate::durable::limits::await_room(&engine).await;
    let limits = crate::durable::limits::limits_of_claim(&engine, listener, request);
    let quota = quota_records(&engine, client_id, claim);
    let is_early = quota.is_empty() && is_at_rest(&engine, client_id, won, &listener.settings);
    let claimed = Record::Claimed(Owner {
        claim,
        client_id,
        node: engine.node_id,
        limits,
    });
    let applied = {
        let mut shard = shard.lock();
        shard.claimant().replace_connection(key, won.epoch);
        if is_early {
            shard.records.push_as(&claimed, Urgency::Soon);
            shard.records.wait_as(Wait::Claimed(key), Urgency::Soon);
            shard.output.wake();
            return Ok(Some(PendingClaim::new(shard.records.position())));
        }
        shard.records.push(&claimed);
        if !quota.is_empty() {
            shard.records.append(&quota);
        }
        shard.records_applied()
    };
    match timeout(QUEUE_CLAIM_TIMEOUT, applied).await {
        Ok(Ok(())) => {
            if awaits_load(&engine, claim) {
                let _ = Box::pin(timeout(LOAD_WAIT_MAX, await_load(&engine, claim))).await;
            }
            Ok(None)
        }
        _ => Err(Refusal::try_again(NO_ANSWER)),
    }
}

/// Whether the queue has deliveries, but none in its head.
fn awaits_load(engine: &Engine, claim: Claim) -> bool {
    let queues = engine.store.queues().read();
    let queue = queues.served(claim);
    queue.is_some_and(|queue| queue.spill().is_some() && queue.after(0).len() == 0)
}

async fn await_load(engine: &Engine, claim: Claim) {
    let log = engine.store.queues();
    loop {
        let applied = log.applied_index();
        if !awaits_load(engine, claim) {
            return;
        }
        log.reached(applied + 1).await;
    }
}

/// Asks the leader how far this node's copy of the queues must be, if the session may turn out to be at rest. A copy
/// that is behind shows an empty queue although messages wait. Call it beside the claim in the table, which takes longer.
pub(super) async fn index_for_rest(engine: &Engine, request: &ConnectRequest) -> Option<u64> {
    let may_rest = !request.clean_start && {
        let queues = engine.store.queues().read();
        let table = engine.store.table().read();
        let session = table.session(&request.client_id);
        let queue = session.and_then(|session| queues.queue(session.id));
        queue.is_some_and(|queue| queue.after(0).len() == 0 && !queue.has_spill())
    };
    match may_rest {
        true => engine.store.queues().acknowledged_index().await,
        false => None,
    }
}

/// Whether the resumed session's last connection has ended, and nothing waits for the next one. Waiting messages come
/// together with CONNACK, because a device may listen only briefly before it sleeps again.
fn is_at_rest(engine: &Engine, client_id: &str, won: &WonClaim, settings: &EngineSettings) -> bool {
    let (Some(claim), Some(previous), true) = (won.queue, won.previous, won.session_present) else {
        return false;
    };
    let applied = engine.store.queues().applied_index();
    if won.queues_index.is_none_or(|index| applied < index) {
        return false;
    }
    // Live QoS 0 messages could overtake those that the previous node still puts into the queue.
    let queues_qos_0 = settings.outbound_limits.queue_qos_0 != QueuedQos0::Dropped;
    if queues_qos_0 || settings.durability != Durability::Disk {
        return false;
    }
    let reads_stream = {
        let table = engine.store.table().read();
        let mut subscriptions = table.subscriptions_of(client_id);
        table.streams_version() > 0
            && subscriptions.any(|subscription| StreamFilter::parse(&subscription.filter).is_some())
    };
    if reads_stream || !is_end_recorded(engine, claim, previous) {
        return false;
    }
    let queues = engine.store.queues().read();
    queues.queue(claim.session).is_some_and(|queue| {
        queue.after(0).len() + queue.withheld_count() + queue.unreleased().len() == 0
            && !queue.has_spill()
    })
}

/// The record that gives the queue the limit of its user, if it needs one.
fn quota_records(engine: &Engine, client_id: &str, claim: Claim) -> Records {
    let mut records = Records::default();
    let queues = engine.store.queues().read();
    let table = engine.store.table().read();
    let session = table.session(client_id).filter(|it| it.id == claim.session);
    if let Some(record) = session.and_then(|it| quota_record(&table, it, queues.queue(it.id))) {
        records.push(&record);
    }
    records
}

/// Waits until persistent subscribers have the will of the client's previous connection. Otherwise its "offline" could
/// follow the "online" that the client publishes after CONNACK.
async fn await_will(shard: &ShardRef, engine: &Engine, client_id: &str) {
    let Some(place) = engine.store.table().read().last_outgoing_will(client_id) else {
        return;
    };
    await_carried(shard, engine, place).await;
}

/// Waits until the table's outbox up to this place precedes the shard's next records.
pub(super) async fn await_carried(shard: &ShardRef, engine: &Engine, place: u64) {
    let is_carried = || engine.store.queues().read().carried(TABLE_LOG) >= place;
    let deadline = Instant::now() + WILL_TIMEOUT;
    while !is_carried() {
        if Instant::now() >= deadline {
            return carry_outbox(shard, engine, place);
        }
        tokio::time::sleep(ARRIVAL_POLL).await;
    }
}

/// Stages the table's outbox up to a place, so that it precedes the shard's later records. Each place counts once.
fn carry_outbox(shard: &ShardRef, engine: &Engine, upto: u64) {
    let (mut shard, mut records) = (Shard::enter(shard), Records::default());
    let carried = engine.store.queues().read().carried(TABLE_LOG);
    let after = shard.records.carry_upto(upto).max(carried);
    carry_places(&engine.store.table().read(), after, upto, &mut records);
    shard.records.append(&records);
}

/// Whether the claim was made on another node that is still running.
fn is_on_other_node(engine: &Engine, previous: Previous) -> bool {
    previous.node.0 != engine.node_id && engine.store.table().read().is_node_up(previous.node)
}

/// Whether the queues have the end of the session's previous connection.
fn is_end_recorded(engine: &Engine, claim: Claim, previous: Previous) -> bool {
    let queues = engine.store.queues().read();
    queues
        .queue(claim.session)
        .is_some_and(|queue| queue.epoch() >= previous.epoch.0 && !queue.is_connected())
}
