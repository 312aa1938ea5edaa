//! AppendEntries over a connection of its own, without HTTP/2. `raft.proto` has the layout.
//!
//! Every commit crosses it, and HTTP/2 would add a task at each end, and copies. The connection carries no errors: the
//! receiver closes it, and the sender learns the reason from a gRPC call.

use std::io::{self, ErrorKind};
use std::time::Duration;

use prost::Message;
use raftmq_proto::v1::{AppendReply, AppendRequest};
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};

use super::MESSAGE_BYTES_MAX;
use super::dialer::{RawReader, RawWriter};

/// The first bytes of the connection. HTTP/2 begins with `P`.
pub const ENTRIES_PREFACE: &[u8; 4] = b"LOGS";

/// The receiver closes a connection without a complete request for this long, because its sender may have vanished.
const IDLE_MAX: Duration = Duration::from_secs(60);
/// A request up to this size needs one read.
const REQUEST_BUFFER_BYTES: usize = 64 << 10;
const REPLY_BUFFER_BYTES: usize = 256;
/// An announced length reserves at most this much before the bytes arrive. The write buffer keeps this capacity.
const RESERVED_BYTES_MAX: usize = 2 << 20;

/// One end of the connection. It is unusable after an error, or after a cancelled call.
pub(crate) struct EntryStream {
    reader: BufReader<RawReader>,
    writer: RawWriter,
    out: Vec<u8>,
}

impl EntryStream {
    /// The leader's end of a new connection.
    pub(super) async fn open(reader: RawReader, mut writer: RawWriter) -> io::Result<Self> {
        writer.write_all(ENTRIES_PREFACE).await?;
        writer.flush().await?;
        Ok(Self::new(reader, writer, REPLY_BUFFER_BYTES))
    }

    fn new(reader: RawReader, writer: RawWriter, buffer_bytes: usize) -> Self {
        Self {
            reader: BufReader::with_capacity(buffer_bytes, reader),
            writer,
            out: Vec::new(),
        }
    }

    /// Sends a request, and waits for its reply.
    pub(super) async fn ask(&mut self, request: &AppendRequest) -> io::Result<AppendReply> {
        self.send(request).await?;
        receive(&mut self.reader).await
    }

    /// Sends a message, and waits for no reply.
    pub(super) async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        let length = message.encoded_len();
        self.out.clear();
        self.out.reserve(size_of::<u32>() + length);
        self.out.extend_from_slice(&(length as u32).to_le_bytes());
        message.encode_raw(&mut self.out);
        self.writer.write_all(&self.out).await?;
        if self.out.capacity() > RESERVED_BYTES_MAX {
            self.out = Vec::new();
        }
        self.writer.flush().await
    }
}

/// Answers the requests that follow the preface, until `append` or the connection fails.
pub(crate) async fn serve<Reply>(
    reader: RawReader,
    writer: RawWriter,
    append: impl Fn(AppendRequest) -> Reply,
) -> io::Result<std::convert::Infallible>
where
    Reply: Future<Output = Result<AppendReply, tonic::Status>>,
{
    let mut stream = EntryStream::new(reader, writer, REQUEST_BUFFER_BYTES);
    let mut is_new = true;
    loop {
        let request: AppendRequest =
            tokio::time::timeout(IDLE_MAX, receive(&mut stream.reader)).await??;
        let is_answered = !request.is_notice;
        let group = request.header.as_ref().map(|header| header.group_id);
        let reply = append(request).await.map_err(io::Error::other)?;
        if std::mem::take(&mut is_new) {
            tracing::debug!(group, "the leader sends log entries without HTTP/2");
        }
        if is_answered {
            stream.send(&reply).await?;
        }
    }
}

/// Each message gets memory of its own size, because the log keeps its entries.
async fn receive<M: Message + Default>(
    reader: &mut BufReader<impl AsyncRead + Unpin>,
) -> io::Result<M> {
    let length = reader.read_u32_le().await? as usize;
    if length > MESSAGE_BYTES_MAX {
        let why = format!("a message of {length} bytes is too large");
        return Err(io::Error::new(ErrorKind::InvalidData, why));
    }
    let mut bytes = Vec::with_capacity(length.min(RESERVED_BYTES_MAX));
    let buffered = reader.buffer().len().min(length);
    bytes.extend_from_slice(&reader.buffer()[..buffered]);
    reader.consume(buffered);
    let mut rest = reader.get_mut().take((length - buffered) as u64);
    while bytes.len() < length {
        if rest.read_buf(&mut bytes).await? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
    }
    bytes.shrink_to_fit();
    Ok(M::decode(bytes::Bytes::from(bytes))?)
}

#[cfg(test)]
mod tests {
    use raftmq_proto::v1::{AppendSuccess, RaftHeader, RaftLogId, append_reply};
    use tokio::io::{DuplexStream, duplex, split};

    use super::*;

    fn halves(stream: DuplexStream) -> (RawReader, RawWriter) {
        let (reader, writer) = split(stream);
        (Box::new(reader), Box::new(writer))
    }

    fn request(bytes: usize) -> AppendRequest {
        let header = RaftHeader {
            cluster_id: "c".repeat(bytes),
            ..RaftHeader::default()
        };
        AppendRequest {
            header: Some(header),
            ..AppendRequest::default()
        }
    }

    fn reply(bytes: usize) -> AppendReply {
        let up_to = Some(RaftLogId {
            index: bytes as u64,
            ..RaftLogId::default()
        });
        AppendReply {
            result: Some(append_reply::Result::Success(AppendSuccess { up_to })),
        }
    }

    /// A stream that passes `piece` bytes at a time. The follower names the size of each request, and refuses the size 13.
    async fn connected(piece: usize) -> io::Result<EntryStream> {
        let (leader, follower) = duplex(piece);
        let (mut reader, writer) = halves(follower);
        tokio::spawn(async move {
            reader.read_exact(&mut [0; ENTRIES_PREFACE.len()]).await?;
            serve(reader, writer, async |request| {
                match request.header.map_or(0, |header| header.cluster_id.len()) {
                    13 => Err(tonic::Status::unavailable("refused")),
                    bytes => Ok(reply(bytes)),
                }
            })
            .await
        });
        let (reader, writer) = halves(leader);
        EntryStream::open(reader, writer).await
    }

    #[tokio::test]
    async fn requests_of_any_size_get_their_own_reply_and_notices_get_none() -> io::Result<()> {
        let notice = AppendRequest {
            is_notice: true,
            ..request(7)
        };
        for (piece, largest) in [(1, 300), (999, 70_000), (1 << 20, RESERVED_BYTES_MAX + 1)] {
            let mut stream = connected(piece).await?;
            for bytes in [0, largest, 1] {
                stream.send(&notice).await?;
                assert_eq!(stream.ask(&request(bytes)).await?, reply(bytes));
            }
        }
        Ok(())
    }

    #[tokio::test]
    async fn a_refused_request_ends_the_connection() -> io::Result<()> {
        let refused = connected(100).await?.ask(&request(13)).await;
        assert!(refused.is_err_and(|error| error.kind() == ErrorKind::UnexpectedEof));
        Ok(())
    }

    #[tokio::test]
    async fn a_message_above_the_limit_or_without_its_end_is_an_error() {
        let too_large = (MESSAGE_BYTES_MAX as u32 + 1).to_le_bytes();
        for (bytes, kind) in [
            (&too_large[..], ErrorKind::InvalidData),
            (&[4, 0, 0, 0, 0x30, 1], ErrorKind::UnexpectedEof),
        ] {
            let received = receive::<AppendRequest>(&mut BufReader::new(bytes)).await;
            assert!(received.is_err_and(|error| error.kind() == kind));
        }
    }

    #[tokio::test]
    async fn other_bytes_on_the_connection_need_a_new_protocol_version() -> io::Result<()> {
        let (leader, mut follower) = duplex(100);
        let (reader, writer) = halves(leader);
        let mut stream = EntryStream::open(reader, writer).await?;
        stream.send(&request(0)).await?;
        drop(stream);
        let mut bytes = Vec::new();
        follower.read_to_end(&mut bytes).await?;
        let of_version_4 = b"LOGS\x02\0\0\0\x0a\0";
        assert_eq!(bytes, of_version_4);
        Ok(())
    }
}
