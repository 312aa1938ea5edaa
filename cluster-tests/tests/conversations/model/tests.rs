//! The model reports violations and accepts valid behaviour.

use super::{Expected, Model, payload};
use crate::wire::{Connect, Delivery, Publish, Request, Will};

fn connect(client_id: &str, clean: bool) -> Connect {
    Connect {
        level: 5,
        client_id: client_id.into(),
        clean,
        outlives: true,
        receive_maximum: None,
        will: None,
        scram: None,
        keep_alive_seconds: 0,
    }
}

fn subscribe(filter: &str, options: u8) -> Request {
    Request::Subscribe {
        packet_id: 1,
        identifier: 0,
        wanted: vec![(filter.into(), options)],
    }
}

/// `reader` subscribes to `a/+`; `writer` has an acknowledged publish to `a/b`.
fn published(qos: u8) -> (Model, Delivery) {
    let mut model = Model::default();
    for client_id in ["reader", "writer"] {
        model.connected(client_id, &connect(client_id, true), None, 1);
    }
    let suback = model.request("reader", 5, &subscribe("a/+", 2));
    let (packet_id, codes) = (1, vec![2]);
    assert_eq!(suback, Some(Expected::SubAck { packet_id, codes }));
    let number = model.new_message("writer", "a/b", qos, false);
    let publish = Publish {
        topic: "a/b".into(),
        payload: payload(number, "a/b"),
        qos,
        retain: false,
        is_repeat: false,
        packet_id: 7,
    };
    model.request("writer", 5, &Request::Publish(publish.clone()));
    assert!(model.acknowledged("writer", &publish, 0).is_ok());
    let delivery = Delivery {
        topic: publish.topic,
        payload: publish.payload,
        qos,
        retain: false,
        is_repeat: false,
        packet_id: 3,
        identifiers: Vec::new(),
    };
    (model, delivery)
}

#[test]
fn a_message_must_arrive_exactly_once() {
    let (mut model, delivery) = published(2);
    assert_eq!(model.missing().len(), 1);
    assert_eq!(model.arrived("reader", &delivery), Ok(()));
    assert_eq!(model.missing(), Vec::<String>::new());
    let again = Delivery {
        is_repeat: true,
        ..delivery.clone()
    };
    assert_eq!(model.arrived("reader", &again), Ok(()), "before PUBREL");
    model.released("reader", 3);
    assert!(model.arrived("reader", &again).is_err(), "behind PUBREL");
}

#[test]
fn a_message_without_a_publish_or_a_subscription_must_not_arrive() {
    let (mut model, delivery) = published(1);
    assert!(
        model.arrived("writer", &delivery).is_err(),
        "no subscription"
    );
    let (payload, qos) = ("9 a/b".to_owned(), 0);
    let unknown = Delivery {
        payload,
        ..delivery.clone()
    };
    assert!(model.arrived("reader", &unknown).is_err(), "nobody sent it");
    let lower = Delivery {
        qos,
        ..delivery.clone()
    };
    assert!(model.arrived("reader", &lower).is_err(), "with QoS 0");
    let (retain, identifiers) = (true, vec![5]);
    let retained = Delivery {
        retain,
        ..delivery.clone()
    };
    assert!(model.arrived("reader", &retained).is_err(), "with RETAIN");
    let identified = Delivery {
        identifiers,
        ..delivery.clone()
    };
    assert!(
        model.arrived("reader", &identified).is_err(),
        "a foreign identifier"
    );
    assert_eq!(model.arrived("reader", &delivery), Ok(()));
}

#[test]
fn a_message_sent_after_unsuback_must_not_arrive() {
    let (mut model, delivery) = published(1);
    assert_eq!(model.arrived("reader", &delivery), Ok(()));
    let (packet_id, filters) = (2, vec!["a/+".to_owned(), "b".to_owned()]);
    let unsuback = model.request("reader", 5, &Request::Unsubscribe { packet_id, filters });
    let codes = vec![0, 0x11];
    assert_eq!(unsuback, Some(Expected::UnsubAck { packet_id, codes }));
    let number = model.new_message("writer", "a/b", 1, false);
    let later = Publish {
        topic: "a/b".into(),
        payload: payload(number, "a/b"),
        qos: 1,
        retain: false,
        is_repeat: false,
        packet_id: 8,
    };
    model.request("writer", 5, &Request::Publish(later.clone()));
    assert!(model.acknowledged("writer", &later, 0x10).is_ok());
    let payload = later.payload;
    assert!(
        model
            .arrived(
                "reader",
                &Delivery {
                    payload,
                    ..delivery
                }
            )
            .is_err()
    );
}

#[test]
fn a_session_resumes_unless_it_ended_or_a_clean_start_discards_it() {
    let (mut model, _) = published(1);
    assert!(model.goes_on(&connect("reader", false)));
    assert!(!model.goes_on(&connect("reader", true)));
    model.disconnected("reader", false, Some(false));
    assert!(!model.goes_on(&connect("reader", false)));
    assert_eq!(
        model.missing(),
        Vec::<String>::new(),
        "its messages end with it"
    );
}

/// Whether the connection that is taken over may still get its own will.
fn old_connection_may_get(is_delayed: bool, successor: &Connect) -> bool {
    let (mut model, delivery) = published(1);
    let number = model.new_message("reader", "a/b", 1, false);
    let payload = payload(number, "a/b");
    let mut first = connect("reader", false);
    first.will = Some(Will {
        topic: "a/b".into(),
        payload: payload.clone(),
        qos: 1,
        retain: false,
        is_delayed,
    });
    model.connected("reader", &first, Some(number), 1);
    model.claimed(successor);
    let will = Delivery {
        payload,
        ..delivery
    };
    model.arrived("reader", &will).is_ok()
}

#[test]
fn a_takeover_gives_the_will_only_to_a_resumed_session_and_only_without_a_delay() {
    assert!(old_connection_may_get(false, &connect("reader", false)));
    assert!(!old_connection_may_get(true, &connect("reader", false)));
    assert!(!old_connection_may_get(false, &connect("reader", true)));
    assert!(!old_connection_may_get(false, &connect("writer", false)));
}
