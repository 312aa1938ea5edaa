//! Rules that span several settings: derived values and contradictions.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use raftmq_proto::versions::Spoken;

use super::load::Layers;
use super::memory::MemoryLimit;
use super::types::{ByteCount, Peer};

/// Heartbeats that must fit into the shortest election timeout. One lost and one late heartbeat must not start an
/// election.
const HEARTBEATS_MIN: u32 = 3;

/// The remedy for a cluster that holds a protocol which this program does not speak.
const END_THE_HOLD: &str = "Keep RaftMQ 0.6.0 (commit 1ad730dd), or reinstall it if a package has replaced it. \
    Delete this setting on all nodes, restart them in turn, and then upgrade. \
    This ends the way back to 0.5.0 and earlier";

/// Fills in the values that follow from others.
pub(super) fn complete(layers: &mut Layers) {
    super::peers_file::complete(layers);
    own_rpc_port(layers);
    buffers(layers);
    lease(layers);
    if !layers.given("mqtt.queue_drop") {
        layers.config.mqtt.queue_drop = layers.config.node.compatibility.queue_drop();
    }
}

fn own_rpc_port(layers: &mut Layers) {
    if layers.given("rpc.addr") || layers.config.cluster.peers.len() < 2 {
        return;
    }
    if let Some((host, port)) = own_entry(layers).and_then(Peer::host_and_port) {
        // The RPC port may have no authentication, so it binds to loopback unless other machines have to reach it.
        let ip = loopback_ip(host).unwrap_or(match host.parse::<Ipv6Addr>() {
            Ok(_) => Ipv6Addr::UNSPECIFIED.into(),
            Err(_) => Ipv4Addr::UNSPECIFIED.into(),
        });
        layers.config.rpc.addr = SocketAddr::new(ip, port);
    }
}

/// The address of `host`, if it is a loopback address.
fn loopback_ip(host: &str) -> Option<IpAddr> {
    match host.eq_ignore_ascii_case("localhost") {
        true => Some(Ipv4Addr::LOCALHOST.into()),
        false => host.parse().ok().filter(IpAddr::is_loopback),
    }
}

fn own_entry(layers: &Layers) -> Option<&Peer> {
    let config = &layers.config;
    let own = |peer: &&Peer| peer.id == config.node.id;
    config.cluster.peers.iter().find(own)
}

/// Raises the default lease so that it outlasts an election.
fn lease(layers: &mut Layers) {
    if !layers.given("cluster.lease") {
        let cluster = &mut layers.config.cluster;
        let enough = cluster.election_max + cluster.heartbeat * 2;
        cluster.lease = cluster.lease.max(enough);
    }
}

/// Raises the default buffer sizes so that they hold the largest packet that the operator has chosen. `auto` raises
/// nothing, because each slow subscriber would then hold more.
fn buffers(layers: &mut Layers) {
    let listeners = layers.config.listeners.values();
    let own = listeners.filter_map(|listener| listener.max_packet_size);
    let common = match layers.config.mqtt.max_packet_size {
        MemoryLimit::Auto => None,
        MemoryLimit::Fixed(size) => Some(size),
    };
    let Some(largest) = own.chain(common).max() else {
        return;
    };
    if !layers.given(OUT_BUFFER) {
        let buffer = &mut layers.config.mqtt.out_buffer;
        *buffer = largest.max(*buffer);
    }
    if !layers.given(LINK_WINDOW) {
        let window = &mut layers.config.cluster.link_window;
        *window = largest.max(*window);
    }
}

/// Adds a problem for every contradiction.
pub(super) fn contradictions(layers: &mut Layers) {
    members(layers);
    reachable(layers);
    ports(layers);
    timing(layers);
    held_protocol(layers);
    sizes(layers);
    sessions(layers);
    tls(layers);
    super::check_rpc::contradictions(layers);
    super::check_listeners::contradictions(layers);
}

/// The node must find itself in its list of peers.
fn members(layers: &mut Layers) {
    let peers = &layers.config.cluster.peers;
    let (count, id) = (peers.len(), layers.config.node.id);
    let listed: Vec<_> = peers.iter().map(|peer| peer.id.to_string()).collect();
    if count > 1 && !layers.given("node.id") {
        let message = "node.id: must be given (--id) when cluster.peers names more than one node";
        layers.contradiction(&["cluster.peers", "node.id"], message);
    } else if count > 0 && !listed.contains(&id.to_string()) {
        let message = format!(
            "node.id: {id} is not among the members of cluster.peers ({})",
            listed.join(", ")
        );
        layers.contradiction(&["node.id", "cluster.peers"], message);
    }
}

impl crate::Config {
    /// Why a node that is not a member yet can neither form nor join a cluster with its list of peers.
    pub fn obstacle_to_first_start(&self) -> Option<String> {
        match (self.cluster.join, self.cluster.peers.len()) {
            (true, 2..) | (false, 0 | 1 | 3 | 5) => None,
            (true, _) => Some(
                "with cluster.join, the list has to name this node and at least one member"
                    .to_owned(),
            ),
            (false, count) => Some(format!(
                "{}. To join an existing cluster, set cluster.join = true",
                why_not_members(count)
            )),
        }
    }
}

/// Explains why a cluster of this size is refused.
pub fn why_not_members(count: usize) -> String {
    let reason = match count {
        2 => "a majority of 2 is 2, so that the loss of either node stops both",
        4 => "a majority of 4 is 3, so that 4 nodes survive no more failures than 3",
        _ => "each further member makes every change slower",
    };
    format!("{count} members are refused: {reason}; use 1, 3 or 5")
}

/// A member that listens on loopback cannot be reached from another machine.
fn reachable(layers: &mut Layers) {
    let listens_locally = layers.config.rpc.addr.ip().is_loopback();
    let Some(own) = own_entry(layers) else { return };
    let host = own.host_and_port().map_or("", |(host, _)| host);
    if listens_locally && loopback_ip(host).is_none() && layers.config.cluster.peers.len() > 1 {
        let message = format!(
            "rpc.addr: {} is only reachable on this machine, but the others are told {:?}",
            layers.config.rpc.addr, own.address
        );
        layers.contradiction(&["rpc.addr", "cluster.peers"], message);
    }
}

/// Reports listeners that share a port. Port 0 means any free port.
fn ports(layers: &mut Layers) {
    let config = &layers.config;
    let listeners = [
        ("mqtt.addr", config.mqtt.addr),
        ("http.addr", config.http.addr),
        ("rpc.addr", config.rpc.addr),
    ];
    let listeners = &listeners[usize::from(!config.mqtt.listen)..];
    for (index, (key, addr)) in listeners.iter().enumerate() {
        for (earlier_key, earlier) in &listeners[..index] {
            if overlap(*addr, *earlier) {
                let message =
                    format!("{key}: {addr} is already taken by {earlier_key} ({earlier})");
                layers.contradiction(&[key, earlier_key], message);
            }
        }
    }
}

pub(super) fn overlap(a: SocketAddr, b: SocketAddr) -> bool {
    let same_ip = a.ip() == b.ip() || a.ip().is_unspecified() || b.ip().is_unspecified();
    a.port() != 0 && a.port() == b.port() && same_ip
}

fn timing(layers: &mut Layers) {
    let cluster = &layers.config.cluster;
    let (heartbeat, lease) = (cluster.heartbeat, cluster.lease);
    let (low, high) = (cluster.election_min, cluster.election_max);
    let enough = heartbeat * HEARTBEATS_MIN;
    if low < enough {
        let keys = ["cluster.election_min", "cluster.heartbeat"];
        let message = format!(
            "cluster.election_min: {low:?} must be at least {HEARTBEATS_MIN} heartbeats ({enough:?}; cluster.heartbeat is {heartbeat:?})"
        );
        layers.contradiction(&keys, message);
    }
    let enough = high + heartbeat;
    if lease < enough {
        let keys = ["cluster.lease", "cluster.election_max", "cluster.heartbeat"];
        let message = format!(
            "cluster.lease: {lease:?} must be at least cluster.election_max and a heartbeat ({enough:?})"
        );
        layers.contradiction(&keys, message);
    }
    if high <= low {
        let keys = ["cluster.election_max", "cluster.election_min"];
        let message = format!(
            "cluster.election_max: {high:?} must be greater than cluster.election_min ({low:?})"
        );
        layers.contradiction(&keys, message);
    }
}

/// This is no range of the setting, because `raftmq ctl` reads the same settings to reach an older node that still runs.
fn held_protocol(layers: &mut Layers) {
    let key = "cluster.max_protocol_version";
    let held = layers.config.cluster.max_protocol_version;
    let oldest = Spoken::OWN.oldest;
    if held < oldest {
        let message = format!(
            "{key}: this release speaks no protocol below {oldest}, so it cannot hold {held}. {END_THE_HOLD}"
        );
        layers.contradiction(&[key], message);
    }
}

const OUT_BUFFER: &str = "mqtt.out_buffer";
const LINK_WINDOW: &str = "cluster.link_window";

/// The explicitly configured buffers that should hold the largest packet.
pub(super) fn given_buffers(layers: &Layers) -> Vec<(&'static str, ByteCount)> {
    let mut buffers = vec![
        (OUT_BUFFER, layers.config.mqtt.out_buffer),
        (LINK_WINDOW, layers.config.cluster.link_window),
    ];
    buffers.retain(|(key, _)| layers.given(key));
    buffers
}

/// Reports a buffer that is smaller than the packet size, if the operator has set both.
fn sizes(layers: &mut Layers) {
    let MemoryLimit::Fixed(packet) = layers.config.mqtt.max_packet_size else {
        return;
    };
    for (key, buffer) in given_buffers(layers) {
        if buffer < packet {
            let message = format!(
                "{key}: {buffer} cannot hold a packet of mqtt.max_packet_size ({packet}): raise the one or lower the other"
            );
            layers.contradiction(&[key, "mqtt.max_packet_size"], message);
        }
    }
}

fn sessions(layers: &mut Layers) {
    let mqtt = &layers.config.mqtt;
    if mqtt.min_keep_alive > mqtt.max_keep_alive {
        let message = format!(
            "mqtt.min_keep_alive: {:?} is more than mqtt.max_keep_alive ({:?})",
            mqtt.min_keep_alive, mqtt.max_keep_alive
        );
        layers.contradiction(&["mqtt.min_keep_alive", "mqtt.max_keep_alive"], message);
    }
    let mqtt = &layers.config.mqtt;
    if let Some(given) = mqtt.session_expiry_default
        && given > mqtt.max_session_expiry
    {
        let message = format!(
            "mqtt.session_expiry_default: {given:?} is more than mqtt.max_session_expiry ({:?})",
            mqtt.max_session_expiry
        );
        let keys = ["mqtt.session_expiry_default", "mqtt.max_session_expiry"];
        layers.contradiction(&keys, message);
    }
}

/// A certificate is of no use without its key.
fn tls(layers: &mut Layers) {
    let http = &layers.config.http;
    let (given, missing) = match (&http.tls_certificate, &http.tls_key) {
        (Some(_), None) => ("http.tls_certificate", "http.tls_key"),
        (None, Some(_)) => ("http.tls_key", "http.tls_certificate"),
        (None, None) if http.sni_certificate.is_some() => {
            ("http.sni_certificate", "http.tls_certificate")
        }
        _ => match (&http.sni_certificate, &http.sni_key) {
            (Some(_), None) => ("http.sni_certificate", "http.sni_key"),
            (None, Some(_)) => ("http.sni_key", "http.sni_certificate"),
            _ => return,
        },
    };
    layers.contradiction(&[given], format!("{given}: needs {missing}, too"));
}
