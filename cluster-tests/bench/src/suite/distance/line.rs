//! A proxy that delays the connections from one node to another.
//!
//! It uses threads, because Tokio's timers have steps of a millisecond: they would double a round trip of 2 ms.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

const CHUNK_BYTES: usize = 64 << 10;
/// Chunks in transit in one direction of a connection. Reading pauses at this limit.
const CHUNKS_MAX: usize = 4_096;

/// The proxy. A connection and its threads last until one of the two nodes closes it.
pub(super) struct Line {
    address: SocketAddr,
    target: SocketAddr,
    delay: watch::Sender<Duration>,
    listener: JoinSet<()>,
}

impl Line {
    /// A line without delay, which does not listen yet.
    pub(super) fn new(address: SocketAddr, target: SocketAddr) -> Self {
        Self {
            address,
            target,
            delay: watch::Sender::default(),
            listener: JoinSet::new(),
        }
    }

    pub(super) async fn listen(&mut self) -> io::Result<()> {
        self.refuse().await;
        let listener = TcpListener::bind(self.address).await?;
        let (target, delay) = (self.target, self.delay.subscribe());
        self.listener.spawn(async move {
            while let Ok((caller, _)) = listener.accept().await {
                // If the target is down, the caller sees a closed connection.
                let _ = join(caller, target, &delay).await;
            }
        });
        Ok(())
    }

    /// Refuses new connections, as a machine does whose node has ended.
    pub(super) async fn refuse(&mut self) {
        self.listener.shutdown().await;
    }

    /// Applies to existing connections, too.
    pub(super) fn set_round_trip(&self, round_trip: Duration) {
        self.delay.send_replace(round_trip / 2);
    }
}

async fn join(
    caller: tokio::net::TcpStream,
    target: SocketAddr,
    delay: &watch::Receiver<Duration>,
) -> io::Result<()> {
    let called = tokio::net::TcpStream::connect(target).await?.into_std()?;
    let caller = caller.into_std()?;
    for socket in [&caller, &called] {
        socket.set_nonblocking(false)?;
        socket.set_nodelay(true)?;
    }
    forward(caller.try_clone()?, called.try_clone()?, delay.clone());
    forward(called, caller, delay.clone());
    Ok(())
}

fn forward(mut from: TcpStream, mut to: TcpStream, delay: watch::Receiver<Duration>) {
    let (sender, in_transit) = mpsc::sync_channel(CHUNKS_MAX);
    std::thread::spawn(move || {
        let mut buffer = vec![0; CHUNK_BYTES];
        loop {
            // An empty chunk delays the end of the connection like its data.
            let count = from.read(&mut buffer).unwrap_or(0);
            let due = Instant::now() + *delay.borrow();
            if sender.send((due, buffer[..count].to_vec())).is_err() || count == 0 {
                break;
            }
        }
    });
    std::thread::spawn(move || {
        for (due, chunk) in in_transit {
            std::thread::sleep(due.saturating_duration_since(Instant::now()));
            if to.write_all(&chunk).is_err() {
                break;
            }
        }
        let _ = to.shutdown(Shutdown::Both);
    });
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;

    use super::*;
    use crate::Failure;
    use crate::suite::address::Loopback;

    #[tokio::test]
    async fn a_line_delays_both_directions_and_can_refuse() -> Result<(), Failure> {
        let address = Loopback::reserve()?;
        let server = TcpListener::bind(address.port(21_000)).await?;
        let mut line = Line::new(address.port(21_001), server.local_addr()?);
        line.listen().await?;
        let mut caller = TcpStream::connect(line.address).await?;
        let (mut called, _) = server.accept().await?;
        let (begun, round_trip) = (Instant::now(), Duration::from_millis(40));
        line.set_round_trip(round_trip);
        caller.write_u8(1).await?;
        assert_eq!(called.read_u8().await?, 1);
        called.write_u8(2).await?;
        drop(called);
        let mut answer = Vec::new();
        caller.read_to_end(&mut answer).await?;
        assert_eq!(answer, [2]);
        assert!(begun.elapsed() >= round_trip);
        line.refuse().await;
        assert!(TcpStream::connect(line.address).await.is_err());
        Ok(())
    }
}
