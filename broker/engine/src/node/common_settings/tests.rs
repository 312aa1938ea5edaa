//! Node 1 compares its settings with those of nodes 2 and 3.

use super::*;
use raftmq_store::table::NodeId;
use v1::QueueDrop::{Newest, Oldest, Refuse};

/// The result of `ask` when three nodes have the listener `a`, each with one of these values.
fn common<V, T>(
    values: [V; 3],
    set: impl Fn(&mut NodeSettings, V),
    ask: impl Fn(CommonSettings<'_>) -> T,
) -> T {
    let mut reports = SettingsReports::new();
    for (node_id, value) in (1..).zip(values) {
        let mut report = NodeSettings {
            node_id,
            listeners: vec![ListenerSettings {
                name: "a".into(),
                ..ListenerSettings::default()
            }],
            ..NodeSettings::default()
        };
        set(&mut report, value);
        reports.insert(NodeId(node_id), report);
    }
    let own = reports[&NodeId(1)].clone();
    ask(CommonSettings::new(&own, &reports))
}

#[test]
fn the_longest_queue_counts_among_the_nodes_with_the_listener() {
    let length = |values| {
        let set = |node: &mut NodeSettings, value: Option<Option<u32>>| match value {
            Some(length) => node.listeners[0].queue_messages_max = length,
            None => node.listeners.clear(),
        };
        common(values, set, |all| {
            all.queue_of("a").map(|queue| queue.messages_max)
        })
    };
    assert_eq!(
        length([Some(Some(5)), Some(Some(9)), Some(Some(7))]),
        Some(Some(9))
    );
    assert_eq!(
        length([Some(Some(5)), Some(None), Some(Some(7))]),
        Some(None)
    );
    assert_eq!(length([None, Some(Some(7)), None]), Some(Some(7)));
    assert_eq!(length([None, None, None]), None);
}

#[test]
fn one_node_can_make_queues_refuse_and_only_a_majority_drops_stored_messages() {
    for (values, expected) in [
        ([Oldest, Oldest, Refuse], DropPolicy::Refuse),
        ([Oldest, Newest, Newest], DropPolicy::Newest),
        ([Newest, Oldest, Oldest], DropPolicy::Oldest),
    ] {
        let set = |node: &mut NodeSettings, policy| node.listeners[0].set_queue_drop(policy);
        let queue = common(values, set, |all| all.queue_of("a"));
        assert_eq!(
            queue.map(|queue| queue.policy),
            Some(expected),
            "{values:?}"
        );
    }
}

#[test]
fn a_time_in_the_queue_needs_all_nodes() {
    for (values, expected_ms) in [([5, 0, 5], 0), ([5, 9, 7], 9)] {
        let set = |node: &mut NodeSettings, time_ms| node.listeners[0].queue_time_ms = time_ms;
        let time = common(values, set, |all| all.queue_time("a"));
        assert_eq!(time, Duration::from_millis(expected_ms));
    }
}

#[test]
fn the_highest_maximum_caps_an_expiry_and_the_wish_is_kept() {
    for (asked_seconds, expected) in [(50, (50, 0)), (60, (60, 0)), (61, (60, 61))] {
        let set = |node: &mut NodeSettings, seconds| node.session_expiry_max_seconds = seconds;
        let expiry = common([40, 60, 40], set, |all| all.limited_expiry(asked_seconds));
        assert_eq!((expiry.seconds, expiry.asked_seconds), expected);
    }
}

#[test]
fn a_mount_point_needs_a_majority() {
    for (values, expected) in [(["x/", "a/", "a/"], Some("a/")), (["x/", "a/", ""], None)] {
        let set = |node: &mut NodeSettings, text: &str| node.listeners[0].mount_point = text.into();
        let found = common(values, set, |all| all.mount_point("a").map(str::to_owned));
        assert_eq!(found.as_deref(), expected);
    }
}

#[test]
fn the_report_of_this_nodes_previous_process_does_not_count() {
    let with_grace = |revocation_grace_ms| NodeSettings {
        node_id: 1,
        revocation_grace_ms,
        ..NodeSettings::default()
    };
    let reports = SettingsReports::from([(NodeId(1), with_grace(9))]);
    let own = with_grace(5);
    assert_eq!(CommonSettings::new(&own, &reports).revocation_grace_ms(), 5);
}
