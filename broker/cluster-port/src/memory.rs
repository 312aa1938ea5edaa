//! Dials and accepts on a simulated network, with the time limits of TCP.

use super::{
    HANDSHAKE_TIMEOUT,
    connection::Connection,
    dial::CONNECT_TIMEOUT,
    layered_dialer::DialError,
    link_stream::{LINK_PREFACE, LinkStream},
};
use hyper_util::rt::TokioIo;
use raftmq_platform::net::Network;
use raftmq_store::Dialer;
use std::{future::poll_fn, io, sync::Arc};
use tokio::{sync::mpsc, time::timeout};
use tonic::transport::Uri;

pub(super) fn dialer(network: Arc<dyn Network>) -> Dialer {
    Dialer::new(move |endpoint| {
        let network = network.clone();
        endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: Uri| {
            let connecting =
                network.connect(uri.authority().map_or("", |address| address.as_str()));
            async { connecting.await.map(TokioIo::new) }
        }))
    })
}

pub(super) async fn link(network: &dyn Network, address: &str) -> Result<LinkStream, DialError> {
    Ok(LinkStream::split(
        timeout(CONNECT_TIMEOUT, network.connect(address)).await??,
    ))
}

/// Runs until the future is dropped.
pub(super) async fn accept(
    network: &dyn Network,
    admitted: mpsc::Sender<io::Result<Connection>>,
    links: impl Fn(LinkStream) + Clone + Send + 'static,
) {
    loop {
        let stream = poll_fn(|cx| network.poll_accept(cx)).await;
        let (admitted, links) = (admitted.clone(), links.clone());
        tokio::spawn(async move {
            let _ = timeout(HANDSHAKE_TIMEOUT, poll_fn(|cx| stream.0.poll_readable(cx))).await;
            match stream.0.peek() == Some(LINK_PREFACE[0]) {
                true => links(LinkStream::split(stream)),
                false => _ = admitted.send(Ok(Connection::new(stream))).await,
            }
        });
    }
}
