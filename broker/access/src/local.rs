//! Decides whether a caller is on this node's machine. Without authentication, MQTT and the HTTP API serve only those.

use std::net::IpAddr;

/// Whether a connection from `peer` to this node's address `called` has begun on this machine.
///
/// The kernel gives a local connection to one of the machine's addresses that very address as its source, and drops
/// packets from outside that claim it. The caller must also pass each address that a PROXY or forwarding header names.
pub fn is_local(peer: IpAddr, called: IpAddr) -> bool {
    let peer = peer.to_canonical();
    peer.is_loopback() || peer == called.to_canonical()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_loopback_and_the_called_address_are_local() {
        for (peer, called, expected) in [
            ("127.0.0.2", "10.0.0.1", true),
            ("::1", "::1", true),
            ("::ffff:127.0.0.1", "::ffff:127.0.0.1", true),
            ("::ffff:10.0.0.1", "10.0.0.1", true),
            ("10.0.0.2", "10.0.0.1", false),
            ("172.17.0.1", "172.17.0.2", false),
            ("10.0.0.2", "127.0.0.1", false),
        ] {
            let address = |text: &str| text.parse().expect("an address");
            let found = is_local(address(peer), address(called));
            assert_eq!(found, expected, "{peer} calls {called}");
        }
    }
}
