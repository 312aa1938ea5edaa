//! Connections to the peers: opened when first used, kept, and reopened when they break.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_proto::v1::raft_client::RaftClient;
use tonic::transport::{Channel, Endpoint};

use super::MESSAGE_BYTES_MAX;
use super::peer_channel::PeerChannel;
use crate::config::{Peer, Timing};
use crate::dialer::Dialer;
use crate::types::Member;

const KEEP_ALIVE: Duration = Duration::from_secs(5);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
const STREAM_WINDOW_BYTES: u32 = 4 << 20;
const CONNECTION_WINDOW_BYTES: u32 = 16 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Purpose {
    /// Small requests that must not wait.
    Raft,
    /// Snapshots.
    Snapshot,
    /// Batches and calls of the queues.
    Queues,
    /// Pings, which must not measure the wait behind large requests.
    Ping,
}

/// All connections of this node, by address and purpose.
#[derive(Debug)]
pub(crate) struct PeerPool {
    /// The configured address of each node.
    configured: BTreeMap<u64, String>,
    /// By node id: an address from run time that the node has left for its configured one.
    abandoned: Mutex<BTreeMap<u64, String>>,
    channels: Mutex<HashMap<(String, Purpose), PeerChannel>>,
    dialer: Dialer,
    connect_timeout: Duration,
}

impl PeerPool {
    pub(crate) fn new(peers: &[Peer]) -> Self {
        let configured = peers.iter().map(|peer| (peer.id, peer.address.clone()));
        Self {
            configured: configured.collect(),
            abandoned: Mutex::default(),
            channels: Mutex::default(),
            dialer: Dialer::default(),
            connect_timeout: Timing::default().connect(),
        }
    }

    pub(crate) fn dialing(self, dialer: Dialer, timing: &Timing) -> Self {
        Self {
            dialer,
            connect_timeout: timing.connect(),
            ..self
        }
    }

    /// A member's address. In order of precedence: the address that an operator set at run time, the address in this
    /// node's list of peers, and the address recorded when the cluster was formed.
    pub(crate) fn address_of(&self, member: &Member) -> String {
        match self.configured.get(&member.node_id) {
            Some(configured) if !member.address_is_fixed || self.has_abandoned(member) => {
                configured.clone()
            }
            _ => member.address.clone(),
        }
    }

    fn has_abandoned(&self, member: &Member) -> bool {
        self.abandoned.lock().get(&member.node_id) == Some(&member.address)
    }

    /// The address that is not in use, if the one from run time differs from the configured one.
    pub(crate) fn other_address_of(&self, member: &Member) -> Option<String> {
        let configured = self.configured.get(&member.node_id)?;
        let other = if self.has_abandoned(member) {
            &member.address
        } else {
            configured
        };
        (member.address_is_fixed && *configured != member.address).then(|| other.clone())
    }

    /// Uses the other address from now on, because the member has answered there.
    pub(crate) fn switch_address(&self, member: &Member) {
        let mut abandoned = self.abandoned.lock();
        if abandoned.remove(&member.node_id).as_ref() != Some(&member.address) {
            abandoned.insert(member.node_id, member.address.clone());
        }
    }

    /// A client for a member.
    pub(crate) fn client_of(
        &self,
        member: &Member,
        purpose: Purpose,
    ) -> Result<RaftClient<Channel>, tonic::Status> {
        self.client(&self.address_of(member), purpose)
    }

    /// A client for "host:port". It connects with the first request. Fails only for a malformed address.
    pub(crate) fn client(
        &self,
        address: &str,
        purpose: Purpose,
    ) -> Result<RaftClient<Channel>, tonic::Status> {
        let mut channels = self.channels.lock();
        let key = (address.to_owned(), purpose);
        let channel = match channels.get(&key) {
            Some(channel) => channel.current(),
            None => {
                let channel = PeerChannel::new(
                    self.dialer.clone(),
                    endpoint(address)?.connect_timeout(self.connect_timeout),
                );
                channels.entry(key).or_insert(channel).current()
            }
        };
        Ok(RaftClient::new(channel)
            .max_decoding_message_size(MESSAGE_BYTES_MAX)
            .max_encoding_message_size(MESSAGE_BYTES_MAX))
    }

    /// Takes note of a failed request. A refusal can come from another node, to which an outdated name has led.
    pub(crate) fn note_failure(&self, member: &Member, purpose: Purpose, status: &tonic::Status) {
        if status.code() == tonic::Code::FailedPrecondition {
            self.redial(&self.address_of(member), purpose);
        }
    }

    /// Resolves the name again, because the wrong node may have answered. See [`PeerChannel::redial`].
    pub(crate) fn redial(&self, address: &str, purpose: Purpose) {
        if let Some(channel) = self.channels.lock().get(&(address.to_owned(), purpose)) {
            channel.redial();
        }
    }
}

fn endpoint(address: &str) -> Result<Endpoint, tonic::Status> {
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| {
        tonic::Status::invalid_argument(format!("{address} is not an address: {error}"))
    })?;
    Ok(endpoint
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_time_address_overrides_the_configured_and_the_initial_one() {
        let configured = Peer {
            id: 2,
            address: "listed:1".into(),
        };
        let pool = PeerPool::new(&[configured]);
        let mut member = Member {
            node_id: 2,
            name: "two".into(),
            address: "first:1".into(),
            disk_id: "disk".into(),
            address_is_fixed: false,
            founding_version: 0,
        };
        assert_eq!(pool.address_of(&member), "listed:1");
        (member.address, member.address_is_fixed) = ("given:1".into(), true);
        assert_eq!(pool.address_of(&member), "given:1", "an operator's word");
    }
}
