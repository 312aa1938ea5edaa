//! The client side of an MQTT connection, for bridges and `raftmq verify`: address, socket and packet I/O.

mod address;
mod dialing;
mod wire;

pub use address::Address;
pub use dialing::connect_any;
pub use wire::{Incoming, Outgoing, SessionEnd, Unreadable, Wire};

use rustls::{ClientConfig, pki_types::ServerName};
use std::sync::Arc;
use tokio::net::lookup_host;
use tokio_rustls::TlsConnector;
use wire::Stream;

/// The reason why a connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken(pub String);

/// A TLS configuration, and the name that the broker's certificate must have.
pub type Encryption = (Arc<ClientConfig>, ServerName<'static>);

/// Opens a TCP connection, with or without TLS. The caller limits the time.
///
/// Each `attempt` begins with another address of the name, because one may take connections and then not answer.
pub async fn reach(
    host: &str,
    port: u16,
    tls: Option<&Encryption>,
    attempt: usize,
) -> Result<Box<dyn Stream>, Broken> {
    let broken = |error: std::io::Error| Broken(error.to_string());
    let mut addresses = Vec::from_iter(lookup_host((host, port)).await.map_err(broken)?);
    let first = attempt % addresses.len().max(1);
    addresses.rotate_left(first);
    let socket = connect_any(addresses).await.map_err(broken)?;
    let _ = socket.set_nodelay(true);
    let Some((config, name)) = tls else {
        return Ok(Box::new(socket));
    };
    let connector = TlsConnector::from(config.clone());
    let stream = connector.connect(name.clone(), socket).await;
    let stream = stream.map_err(|error| Broken(format!("TLS: {error}")))?;
    Ok(Box::new(stream))
}
