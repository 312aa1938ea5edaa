//! Tests of the translation and of the plan. The program's tests have whole files, and the real targets.

use crate::{
    file::{Kind, Translation, translate},
    plan::{Case, Stage, Step},
};
use raftmq_connector_api::{Definition, Target};
use raftmq_connector_kafka::Kafka;
use raftmq_connector_runner::Known;
use serde_json::json;
use std::sync::Arc;

const EGRESS: Kind = Kind::ALL[0];
const INGRESS: Kind = Kind::ALL[1];

const OUT: &str = "{ local.topic_filter = 'a/#', remote.topic = 'a' }";

/// The properties begin in line 7.
fn read(kind: Kind, entries: &str, properties: &str) -> Result<Translation, String> {
    let bridge = "[[bridges]]\nenable = true\nname = 'b 1'\nservers = 'one, two:1'";
    let text = format!("{bridge}\nentries = [{entries}]\n[bridges.properties]\n{properties}");
    translate(kind, &text, &[Arc::new(Kafka) as Arc<dyn Target>])
}

fn names(entries: &str) -> Vec<String> {
    let connectors = read(EGRESS, entries, "").unwrap().connectors;
    connectors
        .into_iter()
        .map(|connector| connector.name)
        .collect()
}

#[test]
fn a_name_follows_its_entry_and_not_its_place() {
    let other = "{ local.topic_filter = 'b/#', remote.topic = 'a' }";
    let corrected = "{ local.topic_filter = 'a/#', remote.topic = 'z' }";
    // The table has the names, so they must stay the same in all versions.
    assert_eq!(names(OUT), ["kafka-out.b_1.35b21eb1"]);
    assert_eq!(names(&format!("{other}, {corrected}"))[1], names(OUT)[0]);
    let mut all = names(&format!("{OUT}, {OUT}, {corrected}, {other}"));
    all.sort();
    all.dedup();
    assert_eq!(all.len(), 4);
}

#[test]
fn a_bridge_can_turn_the_retries_of_dead_letters_off() {
    let text = format!(
        "[[bridges]]\nenable = true\nservers = 'one'\nretry_dead_letters = false\nentries = [{OUT}]"
    );
    let read = translate(EGRESS, &text, &[Arc::new(Kafka) as Arc<dyn Target>]).unwrap();
    assert_eq!(read.connectors[0].settings["retry_dead_letters"], "false");
}

#[test]
fn properties_of_librdkafka_become_settings_or_remarks() {
    let properties = "'linger.ms' = 5\n'security.protocol' = 'SASL_SSL'\n'sasl.mechanisms' = 'SCRAM-SHA-512'\n\
        sasl.username = 'Ann'\n'sasl.password' = 'S3cret'\n'ssl.ca.location' = '/CA.pem'\n'#ssl.x' = ''\n\
        'compression.codec' = 'zstd'\nacks = '1'";
    let Translation {
        connectors,
        remarks,
    } = read(EGRESS, OUT, properties).unwrap();
    assert_eq!(connectors[0].url, "kafkas://one,two:1");
    let settings = json!({
        "topic": "a", "key": "", "headers": "rmqtt", "rmqtt_headers": "from,publish", "create_topics": "true",
        "sasl": "scram-sha-512", "username": "Ann", "tls_ca_file": "/CA.pem", "compression": "zstd",
    });
    assert_eq!(json!(connectors[0].settings), settings);
    assert_eq!(
        json!(connectors[0].secrets),
        json!({"password": {"value": "S3cret"}})
    );
    assert!(
        remarks[0].starts_with("line 15: bridges.properties.acks: has no effect"),
        "{remarks:?}"
    );
    assert!(
        remarks[1].starts_with("line 7: bridges.properties.linger.ms: has no effect"),
        "{remarks:?}"
    );
    assert_eq!(remarks.len(), 2);
}

#[test]
fn no_property_of_security_is_ignored() {
    for properties in [
        "'sasl.password' = 's3cret'",
        "'ssl.ca.location' = '/ca.pem'",
        "'security.protocol' = 'tls'",
        "'security.protocol' = 'sasl_ssl'",
        "'security.protocol' = 'sasl_ssl'\n'sasl.mechanism' = 'OAUTHBEARER'",
        "'ssl.keystore.password' = 's3cret'\n'security.protocol' = 'ssl'",
        "'ssl.crl.location' = '/crl.pem'\n'security.protocol' = 'ssl'",
        "'Security.Protocol' = 'ssl'",
        "'transactional.id' = 't'",
    ] {
        let refusal = read(EGRESS, OUT, properties).err().expect(properties);
        assert!(
            refusal.starts_with("line 7: ") && !refusal.contains("s3cret"),
            "{refusal}"
        );
    }
}

#[test]
fn two_entries_cannot_share_their_offsets() {
    let entry = |partitions: &str| {
        format!("{{ remote.topic = 't', remote.group_id = 'g', local.topic = 'a'{partitions} }}")
    };
    let (all, first) = (entry(""), entry(", remote.stop_partition = 1"));
    let second = entry(", remote.start_partition = 2, remote.offset = -5");
    assert!(
        read(INGRESS, &format!("{all}, {first}"), "")
            .err()
            .expect("refused")
            .contains("own offsets")
    );
    let connectors = read(INGRESS, &format!("{first}, {second}"), "")
        .unwrap()
        .connectors;
    let chosen = connectors
        .iter()
        .map(|connector| (connector.setting("partitions"), connector.setting("start")));
    assert_eq!(
        Vec::from_iter(chosen),
        [(Some("0-1"), None), (Some("2-2"), Some("-5"))]
    );
}

#[test]
fn a_mistake_in_an_entry_has_its_line_and_a_suggestion() {
    for (entry, named) in [
        (
            "{ local.topic_filter = 'a', remote.topik = 'a' }",
            "did you mean \"remote.topic\"",
        ),
        (
            "{ local.topic_filter = 'a', remote.topic = 'a', remote.partiton = 1 }",
            "did you mean \"remote.partition\"",
        ),
        (
            "{ local.topic_filter = 'a/#/b', remote.topic = 'a' }",
            "invalid topic filter",
        ),
        (
            "{ local.topic_filter = 'a', remote.topic = 'a b' }",
            "not a Kafka topic",
        ),
    ] {
        let refusal = read(EGRESS, entry, "").err().expect(entry);
        assert!(
            refusal.starts_with("line 5: bridges.entries") && refusal.contains(named),
            "{refusal}"
        );
    }
}

#[test]
fn only_a_fresh_load_changes_a_definition_and_only_an_empty_connector_is_removed() {
    let other = Definition {
        url: "other".into(),
        ..Definition::default()
    };
    let empty = Known::default();
    let with_backlog = Known {
        lag: 1,
        ..Known::default()
    };
    let with_dead_letter = Known {
        dead_letters_waiting: 1,
        ..Known::default()
    };
    let step = |wanted: Option<&Definition>, known: &Known, stage, is_fresh| {
        let step = Case {
            wanted,
            known: Some(known),
            stage,
            is_fresh,
            is_settled: true,
            is_agreed: true,
        }
        .step();
        step.filter(|step| !matches!(step, Step::Report(_)))
    };
    let (defined, doubted, retired) = (
        Some(Stage::Defined),
        Some(Stage::Doubted),
        Some(Stage::Retired),
    );
    assert_eq!(
        step(Some(&other), &empty, defined, true),
        Some(Step::Define)
    );
    assert_eq!(step(Some(&other), &empty, defined, false), None);
    assert_eq!(
        step(Some(&other), &empty, doubted, false),
        Some(Step::Mark(Stage::Defined))
    );
    assert_eq!(step(Some(&other), &empty, None, true), None);
    assert_eq!(
        step(None, &empty, defined, true),
        Some(Step::Mark(Stage::Doubted))
    );
    assert_eq!(step(None, &empty, defined, false), None);
    assert_eq!(step(None, &empty, retired, false), Some(Step::Remove));
    assert_eq!(step(None, &with_backlog, retired, false), None);
    assert_eq!(step(None, &with_dead_letter, retired, false), None);
}
