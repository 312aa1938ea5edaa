//! Broadcasts that a released version has stored, but not distributed, reach each queue once.

use raftmq_cluster_tests::{
    Archive, Crowd, NumberedStream, ReleasedBroadcasts, SOON, START, Setup, eventually,
};

use super::reference::archives;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_broadcasts_reach_each_queue_once() {
    for file in archives("1-broadcasts") {
        let archive = Archive::open(&file);
        let ReleasedBroadcasts { clients, messages } = archive.expected();
        let mut cluster = Setup::nodes(1).build();
        archive.move_into(&cluster);
        cluster.start_all();
        cluster.all_ready().await;

        let length = format!("_gte_mqueue_len={messages}&_lte_mqueue_len={messages}");
        let path = format!("/api/v1/clients?{length}&_limit=1&_total=true");
        eventually("all broadcasts in each queue", START, async || {
            let answer = cluster.node(1).http().try_get(&path).await?;
            match answer.header("x-total-count") == Some(&clients.to_string()) {
                true => Ok(()),
                false => Err(format!("{answer:?}")),
            }
        })
        .await;

        // One client of each slice.
        let filters = 2;
        for id in (Crowd { clients, filters }).client_ids().step_by(1_024) {
            let mut client = cluster.connect(1, &id).persistent().open().await;
            let received = NumberedStream::receive(&mut client, messages - 1, SOON).await;
            received.assert_exactly(messages);
        }
    }
}
