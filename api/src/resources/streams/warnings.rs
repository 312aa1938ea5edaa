//! The warnings about a stream.

use crate::api::Api;
use crate::replicated::streams::{KnownStream, StreamStorage, growth_bytes};
use crate::time;

/// The facts beside a stream that its warnings depend on.
pub(super) struct Surroundings {
    pub(super) storage: StreamStorage,
    node_id: u64,
    /// How much all streams together may still grow.
    growth_bytes: u64,
    now_ms: u64,
}

impl Surroundings {
    pub(super) fn new(api: &Api, all: &[KnownStream]) -> Surroundings {
        Surroundings {
            storage: api.replicated().streams().storage(),
            node_id: api.own_id(),
            growth_bytes: growth_bytes(all),
            now_ms: time::now_ms(),
        }
    }

    pub(super) fn warnings(&self, stream: &KnownStream) -> Vec<String> {
        let mut warnings = Vec::new();
        if self.storage.lacks_space {
            warnings
                .push("The disks are nearly full, so messages for streams are refused.".to_owned());
        }
        if self.growth_bytes > self.storage.disk.usable_bytes {
            let (growth, usable) = (
                self.growth_bytes >> 20,
                self.storage.disk.usable_bytes >> 20,
            );
            warnings.push(format!(
                "The limits let the streams grow by {growth} MiB, but the disk of node {} has {usable} MiB for them.",
                self.node_id
            ));
        }
        if stream.is_refusing {
            warnings.push("The stream is full, and refuses publishers.".to_owned());
        }
        if stream.backlog.is_at_risk(stream.limits(), self.now_ms) {
            warnings
                .push("The unread messages of a reader have reached 80 % of a limit.".to_owned());
        }
        warnings
    }
}
