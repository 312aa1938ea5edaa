//! Finds the members on other machines, and warns that traffic to them has no TLS.

use parking_lot::Mutex;
use std::{
    collections::BTreeMap,
    net::{IpAddr, UdpSocket},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    ThisMachine,
    Elsewhere,
    /// The name does not resolve yet. The peer counts as remote until it does.
    Unknown,
}

/// The place of each peer, by id and address.
#[derive(Default)]
pub struct RemotePeers(Mutex<BTreeMap<(u64, String), Place>>);

impl RemotePeers {
    /// The peers that are not known to be on this machine.
    pub fn ids(&self) -> Vec<u64> {
        let places = self.0.lock();
        let remote = places
            .iter()
            .filter(|(_, place)| **place != Place::ThisMachine);
        remote.map(|((id, _), _)| *id).collect()
    }

    /// Looks up new and unresolved addresses. Logs one warning when the first remote peer appears.
    pub(super) async fn update(&self, peers: BTreeMap<u64, String>) {
        let mut places = BTreeMap::new();
        for peer in peers {
            let known = self.0.lock().get(&peer).copied();
            let place = match known {
                None | Some(Place::Unknown) => place_of(peer.1.clone()).await,
                Some(place) => place,
            };
            places.insert(peer, place);
        }
        let had_none = self.ids().is_empty();
        *self.0.lock() = places;
        let peers = self.ids();
        if had_none && !peers.is_empty() {
            tracing::warn!(
                ?peers,
                "traffic to nodes on other machines has no TLS, and everybody who reaches the port for nodes can read messages and change the cluster: `raftmq cluster-ca --out DIR` makes certificates and prints the settings"
            );
        }
    }
}

async fn place_of(address: String) -> Place {
    let Ok(mut found) = tokio::net::lookup_host(address).await else {
        return Place::Unknown;
    };
    match found.any(|address| is_own(address.ip())) {
        true => Place::ThisMachine,
        false => Place::Elsewhere,
    }
}

/// The kernel binds sockets only to addresses of this machine. Nothing is sent.
fn is_own(ip: IpAddr) -> bool {
    ip.is_loopback() || UdpSocket::bind((ip, 0)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peer_is_remote_unless_its_address_belongs_to_this_machine() {
        // A label has at most 63 characters, so no server is asked for this name.
        let unresolved = format!("{}:1", "n".repeat(64));
        let addresses = ["localhost:1", "127.8.8.8:1", "203.0.113.7:1", &unresolved];
        let remote = RemotePeers::default();
        remote
            .update((1..).zip(addresses.map(str::to_owned)).collect())
            .await;
        assert_eq!(remote.ids(), [3, 4]);
        remote.update([(3, "[::1]:1".to_owned())].into()).await;
        assert!(remote.ids().is_empty());
    }
}
