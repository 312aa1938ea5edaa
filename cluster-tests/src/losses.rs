//! The reports of lost messages.

use crate::{Cluster, START, eventually};

impl Cluster {
    /// Waits until a node's log names the client with the reason of a counter such as `messages.dropped.purged`.
    /// Returns the cluster's sum of that counter, which has grown before the line is written.
    ///
    /// # Panics
    /// When no log has the line within [`START`].
    pub async fn reported_loss(&self, counter: &str, client_id: &str) -> u64 {
        let reason = counter.strip_prefix("messages.dropped.").expect("a reason");
        let texts = [
            format!("client_id={client_id:?} "),
            format!("reason={reason:?}"),
        ];
        eventually(&texts.concat(), START, async || {
            let logs: String = self.nodes().iter().map(|node| node.log_text()).collect();
            let is_report = |line: &str| texts.iter().all(|text| line.contains(text));
            if !logs.lines().any(is_report) {
                return Err(logs);
            }
            let http = self.nodes()[0].http();
            let sum = http.try_json("/api/v1/metrics/sum").await?;
            // The sum leaves out a node that has not answered.
            let count = sum[counter].as_u64().filter(|count| *count > 0);
            count.ok_or(sum.to_string())
        })
        .await
    }
}
