//! A log from before protocol 15, whose readers of streams had no limit on memory, loads within the cap.

mod long {
    use raftmq_cluster_tests::{START, Seed, Setup};

    use crate::memory::loads::{Load, Stage};
    use crate::memory::{CAP_BYTES, start_capped};
    use crate::upgrade::program::Program;

    const BUDGET: &str = "RAFTMQ_NODE_MAX_MEMORY";
    /// With this budget the last release gives all readers their messages, as the release of protocol 14 did with any.
    const LARGE_BUDGET: &str = "8GiB";

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_node_with_a_log_of_protocol_14_starts_and_loses_nothing() {
        let setup = Setup::nodes(1).set(BUDGET, LARGE_BUDGET);
        let mut cluster = Program::Held { protocol: 14 }.start(setup).await;
        let mut stage = Stage::new(Seed::numbered(1));
        stage.play(&cluster, &[Load::Leavers, Load::Streams]).await;
        cluster.kill_all();

        Program::Present.install(cluster.node_mut(1));
        cluster.node_mut(1).set(BUDGET, &CAP_BYTES.to_string());
        let Some(cluster) = start_capped(cluster).await else {
            return;
        };
        stage.check_streams(&cluster).await;
        for (id, first) in [("leaver-0", 0), ("leaver-239", 29)] {
            let mut reader = cluster.connect(1, id).v4().persistent().open().await;
            for expected in first..30 {
                assert_eq!(
                    reader.next_message(START).await.payload[0],
                    expected,
                    "{id}"
                );
            }
        }
    }
}
