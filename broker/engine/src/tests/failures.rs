//! The answer to a publisher whose message was not stored.

use super::rig::*;
use crate::shard::proposals::Continuation;
use raftmq_mqtt::codec::{ReasonCode, Version};
use raftmq_store::{
    ProposeError,
    table::{Outcome, Refusal},
};

const RETAINED: &str = "t";
const DELAYED: &str = "$delayed/9/t";

/// Publishes with RETAIN, and decides in place of the table.
fn publish_with_decision(client: &Client, topic: &str, decision: Result<Outcome, ProposeError>) {
    let mut bytes = publish_qos_1(topic);
    bytes[0] |= RETAIN;
    client.turn(move |shard, key| {
        feed(shard, key, &bytes);
        let mut group = shard.proposals.take_staged().expect("a command");
        let mut publishing = shard.publishing();
        match group.continuations.remove(0).0 {
            Continuation::Retain { ack, .. } => publishing.retain_decided(ack, Some(decision)),
            Continuation::Delay { ack, .. } => publishing.delay_decided(ack, "", Some(decision)),
            _ => panic!("another command"),
        }
    });
}

#[test]
fn a_limit_of_the_table_is_a_refusal_and_before_mqtt_5_ends_the_connection() {
    let rig = Rig::start();
    for (topic, limit) in [
        (RETAINED, Err(ProposeError::TableFull)),
        (DELAYED, Ok(Outcome::Refused(Refusal::TooMany))),
    ] {
        let new = rig.client("new");
        publish_with_decision(&new, topic, limit.clone());
        let code = new.receive(PUBACK)[PACKET_ID.len()];
        assert_eq!(code, ReasonCode::QuotaExceeded as u8, "{topic}");
        assert!(new.is_connected());
        let version = Version::V4;
        let old = rig.connect(
            "old",
            Connect {
                version,
                ..ORDINARY
            },
        );
        publish_with_decision(&old, topic, limit);
        assert!(old.is_connected(), "{topic}");
        rig.pass(10_000);
        assert!(old.receive_rest().is_empty(), "{topic}");
    }
}

/// A refusal would tell the publisher that nobody has the message.
#[test]
fn a_message_that_the_table_may_have_gets_no_refusal() {
    let rig = Rig::start();
    for topic in [RETAINED, DELAYED] {
        for fault in [
            Err(ProposeError::TimedOut),
            Err(ProposeError::Unknown),
            Err(ProposeError::NotReady(String::new())),
            Ok(Outcome::Refused(Refusal::NodeNotUp)),
        ] {
            let client = rig.client("publisher");
            publish_with_decision(&client, topic, fault);
            assert_eq!(client.receive(DISCONNECT)[0], ReasonCode::ServerBusy as u8);
        }
    }
}

#[test]
fn a_message_that_the_queues_may_have_gets_no_refusal() {
    let rig = Rig::start();
    let subscriber = rig.persistent_client("subscriber");
    subscriber.subscribe("t");
    let client = rig.client("publisher");
    client.turn(|shard, key| {
        feed(shard, key, &publish_qos_1("t"));
        shard.publishing().records_lost();
    });
    assert_eq!(client.receive(DISCONNECT)[0], ReasonCode::ServerBusy as u8);
}
