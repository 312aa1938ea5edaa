//! Certificates and CAs change while the nodes run.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::time::Duration;

use raftmq_cluster_tests::{Authority, Node, START, eventually};
use serde_json::json;

use super::{FILES, assert_works, cluster_ca, findings, logged, start_with_tls};

const OTHER_RPC_PORT: u16 = 25_000;

/// Replaces all files at once, as Kubernetes does with a mounted secret.
fn swap(mount: &Path, version: &str) {
    symlink(version, mount.join("..new")).expect("a link");
    fs::rename(mount.join("..new"), mount.join("..data")).expect("a swap");
}

/// Writes the files of a secret whose certificate has 20 days left of many years.
fn write_expiring(folder: &Path) {
    let authority = Authority::new("first");
    let signed = authority.sign_for("raftmq-node", Duration::from_secs(20 * 86_400));
    fs::create_dir(folder).expect("a folder");
    for (file, (_, name)) in [authority.ca(), signed.certificate, signed.key]
        .iter()
        .zip(FILES)
    {
        fs::copy(file, folder.join(name)).expect("a copy");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shared_secret_is_replaced_and_a_node_returns_at_another_address() {
    let folder = tempfile::tempdir().expect("a folder");
    let mount = folder.path();
    write_expiring(&mount.join("first"));
    cluster_ca(&mount.join("second"), &[]).await;
    swap(mount, "first");
    for (_, name) in FILES {
        symlink(Path::new("..data").join(name), mount.join(name)).expect("a link");
    }
    let mut cluster = start_with_tls(mount).await;
    let found = findings(&cluster, "rpc.tls_certificate", 1).await;
    assert_eq!(found[0]["code"], "certificate_expires");
    assert_eq!(found[0]["evidence"]["certificates"], 3);

    swap(mount, "missing");
    cluster.nodes().iter().for_each(Node::sighup);
    logged(cluster.node(1), "keeps the old certificates").await;
    assert_works(&cluster, 1, 2).await;

    swap(mount, "second");
    for node in cluster.nodes() {
        logged(node, "TLS between nodes uses the new files").await;
    }
    findings(&cluster, "certificate_expires", 0).await;

    // After its restart node 3 knows only the second CA, so the others need the new files in both directions.
    let address = cluster.address().port(OTHER_RPC_PORT);
    let node = cluster.node_mut(3);
    node.sigterm_and_wait(START).await;
    let peers = node
        .peers()
        .replace(&node.rpc().to_string(), &address.to_string());
    node.set_peers(&peers);
    node.set_rpc(address);
    node.start();
    let body = json!({ "address": address.to_string() });
    eventually("the new address", START, async || {
        let answer = cluster
            .node(1)
            .http()
            .put_json("/api/v1/cluster/nodes/3", &body)
            .await;
        (answer.status == 200).then_some(()).ok_or(answer.body)
    })
    .await;
    cluster.all_ready().await;
    assert_works(&cluster, 3, 1).await;
}
