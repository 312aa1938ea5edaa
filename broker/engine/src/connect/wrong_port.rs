//! Names the protocol of a client that has chosen the wrong port. A parser's own error would hide that cause.

use super::handshake::unnamed;
use crate::node::engine::Engine;
use raftmq_config::ProxyProtocol;
use raftmq_net::proxy_protocol;
use std::net::SocketAddr;

/// A protocol that a listener can expect at the start of a stream.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Mqtt,
    Tls,
    Http,
}

/// The first bytes of each protocol: a CONNECT, a handshake record (RFC 8446 §5.1), the usual methods.
const BEGINNINGS: [(&[u8], Protocol); 8] = [
    (&[0x10], Protocol::Mqtt),
    (&[0x16], Protocol::Tls),
    (b"GET ", Protocol::Http),
    (b"HEAD ", Protocol::Http),
    (b"POST ", Protocol::Http),
    (b"PUT ", Protocol::Http),
    (b"OPTIONS ", Protocol::Http),
    (b"PRI * ", Protocol::Http),
];

impl Protocol {
    fn name(self) -> &'static str {
        match self {
            Protocol::Mqtt => "plain MQTT",
            Protocol::Tls => "TLS",
            Protocol::Http => "HTTP or WebSocket",
        }
    }

    /// The reason to refuse a stream that begins with another known protocol than this one.
    pub fn mismatch(self, bytes: &[u8]) -> Option<String> {
        if proxy_protocol::may_begin(bytes, ProxyProtocol::Any) {
            let why = "a PROXY protocol header arrived, but the listener expects none from this address: set \
                       mqtt.proxy_protocol and mqtt.proxy_trusted";
            return Some(why.to_owned());
        }
        let (_, spoken) = BEGINNINGS
            .iter()
            .find(|(first, _)| bytes.starts_with(first))?;
        (*spoken != self).then(|| {
            format!(
                "the client speaks {}, and this listener expects {}",
                spoken.name(),
                self.name()
            )
        })
    }
}

/// Reports a refusal for a [mismatch](Protocol::mismatch).
pub(super) fn report(engine: &Engine, peer: SocketAddr, why: &str) {
    let refused_client = unnamed(peer, why, None);
    engine.record_refusal(refused_client);
    engine
        .events
        .refused_on_wrong_port(engine.node_id, refused_client);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_protocol_is_named_on_the_ports_of_the_others() {
        let clients: [(&[u8], Protocol); 3] = [
            (b"\x10\x0c\0\x04MQTT", Protocol::Mqtt),
            (b"\x16\x03\x01", Protocol::Tls),
            (b"GET /mqtt HTTP/1.1", Protocol::Http),
        ];
        for (bytes, spoken) in clients {
            for (_, expected) in clients {
                let is_named = expected
                    .mismatch(bytes)
                    .map(|why| why.contains(spoken.name()));
                assert_eq!(is_named, (spoken != expected).then_some(true));
            }
        }
    }
}
