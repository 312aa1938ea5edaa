//! Example commands for first-time users.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::Node;
use raftmq_config::{ProxyProtocol, TransportKind};
use raftmq_mqtt::text::shell_word;
use raftmq_plugin_api::Extensions;

/// A user name for nodes that require one but do not check it.
const ANY_USER: &str = "me";

impl Node {
    /// Commands that subscribe, publish and query the HTTP API. Each works unchanged on this machine. Commands that
    /// would need a password, a token or a PROXY header are omitted.
    pub fn first_commands(&self) -> Vec<String> {
        let mqtt = self.open_listener();
        let mqtt = mqtt.filter(|_| is_open(&self.engine.extensions.current()));
        let user = match self.engine.settings.allow_anonymous {
            true => None,
            false => Some(ANY_USER),
        };
        let http = self.http();
        let mut commands = mqtt.map_or_else(Vec::new, |address| publishing(address, user));
        if !http.needs_token {
            // A certificate is seldom valid for the address of the loopback interface.
            let trust = if http.encrypted { "-k " } else { "" };
            commands.push(format!(
                "curl {trust}{}",
                shell_word(&format!("{}/api/v1/routes", http.url()))
            ));
        }
        commands
    }

    /// The first TCP listener to which clients of this machine can connect without a PROXY header.
    fn open_listener(&self) -> Option<SocketAddr> {
        let listeners = self.engine.listeners.iter().enumerate();
        let mut open = listeners.filter_map(|(place, listener)| {
            let address = match place {
                0 => self.addresses.mqtt,
                _ => listener.address.parse().ok(),
            };
            let address = reachable(address?);
            let header = listener.settings.believed_proxy(Some(address.ip()));
            let is_open = listener.transport == TransportKind::Tcp
                && listener.settings.allow_anonymous == self.engine.settings.allow_anonymous
                && matches!(header, ProxyProtocol::Off | ProxyProtocol::Any);
            is_open.then_some(address)
        });
        open.next()
    }
}

/// Whether a client without a password may do everything.
fn is_open(extensions: &Extensions) -> bool {
    extensions.authenticators.is_empty()
        && !extensions.restricts_topics()
        && extensions.access_server.is_none()
}

fn publishing(address: SocketAddr, user: Option<&str>) -> Vec<String> {
    let user = user.map_or_else(String::new, |name| format!(" -u {name}"));
    let to = format!("-h {} -p {}{user}", address.ip(), address.port());
    vec![
        format!("mosquitto_sub {to} -t 'hello/#' -v"),
        format!("mosquitto_pub {to} -t hello/world -m hi"),
    ]
}

/// An address to connect to. A listener on all addresses is reached on the loopback one.
pub(super) fn reachable(address: SocketAddr) -> SocketAddr {
    let ip = match address.ip() {
        IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
        IpAddr::V6(ip) if ip.is_unspecified() => Ipv6Addr::LOCALHOST.into(),
        ip => ip,
    };
    SocketAddr::new(ip, address.port())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_on_all_addresses_is_reached_on_the_loopback_one() {
        for (listens, reached) in [
            ("0.0.0.0:1", "127.0.0.1:1"),
            ("[::]:2", "[::1]:2"),
            ("10.0.0.9:3", "10.0.0.9:3"),
        ] {
            let listens = listens.parse().expect("an address");
            assert_eq!(reachable(listens).to_string(), reached);
        }
    }

    #[test]
    fn the_commands_have_a_user_name_if_the_node_requires_one() {
        let address = "127.0.0.1:1884".parse().expect("an address");
        let [subscribe, publish] = &publishing(address, Some("me"))[..] else {
            panic!("two commands");
        };
        assert_eq!(
            subscribe,
            "mosquitto_sub -h 127.0.0.1 -p 1884 -u me -t 'hello/#' -v"
        );
        assert!(publish.starts_with("mosquitto_pub -h 127.0.0.1 -p 1884 -u me "));
    }
}
