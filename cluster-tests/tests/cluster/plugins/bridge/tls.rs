//! Bridges over TLS, to a broker that requires client certificates.

use raftmq_cluster_tests::{Authority, Cluster, SOON, Setup};

use super::{Bridged, EGRESS, INGRESS, REMOTE_PORT, file};

/// A separate broker whose TLS listener admits clients with a certificate from `authority`.
async fn other_broker(authority: &Authority) -> Cluster {
    let mut other = Setup::nodes(1).build();
    let address = other.address().port(REMOTE_PORT);
    let own = authority.sign("server", "server", &[&address.ip().to_string()], 1);
    let node = other.node_mut(1);
    for (setting, value) in [
        ("TRANSPORT", "tls".to_owned()),
        ("ADDR", address.to_string()),
        ("TLS_CERTIFICATE", own.certificate.display().to_string()),
        ("TLS_KEY", own.key.display().to_string()),
        ("CLIENT_CA", authority.ca().display().to_string()),
        ("CLIENT_CERTIFICATES", "required".to_owned()),
    ] {
        node.set(&format!("RAFTMQ_LISTENER_TLS_{setting}"), &value);
    }
    other.start_all();
    other.all_ready().await;
    other
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_go_over_tls_both_ways_to_a_broker_that_asks_for_a_certificate() {
    let authority = Authority::new("ca");
    let other = other_broker(&authority).await;
    let own = authority.sign("bridge", "bridge", &[], 2);
    let keys = format!(
        "root_cert = '{}'\nclient_cert = '{}'\nclient_key = '{}'",
        authority.ca().display(),
        own.certificate.display(),
        own.key.display()
    );
    let mut bridged = Bridged::build(3, &format!("{EGRESS},{INGRESS}"));
    let server = other.address().port(REMOTE_PORT);
    for (plugin, entry) in [
        (EGRESS, ("up/#", "site/${local.topic}")),
        (INGRESS, ("down/#", "in/${remote.topic}")),
    ] {
        let text = file(plugin, server, &keys, &[entry]);
        let text = text.replace("server = '", "server = 'mqtts://");
        let path = bridged.folder.path().join(format!("{plugin}.toml"));
        std::fs::write(path, text).expect("a file");
    }
    bridged.run().await;
    for plugin in [EGRESS, INGRESS] {
        bridged.runner(plugin, &[1, 2, 3]).await;
    }
    let mut far = other.connect(1, "far").open().await;
    far.subscribed("site/#", 1).await;
    let mut near = bridged.client(2, "near", "in/#").await;
    near.publish("up/a", 1, "out").await.expect("PUBACK");
    far.publish("down/a", 1, "back").await.expect("PUBACK");
    let out = far.next_message(SOON).await;
    assert_eq!((&*out.topic, &out.payload[..]), ("site/up/a", &b"out"[..]));
    let back = near.next_message(SOON).await;
    assert_eq!(
        (&*back.topic, &back.payload[..]),
        ("in/down/a", &b"back"[..])
    );
}
