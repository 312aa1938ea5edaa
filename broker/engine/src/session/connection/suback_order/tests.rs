use super::*;

/// A digit is the SUBACK with that identifier, `.` PINGRESP, `-` UNSUBACK, and a letter a message on that topic.
fn packets(text: &str) -> Vec<u8> {
    let packet = |sign: u8| match sign {
        b'0'..=b'9' => vec![0x90, 3, 0, sign - b'0', 0],
        b'.' => vec![0xD0, 0],
        b'-' => vec![0xB0, 2, 0, 1],
        topic => vec![0x30, 4, 0, 1, topic, b'!'],
    };
    text.bytes().flat_map(packet).collect()
}

fn subscribing(filters: &[&str]) -> SubackOrder {
    let mut order = SubackOrder::new(0);
    for (filter, packet_id) in filters.iter().zip(1..) {
        order.add(packet_id, Kept::new(vec![(*filter).to_owned()], 0, None));
    }
    order
}

/// Each turn adds packets, and expects those that may be written then.
#[track_caller]
fn assert_turns(mut order: SubackOrder, turns: &[(&str, &str)]) {
    let mut out = Vec::new();
    for (added, expected) in turns {
        out.extend(packets(added));
        order.sort(&mut out);
        assert_eq!(
            Vec::from_iter(out.drain(..order.start())),
            packets(expected),
            "after {added}"
        );
        order.forget(order.start());
    }
    assert!(order.is_done() && out.is_empty());
}

#[test]
fn older_subscriptions_and_answers_go_on_and_messages_keep_their_order() {
    assert_turns(
        subscribing(&["n"]),
        &[("o", "o"), ("onp", "o"), ("q.r.", ".."), ("n1", "1npqrn")],
    );
}

#[test]
fn a_message_waits_for_its_own_suback_in_any_order_of_the_answers() {
    assert_turns(
        subscribing(&["a", "b"]),
        &[("aab", ""), ("1", "1aa"), ("2", "2b")],
    );
    assert_turns(
        subscribing(&["a", "b"]),
        &[("ab", ""), ("2", "2"), ("1", "1ab")],
    );
}

#[test]
fn unsuback_stays_behind_the_messages() {
    assert_turns(subscribing(&["a"]), &[("a-", ""), ("1", "1a-")]);
    assert_turns(subscribing(&["a"]), &[("-1", "-1")]);
}

#[test]
fn twenty_long_filters_and_a_mount_point_keep_only_their_own_messages() {
    for mount_point in ["", "tenant/"] {
        let long = (0..20).map(|number| format!("{mount_point}{number:0>100}"));
        let filters = long.chain([format!("{mount_point}n")]).collect();
        let mut order = SubackOrder::new(0);
        order.add(1, Kept::new(filters, mount_point.len(), None));
        assert_turns(order, &[("o", "o"), ("no", ""), ("1", "1no")]);
    }
}

#[test]
fn a_request_with_long_filters_keeps_all_messages() {
    assert_turns(
        subscribing(&[&"x".repeat(FILTER_BYTES_MAX + 1)]),
        &[("o", ""), ("1", "1o")],
    );
}
