//! The groups that members have joined on this node. A worker that fails at once is connected too briefly for any sample.

use parking_lot::Mutex;
use raftmq_store::streams::{ReaderKey, StreamId};
use rustc_hash::{FxBuildHasher, FxHashSet};
use std::hash::BuildHasher;

/// Bounds the set if nobody empties it.
const GROUPS_MAX: usize = 16_384;

/// The groups that a member has begun to read since the last [`JoinedGroups::take`].
#[derive(Default)]
pub struct JoinedGroups(Mutex<FxHashSet<u64>>);

impl JoinedGroups {
    pub(crate) fn add(&self, stream: StreamId, group: ReaderKey<'_>) {
        let mut all = self.0.lock();
        if all.len() < GROUPS_MAX {
            all.insert(FxBuildHasher.hash_one((stream, group)));
        }
    }

    /// Empties the set. Returns a test whether it had a group.
    pub fn take(&self) -> impl Fn(StreamId, ReaderKey<'_>) -> bool + use<> {
        let all = std::mem::take(&mut *self.0.lock());
        move |stream, group| all.contains(&FxBuildHasher.hash_one((stream, group)))
    }
}
