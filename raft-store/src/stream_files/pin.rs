//! Keeps the files of spills for an export. Their clients go on reading, and the state drops what they have loaded.

use std::sync::Arc;

use super::StreamFiles;
use super::writer::Job;

/// While it exists, this node removes no segment of a spill, unless its disk runs short or it installs a snapshot.
pub struct SpillPin {
    files: StreamFiles,
    /// `None` only during the drop.
    share: Option<Arc<()>>,
}

impl StreamFiles {
    /// Call it before cloning the state whose spills are to be read.
    pub fn pin_spills(&self) -> SpillPin {
        SpillPin {
            files: self.clone(),
            share: Some(self.shared.memory.lock().pin()),
        }
    }

    /// Ends all pins, so that a stalled export cannot fill the disk.
    pub(crate) fn break_pins(&self) {
        let mut memory = self.shared.memory.lock();
        if memory.pins.strong_count() > 0 {
            memory.unpin();
            let _ = self.writer.send(Job::Write);
        }
    }
}

impl SpillPin {
    /// Whether all segments have stayed so far.
    pub fn has_held(&self) -> bool {
        let present = self.files.shared.memory.lock().pins.as_ptr();
        (self.share.as_ref()).is_some_and(|share| Arc::as_ptr(share) == present)
    }
}

impl Drop for SpillPin {
    fn drop(&mut self) {
        let mut memory = self.files.shared.memory.lock();
        self.share = None;
        if memory.pins.strong_count() == 0 {
            memory.unpin();
            if memory.is_used() {
                let _ = self.files.writer.send(Job::Write);
            }
        }
    }
}
