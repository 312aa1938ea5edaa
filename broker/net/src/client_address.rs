//! The address by which the node knows a client: IPv4 in its own form, and the client's own behind an HTTP proxy.

use ipnet::IpNet;
use std::net::{IpAddr, SocketAddr};

/// The header in which HTTP proxies name their clients.
pub const FORWARDED_FOR: &str = "x-forwarded-for";

/// Further headers in which common proxies name their clients, each as a list of addresses.
const OTHER_ADDRESS_HEADERS: [&str; 5] = [
    "x-real-ip",
    "x-client-ip",
    "true-client-ip",
    "cf-connecting-ip",
    "x-envoy-external-address",
];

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

/// The clients that one HTTP header names, whether its sender is trusted or not. `None` stands for a client whose
/// address is hidden or unreadable. Such a header can only take the rights of a local caller away.
pub fn named_clients(name: &str, value: &[u8]) -> Vec<Option<IpAddr>> {
    let ip_of = |entry: &[u8]| address(entry).map(|address| address.ip());
    let is_named = |known: &&str| name.eq_ignore_ascii_case(known);
    if is_named(&"forwarded") {
        // RFC 7239 §4: `for=192.0.2.1;proto=https, for="[2001:db8::1]:4711"`
        let pairs = value.split(|byte| matches!(byte, b',' | b';'));
        let clients = pairs.filter_map(|pair| {
            let (key, client) = pair.trim_ascii().split_at_checked("for=".len())?;
            key.eq_ignore_ascii_case(b"for=").then_some(client)
        });
        let unquoted = clients.map(|client| client.strip_circumfix(b"\"", b"\"").unwrap_or(client));
        unquoted.map(ip_of).collect()
    } else if is_named(&FORWARDED_FOR) || OTHER_ADDRESS_HEADERS.iter().any(is_named) {
        value.split(|byte| *byte == b',').map(ip_of).collect()
    } else {
        Vec::new()
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_forwarding_header_names_its_clients() {
        let cases: [(&str, &str, &[&str]); 7] = [
            (
                "X-Forwarded-For",
                "192.0.2.1, [::1]:5",
                &["192.0.2.1", "::1"],
            ),
            ("X-Forwarded-For", "unknown", &["hidden"]),
            ("x-real-ip", "192.0.2.1", &["192.0.2.1"]),
            (
                "Forwarded",
                "by=10.0.0.1;For=192.0.2.1, for=\"[2001:db8::1]:4711\";proto=https",
                &["192.0.2.1", "2001:db8::1"],
            ),
            ("Forwarded", "for=_secret", &["hidden"]),
            ("Forwarded", "proto=https", &[]),
            ("Host", "192.0.2.1", &[]),
        ];
        for (name, value, expected) in cases {
            let expected: Vec<Option<IpAddr>> =
                expected.iter().map(|text| text.parse().ok()).collect();
            assert_eq!(named_clients(name, value.as_bytes()), expected, "{value}");
        }
    }
}
