//! The configuration of a store.

use std::path::PathBuf;
use std::time::Duration;

use raftmq_proto::versions::Spoken;

use crate::clock::millis;
use crate::dialer::Dialer;
use crate::queues::IdSpace;
use crate::storage::segments::SEGMENT_BYTES;
use crate::table::BroadcastSizes;
use raftmq_mqtt::budget::Budget;

/// A node of the configured list of peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Node id, the same on every node. At least 1.
    pub id: u64,
    /// "host:port" of the node's RPC service. The name need not resolve yet.
    pub address: String,
}

/// The members that a node wants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WantedMembers {
    /// All nodes, with their addresses.
    pub peers: Vec<Peer>,
    /// The list lacks this node, and its clients have left.
    pub is_drained: bool,
}

/// The parameters of [`Store::open`](crate::Store::open).
#[derive(Clone, Debug)]
pub struct StoreConfig {
    /// This node's id, at least 1; one of `peers` unless that list is empty.
    pub node_id: u64,
    /// Display name, for listings and logs.
    pub node_name: String,
    /// Version of the program, for listings.
    pub version: String,
    /// Versions of the protocol that this node speaks with others: [`Spoken::OWN`], or fewer.
    pub protocol: Spoken,
    /// "host:port" under which the other nodes reach this one; used when `peers` does not name it.
    pub rpc_address: String,
    /// Server Reference that leads MQTT clients to this node (MQTT 5 §4.13); empty: it has none.
    pub server_reference: String,
    /// Directory of this node's identity, log and snapshots; created when it is missing.
    pub data_dir: PathBuf,
    /// All nodes of the cluster, this one included, the same list on every node. Empty: a cluster of
    /// one node.
    pub peers: Vec<Peer>,
    /// If set, the node never forms a cluster and waits to be admitted to one. No effect on a member.
    pub joins: bool,
    /// Whether this node, as the leader, takes limping nodes out of service.
    pub auto_drain: bool,
    /// The fingerprints of the plugin files at the start. A new node reports them together with its first life.
    pub fingerprints: Vec<raftmq_proto::v1::Fingerprint>,
    /// Makes the channels to the other nodes.
    pub dialer: Dialer,
    /// Intervals and timeouts. The defaults suit machines in one datacentre.
    pub timing: Timing,
    /// Limits on sizes and queues.
    pub limits: Limits,
}

/// Intervals and timeouts. All nodes of a cluster use the same values.
#[derive(Clone, Debug)]
pub struct Timing {
    /// Time between the leader's heartbeats. Default 100 ms.
    pub heartbeat: Duration,
    /// The election timeout if the leader's process has ended. Default 300 ms, at least 3 heartbeats.
    pub election_min: Duration,
    /// The election timeout if the leader's process may still be running. Default 600 ms.
    pub election_max: Duration,
    /// How long a node may serve after the leader was last in contact with a quorum. Default 800 ms. It
    /// has to be longer than `election_max`, so that an election costs no healthy node its lease.
    pub lease: Duration,
    /// A silent node whose process may still run is declared down after this time, or after `lease` if
    /// that is longer. Default 1,500 ms. A node whose process has ended is declared down after `lease`.
    pub down_after: Duration,
    /// Time between a node's requests for a lease. Default 100 ms.
    pub lease_renewal: Duration,
    /// A node that is further than this behind in applying gets no lease. Default 1,500 ms.
    pub apply_lag: Duration,
    /// How long a proposal may take before it is answered with an error. Default 10 s.
    pub propose: Duration,
    /// A node that was asked to leave resumes serving if it is still a member after this time, or under a later
    /// leader. Must be longer than a removal takes. Default 40 s.
    pub recall: Duration,
    /// The pause between two commits for [patient](crate::Urgency::Patient) publishers. Default 5 ms.
    pub commit_delay: Duration,
    /// How long a drain waits before its first disconnect. Default 6 s.
    pub drain_delay: Duration,
    /// The node's default expiry interval of sessions. Its `Tick`s end no session of MQTT 3 sooner. Default 0.
    pub default_expiry_seconds: u32,
    /// A session that may end early is abandoned after this time offline. `None`, the default: this node's `Tick`s end
    /// no session early.
    pub abandoned_after: Option<Duration>,
    /// The node admits no client, so the time in which it leads counts for no session's expiry.
    pub is_closed: bool,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_min: Duration::from_millis(300),
            election_max: Duration::from_millis(600),
            lease: Duration::from_millis(800),
            down_after: Duration::from_millis(1500),
            lease_renewal: Duration::from_millis(100),
            apply_lag: Duration::from_millis(1500),
            propose: Duration::from_secs(10),
            recall: Duration::from_secs(40),
            commit_delay: Duration::from_millis(5),
            drain_delay: Duration::from_secs(6),
            default_expiry_seconds: 0,
            abandoned_after: None,
            is_closed: false,
        }
    }
}

/// Limits on sizes and queues.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Proposals of this node that are not answered yet; more are refused as overload. Default 65,536.
    pub proposals_waiting: usize,
    /// Commands in one batch of a node. Default 4,000, which leaves space for a part of a large command.
    pub batch_ops: usize,
    /// Commands in one log entry, merged from the batches of several nodes. Default and maximum 4,096.
    pub entry_ops: usize,
    /// Encoded bytes of a batch. A larger command is sent in parts. Default 64 KiB, so that a batch plus a part crosses
    /// a 10 Mbit/s link within a heartbeat.
    pub batch_bytes: usize,
    /// Encoded bytes of a log entry that is merged from the batches of several nodes. Default 128 KiB.
    pub entry_bytes: usize,
    /// Encoded bytes of a single command. Default and maximum 16 MiB.
    pub op_bytes: usize,
    /// Encoded bytes of large commands of this node that are not answered yet. More are refused as overload. Default 64 MiB.
    pub large_bytes_waiting: usize,
    /// A snapshot is taken when the log after the last one has this many bytes. Default 64 MiB. Larger queues wait
    /// until the log has their size.
    pub snapshot_log_bytes: u64,
    /// Log kept below a snapshot, for followers that are a little behind. Default 32 MiB.
    pub log_keep_bytes: u64,
    /// The node stops when its disk has less free space than this. Default 16 MiB. New messages need twice as much,
    /// plus the size of the queues.
    pub disk_reserve_bytes: u64,
    /// The log begins a new segment after this many bytes. Default 16 MiB.
    pub segment_bytes: u64,
    /// The rate at which this node fetches the history of streams from the others. Default 64 MiB.
    pub copy_bytes_per_second: u64,
    /// The packet identifiers of a queue. Equal on all nodes. Default: all of them.
    pub packet_ids: IdSpace,
    /// The sizes of broadcasts and of their slices. Equal on all nodes.
    pub broadcasts: BroadcastSizes,
    /// Lets queues spill as if they had this much memory, so that simulations need few messages. Default `None`.
    pub spill_memory_bytes: Option<u64>,
    /// The node's memory. Default 4 GiB.
    pub budget: Budget,
}

/// Far above the default size limit for MQTT messages. The table itself accepts slightly more.
const OP_BYTES_MAX: usize = 16 << 20;
/// An epoch has twelve bits for the position of its command in the entry.
const ENTRY_OPS_MAX: usize = 4096;

impl Default for Limits {
    fn default() -> Self {
        Self {
            proposals_waiting: 65_536,
            batch_ops: 4000,
            entry_ops: ENTRY_OPS_MAX,
            batch_bytes: 64 << 10,
            entry_bytes: 128 << 10,
            op_bytes: OP_BYTES_MAX,
            large_bytes_waiting: 64 << 20,
            snapshot_log_bytes: 64 << 20,
            log_keep_bytes: 32 << 20,
            disk_reserve_bytes: 16 << 20,
            segment_bytes: SEGMENT_BYTES,
            copy_bytes_per_second: 64 << 20,
            packet_ids: IdSpace::default(),
            broadcasts: BroadcastSizes::default(),
            spill_memory_bytes: None,
            budget: Budget::default(),
        }
    }
}

/// A hash of the peers' node ids, regardless of order. Addresses are excluded because they may differ between
/// nodes: a peer may be reached through a proxy, or by another name.
pub(crate) fn hash_of(peers: &[Peer]) -> u64 {
    let mut ids: Vec<_> = peers.iter().map(|peer| peer.id).collect();
    ids.sort_unstable();
    let mut hash = crc32fast::Hasher::new();
    ids.iter().for_each(|id| hash.update(&id.to_be_bytes()));
    (u64::from(hash.finalize()) << 16) | (ids.len() as u64 & 0xffff)
}

impl StoreConfig {
    /// The address under which the others reach this node.
    pub(crate) fn own_address(&self) -> &str {
        let own = self.peers.iter().find(|peer| peer.id == self.node_id);
        own.map_or(&self.rpc_address, |peer| &peer.address)
    }

    pub(crate) fn peers_hash(&self) -> u64 {
        hash_of(&self.peers)
    }

    /// Validates the configuration. The error describes the problem.
    pub(crate) fn check(&self) -> Result<(), String> {
        if self.node_id == 0 || self.peers.iter().any(|peer| peer.id == 0) {
            return Err("node ids start at 1".into());
        }
        if !self.peers.is_empty() && !self.peers.iter().any(|peer| peer.id == self.node_id) {
            return Err(format!(
                "the list of peers lacks this node, {}",
                self.node_id
            ));
        }
        for (position, peer) in self.peers.iter().enumerate() {
            let earlier = &self.peers[..position];
            if earlier
                .iter()
                .any(|other| other.id == peer.id || other.address == peer.address)
            {
                return Err(format!(
                    "the list of peers names {}@{} twice",
                    peer.id, peer.address
                ));
            }
        }
        self.timing.check()?;
        self.limits.check()
    }
}

impl Timing {
    /// A publisher that sends nothing for this long after its last acknowledgement is patient. The time exceeds the
    /// delay, so a publisher never waits because of its own last commit.
    #[must_use]
    #[inline]
    pub fn patient_after(commit_delay: Duration) -> Duration {
        commit_delay + Duration::from_millis(5)
    }

    /// How long a voter refuses other candidates after a message from the leader. Leases rely on this: a newly elected
    /// leader knows that no earlier leader has been in contact with a quorum for this long. Shorter than
    /// `election_min`, because followers do not receive a heartbeat at the same instant.
    pub(crate) fn refusal(&self) -> Duration {
        let refusal = self.election_min.saturating_sub(self.heartbeat / 2);
        // Raft counts whole milliseconds.
        Duration::from_millis(millis(refusal))
    }

    /// The timeout of a Raft RPC. The peer's disk may be slow to save a vote or entries.
    pub(crate) fn answer(&self) -> Duration {
        self.election_max * 2
    }

    /// The timeout of a request that needs no disk. A round trip may take two heartbeats, and the peer needs a moment.
    pub(crate) fn quick_answer(&self) -> Duration {
        self.heartbeat * 5 / 2
    }

    /// The timeout of a TCP handshake with another node. A round trip may take two heartbeats.
    pub(crate) fn connect(&self) -> Duration {
        (self.heartbeat * 3).max(Duration::from_millis(300))
    }

    /// Allowance for clock drift, added before a lease counts as expired.
    pub(crate) fn lease_margin(&self) -> Duration {
        self.lease / 15
    }

    /// How long a node may be silent before it is declared down although its process may still run.
    pub(crate) fn patience(&self) -> Duration {
        self.down_after.max(self.lease)
    }

    fn check(&self) -> Result<(), String> {
        if self.heartbeat < Duration::from_millis(2)
            || self.election_min < self.heartbeat * 3
            || self.election_max <= self.election_min
        {
            return Err("3 heartbeats <= election_min < election_max is required".into());
        }
        if self.lease < self.election_max + self.heartbeat {
            return Err("a lease has to last for election_max and a heartbeat at least".into());
        }
        Ok(())
    }
}

impl Limits {
    fn check(&self) -> Result<(), String> {
        if self.op_bytes > OP_BYTES_MAX || self.batch_bytes.max(self.entry_bytes) > 1 << 20 {
            return Err("commands have at most 16 MiB, batches and log entries 1 MiB".into());
        }
        if self.entry_ops > ENTRY_OPS_MAX || self.batch_ops >= self.entry_ops {
            return Err("a log entry has at most 4,096 commands, and a batch fewer".into());
        }
        if [
            self.proposals_waiting,
            self.batch_ops,
            self.entry_bytes,
            self.batch_bytes,
            self.op_bytes,
        ]
        .contains(&0)
            || self.copy_bytes_per_second == 0
        {
            return Err("no limit may be 0".into());
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(peers: &[(u64, &str)]) -> StoreConfig {
        StoreConfig {
            node_id: 1,
            node_name: "one".into(),
            version: "0".into(),
            protocol: Spoken::OWN,
            rpc_address: "one:7000".into(),
            server_reference: String::new(),
            data_dir: "unused".into(),
            peers: peers
                .iter()
                .map(|(id, address)| Peer {
                    id: *id,
                    address: (*address).into(),
                })
                .collect(),
            joins: false,
            auto_drain: true,
            fingerprints: Vec::new(),
            dialer: Dialer::default(),
            timing: Timing::default(),
            limits: Limits::default(),
        }
    }

    #[test]
    fn lists_of_the_same_nodes_have_the_same_hash() {
        let forth = config(&[(1, "a:1"), (2, "b:1")]);
        let back = config(&[(2, "b:1"), (1, "a:1")]);
        assert_eq!(forth.peers_hash(), back.peers_hash());
        let elsewhere = config(&[(1, "a:1"), (2, "b:2")]);
        assert_eq!(forth.peers_hash(), elsewhere.peers_hash());
        let other = config(&[(1, "a:1"), (3, "b:1")]);
        assert_ne!(forth.peers_hash(), other.peers_hash());
        assert_ne!(forth.peers_hash(), config(&[(1, "a:1")]).peers_hash());
    }

    #[test]
    fn a_list_without_this_node_or_with_a_node_twice_is_refused() {
        assert!(config(&[]).check().is_ok());
        assert!(config(&[(1, "a:1"), (2, "b:1")]).check().is_ok());
        assert!(config(&[(2, "b:1")]).check().is_err());
        assert!(config(&[(1, "a:1"), (1, "b:1")]).check().is_err());
        assert!(config(&[(1, "a:1"), (2, "a:1")]).check().is_err());
    }

    #[test]
    fn timings_that_earlier_versions_accepted_stay_valid() {
        let ms = Duration::from_millis;
        let timing = |heartbeat, low, high, lease| Timing {
            heartbeat: ms(heartbeat),
            election_min: ms(low),
            election_max: ms(high),
            lease: ms(lease),
            ..Timing::default()
        };
        assert_eq!(Timing::default().check(), Ok(()));
        for (heartbeat, low, high, lease) in [
            (100, 300, 600, 1_500),
            (100, 300, 750, 1_500),
            (200, 700, 1_500, 3_000),
            (10, 50, 100, 200),
            (1_000, 3_000, 4_000, 60_000),
        ] {
            let timing = timing(heartbeat, low, high, lease);
            assert_eq!(timing.check(), Ok(()), "{timing:?}");
            assert!(timing.refusal() > timing.heartbeat * 2, "{timing:?}");
            assert!(timing.refusal() < timing.election_min, "{timing:?}");
        }
        assert!(timing(100, 300, 300, 1_500).check().is_err());
        assert!(timing(100, 300, 600, 600).check().is_err());
    }
}
