//! A separate loopback address for each cluster.
//!
//! Tests run in parallel processes, so another test could take a free port between finding and using it. All of
//! 127.0.0.0/8 is local, so each cluster gets its own address and uses fixed ports on it. The process that binds the
//! guard port owns the address. The kernel resolves races, and frees the port however the owner exits.

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};

/// Bound for as long as the address is owned. Below the ephemeral ports, as all fixed ports here.
const GUARD_PORT: u16 = 20_999;

/// A loopback address that no other test uses.
pub struct Loopback {
    ip: Ipv4Addr,
    _guard: Option<TcpListener>,
}

impl Loopback {
    /// Takes an address that is free now and keeps it until dropped.
    ///
    /// # Panics
    /// When no address could be bound, for example because the machine has no 127.0.0.0/8.
    #[must_use]
    pub fn reserve() -> Self {
        for _ in 0..1_000 {
            let ip = candidate(rand::random());
            if let Ok(guard) = TcpListener::bind((ip, GUARD_PORT)) {
                return Self {
                    ip,
                    _guard: Some(guard),
                };
            }
        }
        panic!("no free address in 127.0.0.0/8");
    }

    /// An address that another process has reserved.
    pub(crate) fn borrowed(ip: Ipv4Addr) -> Self {
        Self { ip, _guard: None }
    }

    /// The address with the port.
    #[must_use]
    pub fn port(&self, port: u16) -> SocketAddr {
        SocketAddr::new(IpAddr::V4(self.ip), port)
    }
}

/// Neither 127.0.x.x, where other programs listen, nor the first or last address of a /24.
fn candidate([second, third, fourth]: [u8; 3]) -> Ipv4Addr {
    Ipv4Addr::new(127, second % 254 + 1, third, fourth % 254 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_reservations_are_two_addresses() {
        let (one, other) = (Loopback::reserve(), Loopback::reserve());
        assert_ne!(one.port(1), other.port(1));
    }
}
