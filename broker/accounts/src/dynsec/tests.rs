//! The cases that the comparison with a real mosquitto cannot cover: rights, limits, races and newer commands.

use super::{NotRun, Sender, TOPIC, command::change, run};
use crate::{Accounts, ChangeError, Directory};
use futures::future::BoxFuture;
use raftmq_proto::v1::{self, account_change::Kind};
use serde_json::{Value, json};
use std::sync::Mutex;

const ANSWER_BYTES: usize = 20_000;

/// The table's accounts without Raft.
#[derive(Default)]
struct Local {
    accounts: Mutex<Accounts>,
    /// Another writer's change, which comes between the next read and its proposal.
    overtaking: Mutex<Option<Kind>>,
}

impl Local {
    /// Has the user `admin`, whose role `admin` opens the topic.
    fn new() -> Local {
        let local = Local::default();
        local.put(Kind::PutRole(role("admin", "$CONTROL/#")));
        local.put(Kind::PutUser(user("admin", "admin")));
        local
    }

    fn now(&self) -> Accounts {
        self.accounts.lock().unwrap().clone()
    }

    fn put(&self, kind: Kind) {
        let changes = vec![v1::AccountChange {
            if_version: None,
            ..change(kind, 0)
        }];
        self.apply(&v1::ChangeAccounts {
            changes,
            audit: None,
        })
        .unwrap();
    }

    fn apply(&self, op: &v1::ChangeAccounts) -> Result<(), ChangeError> {
        let mut accounts = self.accounts.lock().unwrap();
        let changed = accounts.with_changes(op, accounts.version() + 1);
        *accounts =
            changed.map_err(|(change, refusal)| ChangeError::Refused { change, refusal })?;
        Ok(())
    }

    fn sender(&self, name: &str) -> Sender {
        Sender {
            client_id: "console".to_owned(),
            user_name: Some(name.to_owned()),
            login_version: self.now().login(name).map(|login| login.version),
            ip: [192, 0, 2, 7].into(),
        }
    }

    async fn ask_as(&self, sender: &Sender, commands: Value) -> Result<Value, NotRun> {
        let request = json!({"commands": commands}).to_string();
        let answer = run(self, sender, request.as_bytes(), ANSWER_BYTES).await?;
        assert!(answer.len() <= ANSWER_BYTES, "{} bytes", answer.len());
        Ok(serde_json::from_str::<Value>(&answer).unwrap()["responses"].take())
    }

    async fn ask(&self, commands: Value) -> Value {
        self.ask_as(&self.sender("admin"), commands).await.unwrap()
    }
}

impl Directory for Local {
    fn read(&self) -> Result<Accounts, ChangeError> {
        Ok(self.now())
    }

    fn change(&self, op: v1::ChangeAccounts) -> BoxFuture<'_, Result<(), ChangeError>> {
        if let Some(kind) = self.overtaking.lock().unwrap().take() {
            self.put(kind);
        }
        Box::pin(std::future::ready(self.apply(&op)))
    }
}

fn role(name: &str, topic: &str) -> v1::Role {
    v1::Role {
        name: name.to_owned(),
        rules: vec![v1::RoleRule {
            kind: v1::RuleKind::Publish.into(),
            topic: topic.to_owned(),
            allow: true,
            priority: 0,
        }],
        ..Default::default()
    }
}

fn user(name: &str, role: &str) -> v1::User {
    v1::User {
        name: name.to_owned(),
        roles: vec![v1::AccountLink {
            name: role.to_owned(),
            priority: -1,
        }],
        ..Default::default()
    }
}

fn errors(responses: &Value) -> Vec<&str> {
    let responses = responses.as_array().unwrap().iter();
    responses
        .map(|response| response["error"].as_str().unwrap_or(""))
        .collect()
}

#[tokio::test]
async fn a_grant_to_receive_narrows_nothing_as_in_mosquitto() {
    let local = Local::new();
    let subscribing = json!([{"acltype": "subscribePattern", "topic": "a/#", "allow": true}]);
    let responses = local.ask(json!([
        {"command": "createRole", "rolename": "r", "acls": subscribing},
        {"command": "addRoleACL", "rolename": "r", "acltype": "publishClientReceive", "topic": "a/1", "allow": true},
    ]));
    assert_eq!(errors(&responses.await), ["", ""]);
    assert!(!local.now().is_narrowing_role("r"));
}

#[tokio::test]
async fn only_a_current_login_with_a_rule_for_the_topic_and_no_prefix_runs_commands() {
    let local = Local::new();
    let limits = Some(v1::RoleLimits {
        topic_prefix: "tenants/%u/".to_owned(),
        ..Default::default()
    });
    local.put(Kind::PutRole(v1::Role {
        limits,
        ..role("tenant", TOPIC)
    }));
    local.put(Kind::PutUser(user("tenant", "tenant")));
    local.put(Kind::PutRole(role("all", "#")));
    local.put(Kind::PutUser(v1::User {
        superuser: true,
        ..user("root", "all")
    }));
    local.put(Kind::PutPolicy(v1::AccountPolicy {
        allows_publish: true,
        ..Default::default()
    }));
    let before_new_password = local.sender("admin");
    local.put(Kind::PutUser(v1::User {
        password_hash: "new".to_owned(),
        ..user("admin", "admin")
    }));
    let of_a_plugin = Sender {
        login_version: None,
        ..local.sender("admin")
    };
    let anonymous = Sender {
        user_name: None,
        ..of_a_plugin.clone()
    };

    let commands = json!([{"command": "createRole", "rolename": "new"}]);
    for sender in [
        local.sender("tenant"),
        local.sender("root"),
        before_new_password,
        of_a_plugin,
        anonymous,
    ] {
        let answer = local.ask_as(&sender, commands.clone()).await;
        assert_eq!(answer, Err(NotRun::NotAuthorized), "{sender:?}");
    }
    assert_eq!(errors(&local.ask(commands).await), [""]);
}

#[tokio::test]
async fn a_withdrawn_right_stops_the_remaining_commands() {
    let local = Local::new();
    let responses = local.ask(json!([
        {"command": "disableClient", "username": "admin"},
        {"command": "enableClient", "username": "admin"},
        {"command": "listClients"},
    ]));
    assert_eq!(
        errors(&responses.await),
        ["", "Not authorized", "Not authorized"]
    );
}

#[tokio::test]
async fn a_list_that_does_not_fit_is_an_error_and_can_be_read_in_pages() {
    let local = Local::new();
    local
        .ask(json!([{"command": "createGroup", "groupname": "fleet"}]))
        .await;
    for number in 0..2_000 {
        let mut device = user(&format!("device-{number:04}"), "admin");
        device.groups = user("", "fleet").roles;
        local.put(Kind::PutUser(device));
    }
    let responses = local.ask(json!([
        {"command": "listClients"},
        {"command": "getGroup", "groupname": "fleet"},
        {"command": "listGroups", "verbose": true},
        {"command": "listClients", "offset": 1_999, "count": 1_000},
        {"command": "listClients", "count": 1_000},
        {"command": "listClients", "count": 1_000},
    ]));
    let responses = responses.await;
    let too_large = errors(&responses)
        .into_iter()
        .map(|error| error.starts_with("Answer too large"));
    assert_eq!(
        Vec::from_iter(too_large),
        [true, true, true, false, false, true]
    );
    let last_page = json!({"totalCount": 2_001, "clients": ["device-1998", "device-1999"]});
    assert_eq!(responses[3]["data"], last_page);
}

#[tokio::test]
async fn a_request_without_room_for_its_responses_changes_nothing() {
    let local = Local::new();
    let commands = vec![json!({"command": "createRole", "rolename": "new"}); 100];
    let responses = local.ask(commands.into()).await;
    assert_eq!(
        errors(&responses),
        ["Too many commands for one answer; split the request"]
    );
    assert!(local.now().role("new").is_none());
}

#[tokio::test]
async fn the_audit_trail_names_the_user_and_no_password() {
    let local = Local::new();
    let command = json!({
        "command": "CREATECLIENT", "username": "a\"b", "Password": "hunter2", "other": "hunter2",
        "roles": [{"rolename": "admin", "priority": 2, "password": "hunter2"}],
    });
    assert_eq!(
        local.ask(json!([command])).await,
        json!([{"command": "createClient"}])
    );
    let accounts = local.now();
    let entry = accounts.audit().next_back().unwrap();
    assert_eq!((&*entry.by, &*entry.from), ("mqtt:admin", "192.0.2.7"));
    let action =
        r#"createClient username="a\"b" password=(hidden) roles=[rolename="admin" priority=2]"#;
    assert_eq!(entry.action, action);
    assert!(
        accounts
            .login("a\"b")
            .unwrap()
            .password_hash
            .starts_with("$argon2id$")
    );
}

#[tokio::test]
async fn a_change_that_comes_between_is_kept_or_gives_the_usual_error() {
    let local = Local::new();
    local.put(Kind::PutUser(user("device", "admin")));
    let promoted = v1::User {
        superuser: true,
        ..user("device", "admin")
    };
    *local.overtaking.lock().unwrap() = Some(Kind::PutUser(promoted));
    local
        .ask(json!([{"command": "disableClient", "username": "device"}]))
        .await;
    let device = local.now().user("device").unwrap();
    assert!(device.superuser && device.disabled, "{device:?}");

    *local.overtaking.lock().unwrap() = Some(Kind::PutRole(role("new", "a")));
    let responses = local
        .ask(json!([{"command": "createRole", "rolename": "new"}]))
        .await;
    assert_eq!(errors(&responses), ["Role already exists"]);
}

#[tokio::test]
async fn the_additions_of_newer_versions_work() {
    let local = Local::new();
    let responses = local.ask(json!([
        {"command": "createRole", "rolename": "plain", "allowwildcardsubs": false},
        {"command": "createGroup", "groupname": "guests"},
        {"command": "setAnonymousGroup", "groupname": "guests"},
        {"command": "deleteGroup", "groupname": "guests"},
        {"command": "modifyClient", "username": "admin", "textname": "lost", "groups": [{"groupname": "none"}]},
        {"command": "modifyGroup", "groupname": "guests", "clients": [{"username": 1}]},
        {"command": "getRole", "rolename": "plain"},
        {"command": "getDetails"},
    ]));
    let responses = responses.await;
    let expected = [
        "Deleting the anonymous group is forbidden",
        "'groups' contains an object with a 'groupname' that does not exist",
        "'clients' contains an object with an invalid 'username'",
    ];
    assert_eq!(errors(&responses)[3..6], expected);
    assert_eq!(local.now().user("admin").unwrap().text_name, "");
    assert_eq!(responses[6]["data"]["role"]["allowwildcardsubs"], false);
    let details = json!({"clientCount": 1, "groupCount": 1, "roleCount": 2, "changeIndex": 5});
    assert_eq!(responses[7]["data"], details);
}

#[tokio::test]
async fn a_request_may_end_with_a_zero_byte() {
    let local = Local::new();
    let request = format!("{}\0", json!({"commands": [{"command": "listClients"}]}));
    let answer = run(
        &local,
        &local.sender("admin"),
        request.as_bytes(),
        ANSWER_BYTES,
    )
    .await;
    let answer: Value = serde_json::from_str(&answer.unwrap()).unwrap();
    assert_eq!(errors(&answer["responses"]), [""]);
}
