//! The messages of a link as bytes: protobuf behind a length. `link.proto` has the layout.

use bytes::{Buf, BufMut, BytesMut};
use prost::{
    Message,
    encoding::{WireType, encode_key, encode_varint},
};
use raftmq_platform::clock::until_tick;
use raftmq_proto::v1;
use std::{
    io::{self, ErrorKind},
    time::Duration,
};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::{Instant, Interval, MissedTickBehavior},
};

/// The limit of a batch, in bytes: many chunks and the largest MQTT packet.
pub(super) const BATCH_BYTES_MAX: usize = 512 << 20;
/// The limit of a hello or a reply.
pub(super) const CONTROL_BYTES_MAX: usize = 64 << 10;
/// Copying this many bytes costs more than a system call of their own.
pub(super) const LARGE_BYTES: usize = 64 << 10;

const LENGTH_BYTES: usize = 4;
/// The number of the field `LinkBatch.frames`.
const FRAMES: u32 = 2;
/// The size of a read of small batches.
const READ_BYTES: usize = 256 << 10;
/// The buffer is given up after a larger message.
const KEPT_BYTES_MAX: usize = 2 << 20;

/// Both ends write at least this often.
const BEAT: Duration = Duration::from_secs(1);
/// A connection counts as broken after this many beats without a byte. A pause of this process counts as one.
const SILENT_BEATS_MAX: u32 = 8;

/// Ticks after each [`BEAT`].
pub(super) fn beats() -> Interval {
    beats_of(BEAT)
}

fn beats_of(beat: Duration) -> Interval {
    let mut beats = tokio::time::interval_at(Instant::now() + until_tick(beat), beat);
    beats.set_missed_tick_behavior(MissedTickBehavior::Delay);
    beats
}

/// Appends a message with its length.
pub(super) fn put(message: &impl Message, out: &mut Vec<u8>) {
    out.extend_from_slice(&(message.encoded_len() as u32).to_le_bytes());
    message.encode_raw(out);
}

/// Appends all of a batch except its frames, which the caller writes next without copying them.
pub(super) fn put_head(batch: &v1::LinkBatch, out: &mut Vec<u8>) {
    let start = out.len();
    let without_frames = v1::LinkBatch {
        seq: batch.seq,
        routed_at: batch.routed_at,
        owned_at: batch.owned_at,
        frames: bytes::Bytes::new(),
    };
    put(&without_frames, out);
    encode_key(FRAMES, WireType::LengthDelimited, out);
    encode_varint(batch.frames.len() as u64, out);
    let length = out.len() - start - LENGTH_BYTES + batch.frames.len();
    out[start..start + LENGTH_BYTES].copy_from_slice(&(length as u32).to_le_bytes());
}

/// Reads messages from one direction of a connection.
pub(super) struct Incoming<R> {
    stream: R,
    buffer: BytesMut,
    /// The limit of one message. An announced length reserves at most [`KEPT_BYTES_MAX`].
    pub bytes_max: usize,
    beats: Interval,
    /// The last read has filled its space, so more bytes may wait.
    was_full: bool,
}

impl<R: AsyncRead + Unpin> Incoming<R> {
    pub fn new(stream: R) -> Incoming<R> {
        Incoming {
            stream,
            buffer: BytesMut::new(),
            bytes_max: CONTROL_BYTES_MAX,
            beats: beats(),
            was_full: false,
        }
    }

    /// Waits for the next message.
    pub async fn next<M: Message + Default>(&mut self) -> io::Result<M> {
        loop {
            match self.next_buffered()? {
                Some(message) => return Ok(message),
                None => self.read().await?,
            }
        }
    }

    /// The next message, if all its bytes have been read.
    pub fn next_buffered<M: Message + Default>(&mut self) -> io::Result<Option<M>> {
        let Some((length, rest)) = self.buffer.split_first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };
        let length = u32::from_le_bytes(*length) as usize;
        if length > self.bytes_max {
            let why =
                "the other end is not the link of a node of this version, or only one end uses TLS";
            return Err(io::Error::new(ErrorKind::InvalidData, why));
        }
        if rest.len() < length {
            return Ok(None);
        }
        self.buffer.advance(LENGTH_BYTES);
        let message = self.buffer.split_to(length).freeze();
        if length > KEPT_BYTES_MAX {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some(M::decode(message)?))
    }

    /// Makes space for a read, and returns its size.
    ///
    /// The read of a large message ends with the length of the next one. Otherwise the buffer would soon have to copy
    /// the beginning of that message to its front.
    fn reserve(&mut self) -> usize {
        let length = self
            .buffer
            .first_chunk()
            .map_or(0, |length| u32::from_le_bytes(*length) as usize);
        let space = if length >= LARGE_BYTES {
            (length + 2 * LENGTH_BYTES - self.buffer.len()).min(KEPT_BYTES_MAX)
        } else {
            READ_BYTES.min(self.bytes_max)
        };
        self.buffer.reserve(space);
        space
    }

    async fn read(&mut self) -> io::Result<()> {
        // A connection that is always readable must not keep the thread from Raft's heartbeats.
        if self.was_full {
            tokio::task::yield_now().await;
        }
        let space = self.reserve();
        let mut room = (&mut self.buffer).limit(space);
        for _ in 0..SILENT_BEATS_MAX {
            tokio::select! {
                biased;
                read = self.stream.read_buf(&mut room) => return match read? {
                    0 => Err(io::Error::new(ErrorKind::UnexpectedEof, "the peer closed the connection")),
                    bytes => {
                        self.was_full = bytes == space;
                        Ok(())
                    }
                },
                _ = self.beats.tick() => {}
            }
        }
        Err(io::Error::new(ErrorKind::TimedOut, "no answer in time"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::{AsyncWriteExt, duplex};

    fn batch(seq: u64, bytes: usize) -> v1::LinkBatch {
        v1::LinkBatch {
            seq,
            frames: vec![seq as u8; bytes].into(),
            routed_at: 300,
            owned_at: 200,
        }
    }

    #[tokio::test]
    async fn batches_of_any_size_arrive_whole_however_their_bytes_are_cut() {
        for (piece, largest) in [(1, 200), (7, 20_000), (1 << 20, KEPT_BYTES_MAX + 1)] {
            let batches = [batch(0, 0), batch(1, largest), batch(2, 127), batch(3, 128)];
            let mut bytes = Vec::new();
            for batch in &batches {
                put_head(batch, &mut bytes);
                bytes.extend_from_slice(&batch.frames);
            }
            let (mut writer, reader) = duplex(piece);
            tokio::spawn(async move { writer.write_all(&bytes).await });
            let mut incoming = Incoming::new(reader);
            incoming.bytes_max = BATCH_BYTES_MAX;
            for batch in batches {
                assert_eq!(incoming.next::<v1::LinkBatch>().await.unwrap(), batch);
            }
            let end = incoming.next::<v1::LinkBatch>().await.unwrap_err();
            assert_eq!(end.kind(), ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn other_bytes_on_a_link_need_a_new_protocol_version() {
        let mut bytes = crate::cluster_port::LINK_PREFACE.to_vec();
        put_head(&batch(1, 3), &mut bytes);
        // Version 4 lacks field 4, and skips it.
        let of_version_6 = b"LINK\x0d\0\0\0\x08\x01\x18\xac\x02\x20\xc8\x01\x12\x03";
        assert_eq!(bytes, of_version_6);
    }

    #[tokio::test]
    async fn the_read_of_a_large_batch_leaves_the_next_one_in_the_socket() {
        let mut bytes = Vec::new();
        (1..=3).for_each(|seq| put(&batch(seq, READ_BYTES), &mut bytes));
        let mut incoming = Incoming::new(&bytes[..]);
        incoming.bytes_max = BATCH_BYTES_MAX;
        for seq in 1..=3 {
            assert!(incoming.next::<v1::LinkBatch>().await.unwrap() == batch(seq, READ_BYTES));
            assert!(incoming.buffer.len() <= LENGTH_BYTES);
        }
    }

    #[tokio::test]
    async fn a_message_above_the_limit_is_refused_by_its_length() {
        let length = (CONTROL_BYTES_MAX as u32 + 1).to_le_bytes();
        let refused = Incoming::new(&length[..]).next::<v1::LinkHello>().await;
        assert_eq!(refused.unwrap_err().kind(), ErrorKind::InvalidData);
    }

    #[tokio::test]
    async fn a_silent_connection_is_broken_and_a_slow_one_is_not() {
        let (mut writer, reader) = duplex(100);
        let (mut incoming, mut bytes) = (Incoming::new(reader), Vec::new());
        let beat = Duration::from_millis(10);
        incoming.beats = beats_of(beat);
        put(&batch(1, 3), &mut bytes);
        let slowly = async {
            for byte in bytes {
                tokio::time::sleep(beat * 2).await;
                writer.write_all(&[byte]).await.unwrap();
            }
        };
        let (read, ()) = tokio::join!(incoming.next::<v1::LinkBatch>(), slowly);
        assert_eq!(read.unwrap(), batch(1, 3));
        let silent = incoming.next::<v1::LinkBatch>().await.unwrap_err();
        assert_eq!(silent.kind(), ErrorKind::TimedOut);
    }
}
