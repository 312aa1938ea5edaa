//! An event as a row of `GET /api/v1/tail`.

use raftmq_api_types::{EventHead, TracedStep};
use raftmq_telemetry::event::{Event, EventKind};
use schemars::JsonSchema;
use serde::Serialize;

use crate::time;

#[derive(Serialize, JsonSchema)]
pub(crate) struct Row<'a> {
    #[serde(flatten)]
    head: EventHead<'a>,
    #[serde(flatten)]
    kind: Kind<'a>,
}

#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
pub(crate) enum Kind<'a> {
    Connected {
        proto_ver: u8,
        session_present: bool,
        epoch: u64,
    },
    Disconnected {
        reason: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        reason_code: Option<u8>,
    },
    TakenOver {
        previous_node_id: u64,
        previous_epoch: u64,
        new_node_id: u64,
        new_epoch: u64,
    },
    Dropped {
        reason: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        topic: Option<&'a str>,
        count: u64,
    },
    Subscribed {
        topic: &'a str,
        #[serde(skip_serializing_if = "Option::is_none")]
        share: Option<&'a str>,
        #[serde(skip_serializing_if = "Option::is_none")]
        qos: Option<u8>,
    },
    Denied {
        /// `publish` or `receive`.
        action: &'a str,
        topic: &'a str,
        reason: &'a str,
        count: u64,
    },
    Traced(TracedStep<'a>),
}

impl<'a> From<&'a EventKind> for Kind<'a> {
    fn from(kind: &'a EventKind) -> Self {
        match kind {
            EventKind::Connected {
                protocol_version,
                session_present,
                epoch,
            } => Kind::Connected {
                proto_ver: *protocol_version,
                session_present: *session_present,
                epoch: *epoch,
            },
            EventKind::Disconnected {
                reason,
                reason_code,
            }
            | EventKind::Refused {
                reason,
                reason_code,
            } => Kind::Disconnected {
                reason,
                reason_code: *reason_code,
            },
            EventKind::TakenOver { previous, new } => Kind::TakenOver {
                previous_node_id: previous.node_id,
                previous_epoch: previous.epoch,
                new_node_id: new.node_id,
                new_epoch: new.epoch,
            },
            EventKind::Dropped {
                reason,
                topic,
                count,
            } => Kind::Dropped {
                reason,
                topic: topic.as_deref(),
                count: *count,
            },
            EventKind::Subscribed { filter, share, qos } => Kind::Subscribed {
                topic: filter,
                share: share.as_deref(),
                qos: Some(*qos),
            },
            EventKind::Unsubscribed { filter, share } => Kind::Subscribed {
                topic: filter,
                share: share.as_deref(),
                qos: None,
            },
            EventKind::Denied {
                action,
                topic,
                reason,
                count,
            } => Kind::Denied {
                action,
                topic,
                reason,
                count: *count,
            },
            EventKind::Traced(it) => Kind::Traced(TracedStep {
                step: &it.step,
                topic: it.topic.as_deref(),
                publisher: it.publisher.as_deref(),
                detail: &it.detail,
                payload: it.payload.as_deref().map(String::from_utf8_lossy),
            }),
        }
    }
}

impl<'a> From<&'a Event> for Row<'a> {
    fn from(event: &'a Event) -> Self {
        let head = EventHead {
            event: event.kind.name().as_str(),
            node_id: event.node_id,
            at_ms: event.at_ms,
            at: time::local(event.at_ms),
            clientid: &event.client.client_id,
            username: event.client.username.as_deref(),
            ip_address: event.client.peer.map(|peer| peer.ip().to_string()),
            port: event.client.peer.map(|peer| peer.port()),
        };
        let kind = Kind::from(&event.kind);
        Row { head, kind }
    }
}
