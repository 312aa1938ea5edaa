use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub struct $name(pub u64);

        impl From<u64> for $name {
            fn from(number: u64) -> Self {
                Self(number)
            }
        }

        impl From<$name> for u64 {
            fn from(id: $name) -> Self {
                id.0
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

id! {
    /// Number of a node in the cluster.
    NodeId
}

id! {
    /// A life of a node; later lives have higher numbers.
    Incarnation
}

id! {
    /// Identifies a claim of a client identifier. Consists of the log index and the command's position in the entry, so
    /// later claims have higher epochs.
    Epoch
}

id! {
    /// Identifies a session for its whole life: the epoch of the claim that created it. No two sessions have the same.
    SessionId
}

/// Bits of an epoch that hold the position in the entry; enough for the largest entry.
const PLACE_BITS: u32 = 12;

impl Epoch {
    /// Index of the log entry that made the claim.
    pub fn index(self) -> u64 {
        self.0 >> PLACE_BITS
    }

    /// The highest possible epoch in log entry `index`.
    pub fn last_of(index: u64) -> Epoch {
        Epoch(((index + 1) << PLACE_BITS) - 1)
    }

    pub(super) fn new(index: u64, place: usize) -> Epoch {
        debug_assert!(
            place < 1 << PLACE_BITS,
            "an entry has at most 4,096 commands"
        );
        Epoch(index << PLACE_BITS | place as u64)
    }
}
