//! Both ends of a node's port, which carries gRPC and the streams of log entries.

use std::io;

use raftmq_store::{Dialer, ENTRIES_PREFACE, RawReader, RawWriter, Store};
use tokio::io::AsyncReadExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;

pub fn dialer() -> Dialer {
    Dialer::default().with_raw(async |address| {
        let socket = TcpStream::connect(address).await?;
        socket.set_nodelay(true)?;
        Ok(halves(socket))
    })
}

fn halves(socket: TcpStream) -> (RawReader, RawWriter) {
    let (reader, writer) = socket.into_split();
    (Box::new(reader), Box::new(writer))
}

/// Serves until the future is dropped.
pub async fn serve(store: Store, listener: TcpListener) {
    let (for_grpc, incoming) = mpsc::unbounded_channel();
    let server = tonic::transport::Server::builder().add_service(store.service());
    let accepting = async {
        let mut tasks = JoinSet::new();
        while let Ok((socket, _)) = listener.accept().await {
            while tasks.try_join_next().is_some() {}
            tasks.spawn(admit(socket, store.clone(), for_grpc.clone()));
        }
    };
    tokio::select! {
        _ = server.serve_with_incoming(UnboundedReceiverStream::new(incoming)) => {}
        () = accepting => {}
    }
}

async fn admit(
    mut socket: TcpStream,
    store: Store,
    for_grpc: mpsc::UnboundedSender<io::Result<TcpStream>>,
) -> io::Result<()> {
    socket.set_nodelay(true)?;
    let mut preface = [0; ENTRIES_PREFACE.len()];
    socket.peek(&mut preface).await?;
    if preface[0] != ENTRIES_PREFACE[0] {
        return for_grpc.send(Ok(socket)).map_err(io::Error::other);
    }
    socket.read_exact(&mut preface).await?;
    let (reader, writer) = halves(socket);
    store.serve_entries(reader, writer).await.map(drop)
}
