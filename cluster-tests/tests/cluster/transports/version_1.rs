//! Certificates of X.509 version 1, with mosquitto's OpenSSL at the other end.

use std::net::{SocketAddr, TcpListener};

use raftmq_cluster_tests::{
    Connect, Loopback, Mosquitto, SOON, START, Setup, eventually, needed_program, within,
};
use tokio::process::Command;

use super::TLS_PORT;

const FILES: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/../broker/tls/tests/openssl/version-1"
);

/// `mosquitto_sub` with this certificate. It checks the CA but not the host, because the node is not at localhost.
fn subscriber(address: SocketAddr, certificate: &str) -> Command {
    let mut command = Command::new("mosquitto_sub");
    command.current_dir(FILES).kill_on_drop(true);
    command.args([
        "-h",
        &address.ip().to_string(),
        "-p",
        &address.port().to_string(),
    ]);
    command.args(["--cafile", "ca.crt", "--insecure", "--key", "client.key"]);
    command.args(["--cert", certificate, "-i", certificate, "-t", "a"]);
    command
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_client_is_named_by_its_certificate_unless_that_is_revoked() {
    if needed_program("mosquitto_sub").is_none() {
        return;
    }
    let mut cluster = Setup::nodes(1).build();
    let address = cluster.address().port(TLS_PORT);
    for (setting, value) in [
        ("TRANSPORT", "tls".to_owned()),
        ("ADDR", address.to_string()),
        ("TLS_CERTIFICATE", format!("{FILES}/server.crt")),
        ("TLS_KEY", format!("{FILES}/server.key")),
        ("CLIENT_CA", format!("{FILES}/ca.crt")),
        ("CLIENT_CRL", format!("{FILES}/crl.pem")),
        ("CLIENT_CERTIFICATES", "required".to_owned()),
        ("CERTIFICATE_NAME", "cn".to_owned()),
    ] {
        cluster
            .node_mut(1)
            .set(&format!("RAFTMQ_LISTENER_TLS_{setting}"), &value);
    }
    cluster.start_all();
    cluster.all_ready().await;
    let node = cluster.node(1);
    let _clients = ["client.crt", "revoked.crt"]
        .map(|file| subscriber(address, file).spawn().expect("it starts"));
    eventually("the user name", START, async || {
        let row = node.http().try_json("/api/v1/clients/client.crt").await?;
        (row["username"] == "meter-7")
            .then_some(())
            .ok_or(row.to_string())
    })
    .await;
    eventually("the refusal", START, async || {
        let log = node.log_text();
        log.contains("client_crl names it").then_some(()).ok_or(log)
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bridge_and_its_remote_broker_accept_each_other() {
    const INGRESS: &str = "rmqtt-bridge-ingress-mqtt";
    // The certificate names localhost. The guard keeps other copies of this test off the port.
    let (_guard, port) = (26_100..26_200_u16)
        .find_map(|port| {
            let guard = TcpListener::bind(("127.0.0.2", port)).ok()?;
            TcpListener::bind(("127.0.0.1", port)).ok()?;
            Some((guard, port))
        })
        .expect("a free port");
    let listener = format!(
        "listener {port} 127.0.0.1\nrequire_certificate true\ncafile {FILES}/ca.crt\n\
         certfile {FILES}/server.crt\nkeyfile {FILES}/server.key"
    );
    let own = Loopback::reserve();
    let Some(remote) = Mosquitto::start_with(own.port(TLS_PORT), &listener).await else {
        return;
    };
    let bridge = format!(
        "[[bridges]]\nname = 'b'\nserver = 'tls://localhost:{port}'\nreconnect_interval = '400ms'\n\
         root_cert = '{FILES}/ca.crt'\nclient_cert = '{FILES}/client.crt'\nclient_key = '{FILES}/client.key'\n\
         [[bridges.entries]]\nremote.topic = 'far'\nlocal.topic = 'near'\n"
    );
    let folder = tempfile::tempdir().expect("a folder");
    let setup = Setup::nodes(1).plugins(folder.path(), INGRESS, &[(INGRESS, &bridge)]);
    let cluster = setup.start().await;
    let mut near = cluster.connect(1, "near").open().await;
    near.subscribed("near", 1).await;
    let far = Connect::new(remote.address(), "far").open().await;
    eventually("a message through the bridge", START, async || {
        within("PUBACK", SOON, far.publish("far", 1, "hi"))
            .await
            .expect("PUBACK");
        near.arrived().pop().ok_or_else(|| "none yet".to_owned())
    })
    .await;
}
