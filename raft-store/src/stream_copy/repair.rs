//! Fetches the segments that are damaged or missing on this node, while the node serves.

use std::collections::BTreeSet;
use std::time::Duration;

use super::copier::{Copier, Halt};
use super::fetch::{FetchRate, Outcome, Pass, Wanted};
use crate::clock::Moment;
use crate::stream_files::{DamagedSegment, SegmentKey};

/// The pause between two attempts doubles up to this time.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A segment counts as lost when all members have lacked it for this long. They may be slower to write it than this node.
const LOST_AFTER: Duration = Duration::from_secs(3);

/// The attempts for one segment.
#[derive(Clone, Copy)]
pub(super) struct Repair {
    /// The written part when the damage was found. It stays, so that peers which write later can supply all of it.
    bytes: u64,
    since: Moment,
    due: Moment,
}

impl Copier {
    /// Makes the attempts that are due. Only a snapshot is an error.
    pub(super) async fn repair(&mut self) -> Result<(), Halt> {
        let damaged = self.staging.files.damaged();
        let keys: BTreeSet<SegmentKey> = damaged.iter().map(|it| it.key).collect();
        self.repairs.retain(|key, _| keys.contains(key));
        {
            let mut findings = self.copy.findings.lock();
            findings.lost.retain(|key| keys.contains(key));
            if findings.lost.len() == keys.len() {
                findings.repaired_bytes = 0;
            }
        }
        if damaged.is_empty() {
            return Ok(());
        }
        let mut pass = self.begin_pass();
        for segment in damaged.into_iter().rev() {
            match self.repair_one(segment, &mut pass).await {
                Err(Halt::Obstacle(obstacle)) => self.warn(&obstacle),
                other => other?,
            }
        }
        Ok(())
    }

    async fn repair_one(&mut self, damaged: DamagedSegment, pass: &mut Pass) -> Result<(), Halt> {
        let (key, now) = (damaged.key, Moment::now());
        let repair = self.repairs.entry(key).or_insert_with(|| Repair {
            bytes: self.staging.files.written_bytes(key),
            since: now,
            due: now,
        });
        if now < repair.due {
            return Ok(());
        }
        let age = now.since(repair.since);
        repair.due = now + age.min(PAUSE_MAX);
        let (bytes, pace) = (repair.bytes.max(damaged.bytes), FetchRate::Limited);
        let file = key.file_name();
        match self.fetch(Wanted { key, bytes, pace }, pass).await? {
            Outcome::Complete => {
                self.put(key).await?;
                self.repairs.remove(&key);
                let mut findings = self.copy.findings.lock();
                findings.repaired_bytes += bytes;
                findings.lost.remove(&key);
                tracing::info!(file, "a segment of a stream is repaired");
            }
            Outcome::Lacking if age >= LOST_AFTER && !pass.silent_nodes().is_empty() => {
                self.warn(&format!("no node that answers has {file} intact"));
            }
            Outcome::Lacking
                if age >= LOST_AFTER && self.staging.files.unsecured_gaps().contains_key(&key) =>
            {
                self.warn(&format!(
                    "only the log has the messages of {file}; free some space, and restart this node"
                ));
            }
            Outcome::Lacking if age >= LOST_AFTER => {
                self.staging.files.report_loss(key);
                let is_news = self.copy.findings.lock().lost.insert(key);
                if is_news {
                    tracing::error!(
                        file,
                        "no member has this segment of a stream intact; readers pass its damaged messages as a gap"
                    );
                }
            }
            Outcome::Lacking | Outcome::Dropped => {}
        }
        Ok(())
    }
}
