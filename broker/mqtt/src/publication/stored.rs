//! A publication in memory, shared by all sessions that still have to deliver it.

use super::{FrameError, LENGTH_PREFIX_BYTES, ORIGIN_SHIFT, Origin, Publication};
use std::sync::{
    Arc,
    atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
};

/// A frame, and the time at which it was stored.
#[derive(Clone, Debug)]
pub struct Stored {
    frame: Memory,
    kept_at_ms: u64,
}

#[derive(Clone, Debug)]
enum Memory {
    /// The frame belongs to a replicated queue.
    Slice(Arc<[u8]>),
    Own(Arc<OwnFrame>),
}

#[derive(Debug)]
struct OwnFrame {
    bytes: Vec<u8>,
    meter: Option<Arc<StoredMeter>>,
}

impl OwnFrame {
    fn heap_bytes(&self) -> usize {
        // An `Arc` has two counters.
        self.bytes.capacity() + size_of::<(OwnFrame, [usize; 2])>()
    }
}

impl Drop for OwnFrame {
    fn drop(&mut self) {
        if let Some(meter) = &self.meter {
            meter.bytes.fetch_sub(self.heap_bytes(), Relaxed);
        }
    }
}

/// The memory of the publications that one shard has stored. Each counts once, however many sessions hold it.
#[derive(Debug, Default)]
pub struct StoredMeter {
    bytes: AtomicUsize,
    has_plenty_of_room: AtomicBool,
}

impl StoredMeter {
    /// The heap memory of the publications that still exist.
    pub fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// Sets whether queues may [grow](crate::session::OutboundLimits::grows) with these publications.
    pub fn set_plenty_of_room(&self, has_plenty: bool) {
        self.has_plenty_of_room.store(has_plenty, Relaxed);
    }
}

impl PartialEq for Stored {
    fn eq(&self, other: &Stored) -> bool {
        (self.kept_at_ms, self.frame()) == (other.kept_at_ms, other.frame())
    }
}

impl Eq for Stored {}

impl Stored {
    /// Copies the publication at `now_ms`, Unix milliseconds.
    pub fn new(publication: &Publication<'_>, now_ms: u64) -> Stored {
        Stored::counted_by(None, publication, now_ms)
    }

    /// Like `new`. The meter counts the copy until its last clone is dropped.
    pub(crate) fn counted_by(
        meter: Option<&Arc<StoredMeter>>,
        publication: &Publication<'_>,
        now_ms: u64,
    ) -> Stored {
        let mut bytes = Vec::with_capacity(publication.frame_len());
        publication.append_to(&mut bytes);
        let frame = OwnFrame {
            bytes,
            meter: meter.cloned(),
        };
        if let Some(meter) = meter {
            meter.bytes.fetch_add(frame.heap_bytes(), Relaxed);
        }
        Stored {
            frame: Memory::Own(Arc::new(frame)),
            kept_at_ms: now_ms,
        }
    }

    /// Whether the frame is a copy, and not that of a replicated queue.
    pub(crate) fn is_copy(&self) -> bool {
        matches!(self.frame, Memory::Own(_))
    }

    /// See [`StoredMeter::set_plenty_of_room`].
    pub(crate) fn has_plenty_of_room(&self) -> bool {
        let Memory::Own(own) = &self.frame else {
            return false;
        };
        let meter = own.meter.as_ref();
        meter.is_some_and(|meter| meter.has_plenty_of_room.load(Relaxed))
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
            Memory::Own(own) => &own.bytes,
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
