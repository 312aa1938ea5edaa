//! Random sets of definitions, applied one after the other.

use raftmq_cluster_tests::{Cluster, Seed, rounds};
use serde_json::{Value, json};

use super::{OWNS_ALL, Site};
use crate::connectors::http_target;

/// Up to three of the names.
fn some(seed: &mut Seed, names: &[&str]) -> Vec<String> {
    let mut names = Vec::from_iter(names.iter().map(|it| (*it).to_owned()));
    seed.shuffle(&mut names);
    names.truncate(seed.below(4));
    names
}

/// The fields that have been drawn.
fn drawn(seed: &mut Seed, mut fields: Value, optional: Value) -> Value {
    for (field, choices) in optional.as_object().expect("fields") {
        if seed.percent(50) {
            fields[field] = seed.pick(choices.as_array().expect("choices"));
        }
    }
    fields
}

/// A set that owns everything, in JSON.
fn any_set(seed: &mut Seed, url: &str) -> String {
    let awkward = ["a", "b.c", "d \"e\"", "ä/%?"];
    let (roles, groups) = (some(seed, &awkward), some(seed, &awkward));
    let mut links = |names: &[String]| {
        let ranked = names
            .iter()
            .map(|name| json!({"name": name, "priority": seed.below(3) as i32 - 1}));
        json!([names, Vec::from_iter(ranked)])
    };
    let (to_roles, to_groups) = (links(&roles), links(&groups));
    let rule =
        |topic: &str, allow: bool| json!({"action": "publish", "topic": topic, "allow": allow});
    let all = json!(["*"]);
    let mut set = json!({"owns": {"roles": all, "groups": all, "users": all, "streams": all, "connectors": all}});
    set["policy"] = drawn(
        seed,
        json!({}),
        json!({
            "require_login": [true, false],
            "anonymous_group": [groups.first()],
            "defaults": [{"publish": "allow"}, {"receive": "deny"}],
        }),
    );
    for name in &roles {
        set["roles"][name] = drawn(
            seed,
            json!({}),
            json!({
                "rules": [[rule("a/#", true), rule("a/b", false)], [rule("a/b", false), rule("a/#", true)]],
                "limits": [{"connections": 2}, {"queue_bytes": "1.5MiB", "topic_prefix": "t/%u/"}, {"client_id_prefix": "%u-"}, {}],
                "narrow_subscriptions": [true, false],
                "allow_wildcards": [true, false],
                "text_description": ["two\nlines \u{1b}[2J", ""],
            }),
        );
    }
    for name in &groups {
        set["groups"][name] = drawn(seed, json!({}), json!({"roles": to_roles}));
    }
    for name in some(seed, &awkward) {
        let optional =
            json!({"roles": to_roles, "groups": to_groups, "disabled": [true], "client_id": ["x"]});
        set["users"][name] = drawn(seed, json!({"by_certificate": true}), optional);
    }
    for name in some(seed, &["s", "t.1", "u"]) {
        let topics = seed.pick(&[json!(["a", "b"]), json!(["c/#"])]);
        let optional = json!({"max_age": ["90m", "none"], "max_bytes": ["2MB", 3 << 20], "when_full": ["refuse"]});
        set["streams"][&name] = drawn(seed, json!({"topics": topics}), optional);
        let source = match &*name {
            "s" => json!({"url": url, "stream": name}),
            _ => json!({"url": url, "topics": topics}),
        };
        let optional = json!({
            "timeout": ["5s"],
            "settings": [{"format": "lines"}, {"payload": "json"}],
            "secrets": [{"token": {"variable": "PATH"}}],
        });
        if seed.percent(60) {
            set["connectors"][&name] = drawn(seed, source, optional);
        }
    }
    set.to_string()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_result_of_a_set_does_not_depend_on_the_set_before() {
    let (cluster, mut seed) = (Cluster::start(1).await, Seed::new());
    let (site, (_server, url)) = (Site::of(&cluster), http_target(&cluster).await);
    for _ in 0..rounds(100) {
        let [first, second] = [(); 2].map(|()| any_set(&mut seed, &url));
        site.apply(&format!("{OWNS_ALL}[policy]"), "--allow-loss")
            .await;
        site.apply(&second, "").await;
        let alone = site.definitions().await;
        site.apply(&first, "--allow-loss").await;
        site.apply(&second, "--allow-loss").await;
        assert_eq!(site.definitions().await, alone, "{first}\n{second}");
        site.assert_equals(&second).await;
        site.assert_equals(&format!("{OWNS_ALL}{alone}")).await;
    }
}
