//! Mappings, as a preview shows them.

use raftmq_connector_api::{Definition, Message, Target};
use raftmq_mqtt::codec::QoS;
use raftmq_mqtt::publication::{Origin, Publication};
use serde_json::{Value, json};

use crate::Postgres;

fn preview(mapping: Value, payload: &str) -> Result<Value, String> {
    let definition = Definition {
        mapping: Some(mapping),
        ..Definition::default()
    };
    let publication = Publication {
        topic: "plant/7/temperature",
        payload: payload.as_bytes(),
        properties: b"\x26\0\x01k\0\x011\x26\0\x01k\0\x012",
        qos: QoS::AtLeastOnce,
        retain: false,
        expiry: None,
        origin: Origin::Client,
        publisher: "sensor",
        target: None,
    };
    let message = Message {
        origin: "o",
        salt: Default::default(),
        sequence: 5,
        at_ms: 1000,
        user: "",
        publication,
    };
    Postgres
        .preview(&definition, &message)
        .map(|rows| json!(rows))
}

#[test]
fn each_source_gives_its_value_or_null() {
    for (source, expected) in [
        (json!({"level": 2}), json!("7")),
        (json!({"level": -1}), json!("temperature")),
        (json!({"level": 4}), json!(null)),
        (json!({"field": "/a/0"}), json!(1.5)),
        (json!({"field": "/b"}), json!(null)),
        (
            json!({"field": "/a/0", "unit": "ms"}),
            json!("1970-01-01T00:00:00.0015Z"),
        ),
        (
            json!({"field": "/b", "else": {"message": "time"}}),
            json!("1970-01-01T00:00:01Z"),
        ),
        (json!({"message": "id"}), json!("o-5")),
        (json!({"message": "username"}), json!(null)),
        (
            json!({"message": "user_properties"}),
            json!({"k": ["1", "2"]}),
        ),
        (json!({"user_property": "k"}), json!("1")),
        (json!({"constant": {"x": true}}), json!({"x": true})),
    ] {
        let rows = preview(
            json!({"columns": {"c": source}}),
            "\u{feff}{\"a\": [1.5]}\r\n",
        );
        assert_eq!(rows, Ok(json!([{"c": expected}])));
    }
}

#[test]
fn a_condition_selects_messages_and_elements() {
    for (when, expected) in [
        (json!({"element": "", "above": 1, "at_most": 3}), vec![1, 2]),
        (json!({"element": "", "not_equals": 1}), vec![1, 2, 3]),
        (json!({"element": "", "exists": false}), vec![3]),
        (
            json!([{"level": 2, "equals": 7}, {"element": "", "in": [1, "3"]}]),
            vec![0, 2],
        ),
        (
            json!({"any": [{"level": 1, "equals": "x"}, {"message": "index", "below": 1}]}),
            vec![0],
        ),
        (
            json!({"not": {"message": "topic", "matches": "plant/#"}}),
            vec![],
        ),
    ] {
        let mapping = json!({"each": "", "when": when, "columns": {"i": {"message": "index"}}});
        let expected = expected
            .into_iter()
            .map(|index: u8| json!({"i": index}))
            .collect();
        assert_eq!(
            preview(mapping, r#"[1, 2.5, "3", null]"#),
            Ok(expected),
            "{when}"
        );
    }
}

#[test]
fn a_payload_that_does_not_fit_is_refused_unless_the_condition_excludes_it() {
    let mut mapping = json!({"each": "/a", "columns": {"c": {"field": "/b"}}});
    let elements =
        |count: usize, size: usize| json!({"a": vec![0; count], "b": "x".repeat(size)}).to_string();
    for (payload, named) in [
        ("on", "not JSON"),
        ("{}", "no array at \"/a\""),
        (&elements(10_001, 1), "more than 10000 elements"),
        (&elements(1000, 10_000), "bytes"),
    ] {
        let error = preview(mapping.clone(), payload).unwrap_err();
        assert!(error.contains(named), "{error}");
    }
    mapping["when"] = json!({"level": 1, "equals": "office"});
    assert_eq!(preview(mapping, "on"), Ok(json!([])));
}

#[test]
fn a_mistake_is_named_with_its_place() {
    let column = |source: Value| json!({"columns": {"c": source}});
    let when = |when: Value| json!({"columns": {"c": {"level": 1}}, "when": when});
    for (mapping, beginning) in [
        (json!({"colums": {}}), "mapping: unknown key \"colums\""),
        (json!({}), "mapping.columns: expected"),
        (column(json!("/a")), "mapping.columns.c: expected an object"),
        (
            column(json!({"field": "a.b"})),
            "mapping.columns.c.field: \"a.b\" is not",
        ),
        (column(json!({"level": 0})), "mapping.columns.c.level:"),
        (
            column(json!({"level": 1, "field": ""})),
            "mapping.columns.c: expected exactly one",
        ),
        (
            column(json!({"element": ""})),
            "mapping.columns.c: element and index need",
        ),
        (
            column(json!({"level": 1, "else": {"message": "topik"}})),
            "mapping.columns.c.else.message:",
        ),
        (
            when(json!([{"level": 1, "exists": true}, {"level": 1}])),
            "mapping.when[1]: expected one of",
        ),
        (
            when(json!({"any": [{"level": 1, "matches": "#/a"}]})),
            "mapping.when.any[0].matches:",
        ),
    ] {
        let error = preview(mapping, "").unwrap_err();
        assert!(error.starts_with(beginning), "{error}");
    }
}

#[test]
fn an_object_is_one_row_or_a_row_for_each_member() {
    let one = json!({"each": "", "columns": {"v": {"element": "/v"}}});
    assert_eq!(preview(one, r#"{"ts":1,"v":2}"#), Ok(json!([{"v": 2}])));
    let members =
        json!({"each": "/values", "columns": {"k": {"message": "key"}, "v": {"element": ""}}});
    let rows = json!([{"k": "t", "v": 1}, {"k": "h", "v": null}]);
    assert_eq!(preview(members, r#"{"values":{"t":1,"h":nan}}"#), Ok(rows));
}

#[test]
fn a_condition_reads_a_value_as_a_column_would() {
    let times = r#"["2026-12-24T19:00:00+01:00", "2026-12-24 18:30:00 +0000", 1798137000, null]"#;
    for (test, operand, payload, expected) in [
        ("above", json!("20"), "[9, 25, 100, 150]", json!([1, 2, 3])),
        ("above", json!("2026-12-24T18:15:00Z"), times, json!([1, 2])),
        (
            "equals",
            json!(true),
            r#"[true, 1, "ON", 0, 2]"#,
            json!([0, 1, 2]),
        ),
        ("equals", json!(1), "[true, false]", json!([0])),
    ] {
        let mapping = json!({"each": "", "when": {"element": "", test: operand}, "columns": {"i": {"message": "index"}}});
        let rows = preview(mapping, payload).unwrap();
        let indexes = rows.as_array().unwrap().iter().map(|row| row["i"].clone());
        assert_eq!(Value::from_iter(indexes), expected, "{payload}");
    }
}

#[test]
fn an_order_needs_an_operand_that_has_one() {
    for (operand, named) in [(json!("20"), "without quotes"), (json!(null), "no order")] {
        let when = json!([{"not": {"field": "/c", "above": operand}}]);
        let error = super::check_operands(&when, "when").unwrap_err();
        assert!(
            error.starts_with("when[0].not.above") && error.contains(named),
            "{error}"
        );
    }
}
