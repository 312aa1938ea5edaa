//! The PROXY protocol (HAProxy's specification): a trusted load balancer sends the client's address before any other
//! data of the connection.

mod v1;
mod v2;

use raftmq_config::ProxyProtocol;
use std::net::SocketAddr;

/// A parsed header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Header {
    /// The length of the header in bytes.
    pub len: usize,
    /// The client's address. `None` for the load balancer's own connections (health checks), or if the address family
    /// is not IP.
    pub source: Option<SocketAddr>,
}

/// The reason why a header is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum HeaderError {
    /// The version is not 2, or the command is unknown.
    #[error("unknown PROXY protocol version or command {0:#04x}")]
    UnknownVersion(u8),
    /// The header is too long, or too short for its addresses.
    #[error("a PROXY protocol header of {0} bytes")]
    Length(usize),
    /// A version 1 line is malformed.
    #[error("a PROXY protocol line that is none")]
    Line,
}

/// Whether `bytes` may be the beginning of a header of these versions.
pub fn may_begin(bytes: &[u8], versions: ProxyProtocol) -> bool {
    match versions {
        ProxyProtocol::Off => false,
        ProxyProtocol::V1 => v1::may_begin(bytes),
        ProxyProtocol::V2 => v2::may_begin(bytes),
        ProxyProtocol::Any => v1::may_begin(bytes) || v2::may_begin(bytes),
    }
}

/// Parses the header at the start of `bytes`, which have passed `may_begin`. Returns `None` if it is incomplete.
///
/// # Errors
/// [`HeaderError`] when there is a header that cannot be accepted.
pub fn parse(bytes: &[u8]) -> Result<Option<Header>, HeaderError> {
    match v1::may_begin(bytes) {
        true => v1::parse(bytes),
        false => v2::parse(bytes),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_configured_versions_are_recognized() {
        let (line, binary) = (b"PROXY ", b"\r\n\r\n\0\r\nQUIT\n");
        let cases = [
            (ProxyProtocol::Off, false, false),
            (ProxyProtocol::V1, true, false),
            (ProxyProtocol::V2, false, true),
            (ProxyProtocol::Any, true, true),
        ];
        for (versions, of_line, of_binary) in cases {
            assert_eq!(may_begin(line, versions), of_line, "{versions:?}");
            assert_eq!(may_begin(binary, versions), of_binary, "{versions:?}");
        }
    }

    #[test]
    fn mqtt_http_and_tls_do_not_look_like_a_header() {
        for bytes in [&[0x10, 12][..], b"GET /", b"PO", &[0x16, 3, 1], &[]] {
            assert!(!may_begin(bytes, ProxyProtocol::Any), "{bytes:?}");
        }
    }
}
