//! Turns this node's settings into the limits that records give to all nodes.

use crate::node::engine::Engine;
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::session::{OutboundLimits, QueueDrop};
use raftmq_net::{connect_request::ConnectRequest, engine_settings::EngineSettings};
use raftmq_proto::versions::{WITH_BUDGETS, WITH_COVERED_WINDOWS};
use raftmq_store::queues::{DropPolicy, Growth, QueueLimits, Room, WAITING_MAX_BEFORE_AUTO};
use std::time::Duration;

// A claim of an earlier protocol version states this number in the place of `auto`.
const _: () =
    assert!(raftmq_net::engine_settings::AUTO_QUEUE_MESSAGES_MIN == WAITING_MAX_BEFORE_AUTO);

/// A new cluster needs one commit to set its room.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(2);
const ROOM_POLL: Duration = Duration::from_millis(10);

/// Holds the first persistent sessions of a new cluster until the queues know their room. They would otherwise drop
/// messages by the rules of the earlier protocol. A process waits once, and not while that protocol is in use.
pub(crate) async fn await_room(engine: &Engine) {
    let store = &engine.store;
    let is_expected =
        || store.uses_protocol(WITH_BUDGETS) && store.queues().read().room().is_none();
    let waiting = async {
        while is_expected() {
            engine.queue_duties.wake();
            tokio::time::sleep(ROOM_POLL).await;
        }
    };
    let once = || async { _ = tokio::time::timeout(ROOM_WAIT_MAX, waiting).await };
    let awaited = &engine.queue_duties.room_awaited;
    if !awaited.initialized() {
        Box::pin(awaited.get_or_init(once)).await;
    }
}

/// The limits of the queue of a client that connects.
pub(crate) fn limits_of_claim(
    engine: &Engine,
    settings: &EngineSettings,
    request: &ConnectRequest,
) -> QueueLimits {
    let window = request.receive_maximum.min(settings.max_inflight);
    let mut limits = queue_limits(engine, settings, settings.outbound_limits, window);
    if limits.growth == Growth::Fixed
        && settings.covers_window(request)
        && engine.store.uses_protocol(WITH_COVERED_WINDOWS)
    {
        limits.growth = Growth::CoversWindow;
    }
    limits
}

/// The limits of a queue for a claim or an import. The caller may hold the table's lock.
pub(crate) fn queue_limits(
    engine: &Engine,
    settings: &EngineSettings,
    limits: OutboundLimits,
    window: u16,
) -> QueueLimits {
    let is_stated = engine.store.uses_protocol(WITH_BUDGETS);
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

/// The room that this node sets while it leads; `None` while the cluster's limit is unknown, or an earlier protocol
/// version is in use.
pub(crate) fn room(engine: &Engine) -> Option<Room> {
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
    let bytes = engine.budget.of(Part::Queues).cluster_bytes();
    (bytes > 0 && engine.store.uses_protocol(WITH_BUDGETS)).then(|| Room {
        bytes,
        grows,
        refuses: engine.settings.refuses_when_full,
        pins: engine.extensions.current().share_strategy.pins(),
    })
}
