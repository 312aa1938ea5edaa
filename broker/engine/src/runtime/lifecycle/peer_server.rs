//! The server for the other nodes.

use super::Lifecycle;
use crate::{
    cluster_port::{CONNECTION_WINDOW, KEEP_ALIVE_INTERVAL, KEEP_ALIVE_TIMEOUT, STREAM_WINDOW},
    connect::hear_out::serve_hear_out,
    node::{fatal::permanent, link::LinkService},
};
use futures::FutureExt;
use std::sync::Arc;
use tokio::{net::TcpListener, task::JoinHandle};
use tonic::{service::Routes, transport::Server};

/// Each HTTP/2 frame costs its sender a system call, so a batch for the leader should fit into one.
const FRAME_BYTES_MAX: u32 = 256 << 10;

impl Lifecycle {
    /// Serves Raft, the links and the caller's gRPC services on the threads of Raft, until the engine has ended.
    /// A simulated network needs no `rpc`.
    pub fn serve_peers(
        &self,
        rpc: impl Into<Option<TcpListener>>,
        others: Routes,
    ) -> JoinHandle<()> {
        let rpc = rpc.into();
        let engine = &self.engine;
        let asked = engine.clone();
        let hear_out = move |request| {
            let engine = asked.clone();
            async move { serve_hear_out(&engine, request).await }.boxed()
        };
        let links = LinkService::new(engine.link_host(), Arc::new(hear_out));
        let router = Server::builder()
            .tcp_nodelay(true)
            .max_frame_size(FRAME_BYTES_MAX)
            .http2_keepalive_interval(Some(KEEP_ALIVE_INTERVAL))
            .http2_keepalive_timeout(Some(KEEP_ALIVE_TIMEOUT))
            .initial_stream_window_size(STREAM_WINDOW)
            .initial_connection_window_size(CONNECTION_WINDOW)
            .add_routes(others)
            .add_service(engine.store.service())
            .add_service(links.clone().into_server());
        let mut ended = engine.ended.clone();
        let served_engine = engine.clone();
        let for_nodes = async move {
            let port = &served_engine.cluster_port;
            let serving = port.serve(router, move |stream| links.accept(stream), rpc);
            let following = port.follow(|| served_engine.store.members());
            tokio::select! {
                served = serving => if let Err(error) = served {
                    tracing::error!(%error, "the server for the other nodes ended");
                },
                () = following => {}
                _ = ended.wait_for(|end| *end) => {}
            }
        };
        let serving = permanent("the other nodes", &engine.stopping, for_nodes);
        self.cluster.handle().spawn(serving)
    }
}
