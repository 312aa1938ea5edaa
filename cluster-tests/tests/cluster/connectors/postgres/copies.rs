//! A cluster that starts from copies of its data directories writes all its messages, without an operator.

use std::path::Path;
use std::process::Command;

use raftmq_cluster_tests::Cluster;

use super::{cluster_and_server, definition, done, publish};
use crate::connectors::{add_connector, dead_letters, error_with};

const PAYLOADS: &str = "SELECT convert_from(payload, 'UTF8') FROM t ORDER BY 1";

fn kill_all(cluster: &mut Cluster) {
    for id in 1..=3 {
        cluster.node_mut(id).kill9();
    }
}

async fn start_from_copies(cluster: &mut Cluster, originals: &[impl AsRef<Path>], folder: &Path) {
    std::fs::create_dir(folder).expect("a folder");
    for (id, original) in (1..).zip(originals) {
        let copy = folder.join(format!("{id}"));
        let copied = Command::new("cp")
            .arg("-a")
            .arg(original.as_ref())
            .arg(&copy)
            .status();
        assert!(copied.expect("cp").success());
        cluster.node_mut(id).set_data_dir(&copy);
        cluster.node_mut(id).start();
    }
    cluster.all_ready().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn neither_the_position_nor_the_epoch_of_another_copy_holds_back_a_message() {
    let Some((mut cluster, server)) = cluster_and_server(3).await else {
        return;
    };
    add_connector(&cluster, definition("t", &server.url())).await;
    publish(&cluster, "t/1", &["0 sent"]).await;
    server.shows(PAYLOADS, &["0 sent"]).await;
    done(&cluster, &["pause", "t"]).await;
    publish(&cluster, "t/1", &["0 unsent"]).await;
    kill_all(&mut cluster);
    let originals = [1, 2, 3].map(|id| cluster.node(id).data_dir().to_owned());
    let copies = tempfile::tempdir().expect("a folder");

    // The first copy leaves the position 5. Each further one meets it with another end of its stream, or another epoch.
    let rounds: [(&[&str], u32); 4] = [
        (&["a1", "a2"], 0),
        (&["b1", "b2", "b3"], 0),
        (&["c1"], 0),
        (&["d1"], 1_000_000),
    ];
    let mut expected = vec!["0 sent", "0 unsent"];
    for (round, (payloads, epoch)) in rounds.into_iter().enumerate() {
        server
            .execute(&format!("UPDATE raftmq_positions SET epoch = {epoch}"))
            .await;
        start_from_copies(&mut cluster, &originals, &copies.path().join(payloads[0])).await;
        publish(&cluster, "t/1", payloads).await;
        done(&cluster, &["resume", "t"]).await;
        expected.extend(payloads);
        server.shows(PAYLOADS, &expected).await;
        let rows = server.texts("SELECT id FROM raftmq_positions").await;
        assert_eq!(rows.len(), round + 1, "{rows:?}");
        if round > 0 {
            error_with(&cluster, 1, "t", "another copy of this cluster").await;
        }
        dead_letters(&cluster, 1, "t", 0).await;
        kill_all(&mut cluster);
    }
}
