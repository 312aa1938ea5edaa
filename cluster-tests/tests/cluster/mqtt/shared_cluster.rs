//! The clusters that the protocol tests share carry nothing from one test to the next.
//!
//! Each test here asks for a size of cluster that no other test borrows.

use raftmq_cluster_tests::{SOON, SharedCluster, eventually};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_test_gets_the_same_cluster_without_sessions_and_retained_messages() {
    let first = SharedCluster::borrow(2).await;
    let address = first.node(1).mqtt();
    let client = first.connect(2, "a&b/c").persistent().open().await;
    client.subscribed("a", 1).await;
    let retained = client.submit("kept", 1, true, "x").await.expect("sent");
    retained
        .within(SOON)
        .await
        .expect("in time")
        .expect("PUBACK");
    client.disconnect().await;
    drop(first);

    let next = SharedCluster::borrow(2).await;
    assert_eq!(next.node(1).mqtt(), address);
    let mut client = next.connect(1, "a&b/c").persistent().open().await;
    assert!(!client.session_present());
    client.subscribed("#", 1).await;
    let publisher = next.connect(2, "publisher").open().await;
    client.expect_no_more(&publisher, "fence").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_cluster_of_a_failed_test_ends() {
    let cluster = SharedCluster::borrow(4).await;
    let http = cluster.node(1).http().clone();
    let test = std::thread::spawn(move || {
        let _borrowed = cluster;
        panic!("the test fails");
    });
    assert!(test.join().is_err());
    eventually("the node has ended", SOON, async || {
        match http.try_get("/live").await {
            Ok(answer) => Err(format!("{answer:?}")),
            Err(_) => Ok(()),
        }
    })
    .await;
}
