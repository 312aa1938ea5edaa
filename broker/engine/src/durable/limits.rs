//! Turns the nodes' settings into the limits that records give to all nodes.

use crate::node::{
    common_settings::{CommonSettings, QueueSettings},
    engine::Engine,
};
use raftmq_mqtt::budget::Part;
use raftmq_net::{
    connect_request::{ConnectRequest, is_reserved},
    engine_settings::AUTO_QUEUE_MESSAGES_MIN,
    listener::Listener,
};
use raftmq_store::{
    queues::{Growth, QueueLimits, Room, WAITING_MAX_BEFORE_AUTO},
    table::{Session, Table},
};
use std::time::Duration;

// A stored queue of an early release has this number in the place of `auto`.
const _: () = assert!(AUTO_QUEUE_MESSAGES_MIN == WAITING_MAX_BEFORE_AUTO);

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

impl QueueSettings {
    fn limits(self, window: Window) -> QueueLimits {
        let growth = match self.messages_max {
            None => Growth::Auto,
            Some(_) if window.adapts && self.has_default_policy => Growth::CoversWindow,
            Some(_) => Growth::Fixed,
        };
        QueueLimits {
            waiting_max: self.messages_max.unwrap_or(AUTO_QUEUE_MESSAGES_MIN),
            window: window.messages,
            policy: self.policy,
            growth,
        }
    }

    /// A bridge has the length of its own file. Other settings are those of the section `mqtt`.
    fn of_bridge(common: CommonSettings<'_>, messages_max: Option<u32>) -> QueueSettings {
        QueueSettings {
            messages_max,
            ..common.default_queue()
        }
    }
}

/// The part of a queue's limits that comes from its connection.
#[derive(Clone, Copy)]
struct Window {
    messages: u16,
    /// Whether the node may keep it too small, so that a backlog is no sign of a slow client.
    adapts: bool,
}

/// The limits of the queue of a client that connects. Locks the table.
pub(crate) fn limits_of_claim(
    engine: &Engine,
    listener: &Listener,
    request: &ConnectRequest,
) -> QueueLimits {
    let table = engine.store.table().read();
    let common = engine.common_settings(&table);
    let settings = &listener.settings;
    let queue = match common.queue_of(&listener.name) {
        Some(queue) if !listener.is_internal => queue,
        _ => {
            let own = settings.outbound_limits;
            QueueSettings::of_bridge(common, (!own.grows).then_some(own.queue_messages_max))
        }
    };
    queue.limits(Window {
        messages: request.receive_maximum.min(settings.max_inflight),
        adapts: settings.window_limits(request).adapts(),
    })
}

/// The limits of the queue of an imported session, until its client connects.
pub fn limits_of_import(engine: &Engine, table: &Table, session: &Session) -> QueueLimits {
    let common = engine.common_settings(table);
    let queue = if is_reserved(&session.client_id) {
        QueueSettings::of_bridge(common, None)
    } else {
        let of_listener = common.queue_of(session.listener());
        of_listener.unwrap_or_else(|| common.default_queue())
    };
    queue.limits(Window {
        messages: engine.settings.max_inflight,
        adapts: false,
    })
}

/// The limits that the present settings give a queue that has `present`. `None`: no member has its listener any more.
pub(super) fn limits_of_session(
    common: CommonSettings<'_>,
    session: &Session,
    present: QueueLimits,
) -> Option<QueueLimits> {
    let queue = if is_reserved(&session.client_id) {
        let own = (present.growth != Growth::Auto).then_some(present.waiting_max);
        QueueSettings::of_bridge(common, own)
    } else {
        common.queue_of(session.listener())?
    };
    Some(queue.limits(Window {
        messages: present.window,
        // A queue with `auto` does not tell, and the larger room loses less.
        adapts: matches!(present.growth, Growth::CoversWindow | Growth::Auto),
    }))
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
