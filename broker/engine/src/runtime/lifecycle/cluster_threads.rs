//! The threads for both Raft groups, the links and the server for other nodes.
//!
//! Their tasks are short and wake each other. With two threads, most of these wake-ups cost a system call and a context
//! switch, which only pays on a machine with many shards to feed. A late heartbeat causes an election, so the only
//! other work here is a visit to a shard, which has a small budget.

use std::io;
use tokio::{
    runtime::{Builder, Handle},
    sync::oneshot,
};

const NAME: &str = "cluster";
/// A node with more shards gets two threads.
const SHARDS_OF_ONE_THREAD: usize = 4;

/// The running threads. Dropping it stops them.
pub(super) struct ClusterThreads {
    handle: Handle,
    _running: oneshot::Sender<()>,
}

impl ClusterThreads {
    /// Starts the threads for a node with this many shards.
    ///
    /// # Errors
    /// The operating system cannot create a thread.
    pub fn start(shards: usize) -> io::Result<ClusterThreads> {
        let (_running, stopped) = oneshot::channel();
        if raftmq_platform::is_simulated() {
            let handle = Handle::current();
            return Ok(ClusterThreads { handle, _running });
        }
        let mut builder = match shards > SHARDS_OF_ONE_THREAD {
            true => Builder::new_multi_thread(),
            false => Builder::new_current_thread(),
        };
        builder.worker_threads(2).thread_name(NAME).enable_all();
        let runtime = builder.build()?;
        let handle = runtime.handle().clone();
        #[expect(clippy::disallowed_methods, reason = "a simulation has returned above")]
        std::thread::Builder::new()
            .name(NAME.into())
            .spawn(move || {
                let _ = runtime.block_on(stopped);
                runtime.shutdown_background();
            })?;
        Ok(ClusterThreads { handle, _running })
    }

    /// A handle that spawns tasks on these threads.
    pub fn handle(&self) -> &Handle {
        &self.handle
    }

    /// Runs `work` on these threads, so that the tasks which it spawns stay there.
    pub async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> T {
        let ended = self.handle.spawn(work).await;
        // The runtime lives as long as `self`, so only a panic ends the task early.
        ended.unwrap_or_else(|error| std::panic::resume_unwind(error.into_panic()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn tasks_that_the_work_spawns_stay_on_the_cluster_threads() -> io::Result<()> {
        for (shards, workers) in [(SHARDS_OF_ONE_THREAD, 1), (SHARDS_OF_ONE_THREAD + 1, 2)] {
            let threads = ClusterThreads::start(shards)?;
            assert_eq!(threads.handle().metrics().num_workers(), workers);
            let name = async { std::thread::current().name().map(str::to_owned) };
            let name = threads.run(async { tokio::spawn(name).await }).await?;
            assert_eq!(name.as_deref(), Some(NAME));
        }
        Ok(())
    }
}
