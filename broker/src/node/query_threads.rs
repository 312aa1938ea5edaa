//! Low-priority threads for the queries of people and dashboards. Listing 100,000 clients takes a tenth of a second on
//! every node. On the threads of Raft and links that would delay heartbeats and messages, and at normal priority it
//! would take CPU time from the shards.
//!
//! One more thread, at normal priority, accepts the HTTP connections and answers the health checks of load balancers.

use std::io;
use tokio::runtime::{Builder, Handle, Runtime};

/// One thread answers short queries while the other builds a long list.
const THREADS: usize = 2;
/// Niceness of these threads, from 0 to 19 (lowest priority). At 10, a waking shard preempts them at once. Under full
/// load they still get about a tenth of a core.
const NICENESS: i32 = 10;

/// The runtimes of the HTTP API. Dropping them stops the threads without waiting for their tasks.
pub(super) struct QueryThreads {
    queries: Option<Runtime>,
    server: Option<Runtime>,
}

impl QueryThreads {
    /// Starts the threads.
    ///
    /// # Errors
    /// The operating system cannot create a thread.
    pub fn start() -> io::Result<QueryThreads> {
        let queries = Builder::new_multi_thread()
            .worker_threads(THREADS)
            .thread_name("questions")
            .on_thread_start(give_way)
            .enable_all()
            .build()?;
        let server = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("http")
            .enable_all()
            .build()?;
        Ok(QueryThreads {
            queries: Some(queries),
            server: Some(server),
        })
    }

    /// A handle that spawns tasks on the low-priority threads.
    pub fn handle(&self) -> Handle {
        handle_of(self.queries.as_ref())
    }

    /// A handle that spawns tasks on the thread of the HTTP server.
    pub fn server_handle(&self) -> Handle {
        handle_of(self.server.as_ref())
    }
}

fn handle_of(runtime: Option<&Runtime>) -> Handle {
    runtime.map_or_else(Handle::current, |runtime| runtime.handle().clone())
}

impl Drop for QueryThreads {
    fn drop(&mut self) {
        for runtime in [self.queries.take(), self.server.take()]
            .into_iter()
            .flatten()
        {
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
        let of_server = threads
            .server_handle()
            .spawn(async { rustix::process::getpriority_process(None) });
        assert_eq!(of_server.await.expect("an answer"), Ok(own));
        let after = rustix::process::getpriority_process(None);
        assert_eq!(after.expect("a niceness"), own);
    }
}
