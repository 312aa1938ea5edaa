//! The client address of a request: the socket's peer or, if that is a trusted proxy, the address that the proxy names
//! in `X-Forwarded-For`.

use std::net::{IpAddr, SocketAddr};

use axum::http::HeaderMap;
use ipnet::IpNet;
use raftmq_net::client_address::{FORWARDED_FOR, behind_proxies};

pub(crate) fn client_address(socket: IpAddr, headers: &HeaderMap, trusted: &[IpNet]) -> IpAddr {
    let values = headers.get_all(FORWARDED_FOR).into_iter();
    behind_proxies(
        SocketAddr::new(socket, 0),
        values.map(|value| value.as_bytes()),
        trusted,
    )
    .ip()
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::HeaderValue;

    fn seen(socket: &str, forwarded: &[&'static str]) -> String {
        let trusted = ["10.0.0.0/8", "::1/128"].map(|network| network.parse().unwrap());
        let mut headers = HeaderMap::new();
        for value in forwarded {
            headers.append(FORWARDED_FOR, HeaderValue::from_static(value));
        }
        client_address(socket.parse().unwrap(), &headers, &trusted).to_string()
    }

    #[test]
    fn the_header_of_an_untrusted_peer_is_ignored() {
        assert_eq!(seen("192.0.2.1", &["198.51.100.7"]), "192.0.2.1");
    }

    #[test]
    fn a_trusted_proxy_names_the_client() {
        assert_eq!(seen("10.0.0.1", &["198.51.100.7"]), "198.51.100.7");
        assert_eq!(seen("::ffff:10.0.0.1", &["2001:db8::1"]), "2001:db8::1");
        assert_eq!(seen("::1", &["[2001:db8::1]"]), "2001:db8::1");
        assert_eq!(seen("::1", &["198.51.100.7:4711"]), "198.51.100.7");
        assert_eq!(seen("10.0.0.1", &[]), "10.0.0.1");
    }

    #[test]
    fn entries_supplied_by_the_client_are_ignored() {
        let claimed = ["203.0.113.1, 198.51.100.7, 10.0.0.2"];
        assert_eq!(seen("10.0.0.1", &claimed), "198.51.100.7");
        let claimed = ["203.0.113.1", "198.51.100.7"];
        assert_eq!(seen("10.0.0.1", &claimed), "198.51.100.7");
    }

    #[test]
    fn an_invalid_entry_ends_the_list() {
        assert_eq!(seen("10.0.0.1", &["198.51.100.7, unknown"]), "10.0.0.1");
        assert_eq!(
            seen("10.0.0.1", &["198.51.100.7, unknown, 10.0.0.3"]),
            "10.0.0.3"
        );
    }
}
