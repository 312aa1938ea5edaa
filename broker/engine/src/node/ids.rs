//! The numbers of shards, and the hashes of a client identifier.

/// Number of a shard within its node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShardId(pub u16);

impl ShardId {
    /// The index into arrays that have one entry per shard.
    pub fn index(self) -> usize {
        usize::from(self.0)
    }
}

/// The shard that owns a client identifier. The result is the same on every thread of the node.
pub fn shard_of(client_id: &str, shards: usize) -> ShardId {
    use std::hash::{Hash, Hasher};
    let mut hasher = rustc_hash::FxHasher::default();
    client_id.hash(&mut hasher);
    // The upper bits are the well-mixed ones of this hash.
    let spread = (hasher.finish() >> 32) as usize;
    ShardId((spread % shards.max(1)) as u16)
}

/// The shards that share one thread while their load allows. More would also share one poller under full load.
pub(crate) const SHARDS_OF_POOL: usize = 2;

/// Whether two shards have one poller.
pub(crate) fn share_pool(one: ShardId, other: ShardId) -> bool {
    one.index() / SHARDS_OF_POOL == other.index() / SHARDS_OF_POOL
}

/// The name of a publisher in the queues, equal on all nodes and in all versions. The hash is cryptographic, because a
/// client with the same name could have the messages of another refused.
pub fn publisher_key(client_id: &str) -> u64 {
    use sha2::{Digest, Sha256};
    let hash = Sha256::digest(client_id);
    u64::from_le_bytes(std::array::from_fn(|at| hash[at]))
}

/// Stands in the place of [`publisher_key`] for a message that no connection has sent, and keeps the order of its topic.
/// No client identifier has U+0000.
pub fn topic_key(topic: &str) -> u64 {
    publisher_key(&format!("\0{topic}"))
}

/// Identifies a pending acknowledgement until its last condition is resolved.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct AckId(pub usize);
