//! The threads that serve the listeners with TLS over TCP, from accept to CONNECT.
//!
//! A shard sees such a client only when it is ready for its login. So neither the handshakes of a storm nor its waiting
//! sockets delay a message. The threads give way to all others, and their gate decides which handshake begins next.

use super::threads::ListenSockets;
use crate::{
    connect::{
        accept::accept,
        acceptor::{ClosableAcceptor, HANDSHAKES_OF_BURST},
        hand_over::adoption,
        handshake::{AcceptedSocket, await_connecting},
    },
    node::engine::Engine,
};
use raftmq_net::transport::Transport;
use raftmq_telemetry::{arrivals, counters::Stat};
use std::{io, sync::Arc, time::Duration};
use tokio::{
    runtime::{Builder, Runtime},
    time::{Instant, sleep_until},
};

/// During a burst, clients go to their shards at this interval, in milliseconds. Handshakes end one by one, and each
/// client would pay for its own wake-ups and its own commit.
const BATCH_INTERVAL_MS: u128 = 16;

/// Dropping it ends the threads, and closes the connections that have not reached a shard.
pub(crate) struct TlsThreads(Option<Runtime>);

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
                    .entrance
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
            .worker_threads(engine.entrance.gates.tcp.threads())
            .thread_name("handshakes")
            .on_thread_start(arrivals::give_way)
            .enable_all()
            .build()?;
        let handle = runtime.handle().clone();
        let threads = TlsThreads(Some(runtime));
        let (_entered, started) = (handle.enter(), Instant::now());
        for (place, socket) in sockets {
            let acceptor = ClosableAcceptor::new(socket, &engine.entrance.ports)?;
            let listener = engine.listeners[place].clone();
            // These tasks lock no shard, so they need not come from its scheduler.
            let (shared, own_threads) = (engine.clone(), handle.clone());
            handle.spawn(accept(engine.clone(), acceptor, listener, move |arrival| {
                own_threads.spawn(serve(shared.clone(), arrival, started));
            }));
        }
        Ok(threads)
    }
}

/// Reads CONNECT, and passes the connection to the client's shard. The intervals of the batches begin at `started`.
async fn serve(engine: Arc<Engine>, arrival: AcceptedSocket, started: Instant) {
    let Some(connecting) = await_connecting(&engine, arrival).await else {
        return;
    };
    let peer = connecting.peer;
    let handed_over = match connecting.moved(Transport::detach) {
        Ok(handed_over) => Box::new(handed_over),
        Err(error) => return tracing::debug!(%peer, %error, "connection lost during CONNECT"),
    };
    if engine.gauges.get(Stat::Handshakings) >= HANDSHAKES_OF_BURST {
        let batch_ms = (started.elapsed().as_millis() + 1).next_multiple_of(BATCH_INTERVAL_MS);
        sleep_until(started + Duration::from_millis(batch_ms as u64)).await;
    }
    let mailbox = engine.mailbox_of(&handed_over.request.client_id);
    mailbox.put(adoption(handed_over));
}

impl Drop for TlsThreads {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            runtime.shutdown_background();
        }
    }
}
