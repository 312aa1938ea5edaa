//! The address of a broker, as users write it.

use std::fmt;

/// `[scheme://]host[:port]`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Address {
    /// A name or an IP address.
    pub host: String,
    /// The port, or the default of the scheme.
    pub port: u16,
    /// Whether the scheme asks for TLS.
    pub is_encrypted: bool,
}

impl Address {
    /// Parses an address. The error describes the expected form.
    pub fn read(text: &str) -> Result<Address, String> {
        let wrong = || {
            "write host:port, tcp://host:port or tls://host:port (mqtt:// and mqtts:// mean \
             the same)"
                .to_owned()
        };
        let (scheme, place) = text.split_once("://").unwrap_or(("tcp", text));
        let is_encrypted = match &*scheme.to_ascii_lowercase() {
            "tcp" | "mqtt" => false,
            "tls" | "ssl" | "mqtts" => true,
            _ => return Err(wrong()),
        };
        let (host, port) = match place.strip_prefix('[') {
            Some(rest) => rest.split_once(']').ok_or_else(wrong)?,
            None => place.split_at(place.find(':').unwrap_or(place.len())),
        };
        let port = match (port.strip_prefix(':'), is_encrypted) {
            (Some(port), _) => port.parse().ok().filter(|port| *port > 0),
            (None, true) if port.is_empty() => Some(8_883),
            (None, false) if port.is_empty() => Some(1_883),
            _ => None,
        };
        let is_name = |c: char| c.is_ascii_alphanumeric() || "-_.:%".contains(c);
        match port {
            Some(port) if !host.is_empty() && host.chars().all(is_name) => Ok(Address {
                host: host.to_ascii_lowercase(),
                port,
                is_encrypted,
            }),
            _ => Err(wrong()),
        }
    }
}

impl fmt::Display for Address {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(text: &str) -> Option<(String, u16, bool)> {
        let found = Address::read(text).ok()?;
        Some((found.host, found.port, found.is_encrypted))
    }

    #[test]
    fn a_server_is_a_host_with_or_without_scheme_and_port() {
        for (text, host, port, is_encrypted) in [
            ("127.0.0.1:1883", "127.0.0.1", 1883, false),
            ("TCP://Broker", "broker", 1883, false),
            ("tls://broker", "broker", 8883, true),
            ("mqtts://broker:1", "broker", 1, true),
            ("ssl://[::1]:2", "::1", 2, true),
        ] {
            assert_eq!(
                address(text),
                Some((host.into(), port, is_encrypted)),
                "{text}"
            );
        }
        for text in [
            "",
            "http://broker",
            "broker:x",
            "broker:0",
            "a b",
            "u@broker",
            "b/x",
            "[::1",
        ] {
            assert_eq!(address(text), None, "{text}");
        }
    }
}
