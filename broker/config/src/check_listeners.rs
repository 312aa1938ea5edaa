//! Finds contradictions within one listener and between listeners.

use std::net::SocketAddr;

use super::listener::{GROUP, ListenerConfig};
use super::load::Layers;
use super::types::{CertificateName, ClientCertificates, MQTT_LISTENER, ProxyProtocol, SocketKind};

/// Adds a problem for every contradiction.
pub(super) fn contradictions(layers: &mut Layers) {
    let listeners = layers.config.listeners.clone();
    if listeners.is_empty() && !layers.config.mqtt.listen {
        let message = "mqtt.listen: no client could connect, because there is no other listener";
        layers.contradiction(&["mqtt.listen"], message);
    }
    for (name, listener) in &listeners {
        let mut found = Vec::new();
        if name == MQTT_LISTENER {
            let why = "is the name of the listener at mqtt.addr; choose another one";
            found.push(("transport", why.to_owned()));
        }
        found.extend(place(listener));
        found.extend(certificates(listener));
        found.extend(limits(listener, layers));
        if let Some(mount_point) = &listener.mount_point
            && let Err(error) = raftmq_mqtt::topic::validate_name(mount_point)
        {
            found.push(("mount_point", error.to_string()));
        }
        if listener.transport.socket() == SocketKind::Udp
            && listener
                .proxy_protocol
                .is_some_and(|p| p != ProxyProtocol::Off)
        {
            let why = "QUIC has no PROXY protocol";
            found.push(("proxy_protocol", why.to_owned()));
        }
        for (field, why) in found {
            let keys = [field, "transport"].map(|field| format!("{GROUP}.{name}.{field}"));
            let message = format!("{GROUP}.{name}.{field}: {why}");
            layers.contradiction(&[&keys[0], &keys[1]], message);
        }
    }
    ports(layers);
}

type Faults = Vec<(&'static str, String)>;

/// Checks the address, socket path and URL paths.
fn place(listener: &ListenerConfig) -> Faults {
    let kind = listener.transport.word();
    let is_unix = listener.transport.socket() == SocketKind::Unix;
    let mut found = Faults::new();
    match (is_unix, &listener.addr, &listener.socket) {
        (true, _, None) => found.push(("socket", format!("a listener of {kind:?} needs it"))),
        (true, Some(_), _) => found.push(("addr", format!("a listener of {kind:?} has none"))),
        (false, None, _) => found.push(("addr", format!("a listener of {kind:?} needs it"))),
        (false, _, Some(_)) => found.push(("socket", format!("a listener of {kind:?} has none"))),
        _ => {}
    }
    let is_path = |path: &String| path.starts_with('/') && !path.contains(['?', ' ']);
    if !listener.http_path.0.iter().all(is_path) {
        let why = "must begin with \"/\" and have neither \"?\" nor a space";
        found.push(("http_path", why.to_owned()));
    }
    found
}

const FOR_TLS: &str = "; for TLS write transport = \"tls\", or \"wss\" for WebSocket";

fn certificates(listener: &ListenerConfig) -> Faults {
    let kind = listener.transport.word();
    let mut found = Faults::new();
    let own = [
        ("tls_certificate", &listener.tls_certificate),
        ("tls_key", &listener.tls_key),
    ];
    for (field, file) in own {
        match (listener.transport.has_tls(), file) {
            (true, None) => found.push((field, format!("a listener of {kind:?} needs it"))),
            (false, Some(_)) => {
                found.push((field, format!("a listener of {kind:?} has none{FOR_TLS}")))
            }
            _ => {}
        }
    }
    match (&listener.sni_certificate, &listener.sni_key) {
        (Some(_), None) => found.push(("sni_certificate", "needs sni_key, too".to_owned())),
        (None, Some(_)) => found.push(("sni_key", "needs sni_certificate, too".to_owned())),
        (Some(_), _) if !listener.transport.has_tls() => {
            found.push((
                "sni_certificate",
                format!("a listener of {kind:?} has none{FOR_TLS}"),
            ));
        }
        _ => {}
    }
    let has_records =
        listener.transport.has_tls() && listener.transport.socket() == SocketKind::Tcp;
    if listener.tls_max_record_size.is_some() && !has_records {
        found.push((
            "tls_max_record_size",
            format!("a listener of {kind:?} has no TLS records"),
        ));
    }
    let asks = listener.client_certificates != ClientCertificates::Off;
    if asks && !listener.transport.has_tls() {
        let why = format!("a listener of {kind:?} has no certificates{FOR_TLS}");
        found.push(("client_certificates", why));
    }
    let needs = |given: bool, field, what: &str| {
        (given && !asks).then(|| (field, format!("{what} needs client_certificates, too")))
    };
    found.extend(needs(listener.client_ca.is_some(), "client_ca", "it"));
    found.extend(needs(listener.client_crl.is_some(), "client_crl", "it"));
    let named = listener.certificate_name != CertificateName::Off;
    found.extend(needs(named, "certificate_name", "it"));
    if asks && listener.client_ca.is_none() {
        let why = "client_certificates needs it".to_owned();
        found.push(("client_ca", why));
    }
    found
}

fn limits(listener: &ListenerConfig, layers: &Layers) -> Faults {
    let mqtt = &layers.config.mqtt;
    let mut found = Faults::new();
    if let Some(packet) = listener.max_packet_size {
        let buffers = super::check::given_buffers(layers).into_iter();
        found.extend(buffers.filter(|(_, buffer)| *buffer < packet).map(|(key, buffer)| {
            let why = format!("{packet} does not fit into {key} ({buffer}): raise the one or lower the other");
            ("max_packet_size", why)
        }));
    }
    let shortest = listener.min_keep_alive.unwrap_or(mqtt.min_keep_alive);
    let longest = listener.max_keep_alive.unwrap_or(mqtt.max_keep_alive);
    if shortest > longest {
        let why = format!("{shortest:?} is more than the longest one ({longest:?})");
        found.push(("min_keep_alive", why));
    }
    found
}

/// Reports listeners that share a port or a Unix socket. UDP ports do not conflict with TCP ports.
fn ports(layers: &mut Layers) {
    let config = &layers.config;
    let fixed = [
        ("mqtt.addr".to_owned(), config.mqtt.addr),
        ("http.addr".to_owned(), config.http.addr),
        ("rpc.addr".to_owned(), config.rpc.addr),
    ];
    let key = |name: &str, field: &str| format!("{GROUP}.{name}.{field}");
    let own = config.listeners.iter().filter_map(|(name, listener)| {
        let is_udp = listener.transport.socket() == SocketKind::Udp;
        Some((key(name, "addr"), listener.addr?, is_udp))
    });
    let fixed = fixed.into_iter().skip(usize::from(!config.mqtt.listen));
    let fixed = fixed.map(|(key, addr)| (key, addr, false));
    let places: Vec<(String, SocketAddr, bool)> = fixed.chain(own).collect();
    let sockets = config
        .listeners
        .iter()
        .filter_map(|(name, listener)| Some((key(name, "socket"), listener.socket.clone()?)));
    let sockets: Vec<_> = sockets.collect();
    let mut taken = Vec::new();
    for (index, (key, addr, is_udp)) in places.iter().enumerate() {
        for (earlier_key, earlier, earlier_udp) in &places[..index] {
            let is_new = key.starts_with(GROUP);
            if is_new && is_udp == earlier_udp && super::check::overlap(*addr, *earlier) {
                let why = format!("{key}: {addr} is already taken by {earlier_key} ({earlier})");
                taken.push((key.clone(), earlier_key.clone(), why));
            }
        }
    }
    for (index, (key, socket)) in sockets.iter().enumerate() {
        if let Some((earlier, _)) = sockets[..index].iter().find(|(_, other)| other == socket) {
            let why = format!("{key}: is already taken by {earlier}");
            taken.push((key.clone(), earlier.clone(), why));
        }
    }
    for (key, earlier, why) in taken {
        layers.contradiction(&[&key, &earlier], why);
    }
}
