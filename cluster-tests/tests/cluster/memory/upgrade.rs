//! Data that 127ce49f could not load within the cap.

mod long {
    use raftmq_cluster_tests::{START, Seed, Setup, raftmq_binary};

    use crate::memory::loads::{Load, Stage};
    use crate::memory::{CAP_BYTES, start_capped};
    use crate::upgrade::long::released_program;

    #[tokio::test(flavor = "multi_thread", worker_threads = 2)]
    #[ignore = "long: scripts/test --long runs it"]
    async fn a_node_that_was_killed_at_each_start_starts_and_loses_nothing() {
        let setup = Setup::nodes(1).set("RAFTMQ_NODE_MAX_MEMORY", &CAP_BYTES.to_string());
        let (mut cluster, mut stage) = (setup.build(), Stage::new(Seed::numbered(1)));
        cluster
            .node_mut(1)
            .set_program(&released_program("127ce49f"));
        cluster.start_all();
        cluster.all_ready().await;
        stage.play(&cluster, &[Load::Leavers, Load::Streams]).await;
        cluster.kill_all();
        if cluster.node_mut(1).cap_memory(CAP_BYTES).is_none() {
            return;
        }
        cluster.start_all();
        assert_eq!(cluster.node_mut(1).wait_exit(2 * START).await.code, None);

        cluster.node_mut(1).set_program(raftmq_binary());
        let cluster = start_capped(cluster).await.expect("a control group");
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
