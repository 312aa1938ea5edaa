//! The addresses on which Docker publishes the ports of a node, or of its load balancer.
//!
//! A container sees the host's connections come from the bridge's gateway, and some set-ups give that address to other
//! machines, too. So only the published address tells whether all callers of a port are on the host. The variables have
//! no `RAFTMQ_` prefix, because they are no settings: they repeat the expressions of the compose file.

use std::{ffi::OsString, net::IpAddr};

use super::settings::Config;

/// The host part of Docker's mapping for `mqtt.addr`, such as `127.0.0.1:1883`, `[::1]:1883` or `11883`.
const MQTT_VARIABLE: &str = "PUBLISHED_MQTT_PORT";
/// The same for `http.addr`.
const HTTP_VARIABLE: &str = "PUBLISHED_HTTP_PORT";

/// Which ports only the host can reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PublishedPorts {
    is_mqtt_on_loopback: bool,
    is_http_on_loopback: bool,
}

impl PublishedPorts {
    pub(super) fn read(environment: &[(OsString, OsString)]) -> PublishedPorts {
        let is_on_loopback = |variable: &str| {
            let found = environment.iter().rfind(|(name, _)| name == variable);
            let address = found.and_then(|(_, value)| host_address(value.to_str()?));
            address.is_some_and(|address| address.is_loopback())
        };
        PublishedPorts {
            is_mqtt_on_loopback: is_on_loopback(MQTT_VARIABLE),
            is_http_on_loopback: is_on_loopback(HTTP_VARIABLE),
        }
    }
}

/// `None` for a port alone, which Docker publishes on all addresses.
fn host_address(mapping: &str) -> Option<IpAddr> {
    let (host, _ports) = mapping.rsplit_once(':')?;
    host.strip_circumfix('[', ']').unwrap_or(host).parse().ok()
}

impl Config {
    /// Whether `PUBLISHED_MQTT_PORT` names a loopback address. All clients of `mqtt.addr` then count as local.
    pub fn is_mqtt_published_on_loopback(&self) -> bool {
        self.published.is_mqtt_on_loopback
    }

    /// Whether `PUBLISHED_HTTP_PORT` names a loopback address. All callers of the HTTP API then count as local.
    pub fn is_http_published_on_loopback(&self) -> bool {
        self.published.is_http_on_loopback
    }
}

#[cfg(test)]
mod tests {
    use crate::{Sources, read};

    #[test]
    fn a_port_is_local_only_while_its_own_variable_names_loopback() {
        for (mapping, expected) in [
            ("127.0.0.1:1883", true),
            ("[::1]:1883", true),
            ("127.0.0.1:1883-1885", true),
            ("11883", false),
            ("0.0.0.0:1883", false),
            ("[::]:1883", false),
            ("10.0.0.1:1883", false),
            ("", false),
        ] {
            let found = |variable: &str| {
                let sources = Sources {
                    environment: vec![(variable.into(), mapping.into())],
                    ..Sources::default()
                };
                let config = read(&sources).expect("valid");
                [
                    config.is_mqtt_published_on_loopback(),
                    config.is_http_published_on_loopback(),
                ]
            };
            assert_eq!(found("PUBLISHED_MQTT_PORT"), [expected, false], "{mapping}");
            assert_eq!(found("PUBLISHED_HTTP_PORT"), [false, expected], "{mapping}");
        }
    }
}
