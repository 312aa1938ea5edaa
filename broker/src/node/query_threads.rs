//! Low-priority threads for the queries of people and dashboards. Listing 100,000 clients takes a tenth of a second on
//! every node. On the threads of Raft and links that would delay heartbeats and messages, and at normal priority it
//! would take CPU time from the shards.

use std::io;
use tokio::runtime::{Builder, Handle, Runtime};

/// One thread answers short queries while the other builds a long list.
const THREADS: usize = 2;
/// Niceness of these threads, from 0 to 19 (lowest priority). At 10, a waking shard preempts them at once. Under full
/// load they still get about a tenth of a core, which is enough for the health checks of load balancers.
const NICENESS: i32 = 10;

/// The query runtime. Dropping it stops the threads without waiting for their tasks.
pub(super) struct QueryThreads(Option<Runtime>);

impl QueryThreads {
    /// Starts the threads.
    ///
    /// # Errors
    /// The operating system cannot create a thread.
    pub fn start() -> io::Result<QueryThreads> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("questions")
            .on_thread_start(give_way)
            .enable_all()
            .build()?;
        Ok(QueryThreads(Some(runtime)))
    }

    /// A handle that spawns tasks on these threads.
    pub fn handle(&self) -> Handle {
        let runtime = self.0.as_ref();
        runtime.map_or_else(Handle::current, |runtime| runtime.handle().clone())
    }
}

impl Drop for QueryThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}

/// Lowers the calling thread's priority.
fn give_way() {
    if let Err(error) = raftmq_platform::os::set_thread_niceness(NICENESS) {
        tracing::debug!(%error, "a thread for questions does not give way");
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn only_query_threads_run_at_low_priority() {
        let own = rustix::process::getpriority_process(None).expect("a niceness");
        let threads = QueryThreads::start().expect("threads");
        let niceness = threads
            .handle()
            .spawn(async { rustix::process::getpriority_process(None).expect("a niceness") });
        assert_eq!(niceness.await.expect("an answer"), NICENESS);
        let after = rustix::process::getpriority_process(None);
        assert_eq!(after.expect("a niceness"), own);
    }
}
