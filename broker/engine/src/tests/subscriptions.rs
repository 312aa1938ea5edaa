//! Subscriptions of clients and of the HTTP API.

use super::rig::*;
use crate::{
    admin::live_sessions::{
        SubscribeRefusal, subscribe as subscribe_in_session, unsubscribe as unsubscribe_in_session,
    },
    session::connection::Next,
};
use raftmq_mqtt::codec::QoS;

#[test]
fn a_cached_route_has_a_new_subscriber_before_the_table_decides() {
    let rig = Rig::start();
    let client = rig.client("a");
    client.turn(|shard, key| {
        assert!(shard.publishing().route("t").is_empty());
        feed(shard, key, &subscribe("t"));
        assert_eq!(shard.publishing().route("t").own.len(), 1);
    });
}

#[test]
fn a_publish_does_not_overtake_the_subscribe_of_its_client() {
    let rig = Rig::start();
    let client = rig.client("a");
    let (used, next) =
        client.turn(|shard, key| feed(shard, key, &[subscribe("t"), publish("t")].concat()));
    assert_eq!(used, subscribe("t").len());
    assert!(matches!(next, Next::Pause));
}

#[test]
fn one_request_of_the_api_cannot_exceed_the_limit_of_subscriptions() {
    let rig = Rig::with(|mqtt| mqtt.max_subscriptions = 1);
    let client = rig.client("a");
    let filters = vec!["x".into(), "y".into()];
    let granted =
        client.task(|shard| subscribe_in_session(shard, "a".into(), filters, QoS::AtMostOnce));
    assert_eq!(granted, Ok(vec![true, false]));
}

#[test]
fn the_client_and_the_api_remove_the_same_subscriptions() {
    let rig = Rig::start();
    let client = rig.client("a");
    let by_api = |id: &'static str, filter: &'static str| {
        client.task(move |shard| unsubscribe_in_session(shard, id.into(), filter.into()))
    };
    client.subscribe("t");
    client.subscribe("$share/g/t");
    assert_eq!(by_api("b", "t"), Err(SubscribeRefusal::UnknownClient));
    assert_eq!(by_api("a", "$share/g/t"), Ok(true));
    client.send(&packet(
        UNSUBSCRIBE,
        &[
            PACKET_ID,
            NO_PROPERTIES,
            &string("$share/g/t"),
            &string("t"),
        ],
    ));
    // No subscription existed, Success.
    assert!(client.receive(UNSUBACK).ends_with(&[0x11, 0]));
    assert_eq!(by_api("a", "t"), Ok(false));
    assert!(client.turn(|shard, _| shard.publishing().route("t").is_empty()));
}

#[test]
fn topics_with_the_same_filters_share_their_lists_and_still_get_their_own_subscribers() {
    let rig = Rig::start();
    let clients = [0, 1, 2, 3, 4, 5, 6, 7].map(|n| rig.persistent_client(&n.to_string()));
    for client in &clients {
        client.subscribe("t/#");
        client.subscribe("$share/g/t/+");
    }
    let late = rig.persistent_client("late");
    let route = |topic: &'static str| late.turn(move |shard, _| shard.publishing().route(topic));
    let (a, b) = (route("t/a"), route("t/b"));
    assert!(std::ptr::eq(&a.own, &b.own) && std::ptr::eq(a.groups(), b.groups()));
    late.subscribe("t/a");
    let (a, c) = (route("t/a"), route("t/c"));
    assert_eq!((a.own.len(), c.own.len()), (9, 8));
    assert!(std::ptr::eq(&b.own, &c.own) && std::ptr::eq(a.groups(), b.groups()));
    late.subscribe("$share/g/t/+");
    for topic in ["t/b", "t/d"] {
        assert_eq!(route(topic).groups()[0].members.len(), 9);
    }
}
