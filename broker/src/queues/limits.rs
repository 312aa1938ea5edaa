//! Turns this node's settings into the limits that records give to all nodes.

use crate::{engine::Engine, engine_settings::EngineSettings};
use raftmq_mqtt::session::{OutboundLimits, QueueDrop};
use raftmq_proto::versions::WITH_BUDGETS;
use raftmq_store::{
    budget::Part,
    queues::{DropPolicy, Growth, QueueLimits, Room, WAITING_MAX_BEFORE_AUTO},
};
use std::sync::atomic::Ordering;

/// The limits of a queue for a claim or an import. The caller may hold the table's lock.
pub(crate) fn queue_limits(
    engine: &Engine,
    settings: &EngineSettings,
    limits: OutboundLimits,
    window: u16,
) -> QueueLimits {
    let is_stated = engine.uses_budgets.load(Ordering::Relaxed);
    QueueLimits {
        waiting_max: limits.queue_messages_max,
        window,
        policy: match limits.queue_drop {
            _ if is_stated && settings.refuses_when_full => DropPolicy::Refuse,
            QueueDrop::Newest => DropPolicy::Newest,
            QueueDrop::Oldest => DropPolicy::Oldest,
        },
        growth: match (is_stated, limits.grows) {
            (false, _) => Growth::Unstated,
            (true, false) => Growth::Fixed,
            (true, true) => Growth::Auto,
        },
    }
}

/// Sets [`Engine::uses_budgets`] as soon as the table allows it. Its task only polls, and a client of a new cluster can
/// be faster. The caller must not hold the table's lock.
pub(crate) fn notice_protocol(engine: &Engine) -> bool {
    let is_used = engine.store.table().read().protocol_in_use() >= WITH_BUDGETS;
    engine.uses_budgets.fetch_or(is_used, Ordering::Relaxed);
    is_used
}

/// The room that this node sets while it leads; `None` while an earlier protocol version is in use.
pub(super) fn room(engine: &Engine) -> Option<Room> {
    let own = engine.settings.outbound_limits;
    // An earlier claim does not name its listener, so the number has the meaning that it has in `mqtt`, if any.
    let mut listeners = engine
        .listeners
        .iter()
        .map(|listener| listener.settings.outbound_limits);
    let grows = match own.queue_messages_max {
        WAITING_MAX_BEFORE_AUTO => own.grows,
        _ => listeners.any(|limits| limits.grows),
    };
    notice_protocol(engine).then(|| Room {
        bytes: engine.budget.of(Part::Queues).limit_bytes(),
        grows,
        refuses: engine.settings.refuses_when_full,
        pins: engine.extensions.current().share_strategy.pins(),
    })
}
