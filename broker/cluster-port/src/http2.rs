//! The settings of HTTP/2 between nodes.

use std::time::Duration;
use tonic::transport::Endpoint;

/// Interval of HTTP/2 keep-alive pings to a peer.
pub const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// Timeout of an HTTP/2 keep-alive ping.
pub const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The HTTP/2 stream window between nodes, in bytes.
pub const STREAM_WINDOW: u32 = 4 << 20;
/// The HTTP/2 connection window between nodes, in bytes.
pub const CONNECTION_WINDOW: u32 = 16 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The settings of a connection for requests to a peer.
///
/// # Errors
/// The address is invalid.
pub fn endpoint(address: &str) -> Result<Endpoint, tonic::transport::Error> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
    Ok(endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true)
        .initial_stream_window_size(STREAM_WINDOW)
        .initial_connection_window_size(CONNECTION_WINDOW))
}
