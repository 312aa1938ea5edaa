//! Users, groups and roles in the table.

mod api;
mod backup;
pub(crate) mod ctl;
mod dynsec;
mod import;
mod isolation;
mod jwks;
mod limits;
mod logins;
mod prefix;
mod promise;
mod rights;
mod rotation;
mod secrets;
mod tokens;
mod without_lease;

use raftmq_cluster_tests::{Answer, Cluster, Connect, SOON, eventually};
use serde_json::{Value, json};

const ACCOUNTS: &str = "/api/v1/accounts";

/// A user with a generated password.
pub(crate) struct User {
    pub name: String,
    pub password: String,
}

impl User {
    /// A CONNECT with this user's login.
    pub fn connect(&self, cluster: &Cluster, node: u64, client_id: &str) -> Connect {
        let connect = cluster.connect(node, client_id);
        connect.username(&self.name).password(&self.password)
    }
}

#[track_caller]
fn succeeded(answer: Answer) -> Answer {
    assert_eq!(answer.status, 200, "{}", answer.body);
    answer
}

/// Creates one of the `roles`, `groups` or `users` at node 1. A new cluster refuses until it uses the newest protocol.
pub(crate) async fn create(cluster: &Cluster, kind: &str, object: Value) -> Value {
    let path = format!("{ACCOUNTS}/{kind}");
    eventually("a cluster that takes accounts", SOON, async || {
        let answer = cluster.node(1).http().post(&path, &object).await;
        match answer.body.contains("change_refused") {
            true => Err(answer.body),
            false => Ok(succeeded(answer).json()),
        }
    })
    .await
}

/// Changes fields at node 1. `path` is empty for the policy, or for example `/users/ann`.
pub(crate) async fn change(cluster: &Cluster, path: &str, fields: Value) -> Value {
    let path = format!("{ACCOUNTS}{path}");
    succeeded(cluster.node(1).http().patch(&path, &fields).await).json()
}

/// Removes an object such as `/users/ann`, at node 1.
pub(crate) async fn remove(cluster: &Cluster, path: &str) {
    let path = format!("{ACCOUNTS}{path}");
    succeeded(cluster.node(1).http().delete(&path).await);
}

/// Rules that allow publishing and subscribing below a filter.
pub(crate) fn allowing(filter: &str) -> Value {
    json!([{"action": "publish", "topic": filter}, {"action": "subscribe", "topic": filter}])
}

/// Creates a role with the rules of [`allowing`].
pub(crate) async fn add_role(cluster: &Cluster, name: &str, filter: &str) {
    create(
        cluster,
        "roles",
        json!({"name": name, "rules": allowing(filter)}),
    )
    .await;
}

pub(crate) async fn add_user(cluster: &Cluster, name: &str, roles: &[&str]) -> User {
    let created = create(cluster, "users", json!({"name": name, "roles": roles})).await;
    User {
        name: name.to_owned(),
        password: created["password"]
            .as_str()
            .expect("a generated password")
            .to_owned(),
    }
}

/// The reason code of a CONNECT that must be refused.
pub(crate) async fn refusal(connect: Connect) -> Option<u8> {
    connect.try_open().await.err().expect("a refusal").code
}
