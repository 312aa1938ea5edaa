//! The names of share groups.

use super::rig::*;

fn publish_job(publisher: &Client) {
    publisher.send(&publish_qos_1("t"));
    publisher.receive(PUBACK);
}

#[test]
fn queue_is_a_share_group_with_that_name() {
    let rig = Rig::start();
    let members = ["a", "b"].map(|id| rig.client(id));
    members[0].subscribe("$queue/t");
    members[1].subscribe("$share/$queue/t");
    let publisher = rig.client("publisher");
    (0..2).for_each(|_| publish_job(&publisher));
    for member in &members {
        member.receive(PUBLISH_QOS_1);
        member.send(&packet(
            UNSUBSCRIBE,
            &[PACKET_ID, NO_PROPERTIES, &string("$queue/t")],
        ));
        assert_eq!(member.receive(UNSUBACK).last(), Some(&0));
    }
}
