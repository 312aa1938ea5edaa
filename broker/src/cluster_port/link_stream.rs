//! The connection of a link or of log entries, with or without TLS. It shares the port with gRPC, but carries no HTTP/2.

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

/// The first bytes of a link. HTTP/2 begins with `P`.
pub const LINK_PREFACE: &[u8; 4] = b"LINK";
// The port tells both from HTTP/2 by one byte.
const _: () = assert!(LINK_PREFACE[0] == raftmq_store::ENTRIES_PREFACE[0]);
/// The ALPN protocol of a link. Inside TLS the server cannot wait for the preface, because a gRPC client waits for the
/// server's first bytes.
pub(super) const LINK_PROTOCOL: &[u8] = b"raftmq-link";

/// The reading half of a link's connection.
pub type LinkReader = raftmq_store::RawReader;
/// The writing half, which any thread may use.
pub type LinkWriter = raftmq_store::RawWriter;

/// Both halves of a link's connection.
pub struct LinkStream<R = LinkReader> {
    /// The bytes from the peer.
    pub reader: R,
    /// The bytes to the peer.
    pub writer: LinkWriter,
}

impl LinkStream {
    pub(super) fn plain(socket: TcpStream) -> LinkStream {
        let (reader, writer) = socket.into_split();
        LinkStream {
            reader: Box::new(reader),
            writer: Box::new(writer),
        }
    }

    pub(super) fn tls(stream: impl AsyncRead + AsyncWrite + Send + Sync + 'static) -> LinkStream {
        let (reader, writer) = tokio::io::split(stream);
        LinkStream {
            reader: Box::new(reader),
            writer: Box::new(writer),
        }
    }
}
