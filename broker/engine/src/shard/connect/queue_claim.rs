//! The steps between CONNECT and CONNACK that concern the replicated queues.
//!
//! When this node has applied `Claimed`, its replica has every record of the session's earlier connections, and a
//! later record that names their claim is refused. So the client can come from any node, dead or alive.

use super::{
    authorize::Refusal,
    establish::WonClaim,
    old_connection::{ARRIVAL_POLL, request_hear_out},
};
use crate::{
    engine::Engine,
    queues::{carry_places, quota_record},
    shard::{Shard, ShardRef, sessions::SessionKey},
};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_net::{connect_request::ConnectRequest, engine_settings::EngineSettings};
use raftmq_plugin_api::NoticeKind;
use raftmq_store::{
    queues::{Claim, Owner, Record, Records, TABLE_LOG},
    table::Previous,
};
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// How long a CONNECT waits for the queues. An election takes less.
const QUEUE_CLAIM_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a CONNECT waits for the leader to carry the will of the client's previous connection.
const WILL_TIMEOUT: Duration = Duration::from_secs(2);

/// Refuses a CONNECT whose queue is behind on this node, or is not imported in time. Call it before the claim, which ends
/// another connection.
pub(super) async fn require_queue(
    engine: &Engine,
    request: &ConnectRequest,
    settings: &EngineSettings,
) -> Result<(), Refusal> {
    if settings.session_expiry_seconds(request) > 0 && engine.store.queues().is_behind() {
        return Err(Refusal::try_again(
            "this node's copy of the queues is behind",
        ));
    }
    let admitted = crate::upgrade::admit(engine, &request.client_id, request.clean_start).await;
    admitted.map_err(|why| Refusal::new(ReasonCode::ServerUnavailable, why))
}

/// Claims the queue, if the session has one.
pub(super) async fn claim_queue(
    shard: &ShardRef,
    key: SessionKey,
    request: &ConnectRequest,
    won: &WonClaim,
    settings: &EngineSettings,
) -> Result<(), Refusal> {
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
        return Ok(());
    };
    crate::queues::await_room(&engine).await;
    let window = request.receive_maximum.min(settings.max_inflight);
    let limits = crate::queues::queue_limits(&engine, settings, settings.outbound_limits, window);
    let quota = quota_records(&engine, client_id, claim);
    let applied = {
        let mut shard = shard.lock();
        shard.claimant().replace_connection(key, won.epoch);
        shard.records.push(&Record::Claimed(Owner {
            claim,
            client_id,
            node: engine.node_id,
            limits,
        }));
        if !quota.is_empty() {
            shard.records.append(&quota);
        }
        shard.records_applied()
    };
    match timeout(QUEUE_CLAIM_TIMEOUT, applied).await {
        Ok(Ok(())) => Ok(()),
        _ => Err(Refusal::try_again(
            "the queues of persistent sessions do not answer",
        )),
    }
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
