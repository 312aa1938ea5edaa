//! A change of the accounts that returns while a turn is in progress.

use super::rig::*;
use crate::{
    node::engine::Engine,
    session::{connection::Next, replay::RetainedRequest},
};
use raftmq_mqtt::codec::QoS;
use raftmq_proto::v1::{self, account_change::Kind};
use raftmq_store::table::Outcome;
use std::sync::Arc;

/// Puts all clients into a group without roles, for which `policy` has the defaults. Blocks the calling thread.
fn set_defaults(engine: &Arc<Engine>, policy: v1::AccountPolicy) {
    let group = v1::Group {
        name: "all".to_owned(),
        ..v1::Group::default()
    };
    let policy = v1::AccountPolicy {
        anonymous_group: group.name.clone(),
        allows_subscribe: true,
        ..policy
    };
    change_accounts(engine, vec![Kind::PutGroup(group), Kind::PutPolicy(policy)]);
}

/// Blocks the calling thread until the changes are applied.
pub(super) fn change_accounts(engine: &Arc<Engine>, changes: Vec<Kind>) {
    let changes = changes.into_iter().map(|kind| v1::AccountChange {
        kind: Some(kind),
        if_version: None,
    });
    let kind = Some(v1::op::Kind::ChangeAccounts(v1::ChangeAccounts {
        changes: changes.collect(),
        audit: Some(v1::AuditEntry::default()),
    }));
    let engine = engine.clone();
    let proposing = std::thread::spawn(move || {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build();
        runtime.expect("a runtime").block_on(async {
            until(|| engine.lease.is_held()).await;
            engine.proposer.propose(v1::Op { kind }).await
        })
    });
    assert_eq!(
        proposing.join().expect("no panic"),
        Ok(Outcome::AccountsChanged)
    );
}

#[test]
fn a_packet_that_is_read_after_a_change_waits_for_the_next_turn_which_denies_it() {
    let rig = Rig::start();
    let client = rig.client("a");
    let (used, next) = client.turn(|shard, key| {
        set_defaults(&shard.engine, v1::AccountPolicy::default());
        feed(shard, key, &publish_qos_1("t"))
    });
    assert!(used == 0 && matches!(next, Next::Pause));
    client.send(&publish_qos_1("t"));
    assert_eq!(client.receive(PUBACK)[2], 0x87);
}

#[test]
fn a_retained_message_that_is_read_after_a_change_is_judged_by_the_new_rules() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.send(&packet(
        PUBLISH_QOS_1 | 1,
        &[&string("t"), PACKET_ID, NO_PROPERTIES, b"payload"],
    ));
    client.receive(PUBACK);
    let policy = v1::AccountPolicy {
        denies_receive: true,
        ..v1::AccountPolicy::default()
    };
    let sent_bytes = client.turn(|shard, key| {
        set_defaults(&shard.engine, policy);
        let request = RetainedRequest {
            filter: "#".to_owned(),
            qos: QoS::AtMostOnce,
            ids: Vec::new(),
            since: None,
        };
        shard.deliverer().replay_retained(key, [request]);
        connection(shard, key).out.len()
    });
    assert_eq!(sent_bytes, 0);
    let may_read = client.turn(|shard, key| shard.sessions.get(key).map(|it| it.may_read("t")));
    assert_eq!(may_read, Some(false));
}
