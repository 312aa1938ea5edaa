//! Finds the retained messages on which some clients close their connection. Each new subscription gets them again.

use raftmq_mqtt::questionable;
use raftmq_proto::v1::QuestionableRetained;
use raftmq_store::table::{Direction, SharedTable};

/// Messages read per lock, and the locks of one round of the watch.
const PIECE_MESSAGES: usize = 1024;
const PIECES: usize = 64;

#[derive(Default)]
pub(super) struct RetainedScan {
    after: Option<String>,
    so_far: QuestionableRetained,
    /// The table's index when the last scan began.
    began_at: u64,
}

impl RetainedScan {
    /// Scans further. Returns the result if the scan is complete. An unchanged table costs nothing.
    pub async fn advance(&mut self, table: &SharedTable) -> Option<QuestionableRetained> {
        let index = table.read().applied_index();
        if self.after.is_none() && std::mem::replace(&mut self.began_at, index) == index {
            return None;
        }
        for _ in 0..PIECES {
            self.scan_piece(table);
            if self.after.is_none() {
                return Some(std::mem::take(&mut self.so_far));
            }
            tokio::task::yield_now().await;
        }
        None
    }

    fn scan_piece(&mut self, table: &SharedTable) {
        let table = table.read();
        let (found, next) = table.retained_behind(
            Direction::Ascending,
            "#",
            self.after.as_deref(),
            PIECE_MESSAGES,
        );
        for message in found {
            if questionable::first_in(&message.topic, &message.properties).is_some() {
                if self.so_far.count == 0 {
                    self.so_far.first_topic = super::cut(&message.topic);
                    self.so_far.first_publisher = super::cut(&message.client_id);
                }
                self.so_far.count += 1;
            }
        }
        self.after = next.map(|topic| topic.to_string());
    }
}
