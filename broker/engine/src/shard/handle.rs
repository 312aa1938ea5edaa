//! The way back into the shard for a task that outlives a call.

use super::{Shard, ShardRef};
use crate::scheduler;
use parking_lot::Mutex;
use std::sync::Weak;

/// A weak reference to the shard. It begins a turn on entry, so a task cannot see an old clock or old plugins, and its
/// output is flushed.
#[derive(Clone)]
pub(super) struct Handle(Weak<Mutex<Shard>>);

impl Handle {
    pub fn new(shard: Weak<Mutex<Shard>>) -> Handle {
        Handle(shard)
    }

    /// Runs `work` in a turn of the shard, unless the shard has ended.
    pub fn enter(&self, work: impl FnOnce(&mut Shard)) {
        if let Some(shard) = self.0.upgrade() {
            work(&mut Shard::enter(&shard));
        }
    }

    /// Starts a task that begins its turns itself.
    pub fn spawn<F: Future<Output = ()> + Send + 'static>(&self, task: impl FnOnce(ShardRef) -> F) {
        if let Some(shard) = self.0.upgrade() {
            scheduler::spawn(task(shard));
        }
    }
}
