//! Connects to the first address of a name that answers.

use raftmq_platform::descriptors::Dialing;
use std::{io, net::SocketAddr, time::Duration};
use tokio::{net::TcpStream, task::JoinSet, time::timeout};

/// The next address is tried when one has been silent for this time. It is the delay that RFC 8305 recommends.
const HEAD_START: Duration = Duration::from_millis(250);

/// Begins an attempt for each address in turn, and returns the first connection. The caller limits the time.
///
/// # Errors
/// All attempts have failed. The error is that of the last one.
pub async fn connect_any(addresses: Vec<SocketAddr>) -> io::Result<TcpStream> {
    let mut waiting = addresses.into_iter();
    let mut attempts = JoinSet::new();
    let mut failure = io::Error::other("the name has no address");
    loop {
        if let Some(address) = waiting.next() {
            attempts.spawn(async move {
                let _dialing = Dialing::begin()?;
                TcpStream::connect(address).await
            });
        }
        match timeout(HEAD_START, attempts.join_next()).await {
            Ok(Some(ended)) => match ended? {
                Ok(socket) => return Ok(socket),
                Err(error) => failure = error,
            },
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::{TcpListener, TcpSocket};

    #[tokio::test]
    async fn a_silent_address_does_not_hide_the_next() {
        // A listener with a full backlog drops further packets.
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let full = socket.listen(1).unwrap();
        let silent = full.local_addr().unwrap();
        let mut queued = Vec::new();
        while let Ok(Ok(connection)) = timeout(HEAD_START, TcpStream::connect(silent)).await {
            queued.push(connection);
        }
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let good = listener.local_addr().unwrap();
        let connected = timeout(Duration::from_secs(60), connect_any(vec![silent, good])).await;
        assert_eq!(connected.unwrap().unwrap().peer_addr().unwrap(), good);
    }
}
