//! The threads that serve the listeners with TLS over TCP, from accept to CONNECT.
//!
//! A shard sees such a client only when it is ready for its login. So neither the handshakes of a storm nor its waiting
//! sockets delay a message. The threads give way to all others, and their gate decides which handshake begins next.

use super::{accept::accept, acceptor::Acceptor, handshake};
use crate::{engine::Engine, shard::ListenSockets};
use raftmq_telemetry::arrivals;
use std::{io, sync::Arc};
use tokio::runtime::{Builder, Runtime};

/// Dropping it ends the threads, and closes the connections that have not reached a shard.
pub(in crate::shard) struct TlsThreads(Option<Runtime>);

impl TlsThreads {
    /// Takes the sockets of listeners with TLS from the shards. Starts no thread if there are none.
    ///
    /// # Errors
    /// The operating system cannot create a poller, or a socket cannot be registered with it.
    pub fn start(engine: &Arc<Engine>, of_shards: &mut [ListenSockets]) -> io::Result<TlsThreads> {
        let mut sockets = Vec::new();
        for of_shard in of_shards {
            let with_tls = of_shard.extract_if(.., |(place, _)| {
                engine
                    .gates
                    .of(engine.listeners[*place].transport)
                    .is_some()
            });
            sockets.extend(with_tls);
        }
        if sockets.is_empty() {
            return Ok(TlsThreads(None));
        }
        let runtime = Builder::new_multi_thread()
            .worker_threads(engine.gates.tcp.threads())
            .thread_name("handshakes")
            .on_thread_start(arrivals::give_way)
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let threads = TlsThreads(Some(runtime));
        let _entered = handle.enter();
        for (place, socket) in sockets {
            let (acceptor, listener) = (Acceptor::new(socket)?, engine.listeners[place].clone());
            let shared = engine.clone();
            handle.spawn(accept(engine.clone(), acceptor, listener, move |arrival| {
                tokio::spawn(handshake::handshake_for_shards(shared.clone(), arrival));
            }));
        }
        Ok(threads)
    }
}

impl Drop for TlsThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
