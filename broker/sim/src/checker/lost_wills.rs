//! G6 for the wills of a dead node: none follows a message of any connection that was opened after the death.

use super::Checker;
use crate::history::{ClientIndex, Delivery, Item};
use rumqttc::v5::mqttbytes::QoS;
use std::collections::BTreeSet;

pub(super) fn check(checker: &mut Checker<'_>, reader: ClientIndex, deliveries: &[Delivery]) {
    let mut seen = BTreeSet::new();
    // The latest begin of a connection whose message the reader has.
    let mut opened_at_ms = 0;
    for &Delivery { item, qos, .. } in deliveries {
        // Exception: QoS 0 travels apart from the others.
        if qos == QoS::AtMostOnce || !seen.insert(item) {
            continue;
        }
        let connection = |from, number: u32| &checker.record(from).connections[number as usize];
        match item {
            Item::Message(from, number) => {
                let sender = connection(from, checker.sent(from, number).connection);
                opened_at_ms = sender.opened_at_ms.max(opened_at_ms);
            }
            Item::Will(from, number) => {
                let died_at_ms = connection(from, number).node_died_at_ms;
                if died_at_ms.is_some_and(|died_at_ms| died_at_ms < opened_at_ms) {
                    let fault = "has, behind a message of a connection after the node's death,";
                    checker.report("G6", reader, fault, item);
                }
            }
        }
    }
}
