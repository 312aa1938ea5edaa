//! Contradictions among the settings for TLS between nodes. An incomplete set must not leave the port open silently.

use super::load::Layers;
use rustls::pki_types::ServerName;

pub(super) fn contradictions(layers: &mut Layers) {
    let rpc = layers.config.rpc.clone();
    let files = [
        ("rpc.tls_certificate", rpc.tls_certificate.is_some()),
        ("rpc.tls_key", rpc.tls_key.is_some()),
        ("rpc.tls_ca", rpc.tls_ca.is_some()),
    ];
    let others = [
        ("rpc.tls_required", rpc.tls_required == Some(true)),
        ("rpc.tls_names", !rpc.tls_names.is_empty()),
    ];
    let missing = files.into_iter().filter(|(_, is_set)| !is_set);
    let missing: Vec<_> = missing.map(|(key, _)| key).collect();
    if let Some((given, _)) = files.into_iter().chain(others).find(|(_, is_set)| *is_set)
        && !missing.is_empty()
    {
        let message = format!("{given}: needs {}, too", missing.join(" and "));
        layers.contradiction(&[given], message);
    }
    if layers.config.cluster.manage_members {
        let message = if rpc.tls_ca.is_none() || rpc.tls_required == Some(false) {
            Some("needs TLS between all nodes as proof of membership: see 'raftmq cluster-ca'")
        } else if layers.config.cluster.peers.is_empty() && !layers.given("cluster.peers_file") {
            Some("needs cluster.peers or cluster.peers_file")
        } else {
            None
        };
        if let Some(message) = message {
            let key = "cluster.manage_members";
            layers.contradiction(&[key], format!("{key}: {message}"));
        }
    }
    for name in &rpc.tls_names {
        if ServerName::try_from(name.as_str()).is_err() {
            let message = format!(
                "rpc.tls_names: {name:?} is not a DNS name or IP address; write it without port and wildcard"
            );
            layers.contradiction(&["rpc.tls_names"], message);
        }
    }
}
