//! Settings, subjects and headers. The cluster tests have all that needs a server.

use super::*;
use serde_json::{Value, json};

fn definition(fields: Value) -> Definition {
    let mut all = json!({"name": "n", "url": "nats://h"});
    all.as_object_mut()
        .unwrap()
        .extend(fields.as_object().unwrap().clone());
    serde_json::from_value(all).unwrap()
}

fn shown(settings: Value, message: &Message<'_>) -> Result<Value, String> {
    let definition = definition(json!({"settings": settings}));
    Ok(serde_json::json!(Nats.preview(&definition, message)?[0]))
}

#[test]
fn a_mistake_is_named() {
    let inbound = |settings: Value| json!({"direction": "in", "settings": settings});
    for (fields, named) in [
        (json!({"url": "nats://h/subject"}), "without a path"),
        (
            json!({"url": "nats://a,nats://u:s3cret@b"}),
            "write the URL",
        ),
        (json!({"url": "nats://s3cret@h"}), "the secret token"),
        (json!({"secrets": {"jwt": {"value": "s3cret"}}}), "nkey"),
        (
            json!({"settings": {"ping_interval_seconds": "0"}}),
            "ping_interval",
        ),
        (json!({"settings": {"subject": "a.>"}}), "wildcard"),
        (json!({"settings": {"subject": "a b"}}), "spaces"),
        (
            json!({"settings": {"subject": "a..${topic}"}}),
            "empty tokens",
        ),
        (inbound(json!({})), "subject or stream"),
        (inbound(json!({"stream": "a.b"})), "stream:"),
        (
            inbound(json!({"subject": "a", "queue_group": "g"})),
            "jetstream=false",
        ),
        (
            inbound(json!({"subject": "a", "mqtt_topic": "a/#"})),
            "wildcard",
        ),
    ] {
        let mistake = Nats.check(&definition(fields)).unwrap_err();
        assert!(
            mistake.contains(named) && !mistake.contains("s3cret"),
            "{mistake}"
        );
    }
    for url in ["nats://a:1, b", "nats://a,nats://b/", "tls://[::1]:4222"] {
        assert_eq!(Nats.check(&definition(json!({"url": url}))), Ok(()));
    }
}

#[test]
fn a_publisher_cannot_leave_its_tokens() {
    for (template, topic, subject) in [
        (
            "${topic}",
            "$JS/API/STREAM/DELETE/x",
            "%24JS.API.STREAM.DELETE.x",
        ),
        (
            "a.${topic}",
            "/*/>/1.5 %/ü\u{2003}\r\n",
            "a./.%2A.%3E.1%2E5%20%25.ü%E2%80%83%0D%0A",
        ),
        ("${level.2}.${username}.${client_id}", "a/b", "b./.sample"),
    ] {
        let record = shown(json!({"subject": template}), &Message::sample(topic, b""));
        assert_eq!(record.unwrap()["subject"], subject);
    }
    let long = "x".repeat(4_000);
    assert!(
        shown(json!({}), &Message::sample(&long, b""))
            .unwrap_err()
            .contains("bytes")
    );
}

#[test]
fn the_pattern_matches_all_subjects() {
    for (template, pattern) in [
        ("a.b", "a.b"),
        ("a.x${level.1}.c", "a.*.c"),
        ("a.${topic}.c", "a.>"),
    ] {
        assert_eq!(subject::Subjects::parse(template).unwrap().pattern, pattern);
    }
}

#[test]
fn rmqtts_headers_have_the_shortened_topic() {
    let settings =
        json!({"subject": "s", "headers": "rmqtt", "rmqtt_headers": "publish", "skip_levels": "1"});
    let record = shown(settings, &Message::sample("a/b/c", b"")).unwrap();
    let expected = [
        ["Nats-Msg-Id", "sample-1"],
        ["dup", "false"],
        ["retain", "false"],
        ["qos", "1"],
        ["topic", "b/c"],
    ];
    assert_eq!(record["headers"], json!(expected));
}
