//! The clusters that the protocol tests share carry nothing from one test to the next.

use raftmq_cluster_tests::{SOON, SharedCluster, eventually};

/// No other test borrows a cluster of this size.
const NODES: u8 = 5;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_is_emptied_for_the_next_test_and_ends_after_a_failed_one() {
    let first = SharedCluster::borrow(NODES).await;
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

    let next = SharedCluster::borrow(NODES).await;
    assert_eq!(next.node(1).mqtt(), address);
    let mut client = next.connect(1, "a&b/c").persistent().open().await;
    assert!(!client.session_present());
    client.subscribed("#", 1).await;
    let publisher = next.connect(2, "publisher").open().await;
    client.expect_no_more(&publisher, "fence").await;

    let http = next.node(1).http().clone();
    let test = std::thread::spawn(move || {
        let _borrowed = next;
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
