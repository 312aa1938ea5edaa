//! A publication in memory, shared by all sessions that still have to deliver it.

use super::{FrameError, LENGTH_PREFIX_BYTES, ORIGIN_SHIFT, Origin, Publication};
use std::sync::Arc;

/// A frame, and the time at which it was stored.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stored {
    frame: Memory,
    kept_at_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Memory {
    Slice(Arc<[u8]>),
    /// A large frame is worth a second allocation to save a copy.
    Large(Arc<Vec<u8>>),
}

/// A longer frame is copied into [`Memory::Large`].
const SMALL_BYTES_MAX: usize = 2048;

impl Stored {
    /// Copies the publication at `now_ms`, Unix milliseconds.
    pub fn new(publication: &Publication<'_>, now_ms: u64) -> Stored {
        Stored::laid_out_in(&mut Vec::new(), publication, now_ms)
    }

    /// Like `new`, but serializes a small frame into a reusable buffer, so that the stored copy is the only allocation.
    pub(crate) fn laid_out_in(
        buffer: &mut Vec<u8>,
        publication: &Publication<'_>,
        now_ms: u64,
    ) -> Stored {
        let bytes = publication.frame_len();
        buffer.clear();
        buffer.reserve_exact(bytes);
        publication.append_to(buffer);
        Stored {
            frame: match bytes > SMALL_BYTES_MAX {
                true => Memory::Large(Arc::new(std::mem::take(buffer))),
                false => Memory::Slice(buffer.as_slice().into()),
            },
            kept_at_ms: now_ms,
        }
    }

    /// Shares a frame that was stored at `kept_at_ms`, Unix milliseconds.
    ///
    /// # Errors
    /// [`FrameError`] when `frame` is not exactly one frame.
    pub fn shared(frame: Arc<[u8]>, kept_at_ms: u64) -> Result<Stored, FrameError> {
        match Publication::parse(&frame)? {
            (_, []) => Ok(Stored {
                frame: Memory::Slice(frame),
                kept_at_ms,
            }),
            _ => Err(FrameError::Truncated),
        }
    }

    /// The frame with its length prefix.
    pub fn frame(&self) -> &[u8] {
        match &self.frame {
            Memory::Slice(bytes) => bytes,
            Memory::Large(bytes) => bytes,
        }
    }

    /// When this node stored the publication, Unix milliseconds.
    pub fn kept_at_ms(&self) -> u64 {
        self.kept_at_ms
    }

    /// The source of the publication.
    pub fn origin(&self) -> Origin {
        Origin::from_bits(self.frame()[LENGTH_PREFIX_BYTES] >> ORIGIN_SHIFT)
            .unwrap_or(Origin::Client)
    }

    /// A borrowed view of the publication.
    pub fn publication(&self) -> Publication<'_> {
        match Publication::parse(self.frame()) {
            Ok((publication, _)) => publication,
            // Both constructors have proved that the bytes are one frame.
            Err(error) => unreachable!("a stored publication is a frame: {error}"),
        }
    }
}
