//! Plugins that refuse requests by their topic.

use super::rig::*;
use raftmq_plugin_api::{
    AccessRequest, AccessRules, Action, Extensions, Options, Permission, Principal, Rule, Ruling,
    Source, Subject, TopicGuard, TopicPattern,
};
use std::sync::Arc;

const NOT_AUTHORIZED: u8 = 0x87;

struct Refuses(&'static str);

impl TopicGuard for Refuses {
    fn check(&self, _: &Principal<'_>, request: &AccessRequest<'_>) -> Result<(), &'static str> {
        match request.access.topic() == self.0 {
            true => Err(self.0),
            false => Ok(()),
        }
    }
}

fn guards() -> Extensions {
    Extensions {
        guards: vec![Arc::new(Refuses("x")), Arc::new(Refuses("y"))],
        ..Extensions::default()
    }
}

#[track_caller]
fn assert_refused(client: &Client, topic: &str) {
    client.send(&subscribe(topic));
    assert_eq!(client.receive(SUBACK).last(), Some(&NOT_AUTHORIZED));
    client.send(&publish_qos_1(topic));
    assert_eq!(client.receive(PUBACK)[2], NOT_AUTHORIZED);
}

#[test]
fn each_guard_can_refuse_a_publish_and_a_subscription() {
    let rig = Rig::start();
    rig.engine().extensions.replace(guards());
    let [client, observer] = ["a", "b"].map(|id| rig.client(id));
    observer.subscribe("#");
    assert_refused(&client, "x");
    assert_refused(&client, "y");
    client.send(&publish("t"));
    assert!(observer.receive(PUBLISH).starts_with(&string("t")));
    let judgement = client.turn(|shard, _| shard.inspector().publish_decision("a", "y"));
    assert_eq!(
        judgement.map(|judgement| judgement.ruling),
        Some(Ruling::Denied(Source::Guard("y")))
    );
}

#[test]
fn a_request_must_pass_both_the_guards_and_the_access_rules() {
    let rule = |permission, topic: &str| Rule {
        permission,
        subject: Subject::default(),
        action: Action::Both,
        topics: vec![TopicPattern::Filter(topic.to_owned())],
        options: Options::default(),
        superuser: false,
    };
    let access = AccessRules {
        rules: vec![rule(Permission::Allow, "x"), rule(Permission::Deny, "z")],
        ..AccessRules::default()
    };
    let rig = Rig::start();
    rig.engine().extensions.replace(Extensions {
        access: Some(access),
        ..guards()
    });
    let client = rig.client("a");
    assert_refused(&client, "x");
    assert_refused(&client, "z");
    client.subscribe("t");
}
