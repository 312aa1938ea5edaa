//! One tenant neither locks out another, nor reads more than its grants to receive.

use super::{add_user, allowing, change, create, refusal};
use raftmq_cluster_tests::{SOON, Setup, eventually};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_owner_gets_its_identifier_back_and_a_narrowed_role_gets_only_its_topics() {
    let cluster = Setup::nodes(1).start().await;
    let narrowed = json!([
        {"action": "subscribe", "topic": "cp/+/state"},
        {"action": "receive", "topic": "cp/a/#"},
    ]);
    create(
        &cluster,
        "roles",
        json!({"name": "viewer", "rules": narrowed}),
    )
    .await;
    create(
        &cluster,
        "roles",
        json!({"name": "tenant", "rules": allowing("#")}),
    )
    .await;
    let ann = add_user(&cluster, "ann", &["viewer"]).await;
    let bob = add_user(&cluster, "bob", &["tenant"]).await;
    let mut squatter = bob.connect(&cluster, 1, "meter").persistent().open().await;
    squatter.subscribed("secret", 1).await;

    change(&cluster, "/users/ann", json!({"client_id": "meter"})).await;
    let limits = json!({"limits": {"client_id_prefix": "%u-"}});
    change(&cluster, "/roles/tenant", limits).await;
    let publisher = bob.connect(&cluster, 1, "bob-1").open().await;
    publisher
        .publish("secret", 1, "bob's")
        .await
        .expect("PUBACK");
    for topic in ["cp/b/state", "cp/a/state"] {
        let retained = publisher.publish_retained(topic, 1, "retained");
        retained.await.expect("PUBACK");
    }
    let mut owner = ann.connect(&cluster, 1, "meter").persistent().open().await;
    assert!(!owner.session_present());
    squatter.wait_closed(SOON).await;
    for taken in ["meter", "ann-1"] {
        assert_eq!(refusal(bob.connect(&cluster, 1, taken)).await, Some(0x87));
    }
    bob.connect(&cluster, 1, "").open().await;

    owner.subscribed("cp/+/state", 1).await;
    assert_eq!(owner.next_message(SOON).await.topic, "cp/a/state");
    publisher
        .publish("cp/b/state", 1, "live")
        .await
        .expect("PUBACK");
    owner.expect_no_more(&publisher, "cp/a/state").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_protocol_18_a_prefix_is_refused_and_the_doctor_names_a_role_that_will_narrow() {
    let setup = Setup::nodes(1).set("RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION", "18");
    let cluster = setup.start().await;
    let rules = json!([
        {"action": "subscribe", "topic": "cp/+"},
        {"action": "receive", "topic": "cp/a"},
    ]);
    create(&cluster, "roles", json!({"name": "viewer", "rules": rules})).await;
    let http = cluster.node(1).http();
    let prefix = json!({"limits": {"client_id_prefix": "%u-"}});
    let answer = http.patch("/api/v1/accounts/roles/viewer", &prefix).await;
    assert!(answer.body.contains("change_refused"), "{}", answer.body);
    eventually("the finding on the role", SOON, async || {
        let doctor = http.try_json("/api/v1/cluster/doctor").await?;
        let mut findings = doctor["findings"].as_array().into_iter().flatten();
        let is_named = findings.any(|finding| {
            finding["code"] == "roles_narrowed" && finding.to_string().contains("viewer")
        });
        is_named.ok_or_else(|| doctor.to_string())
    })
    .await;
}
