//! The latencies, the timeline and the settings that test nodes report.

use raftmq_proto::v1::{
    Condition, Episode, Latency, ListenerAddress, SettingValue, SettingsReply, Timeline,
    condition::Kind,
};
use raftmq_telemetry::latency::{Histogram, Timed};

/// Two operations, of 1.5 and 20 ms.
pub fn latency(timed: Timed) -> Latency {
    let mut times = Histogram::default();
    times.record_us(1_500);
    times.record_us(20_000);
    Latency {
        operation: timed.name().into(),
        peer: (timed == Timed::PeerRoundTrip).then_some(3),
        total: Some(times.encode()),
        recent: Some(times.encode()),
    }
}

pub fn timeline() -> Timeline {
    let episode = Episode {
        condition: Some(Condition {
            kind: Kind::Critical.into(),
            code: "node_unreachable".into(),
            node_id: Some(3),
            subject: String::new(),
        }),
        message: "Node 3 does not answer.".into(),
        start_ms: 2_000,
        end_ms: Some(3_000),
    };
    Timeline {
        from_ms: 1_000,
        until_ms: 4_000,
        episodes: vec![episode],
    }
}

pub fn settings() -> SettingsReply {
    SettingsReply {
        settings: vec![SettingValue {
            key: "node.id".into(),
            value: "2".into(),
            origin: Some("--id".into()),
        }],
        listeners: vec![ListenerAddress {
            name: "mqtt".into(),
            transport: "tcp".into(),
            address: "0.0.0.0:1883".into(),
        }],
    }
}
