//! Turns this node's settings into the limits that records give to all nodes.

use crate::node::engine::Engine;
use raftmq_mqtt::budget::Part;
use raftmq_mqtt::session::{OutboundLimits, QueueDrop};
use raftmq_net::{connect_request::ConnectRequest, engine_settings::EngineSettings};
use raftmq_store::queues::{DropPolicy, Growth, QueueLimits, Room, WAITING_MAX_BEFORE_AUTO};
use std::time::Duration;

// A stored queue of an early release has this number in the place of `auto`.
const _: () =
    assert!(raftmq_net::engine_settings::AUTO_QUEUE_MESSAGES_MIN == WAITING_MAX_BEFORE_AUTO);

/// A new cluster needs one commit to set its room.
const ROOM_WAIT_MAX: Duration = Duration::from_secs(2);
const ROOM_POLL: Duration = Duration::from_millis(10);

/// Holds the first persistent sessions of a new cluster until the queues know their room. They would otherwise drop
/// messages by the rules of old logs. A process waits once.
pub(crate) async fn await_room(engine: &Engine) {
    let store = &engine.store;
    let is_expected = || store.queues().read().room().is_none();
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
pub(crate) fn limits_of_claim(settings: &EngineSettings, request: &ConnectRequest) -> QueueLimits {
    let window = request.receive_maximum.min(settings.max_inflight);
    let mut limits = queue_limits(settings, settings.outbound_limits, window);
    if limits.growth == Growth::Fixed && settings.covers_window(request) {
        limits.growth = Growth::CoversWindow;
    }
    limits
}

/// The limits of a queue for a claim or an import.
pub(crate) fn queue_limits(
    settings: &EngineSettings,
    limits: OutboundLimits,
    window: u16,
) -> QueueLimits {
    QueueLimits {
        waiting_max: limits.queue_messages_max,
        window,
        policy: match limits.queue_drop {
            _ if settings.refuses_when_full => DropPolicy::Refuse,
            QueueDrop::Newest => DropPolicy::Newest,
            QueueDrop::Oldest => DropPolicy::Oldest,
        },
        growth: if limits.grows {
            Growth::Auto
        } else {
            Growth::Fixed
        },
    }
}

/// The room that this node sets while it leads; `None` while the cluster's limit is unknown.
pub(crate) fn room(engine: &Engine) -> Option<Room> {
    let own = engine.settings.outbound_limits;
    // A stored queue of an early release does not name its listener, so the number has the meaning that it has in `mqtt`, if any.
    let mut listeners = engine
        .listeners
        .iter()
        .map(|listener| listener.settings.outbound_limits);
    let grows = match own.queue_messages_max {
        WAITING_MAX_BEFORE_AUTO => own.grows,
        _ => listeners.any(|limits| limits.grows),
    };
    let bytes = engine.budget.of(Part::Queues).cluster_bytes();
    (bytes > 0).then(|| Room {
        bytes,
        grows,
        refuses: engine.settings.refuses_when_full,
        pins: engine.extensions.current().share_strategy.pins(),
    })
}
