//! The client side of an MQTT connection, for bridges and `raftmq verify`: address, socket and packet I/O.

mod address;
mod wire;

pub use address::Address;
pub use wire::{Incoming, Outgoing, SessionEnd, Unreadable, Wire};

use rustls::{ClientConfig, pki_types::ServerName};
use std::sync::Arc;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use wire::Stream;

/// The reason why a connection must be closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Broken(pub String);

/// A TLS configuration, and the name that the broker's certificate must have.
pub type Encryption = (Arc<ClientConfig>, ServerName<'static>);

/// Opens a TCP connection, with or without TLS. The caller limits the time.
pub async fn reach(
    host: &str,
    port: u16,
    tls: Option<&Encryption>,
) -> Result<Box<dyn Stream>, Broken> {
    let socket = TcpStream::connect((host, port))
        .await
        .map_err(|error| Broken(error.to_string()))?;
    let _ = socket.set_nodelay(true);
    let Some((config, name)) = tls else {
        return Ok(Box::new(socket));
    };
    let connector = TlsConnector::from(config.clone());
    let stream = connector.connect(name.clone(), socket).await;
    let stream = stream.map_err(|error| Broken(format!("TLS: {error}")))?;
    Ok(Box::new(stream))
}
