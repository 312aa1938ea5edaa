//! The address by which the node knows a client: IPv4 in its own form, and the client's own behind an HTTP proxy.

use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};

/// The header in which HTTP proxies name their clients.
pub const FORWARDED_FOR: &str = "x-forwarded-for";

/// Turns `::ffff:a.b.c.d`, as a socket for both families reports an IPv4 client, into `a.b.c.d`.
pub fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

/// The client of a request from `peer` whose [`FORWARDED_FOR`] has these `values`. Its port is 0 if the proxy names none.
///
/// Each proxy appends the address of its own client, so the list is read backwards up to the first untrusted address.
/// Entries that the client supplied come before that address and are ignored.
pub fn behind_proxies<'v>(
    peer: SocketAddr,
    values: impl DoubleEndedIterator<Item = &'v [u8]>,
    trusted: &[IpNet],
) -> SocketAddr {
    let mut entries = values.flat_map(|value| value.split(|byte| *byte == b','));
    let mut client = canonical(peer);
    while trusted.iter().any(|network| network.contains(&client.ip()))
        && let Some(named) = entries.next_back().and_then(address)
    {
        client = canonical(named);
    }
    client
}

fn address(entry: &[u8]) -> Option<SocketAddr> {
    let text = std::str::from_utf8(entry).ok()?.trim();
    let in_brackets = text.strip_circumfix('[', ']');
    let without_port = in_brackets
        .unwrap_or(text)
        .parse()
        .map(|ip: IpAddr| SocketAddr::new(ip, 0));
    without_port.or_else(|_| text.parse()).ok()
}
