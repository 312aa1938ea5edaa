//! A stranger at the port gets no byte of gRPC, and no place in the cluster.

use std::net::SocketAddr;
use std::sync::Arc;

use raftmq_cluster_tests::{Authority, Certificate, SOON, START, Stream, within};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::{assert_works, cluster_ca, findings, logged, start_with_tls, use_files};

const NAME: &str = "raftmq-node";
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Whether the node answers the preface of HTTP/2 with a frame. A TLS alert is shorter than the header of one.
async fn is_served(mut stream: impl Stream) -> bool {
    let _refused = stream.write_all(PREFACE).await;
    let mut header = [0; 9];
    within("a frame or the end", SOON, stream.read_exact(&mut header))
        .await
        .is_ok()
}

async fn is_served_over_tls(address: SocketAddr, config: ClientConfig) -> bool {
    let socket = TcpStream::connect(address).await.expect("an open port");
    let name = ServerName::try_from(NAME).expect("a name");
    let connecting = TlsConnector::from(Arc::new(config)).connect(name, socket);
    is_served(connecting.await.expect("the client accepts the node")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_current_node_certificate_of_this_cluster_is_served() {
    let authority = Authority::new("operator");
    let own = authority.sign("tls", "node", &[NAME], 1);
    std::fs::copy(&own.certificate, authority.path("tls.crt")).expect("a copy");
    std::fs::copy(authority.ca(), authority.path("ca.crt")).expect("a copy");
    let other = authority.path("other-cluster");
    cluster_ca(&other, &[]).await;
    let mut cluster = start_with_tls(&authority.path("")).await;

    let port = cluster.node(1).rpc();
    assert!(is_served_over_tls(port, authority.client(Some(&own))).await);
    let namesake = Authority::new("operator");
    let foreign = Certificate {
        certificate: other.join("tls.crt"),
        key: other.join("tls.key"),
    };
    for (kind, certificate) in [
        ("expired", Some(authority.sign_expired("expired", &[NAME]))),
        ("none", None),
        (
            "a device's",
            Some(authority.sign("device", NAME, &["device"], 2)),
        ),
        (
            "of a CA with the same name",
            Some(namesake.sign("tls", "node", &[NAME], 1)),
        ),
        ("another cluster's", Some(foreign)),
    ] {
        let config = authority.client(certificate.as_ref());
        assert!(!is_served_over_tls(port, config).await, "{kind}");
        logged(cluster.node(1), "the certificate has expired").await;
    }
    let plain = TcpStream::connect(port).await.expect("an open port");
    assert!(!is_served(plain).await);
    assert_works(&cluster, 1, 2).await;

    // Not even the data directory of a member replaces the certificate.
    cluster.node_mut(3).sigterm_and_wait(START).await;
    use_files(cluster.node_mut(3), &other);
    cluster.node_mut(3).start();
    let found = findings(&cluster, "raftmq check", 1).await;
    assert_eq!(found[0]["node_id"], 3);
    assert!(
        found[0].to_string().contains("no CA in rpc.tls_ca"),
        "{found:?}"
    );
    cluster.not_ready(3, SOON).await;
    cluster.ready(&[1, 2]).await;
}
