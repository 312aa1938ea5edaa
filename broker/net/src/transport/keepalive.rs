//! TCP keep-alive (RFC 9293 §3.8.4), which detects clients that vanish without closing their connection.

use std::{io, time::Duration};
use tokio::net::TcpStream;

/// The number of unanswered probes before the connection is closed.
const PROBES: u32 = 3;
/// The kernel takes whole seconds, and rejects zero.
const SECOND: Duration = Duration::from_secs(1);

/// The kernel starts probing after `silence`, and closes the connection after the same time again without an answer.
pub(super) fn ask_after(socket: &TcpStream, silence: Duration) -> io::Result<()> {
    let silence = silence.max(SECOND);
    let probes = socket2::TcpKeepalive::new()
        .with_time(silence)
        .with_interval((silence / PROBES).max(SECOND))
        .with_retries(PROBES);
    socket2::SockRef::from(socket).set_tcp_keepalive(&probes)?;
    // The kernel sends no probes while data is unacknowledged, and would retransmit it for 15 minutes.
    raftmq_platform::os::limit_retransmission(socket, silence * 2)
}
