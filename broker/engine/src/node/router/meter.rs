//! Counts the bytes of one cache, including those of lists that its routes compute later or share.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The bytes that an allocation takes beyond its content: the counters of an `Arc`, and the allocator's rounding.
pub const ALLOCATION_BYTES: usize = 24;

/// The bytes of one cache. Only that cache's thread writes them.
#[derive(Debug, Default)]
pub struct Meter {
    bytes: AtomicUsize,
    largest: AtomicUsize,
}

impl Meter {
    /// Counts `bytes` until the result is dropped.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.add(bytes);
        self.largest.fetch_max(bytes, Relaxed);
        Charge {
            meter: self.clone(),
            bytes,
        }
    }

    pub(super) fn add(&self, bytes: usize) {
        self.bytes.fetch_add(bytes, Relaxed);
    }

    pub(super) fn subtract(&self, bytes: usize) {
        self.bytes.fetch_sub(bytes, Relaxed);
    }

    #[inline]
    pub(super) fn bytes(&self) -> usize {
        self.bytes.load(Relaxed)
    }

    /// The largest charge since [`Meter::forget_largest`].
    pub(super) fn largest(&self) -> usize {
        self.largest.load(Relaxed)
    }

    pub(super) fn forget_largest(&self) {
        self.largest.store(0, Relaxed);
    }
}

/// The bytes of one list in a [`Meter`].
#[derive(Debug)]
pub struct Charge {
    meter: Arc<Meter>,
    bytes: usize,
}

impl Charge {
    /// Counts another list in the same meter.
    pub fn another(&self, bytes: usize) -> Charge {
        self.meter.charge(bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.meter.subtract(self.bytes);
    }
}

/// The bytes that a vector has allocated, without those that its items own.
pub fn bytes_of<T>(items: &Vec<T>) -> usize {
    match items.capacity() {
        0 => 0,
        capacity => ALLOCATION_BYTES + capacity * size_of::<T>(),
    }
}
