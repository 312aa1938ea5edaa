//! Which entries a node remembers, and when a removed entry and its successor take their steps.

use super::*;
use raftmq_config::Compatibility;
use raftmq_plugin_api::{KnownClient, TestHost};

fn bridge(name: &str, keys: &str, filter: &str) -> String {
    format!(
        "[[bridges]]\nname = '{name}'\nserver = 'remote:1883'\n{keys}\n\
         [[bridges.entries]]\nlocal.topic_filter = '{filter}'\nremote.topic = '{name}/${{local.topic}}'\n"
    )
}

fn two_way(name: &str, filter: &str) -> String {
    format!(
        "[[bridges]]\nname = '{name}'\nserver = 'remote:1883'\ntwo_way.client_id = 'site'\n\
         two_way.topics = [{{ filter = '{filter}', direction = 'both' }}]"
    )
}

fn read(text: &str) -> BridgeSettings {
    BridgeSettings::read(Direction::Egress, Compatibility::Off, 1 << 20, text)
        .expect("good settings")
}

/// A node that has run the file `old`, and has restarted.
fn restarted(old: &str) -> (Arc<TestHost>, Handover) {
    let host = TestHost::new();
    let node = Handover::new(host.clone());
    node.apply(Direction::Egress, &read(old), Consent::Withheld);
    node.store_changes(Direction::Egress);
    (host.clone(), Handover::new(host))
}

fn with_subscriptions(subscriptions: usize) -> KnownClient {
    KnownClient {
        subscriptions,
        ..KnownClient::default()
    }
}

#[test]
fn the_sessions_have_the_names_that_released_versions_gave_them() {
    let id = |text: &str| read(text).entries[0].local_client_id();
    assert_eq!(id(&bridge("b", "", "up/#")), "$bridge:egress:b:992faefd");
    assert_eq!(
        id(&bridge("b", "stream = 's'", "up/#")),
        "$bridge:stream:b:s"
    );
    assert_eq!(id(&two_way("b", "up/#")), "$bridge:two-way:b");
}

#[test]
fn each_edit_of_the_identity_leaves_a_removed_entry_with_its_own_topics_also_after_a_restart() {
    let queue = bridge("b", "", "up/a/#");
    let stream = bridge("b", "stream = 's'", "up/a/#");
    for (old, new) in [
        (&queue, bridge("b", "", "up/#")),
        (&queue, bridge("renamed", "", "up/a/#")),
        (&queue, bridge("b", "stream = 's'", "up/#")),
        (&queue, two_way("b", "up/#")),
        (&stream, queue.clone()),
        (&stream, bridge("b", "stream = 'other'", "up/a/#")),
    ] {
        let (_, node) = restarted(old);
        let settings = read(&new);
        assert_eq!(node.votes(Direction::Egress, &settings).len(), 1, "{new}");
        let removed = node.apply(Direction::Egress, &settings, Consent::Withheld);
        assert_eq!(removed.len(), 1, "{new}");
        assert_eq!(removed[0].id, read(old).entries[0].id);
        assert_eq!(removed[0].topic_of("up/a/x").as_deref(), Some("b/up/a/x"));
    }
}

#[test]
fn no_backlog_goes_through_a_disabled_bridge_or_with_the_login_of_another() {
    let old = bridge("b", "username = 'ann'\npassword = 'zq7'", "up/#");
    for new in [
        bridge("b", "enable = false", "#"),
        bridge("other", "username = 'bob'", "#"),
    ] {
        let (host, node) = restarted(&old);
        assert!(
            node.apply(Direction::Egress, &read(&new), Consent::Withheld)
                .is_empty(),
            "{new}"
        );
        node.store_changes(Direction::Egress);
        let stored = host
            .read_file("bridge-entries-egress.json")
            .expect("a file");
        assert!(stored.is_some_and(|text| !text.contains("zq7")));
        // The node still knows the entry when its bridge returns.
        let removed = node.apply(
            Direction::Egress,
            &read(&bridge("b", "", "#")),
            Consent::Withheld,
        );
        assert_eq!(removed[0].filter, "up/#");
    }
}

#[test]
fn a_reload_keeps_the_connection_of_a_removed_bridge_until_its_entry_has_ended() {
    let node = Handover::new(TestHost::new());
    node.apply(
        Direction::Egress,
        &read(&bridge("b", "", "up/#")),
        Consent::Withheld,
    );
    node.apply(Direction::Egress, &read(""), Consent::Withheld);
    let removed = node.apply(Direction::Egress, &read(""), Consent::Withheld);
    node.forget(&removed[0]);
    assert!(
        node.apply(
            Direction::Egress,
            &read(&bridge("b", "", "#")),
            Consent::Withheld
        )
        .is_empty()
    );
}

#[test]
fn the_successor_subscribes_first_and_sends_last() {
    let (host, node) = restarted(&bridge("b", "", "up/a/#"));
    let settings = read(&(bridge("b", "", "up/#") + &bridge("unrelated", "", "other/#")));
    let old = &node.apply(Direction::Egress, &settings, Consent::Withheld)[0];
    let new = &settings.entries[0];
    host.set_session(&old.local_client_id(), with_subscriptions(1));
    host.set_session(&new.local_client_id(), with_subscriptions(0));
    assert!(!node.is_outgoing_covered(old));
    host.set_session(&new.local_client_id(), with_subscriptions(1));
    assert!(node.is_outgoing_covered(old));
    assert!(node.goes_first(new).is_some());
    assert!(node.goes_first(&settings.entries[1]).is_none());
    host.set_session(&old.local_client_id(), with_subscriptions(0));
    assert!(node.goes_first(new).is_none());
}

#[test]
fn an_entry_with_the_same_session_inherits_it() {
    let (_, node) = restarted(&two_way("b", "old/#"));
    let changed = read(&two_way("b", "new/#"));
    assert!(
        node.apply(Direction::Egress, &changed, Consent::Withheld)
            .is_empty()
    );
    assert_eq!(node.inherited_outgoing(&changed.entries[0]).len(), 1);
    assert_eq!(node.inherited_incoming(&changed.entries[0]).len(), 1);

    // Under another name, only the remote session is the same.
    let renamed = read(&two_way("renamed", "new/#"));
    let removed = node.apply(Direction::Egress, &renamed, Consent::Withheld);
    assert!(removed.len() == 1 && node.has_remote_heir(&removed[0]));
    assert!(node.inherited_outgoing(&renamed.entries[0]).is_empty());
    assert_eq!(node.inherited_incoming(&renamed.entries[0]).len(), 2);
}

#[test]
fn a_node_writes_nothing_before_its_store_has_the_data_directory() {
    let host = TestHost::new();
    host.set_status(NodeStatus::Unavailable);
    let node = Handover::new(host.clone());
    node.apply(
        Direction::Egress,
        &read(&bridge("b", "", "#")),
        Consent::Withheld,
    );
    let is_stored = || {
        node.store_changes(Direction::Egress);
        host.read_file("bridge-entries-egress.json")
            .is_ok_and(|text| text.is_some())
    };
    assert!(!is_stored());
    host.set_status(NodeStatus::Serving);
    assert!(is_stored());
}
