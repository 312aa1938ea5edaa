//! Users, groups, roles, the policy, imports and the audit trail, on the table's own accounts.

use std::sync::Mutex;

use futures::future::{BoxFuture, join_all};
use raftmq_accounts::{Accounts, ChangeError, Directory};
use raftmq_plugin_api::secret;
use raftmq_proto::v1::{self, account_change::Kind};
use serde_json::{Value, json};

use crate::world::{CONNECTED_AT_MS, Reply, Setup, World};

/// The real accounts, without Raft.
#[derive(Default)]
pub struct Ledger(Mutex<Accounts>);

impl Ledger {
    fn commit(&self, op: &v1::ChangeAccounts) -> Result<(), ChangeError> {
        let mut accounts = self.0.lock().unwrap();
        let changed = accounts.with_changes(op, accounts.version() + 1);
        *accounts =
            changed.map_err(|(change, refusal)| ChangeError::Refused { change, refusal })?;
        Ok(())
    }

    pub fn apply(&self, kinds: Vec<Kind>) {
        let change = |kind| v1::AccountChange {
            kind: Some(kind),
            if_version: None,
        };
        let audit = v1::AuditEntry {
            number: 0,
            at_ms: CONNECTED_AT_MS,
            by: "admin".into(),
            from: "10.0.0.7".into(),
            action: "imported accounts".into(),
        };
        let op = v1::ChangeAccounts {
            changes: kinds.into_iter().map(change).collect(),
            audit: Some(audit),
        };
        self.commit(&op).unwrap();
    }

    /// The token is the same as its name.
    pub fn add_token(&self, name: &str, scope: v1::TokenScope) {
        self.apply(vec![Kind::PutToken(v1::ApiToken {
            name: name.into(),
            hash: secret::token_hash(name).to_vec().into(),
            scope: scope.into(),
            created_at_ms: CONNECTED_AT_MS,
            version: 0,
        })]);
    }
}

impl Directory for Ledger {
    fn read(&self) -> Result<Accounts, ChangeError> {
        Ok(self.0.lock().unwrap().clone())
    }

    fn change(&self, op: v1::ChangeAccounts) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(async move {
            // A commit takes time, in which concurrent requests read the same version.
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
            self.commit(&op)
        })
    }
}

/// `request` is a method and a path below `/api/v1/accounts`. An empty token is not sent.
pub async fn ask_as(world: &World, token: &str, request: &str, body: Value) -> Reply {
    let (method, path) = request.split_once(' ').unwrap_or((request, ""));
    let url = format!("{}/api/v1/accounts{path}", world.base);
    let mut request = world.http.request(method.parse().unwrap(), url);
    if !token.is_empty() {
        request = request.bearer_auth(token);
    }
    if !body.is_null() {
        request = request.body(body.to_string());
    }
    world.send(request).await
}

async fn ask(world: &World, request: &str, body: Value) -> Reply {
    ask_as(world, "", request, body).await
}

async fn done(world: &World, request: &str, body: Value) -> Value {
    let reply = ask(world, request, body).await;
    assert_eq!(reply.status, 200, "{request}: {}", reply.body);
    reply.json()
}

/// One field of the rows of all pages.
async fn paged(world: &World, list: &str, field: &str) -> Vec<String> {
    let (mut seen, mut cursor) = (Vec::new(), String::new());
    loop {
        let reply = world
            .get(&format!("/api/v1/accounts/{list}&_total=true{cursor}"))
            .await;
        seen.extend(reply.column(field));
        let Some(next) = reply.header("x-next-cursor") else {
            assert_eq!(
                reply.header("x-total-count"),
                Some(&*seen.len().to_string())
            );
            return seen;
        };
        cursor = format!("&_cursor={next}");
    }
}

#[tokio::test]
async fn a_generated_password_is_answered_once_and_no_answer_has_a_secret() {
    let setup = Setup::default();
    let (view, world) = (setup.view.clone(), setup.start().await);
    let hash_of = |name| {
        view.accounts
            .read()
            .unwrap()
            .user(name)
            .unwrap()
            .password_hash
    };
    let created = done(&world, "POST /users", json!({"name": "a"})).await;
    let password = created["password"].as_str().unwrap();
    assert_eq!(
        secret::verify(&hash_of("a"), password.as_bytes()),
        Some(true)
    );
    let chosen = done(
        &world,
        "POST /users",
        json!({"name": "b", "password": "s3cr3t"}),
    )
    .await;
    assert!(chosen["password"].is_null() && hash_of("b").starts_with("$argon2id$"));
    let certified = done(
        &world,
        "POST /users",
        json!({"name": "c", "by_certificate": true}),
    )
    .await;
    assert_eq!(certified["has_password"], false);
    let before = hash_of("a");
    done(&world, "PATCH /users/a", json!({"disabled": true})).await;
    assert_eq!(hash_of("a"), before);
    let mut told = ask(
        &world,
        "POST /users",
        json!({"name": "d", "password": 73_737_373}),
    )
    .await
    .body;
    for path in ["/users", "/users/a", "/audit"] {
        told += &ask(&world, &format!("GET {path}"), Value::Null).await.body;
    }
    for secret in [password, &before, "s3cr3t", "argon2", "73737373"] {
        assert!(!told.contains(secret), "{secret} in {told}");
    }
    let renewed = done(&world, "PATCH /users/a", json!({"generate_password": true})).await;
    assert!(renewed["password"].is_string() && hash_of("a") != before);
}

#[tokio::test]
async fn a_mistake_is_refused_by_name_and_changes_nothing() {
    let world = Setup::default().start().await;
    done(&world, "POST /roles", json!({"name": "r"})).await;
    done(&world, "POST /users", json!({"name": "u"})).await;
    let rule = json!({"action": "publish", "topic": "a/#/b"});
    for (request, body, code, named) in [
        (
            "PATCH /users/u",
            json!({"disabeld": true}),
            "invalid_json",
            "disabeld",
        ),
        (
            "PATCH /users/u",
            json!({"roles": [{"name": "r", "prio": 1}]}),
            "invalid_json",
            "prio",
        ),
        (
            "PATCH /roles/r",
            json!({"limits": {"conections": 1}}),
            "invalid_json",
            "conections",
        ),
        (
            "PATCH",
            json!({"defaults": {"publsh": "deny"}}),
            "invalid_json",
            "publsh",
        ),
        (
            "POST /users",
            json!({"name": "v", "add_roles": ["r"]}),
            "invalid_json",
            "add_roles",
        ),
        (
            "PATCH /users/u",
            json!({"remove_roles": ["admn"]}),
            "invalid_account",
            "admn",
        ),
        (
            "PATCH /users/u",
            json!({"add_groups": ["staf"]}),
            "invalid_account",
            "staf",
        ),
        (
            "PATCH /users/u",
            json!({"password": ""}),
            "invalid_account",
            "empty",
        ),
        (
            "PATCH /users/u",
            json!({"password_hash": "clear"}),
            "invalid_account",
            "password_hash",
        ),
        (
            "PATCH /users/u",
            json!({"password": "p", "generate_password": true}),
            "invalid_account",
            "only one",
        ),
        (
            "PATCH /roles/r",
            json!({"add_rules": [rule]}),
            "invalid_account",
            "a/#/b",
        ),
        (
            "PATCH /roles/r",
            json!({"remove_rules": [rule]}),
            "invalid_account",
            "a/#/b",
        ),
        (
            "PATCH",
            json!({"anonymous_group": "guests"}),
            "invalid_account",
            "guests",
        ),
        (
            "POST /users",
            json!({"name": "a\nb"}),
            "invalid_account",
            "control character",
        ),
        (
            "POST /roles",
            json!({"name": "r"}),
            "account_exists",
            "exists",
        ),
        (
            "PATCH /roles/r",
            json!({"limits": [5]}),
            "invalid_json",
            "map",
        ),
        ("DELETE /groups/g", Value::Null, "unknown_group", "no group"),
    ] {
        let reply = ask(&world, request, body.clone()).await;
        assert!(
            reply.code() == code && reply.body.contains(named),
            "{body}: {}",
            reply.body
        );
    }
    assert_eq!(paged(&world, "audit?_limit=1", "number").await, ["2", "1"]);
}

#[tokio::test]
async fn a_patch_changes_only_its_fields_and_the_audit_trail_names_them() {
    let world = Setup::default().start().await;
    let rule = |topic, allow| json!({"action": "subscribe", "topic": topic, "allow": allow, "priority": 0});
    let limits = json!({"connections": 2, "queue_bytes": 9});
    let role = json!({"name": "r", "rules": [rule("a", true), rule("b", true)], "limits": limits});
    done(&world, "POST /roles", role).await;
    let edit = json!({
        "add_rules": [rule("a", false)], "remove_rules": [{"action": "subscribe", "topic": "b"}],
        "limits": {"connections": null, "messages_per_second": 5},
    });
    let role = done(&world, "PATCH /roles/r", edit).await;
    assert_eq!(role["rules"], json!([rule("a", false)]));
    let limits = json!({
        "connections": null, "messages_per_second": 5, "queue_bytes": 9, "retained_bytes": null, "topic_prefix": null,
        "subscriptions": null, "offline_sessions": null, "delayed_messages": null, "stream_groups": null,
        "adds_no_groups": null, "publishes_over_http": null, "client_id_prefix": null,
    });
    assert_eq!(role["limits"], limits);
    done(
        &world,
        "POST /users",
        json!({"name": "u", "client_id": "c", "roles": ["r"]}),
    )
    .await;
    let user = done(
        &world,
        "PATCH /users/u",
        json!({"client_id": null, "disabled": true}),
    )
    .await;
    assert!(user["client_id"].is_null());
    assert_eq!(user["roles"], json!([{"name": "r", "priority": -1}]));
    let newest = &done(&world, "GET /audit", Value::Null).await[0];
    assert_eq!(
        newest["action"],
        r#"changed user "u": client_id = "", disabled = true"#
    );
    assert_eq!(
        (&newest["by"], &newest["from"]),
        (&json!("(no token)"), &json!("127.0.0.1"))
    );
}

#[tokio::test]
async fn concurrent_patches_of_one_user_all_take_effect() {
    let world = Setup::default().start().await;
    let roles: Vec<_> = (0..8).map(|n| json!({"name": format!("r{n}")})).collect();
    done(
        &world,
        "POST /import",
        json!({"roles": roles, "users": [{"name": "u"}]}),
    )
    .await;
    join_all(
        roles
            .iter()
            .map(|role| done(&world, "PATCH /users/u", json!({"add_roles": [role]}))),
    )
    .await;
    let user = done(&world, "GET /users/u", Value::Null).await;
    assert_eq!(user["roles"].as_array().unwrap().len(), 8);
}

#[tokio::test]
async fn every_name_works_in_a_path() {
    let world = Setup::default().start().await;
    for (name, path) in [
        ("a/b c", "a%2Fb%20c"),
        ("100%25+", "100%2525+"),
        ("Jürgen?#", "J%C3%BCrgen%3F%23"),
        ("a.b.", "a.b."),
        ("import", "import"),
        ("..", "-?_name=.."),
    ] {
        for kind in ["users", "groups", "roles"] {
            done(&world, &format!("POST /{kind}"), json!({"name": name})).await;
            let changed = done(
                &world,
                &format!("PATCH /{kind}/{path}"),
                json!({"text_name": "t"}),
            )
            .await;
            assert_eq!(changed["name"], name);
            for (method, status) in [("GET", 200), ("DELETE", 200), ("GET", 404)] {
                let reply = ask(&world, &format!("{method} /{kind}/{path}"), Value::Null).await;
                assert_eq!(reply.status, status, "{method} {kind} {name}");
            }
        }
    }
}

#[tokio::test]
async fn pages_follow_each_other_within_a_prefix_and_a_filter() {
    let world = Setup::default().start().await;
    let names = ["a", "ab", "abc", "abd", "ac", "b"];
    let plain = names.map(|name| json!({"name": name}));
    let users = names.map(|name| json!({"name": name, "groups": [&name[..1]], "roles": [name]}));
    done(
        &world,
        "POST /import",
        json!({"users": users, "groups": plain, "roles": plain}),
    )
    .await;
    for limit in 1..=3 {
        for kind in ["users", "groups", "roles"] {
            for (prefix, expected) in [("", &names[..]), ("ab", &names[1..4]), ("aa", &names[..0])]
            {
                let list = format!("{kind}?_limit={limit}&prefix={prefix}");
                assert_eq!(paged(&world, &list, "name").await, expected, "{list}");
            }
        }
    }
    assert_eq!(
        paged(&world, "users?_limit=2&group=a", "name").await,
        names[..5]
    );
    assert_eq!(
        paged(&world, "users?_limit=2&role=ac", "name").await,
        ["ac"]
    );
}

#[tokio::test]
async fn an_import_changes_all_or_nothing_and_a_dry_run_names_every_refusal() {
    let setup = Setup::default();
    let (view, world) = (setup.view.clone(), setup.start().await);
    let user = |name| view.accounts.read().unwrap().user(name);
    done(
        &world,
        "POST /users",
        json!({"name": "old", "superuser": true}),
    )
    .await;
    let old = user("old").unwrap();
    let mut import = json!({
        "roles": [{"name": "r"}, {"name": "bad", "rules": [{"action": "publish", "topic": "#/"}]}],
        "users": [{"name": "new", "roles": ["r"]}, {"name": "old"}, {"name": "new"}, {"name": "x", "groups": ["g"]}],
        "policy": {"anonymous_group": "g"},
    });
    assert_eq!(
        ask(&world, "POST /import", import.clone()).await.code(),
        "invalid_account"
    );
    import["dry_run"] = true.into();
    let report = done(&world, "POST /import", import).await;
    let refused = report["refused"].as_array().unwrap().iter();
    let refused: Vec<_> = refused
        .map(|one| format!("{} {}", one["kind"].as_str().unwrap(), one["index"]))
        .collect();
    assert_eq!(
        refused,
        ["role 1", "user 1", "user 2", "user 3", "policy 0"]
    );
    assert_eq!((user("new"), &report["passwords"]), (None, &json!([])));

    let import =
        |existing| json!({"users": [{"name": "old"}, {"name": "new"}], "existing": existing});
    assert_eq!(
        ask(&world, "POST /import", import("refuse")).await.code(),
        "account_exists"
    );
    let report = done(&world, "POST /import", import("keep")).await;
    assert_eq!(
        (&report["kept"]["users"], &report["passwords"][0]["name"]),
        (&json!(1), &json!("new"))
    );
    assert_eq!(user("old").as_ref(), Some(&old));
    let report = done(&world, "POST /import", import("replace")).await;
    assert_eq!(
        (&report["replaced"]["users"], &report["passwords"]),
        (&json!(2), &json!([]))
    );
    let replaced = user("old").unwrap();
    assert_eq!(
        (replaced.superuser, replaced.password_hash),
        (false, old.password_hash)
    );

    for (count, user) in [
        (5_001, json!({"name": "n"})),
        (101, json!({"name": "n", "password": "p"})),
    ] {
        let reply = ask(&world, "POST /import", json!({"users": vec![user; count]})).await;
        assert_eq!(reply.code(), "body_too_large");
    }
}
