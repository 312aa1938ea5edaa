//! A proxy that makes a real node break one guarantee. All packets of `raftmq verify` are MQTT 5.

use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpStream};

const CONNECT: u8 = 1;
const PUBLISH: u8 = 3;
const UNSUBSCRIBE: u8 = 10;

/// A fault in the packets of a client.
#[derive(Clone, Copy, Debug)]
pub enum Fault {
    /// Sends the messages whose number ends in 1 to another topic: they are acknowledged and lost.
    Lose,
    /// Exchanges the last digits 1 and 2 of the numbers.
    Reorder,
    /// Turns the last digit 2 into 1.
    Repeat,
    /// Makes UNSUBSCRIBE name another topic.
    KeepSubscriptions,
    /// Sets Clean Start.
    ForgetSessions,
    /// Delays CONNECT by 300 ms.
    SlowConnect,
    /// Closes the connection.
    Close,
    /// Forwards nothing more, and leaves the connection open.
    Silence,
}

/// Serves until the test ends. The fault is active while the file `switch` exists.
pub async fn start(node: SocketAddr, fault: Fault, switch: PathBuf) -> String {
    let listener = TcpListener::bind((node.ip(), 0)).await.expect("a port");
    let address = listener.local_addr().expect("an address");
    tokio::spawn(async move {
        while let Ok((client, _)) = listener.accept().await {
            tokio::spawn(relay(client, node, fault, switch.clone()));
        }
    });
    address.to_string()
}

async fn relay(
    client: TcpStream,
    node: SocketAddr,
    fault: Fault,
    switch: PathBuf,
) -> io::Result<()> {
    let node = TcpStream::connect(node).await?;
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    let ((from_client, mut to_client), (mut from_node, to_node)) =
        (client.into_split(), node.into_split());
    tokio::select! {
        ended = forward(BufReader::new(from_client), to_node, fault, switch) => ended,
        ended = tokio::io::copy(&mut from_node, &mut to_client) => ended.map(|_| ()),
    }
}

async fn forward(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    fault: Fault,
    switch: PathBuf,
) -> io::Result<()> {
    loop {
        let header = [from.read_u8().await?, from.read_u8().await?];
        assert!(header[1] < 128, "a Remaining Length of one byte");
        let mut body = vec![0_u8; usize::from(header[1])];
        from.read_exact(&mut body).await?;
        if switch.exists() {
            match (fault, header[0] >> 4, &mut body[..]) {
                (Fault::Lose, PUBLISH, [_, _, topic, .., b'1']) => *topic = b'x',
                (Fault::Reorder, PUBLISH, [.., digit]) if *digit == b'1' => *digit = b'2',
                (Fault::Reorder | Fault::Repeat, PUBLISH, [.., digit]) if *digit == b'2' => {
                    *digit = b'1'
                }
                (Fault::KeepSubscriptions, UNSUBSCRIBE, [.., filter]) => *filter = b'x',
                (Fault::ForgetSessions, CONNECT, connect) => connect[7] |= 0b10,
                (Fault::SlowConnect, CONNECT, _) => {
                    tokio::time::sleep(Duration::from_millis(300)).await
                }
                (Fault::Close, ..) => return Ok(()),
                (Fault::Silence, ..) => continue,
                _ => {}
            }
        }
        let packet = [&header[..], &body[..]].concat();
        to.write_all(&packet).await?;
    }
}
