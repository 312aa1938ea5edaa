//! The topic prefix of a role keeps tenants apart.

use super::{add_user, allowing, change, create, refusal};
use raftmq_cluster_tests::{SOON, Setup, Will};
use serde_json::json;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_sees_only_its_own_topics_even_after_its_prefix_has_changed() {
    let cluster = Setup::nodes(3).allow_anonymous().start().await;
    let role =
        json!({"name": "tenant", "rules": allowing("#"), "limits": {"topic_prefix": "t/%u/"}});
    create(&cluster, "roles", role).await;
    let ann = add_user(&cluster, "ann", &["tenant"]).await;
    let bob = add_user(&cluster, "bob", &["tenant"]).await;
    let nested = add_user(&cluster, "ann/x", &["tenant"]).await;
    assert_eq!(
        refusal(nested.connect(&cluster, 1, "nested")).await,
        Some(0x87)
    );

    let mut operator = cluster.connect(1, "operator").open().await;
    operator.subscribed("#", 1).await;
    let of_ann = ann.connect(&cluster, 1, "ann").open().await;
    let of_bob = bob.connect(&cluster, 1, "bob").open().await;
    of_ann
        .publish_retained("state", 1, "ann's")
        .await
        .expect("PUBACK");
    assert_eq!(operator.next_message(SOON).await.topic, "t/ann/state");

    let mut ann_reads = ann
        .connect(&cluster, 2, "ann-reads")
        .persistent()
        .open()
        .await;
    let mut bob_reads = bob.connect(&cluster, 2, "bob-reads").open().await;
    let mut ann_works = ann.connect(&cluster, 3, "ann-works").open().await;
    let mut bob_works = bob.connect(&cluster, 3, "bob-works").open().await;
    for (reader, worker) in [(&ann_reads, &ann_works), (&bob_reads, &bob_works)] {
        reader.subscribed("#", 1).await;
        worker.subscribed("$share/g/jobs/#", 1).await;
    }
    assert_eq!(ann_reads.next_message(SOON).await.topic, "state");
    for _ in 0..2 {
        of_ann.publish("jobs/1", 1, "x").await.expect("PUBACK");
        assert_eq!(ann_works.next_message(SOON).await.topic, "jobs/1");
        assert_eq!(ann_reads.next_message(SOON).await.topic, "jobs/1");
    }
    ann.connect(&cluster, 3, "dying")
        .will(Will::new("will", "gone"))
        .open()
        .await
        .abort();
    assert_eq!(ann_reads.next_message(SOON).await.topic, "will");
    // `t/bob/#` also matches this topic, which has no name for the tenant.
    operator.publish("t/bob", 1, "x").await.expect("PUBACK");
    bob_reads.expect_no_more(&of_bob, "fence").await;
    bob_works.expect_no_more(&of_bob, "jobs/fence").await;

    ann_reads.disconnect().await;
    of_ann.publish("queued", 1, "x").await.expect("PUBACK");
    change(
        &cluster,
        "/roles/tenant",
        json!({"limits": {"topic_prefix": "new/%u/"}}),
    )
    .await;
    assert_eq!(bob_reads.wait_closed(SOON).await.code, Some(0x98));
    let mut back = ann
        .connect(&cluster, 3, "ann-reads")
        .persistent()
        .open()
        .await;
    assert!(back.session_present());
    back.subscribed("#", 1).await;
    operator.publish("t/ann/old", 1, "x").await.expect("PUBACK");
    operator
        .publish("new/ann/fresh", 1, "x")
        .await
        .expect("PUBACK");
    assert_eq!(back.next_message(SOON).await.topic, "fresh");
}
