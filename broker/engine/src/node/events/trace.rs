//! Traces: listeners that also get packets, and the steps of each message.
//!
//! The packets come from `session/connection/trace`, and the steps from the notices for plugins. So a node without a trace
//! pays one load for each read, and nothing for each message.

use super::EventSink;
use crate::node::control_topics::is_control;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use raftmq_plugin_api::{ExtensionsCell, Interest, Notice, NoticeKind, NoticeListener, What};
use raftmq_telemetry::{
    clock::wall_clock_ms,
    counters::LossReason,
    event::{Event, EventClient, EventKind, TraceStep},
};
use std::sync::{Arc, atomic::Ordering::Relaxed};

/// A step has this much of a payload.
const PAYLOAD_BYTES_MAX: usize = 256;
pub(crate) const ROUTED: &str = "routed";

/// Keeps two changes of the traces from setting their listeners in the wrong order.
static CHANGING: Mutex<()> = Mutex::new(());

/// `None` for the topics of dynamic security, whose messages have passwords.
pub(crate) fn shown_payload(topic: &str, payload: &[u8]) -> Option<Vec<u8>> {
    (!is_control(topic)).then(|| payload[..payload.len().min(PAYLOAD_BYTES_MAX)].to_vec())
}

impl EventSink {
    #[inline(always)]
    pub(crate) fn is_tracing(&self) -> bool {
        self.is_tracing.load(Relaxed)
    }

    /// Whether a trace wants a packet of this client, which may have a topic.
    pub(crate) fn traces(&self, client_id: &str, topic: Option<&str>) -> bool {
        self.traces_either([Some(client_id), None], topic)
    }

    fn traces_either(&self, clients: [Option<&str>; 2], topic: Option<&str>) -> bool {
        let listeners = self.listeners.lock();
        let mut filters = listeners.all.iter().map(|it| &it.filter);
        filters.any(|it| it.is_trace() && it.concerns(clients, topic))
    }

    pub(crate) fn trace(&self, node_id: u64, client: EventClient, step: TraceStep) {
        let (at_ms, kind) = (wall_clock_ms(), EventKind::Traced(Box::new(step)));
        self.tell(Event {
            node_id,
            at_ms,
            client,
            kind,
        });
    }
}

/// Turns notices into steps.
pub(crate) struct Stepper {
    events: Arc<EventSink>,
    interest: Interest,
}

impl Stepper {
    /// Asks for the notices that the present traces need.
    pub(crate) fn renew(events: &Arc<EventSink>, extensions: &ExtensionsCell) {
        let (_changing, mut interest) = (CHANGING.lock(), Interest::default());
        let listeners = events.listeners.lock();
        for trace in listeners.all.iter().filter(|it| it.filter.is_trace()) {
            let kinds = NoticeKind::ALL.into_iter();
            for kind in kinds.filter(|it| *it >= NoticeKind::MessagePublish) {
                interest.add(kind, trace.filter.topic.as_ref().map(std::slice::from_ref));
            }
        }
        drop(listeners);
        let (events, is_needed) = (events.clone(), interest.has(NoticeKind::MessagePublish));
        let stepper: Arc<dyn NoticeListener> = Arc::new(Stepper { events, interest });
        extensions.set_guest(is_needed.then_some(stepper));
    }

    fn step(&self, notice: &Notice) -> Option<()> {
        let (copy, client) = (notice.copy()?, notice.client.as_ref());
        let message = &*copy.message;
        let clients = [client.map(|it| &*it.client_id), Some(&*message.publisher)];
        if !self.events.traces_either(clients, Some(&message.topic)) {
            return None;
        }
        let packet = match copy.packet_id {
            0 => format!("QoS {}", copy.qos),
            id => format!("QoS {}, packet {id}", copy.qos),
        };
        let (step, detail) = match &notice.what {
            // The listener replaces the addressee with the receivers, outside the shard's turn.
            What::Publish(_) => (ROUTED, message.addressee.clone().unwrap_or_default()),
            What::Delivered(_) => ("delivered", packet),
            What::Acked(_) => ("acknowledged", packet),
            What::Offline(_) => ("queued", "the client is offline".to_owned()),
            What::Dropped { reason, .. } => {
                let cause = LossReason::named(reason).map_or("", LossReason::cause);
                ("dropped", format!("{reason}: {cause}"))
            }
            _ => return None,
        };
        let step = TraceStep {
            step: step.into(),
            topic: Some(message.topic.clone()),
            publisher: (step != ROUTED).then(|| message.publisher.clone()),
            detail,
            // A client's payload is in its packet.
            payload: (step == ROUTED && client.is_none_or(|it| it.peer.is_none()))
                .then(|| shown_payload(&message.topic, &message.payload))
                .flatten(),
        };
        let unknown = || EventClient {
            client_id: "".into(),
            username: None,
            peer: None,
        };
        self.events.trace(
            notice.node_id,
            client.cloned().unwrap_or_else(unknown),
            step,
        );
        Some(())
    }
}

impl NoticeListener for Stepper {
    fn interest(&self) -> &Interest {
        &self.interest
    }

    fn receive(&self, notices: &[Arc<Notice>]) {
        for notice in notices {
            self.step(notice);
        }
    }

    fn has_room(&self) -> bool {
        true
    }

    fn flushed(&self) -> BoxFuture<'static, ()> {
        Box::pin(std::future::ready(()))
    }
}
