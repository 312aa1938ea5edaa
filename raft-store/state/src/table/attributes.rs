//! Compact storage of client attributes. A broker has many clients, and most share their connection settings.

// `core::net` has the address types without the sockets of `std`.
use core::net::{IpAddr, Ipv4Addr, SocketAddr, SocketAddrV4};
use std::collections::VecDeque;
use std::sync::Arc;

use raftmq_proto::v1::ClientAttributes;

/// Number of recent connection kinds that are cached for sharing.
const KINDS_MAX: usize = 64;

/// The attributes of one client. Preserves the exact strings of its claim.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Attributes {
    kind: Arc<ConnectionKind>,
    peer_address: Address,
    /// The user name, followed by the peer address if that is an [`Address::Text`].
    texts: Box<str>,
    connected_at_ms: u64,
}

/// The attributes that many connections share.
#[derive(Debug, PartialEq)]
struct ConnectionKind {
    protocol_version: u32,
    keep_alive_seconds: u32,
    asked_expiry_seconds: u32,
    superuser: bool,
    is_table_user: bool,
    by_old_password: bool,
    local_address: Box<str>,
    listener: Box<str>,
    mount_point: Option<Box<str>>,
}

impl ConnectionKind {
    fn new(stored: &ClientAttributes) -> ConnectionKind {
        ConnectionKind {
            protocol_version: stored.protocol_version,
            keep_alive_seconds: stored.keep_alive_seconds,
            asked_expiry_seconds: stored.asked_expiry_seconds,
            superuser: stored.superuser,
            is_table_user: stored.is_table_user,
            by_old_password: stored.by_old_password,
            local_address: stored.local_address.as_str().into(),
            listener: stored.listener.as_str().into(),
            mount_point: stored.mount_point.as_deref().map(Into::into),
        }
    }

    fn is_of(&self, stored: &ClientAttributes) -> bool {
        self.keep_alive_seconds == stored.keep_alive_seconds
            && self.asked_expiry_seconds == stored.asked_expiry_seconds
            && self.protocol_version == stored.protocol_version
            && self.superuser == stored.superuser
            && self.is_table_user == stored.is_table_user
            && self.by_old_password == stored.by_old_password
            && *self.local_address == *stored.local_address
            && *self.listener == *stored.listener
            && self.mount_point.as_deref() == stored.mount_point.as_deref()
    }
}

/// Interns connection kinds, so that sessions share them. Sharing affects no result.
#[derive(Clone, Default)]
pub(super) struct ConnectionKinds(VecDeque<Arc<ConnectionKind>>);

impl ConnectionKinds {
    fn of(&mut self, stored: &ClientAttributes) -> Arc<ConnectionKind> {
        if let Some(known) = self.0.iter().find(|kind| kind.is_of(stored)) {
            return known.clone();
        }
        self.0.truncate(KINDS_MAX - 1);
        let kind = Arc::new(ConnectionKind::new(stored));
        self.0.push_front(kind.clone());
        kind
    }
}

impl Attributes {
    pub fn new(stored: &ClientAttributes, kinds: &mut ConnectionKinds) -> Attributes {
        let name = stored.username.as_str();
        let (peer_address, texts) = match Address::v4(&stored.peer_address) {
            Some(address) => (address, name.into()),
            None => {
                let start = name.len() as u32;
                let texts = [name, stored.peer_address.as_str()].concat();
                (Address::Text { start }, texts.into_boxed_str())
            }
        };
        Attributes {
            kind: kinds.of(stored),
            peer_address,
            texts,
            connected_at_ms: stored.connected_at_ms,
        }
    }

    pub fn stored(&self) -> ClientAttributes {
        ClientAttributes {
            username: self.username().to_string(),
            protocol_version: self.kind.protocol_version,
            peer_address: match self.peer_address {
                Address::V4 { ip, port } => SocketAddrV4::new(ip.into(), port).to_string(),
                Address::Text { start } => self.texts[start as usize..].to_string(),
            },
            local_address: self.kind.local_address.to_string(),
            keep_alive_seconds: self.kind.keep_alive_seconds,
            asked_expiry_seconds: self.kind.asked_expiry_seconds,
            connected_at_ms: self.connected_at_ms,
            superuser: self.kind.superuser,
            is_table_user: self.kind.is_table_user,
            by_old_password: self.kind.by_old_password,
            listener: self.kind.listener.to_string(),
            mount_point: self.mount_point().map(Into::into),
        }
    }

    pub fn username(&self) -> &str {
        match self.peer_address {
            Address::V4 { .. } => &self.texts,
            Address::Text { start } => &self.texts[..start as usize],
        }
    }

    pub fn mount_point(&self) -> Option<&str> {
        self.kind.mount_point.as_deref()
    }

    /// 0: the client got the interval that it has asked for.
    pub fn asked_expiry_seconds(&self) -> u32 {
        self.kind.asked_expiry_seconds
    }

    pub fn is_superuser(&self) -> bool {
        self.kind.superuser
    }

    pub fn is_table_user(&self) -> bool {
        self.kind.is_table_user
    }

    pub fn is_by_old_password(&self) -> bool {
        self.kind.by_old_password
    }

    pub fn connected_at_ms(&self) -> u64 {
        self.connected_at_ms
    }

    /// `None`: the client has no IP address.
    pub fn ip(&self) -> Option<IpAddr> {
        match self.peer_address {
            Address::V4 { ip, .. } => Some(ip.into()),
            Address::Text { start } => {
                let address = self.texts[start as usize..].parse::<SocketAddr>().ok()?;
                Some(address.ip().to_canonical())
            }
        }
    }
}

/// The address of a client, in the form in which it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerAddress<'a> {
    /// An IPv4 address, without its port.
    V4(Ipv4Addr),
    /// Any address as "ip:port".
    Text(&'a str),
}

/// Single attributes, for searches that cannot afford a copy of all.
impl super::Session {
    /// The address of its latest connection.
    #[inline]
    pub fn peer_address(&self) -> PeerAddress<'_> {
        match self.attributes.peer_address {
            Address::V4 { ip, .. } => PeerAddress::V4(ip.into()),
            Address::Text { start } => PeerAddress::Text(&self.attributes.texts[start as usize..]),
        }
    }

    /// The listener of its latest connection.
    #[inline]
    pub fn listener(&self) -> &str {
        &self.attributes.kind.listener
    }

    /// The protocol level of its latest connection: 3, 4 or 5.
    #[inline]
    pub fn protocol_version(&self) -> u32 {
        self.attributes.kind.protocol_version
    }

    /// The start of its latest connection, Unix milliseconds.
    #[inline]
    pub fn connected_at_ms(&self) -> u64 {
        self.attributes.connected_at_ms
    }
}

/// The text "ip:port". An IPv4 address needs no allocation.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Address {
    V4 { ip: [u8; 4], port: u16 },
    Text { start: u32 },
}

impl Address {
    /// `None`: the text is no IPv4 address, or would be formatted otherwise.
    fn v4(text: &str) -> Option<Address> {
        // A port with leading zeros parses, but would be formatted without them.
        let port = text.rsplit(':').next().unwrap_or_default();
        let is_canonical = !port.starts_with('0') || port == "0";
        let address = text.parse::<SocketAddrV4>().ok()?;
        is_canonical.then(|| Address::V4 {
            ip: address.ip().octets(),
            port: address.port(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn kept(username: &str, peer_address: &str) -> Attributes {
        let stored = ClientAttributes {
            username: username.into(),
            peer_address: peer_address.into(),
            ..ClientAttributes::default()
        };
        Attributes::new(&stored, &mut ConnectionKinds::default())
    }

    proptest! {
        #[test]
        fn an_address_keeps_its_exact_text(
            text in "[0-9]{1,3}\\.[0-9]{1,3}\\.[0-9]{1,3}\\.[0-9]{1,3}(:\\+?[0-9]{0,6})?|\\[::ffff:1.2.3.4\\]:[0-9]{1,3}|.{0,20}",
            name in ".{0,5}",
        ) {
            let stored = kept(&name, &text).stored();
            prop_assert_eq!((stored.username, stored.peer_address), (name, text));
        }
    }

    #[test]
    fn an_ipv4_address_needs_no_allocation() {
        for text in ["127.0.0.1:1883", "0.0.0.0:0", "255.255.255.255:65535"] {
            let attributes = kept("", text);
            assert!(attributes.texts.is_empty(), "{text}");
            assert_eq!(attributes.stored().peer_address, text);
        }
        assert_eq!(size_of::<Address>(), 8);
    }

    #[test]
    fn clients_with_the_same_connection_settings_share_them() {
        let mut kinds = ConnectionKinds::default();
        let stored = |client: u64| ClientAttributes {
            username: format!("user-{client}"),
            listener: "tcp".into(),
            connected_at_ms: client,
            ..ClientAttributes::default()
        };
        let [one, other] = [1, 2].map(|client| Attributes::new(&stored(client), &mut kinds));
        assert!(Arc::ptr_eq(&one.kind, &other.kind));
        assert_eq!([one.stored(), other.stored()], [stored(1), stored(2)]);
        for protocol_version in 0..2 * KINDS_MAX as u32 {
            let stored = ClientAttributes {
                protocol_version,
                ..ClientAttributes::default()
            };
            assert_eq!(Attributes::new(&stored, &mut kinds).stored(), stored);
        }
        assert!(kinds.0.len() <= KINDS_MAX);
    }
}
