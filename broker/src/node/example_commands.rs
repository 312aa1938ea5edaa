//! Tells first-time users how to connect: example commands, and who may use them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use super::Node;
use raftmq_config::{Config, ProxyProtocol, TransportKind};
use raftmq_mqtt::text::shell_word;
use raftmq_plugin_api::{Extensions, Welcome};

const ONLY_LOCAL: &str = "there is no authentication, so only clients of this machine may connect. Add a user with raftmq \
                          ctl user add, or admit everybody with mqtt.allow_anonymous = true";

impl Node {
    /// Commands that subscribe, publish and query the HTTP API. Each works unchanged on this machine. Commands that
    /// would need a password, a token or a PROXY header are omitted.
    pub fn first_commands(&self) -> Vec<String> {
        let mqtt = self.open_listener();
        let mqtt = mqtt.filter(|_| is_open(&self.engine.extensions.current()));
        let http = self.http();
        let mut commands = mqtt.map_or_else(Vec::new, publishing);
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

    /// Logs the line that admits other machines, if a listener that they can reach refuses them for lack of authentication.
    pub fn log_local_listeners(&self, config: &Config) {
        let is_reachable = |name: &str| {
            let all = config.all_listeners();
            let own = all.iter().find(|(known, _)| *known == name);
            let address = own.and_then(|(_, own)| own.addr);
            address.is_some_and(|address| !address.ip().is_loopback())
        };
        let listeners = self.engine.listeners.iter();
        let names: Vec<&str> = listeners
            .filter(|listener| is_reachable(&listener.name) && !listener.is_published_on_loopback)
            .filter(|listener| self.engine.local_welcome(listener) == Some(Welcome::AsLocal))
            .map(|listener| &*listener.name)
            .collect();
        if !names.is_empty() {
            tracing::info!(listeners = names.join(", "), "{ONLY_LOCAL}");
        }
    }

    /// The first TCP listener to which clients of this machine can connect without a login or a PROXY header.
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
                && self.engine.local_welcome(listener).is_some()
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

fn publishing(address: SocketAddr) -> Vec<String> {
    let to = format!("-h {} -p {}", address.ip(), address.port());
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
}
