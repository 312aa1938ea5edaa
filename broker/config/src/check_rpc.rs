//! Contradictions among the settings for TLS between nodes. An incomplete set must not leave the port open silently.

use super::load::Layers;
use super::settings::Config;
use rustls::pki_types::ServerName;

impl Config {
    /// Whether other machines would reach the port for nodes without TLS, although no setting allows that. Only a start
    /// refuses this, so that the commands which open no port work with such settings.
    pub fn is_cluster_port_exposed(&self) -> bool {
        let rpc = &self.rpc;
        !rpc.addr.ip().to_canonical().is_loopback()
            && rpc.tls_certificate.is_none()
            && rpc.tls_required != Some(false)
    }
}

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

#[cfg(test)]
mod tests {
    use crate::{Sources, load};

    #[test]
    fn the_port_is_exposed_beyond_loopback_without_certificates_or_a_waiver() {
        for (variables, expected) in [
            ("", false),
            ("CLUSTER_PEERS=1@m1:1", false),
            ("CLUSTER_PEERS=1@localhost:1,2@[::1]:2,3@127.0.0.1:3", false),
            ("CLUSTER_PEERS=1@m1:1,2@m2:1,3@m3:1", true),
            ("RPC_ADDR=[::]:1", true),
            ("RPC_ADDR=10.0.0.1:1", true),
            ("RPC_ADDR=10.0.0.1:1 RPC_TLS_REQUIRED=false", false),
            (
                "RPC_ADDR=10.0.0.1:1 RPC_TLS_CA=a RPC_TLS_KEY=k RPC_TLS_CERTIFICATE=c",
                false,
            ),
        ] {
            let words = variables.split(' ').chain(["NODE_ID=1"]);
            let pairs = words.filter_map(|pair| pair.split_once('='));
            let sources = Sources {
                environment: pairs
                    .map(|(name, value)| (format!("RAFTMQ_{name}").into(), value.into()))
                    .collect(),
                ..Sources::default()
            };
            let config = load(&sources).expect("valid").config;
            assert_eq!(config.is_cluster_port_exposed(), expected, "{variables}");
        }
    }
}
