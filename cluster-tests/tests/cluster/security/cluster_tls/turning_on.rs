//! From the refusal of a plain port to required TLS, without a stop of the cluster.

use raftmq_cluster_tests::{Cluster, NumberedStream, START, numbered, run_program};

use super::{assert_works, cluster_ca, findings, use_files};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_rolling_restarts_turn_tls_on_and_lose_no_message() {
    let folder = tempfile::tempdir().expect("a folder");
    cluster_ca(folder.path(), &[]).await;
    let mut cluster = Cluster::start(3).await;
    let away = cluster.connect(1, "away").persistent().open().await;
    away.subscribed("kept", 1).await;
    away.disconnect().await;
    let mut sent = Vec::new();
    for (required, warnings) in [("false", 1), ("true", 0)] {
        for id in cluster.ids() {
            let others = cluster.others(id);
            cluster.node_mut(id).sigterm_and_wait(START).await;
            // The two other nodes are the majority now, whichever settings they have.
            cluster.ready(&others).await;
            let publisher = cluster.connect(others[0], "counter").open().await;
            let number = sent.len() as u64;
            publisher
                .publish("kept", 1, numbered(number))
                .await
                .expect("PUBACK");
            sent.push(number);
            publisher.disconnect().await;
            let node = cluster.node_mut(id);
            use_files(node, folder.path());
            node.set("RAFTMQ_RPC_TLS_REQUIRED", required);
            node.start();
            cluster.all_ready().await;
            assert_works(&cluster, others[0], id).await;
        }
        findings(&cluster, "cluster_tls_not_required", warnings).await;
    }
    let mut back = cluster.connect(2, "away").persistent().open().await;
    let mut received = NumberedStream::default();
    while !sent
        .iter()
        .all(|number| received.numbers().contains(number))
    {
        received.push(&back.next_message(START).await);
    }
}

#[tokio::test]
async fn a_plain_port_beyond_loopback_is_refused_before_any_file_is_made() {
    let folder = tempfile::tempdir().expect("a folder");
    let data_dir = folder.path().join("data");
    let data = data_dir.display().to_string();
    let flags = ["--rpc-addr", "0.0.0.0:0", "--data-dir", &data];
    for command in ["check", "run"] {
        let ran = run_program(&[&[command][..], &flags].concat(), &[]).await;
        assert_eq!(ran.code, Some(2), "{ran:?}");
        for remedy in ["raftmq cluster-ca --out", "rpc.tls_required = false"] {
            assert!(ran.stderr.contains(remedy), "{ran:?}");
        }
    }
    assert!(!data_dir.exists());
    let waived = ["check", "--set", "rpc.tls_required=false"];
    let ran = run_program(&[&waived[..], &flags].concat(), &[]).await;
    assert_eq!(ran.code, Some(0), "{ran:?}");
}

#[tokio::test]
async fn incomplete_settings_and_missing_files_are_refused() {
    for (settings, expected) in [
        ("rpc.tls_key=k", "needs rpc.tls_certificate and rpc.tls_ca"),
        ("rpc.tls_required=true", "rpc.tls_required: needs"),
        ("rpc.tls_names=host:5363", "without port and wildcard"),
        (
            "rpc.tls_key=k rpc.tls_ca=a rpc.tls_certificate=gone.crt",
            "gone.crt: cannot be read",
        ),
    ] {
        let mut arguments = vec!["check"];
        arguments.extend(settings.split(' ').flat_map(|setting| ["--set", setting]));
        let ran = run_program(&arguments, &[]).await;
        assert!(
            ran.code != Some(0) && ran.stderr.contains(expected),
            "{ran:?}"
        );
    }
}
