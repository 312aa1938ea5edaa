//! The connection of a link, with or without TLS. It shares the port with gRPC, but carries no HTTP/2.

use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
};

/// The first bytes of a link. HTTP/2 begins with `P`.
pub const LINK_PREFACE: &[u8; 4] = b"LINK";
/// The ALPN protocol of a link. Inside TLS the server cannot wait for the preface, because a gRPC client waits for the
/// server's first bytes.
pub(super) const LINK_PROTOCOL: &[u8] = b"raftmq-link";

/// The reading half of a link's connection.
pub type LinkReader = Box<dyn AsyncRead + Send + Sync + Unpin>;
/// The writing half, which any thread may use.
pub type LinkWriter = Box<dyn AsyncWrite + Send + Sync + Unpin>;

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

    pub(super) fn split(stream: impl AsyncRead + AsyncWrite + Send + Sync + 'static) -> LinkStream {
        let (reader, writer) = tokio::io::split(stream);
        LinkStream {
            reader: Box::new(reader),
            writer: Box::new(writer),
        }
    }
}
