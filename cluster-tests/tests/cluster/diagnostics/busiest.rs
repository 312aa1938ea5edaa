//! The list of clients finds the busiest ones.

use raftmq_cluster_tests::{Cluster, SOON};

use super::printed;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_of_all_nodes_are_sorted_by_their_messages_in_and_out() {
    let cluster = Cluster::start(3).await;
    let mut clients = Vec::new();
    for (node, id, sent, received) in [
        (1, "a", 3, 3),
        (2, "b", 9, 1),
        (3, "c", 5, 4),
        (2, "d", 7, 2),
    ] {
        let mut client = cluster.connect(node, id).open().await;
        client.subscribed(id, 1).await;
        for number in 0..sent {
            let topic = if number < received { id } else { "other" };
            client.publish(topic, 1, "").await.expect("a PUBACK");
        }
        for _ in 0..received {
            client.next_message(SOON).await;
        }
        clients.push(client);
    }
    for (order, expected) in [
        ("-messages_in", "bdca"),
        ("-messages_out", "cadb"),
        ("messages_in", "acdb"),
    ] {
        let mut cursor = String::new();
        for id in expected.chars() {
            let path = format!("/api/v1/clients?_sort={order}&_limit=1{cursor}");
            let page = cluster.node(1).http().get(&path).await;
            assert_eq!(page.json()[0]["clientid"], id.to_string(), "{order}");
            cursor = format!("&_cursor={}", page.header("x-next-cursor").unwrap_or(""));
        }
    }
    let text = printed(&cluster, "clients --sort out").await;
    assert!(
        text.contains("IN OUT c 3 ") && text.ends_with(" 9 1"),
        "{text}"
    );
}
