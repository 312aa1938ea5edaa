//! Decides whether a request has begun on this node's machine. Without a token, the API serves only those requests.
//!
//! Every address on the request's way must be local: the socket's peer, and each client that a PROXY or forwarding header
//! names. A header counts whoever has sent it, because it can only take rights away.

use std::net::IpAddr;

use axum::extract::Request;
use axum::http::HeaderMap;
use raftmq_net::client_address::{FORWARDED_FOR, named_clients};
use raftmq_plugin_api::is_local;

use crate::config::ApiConfig;

/// The addresses of a connection. It tags each of its requests with them.
#[derive(Debug, Clone, Copy)]
pub(super) struct Hops {
    /// The socket's peer.
    pub peer: IpAddr,
    /// The socket's own address.
    pub called: IpAddr,
    /// The client in a PROXY header.
    pub proxied: Option<IpAddr>,
}

pub(super) fn is_local_request(request: &Request, config: &ApiConfig) -> bool {
    let hops = request.extensions().get::<Hops>();
    hops.is_some_and(|hops| hops.are_local(request.headers(), config))
}

impl Hops {
    fn are_local(&self, headers: &HeaderMap, config: &ApiConfig) -> bool {
        let mut forwarded = Vec::new();
        let mut others = Vec::new();
        for (name, value) in headers {
            let clients = named_clients(name.as_str(), value.as_bytes());
            if name == FORWARDED_FOR {
                forwarded.extend(clients);
            } else {
                others.extend(clients);
            }
        }
        if config.is_published_on_loopback {
            // The published port is the node's own, or that of its load balancer. The balancer names its client, which
            // is Docker's gateway. Only a proxy in front of the published port names further addresses.
            if self.proxied.is_none() && config.trusts_proxy(self.peer) {
                forwarded.pop();
            }
        } else {
            others.push(Some(self.peer));
            others.extend(self.proxied.map(Some));
        }
        let mut named = forwarded.into_iter().chain(others);
        named.all(|client| client.is_some_and(|address| is_local(address, self.called)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A call of 10.0.0.1. `way` is the peer, then `proxy=ADDRESS` and headers as `name=value`, separated by spaces.
    fn judged(way: &'static str, config: &ApiConfig) -> bool {
        let mut words = way.split(' ');
        let mut hops = Hops {
            peer: words.next().unwrap().parse().unwrap(),
            called: "10.0.0.1".parse().unwrap(),
            proxied: None,
        };
        let mut headers = HeaderMap::new();
        for (name, value) in words.filter_map(|word| word.split_once('=')) {
            if name == "proxy" {
                hops.proxied = Some(value.parse().unwrap());
            } else {
                headers.append(name, value.parse().unwrap());
            }
        }
        hops.are_local(&headers, config)
    }

    #[test]
    fn every_address_on_the_way_must_be_local() {
        for (way, expected) in [
            ("127.0.0.1", true),
            ("::ffff:10.0.0.1", true),
            ("::1 proxy=127.0.0.1 x-forwarded-for=10.0.0.1,::1", true),
            ("10.0.0.2", false),
            ("10.0.0.2 x-forwarded-for=127.0.0.1", false),
            ("10.0.0.2 proxy=127.0.0.1", false),
            ("::1 proxy=10.0.0.2", false),
            ("::1 x-forwarded-for=10.0.0.2 x-forwarded-for=::1", false),
            ("::1 x-forwarded-for=unknown", false),
            ("::1 x-real-ip=10.0.0.2", false),
            ("::1 forwarded=for=10.0.0.2", false),
        ] {
            for proxy_trusted in [vec![], vec!["10.0.0.0/8".parse().unwrap()]] {
                let config = ApiConfig {
                    proxy_trusted,
                    ..ApiConfig::default()
                };
                assert_eq!(judged(way, &config), expected, "{way}");
            }
        }
    }

    #[test]
    fn a_port_published_on_loopback_makes_only_its_own_callers_local() {
        let config = ApiConfig {
            is_published_on_loopback: true,
            proxy_trusted: vec!["10.0.0.9/32".parse().unwrap()],
            ..ApiConfig::default()
        };
        for (way, expected) in [
            ("172.17.0.1", true),
            ("10.0.0.9 x-forwarded-for=172.17.0.1", true),
            ("10.0.0.9 proxy=172.17.0.1", true),
            ("172.17.0.1 x-forwarded-for=192.0.2.1", false),
            ("10.0.0.9 x-forwarded-for=192.0.2.1,172.17.0.1", false),
            ("10.0.0.9 proxy=172.17.0.1 x-forwarded-for=192.0.2.1", false),
            ("10.0.0.9 x-forwarded-for=::1 x-real-ip=192.0.2.1", false),
        ] {
            assert_eq!(judged(way, &config), expected, "{way}");
        }
    }
}
