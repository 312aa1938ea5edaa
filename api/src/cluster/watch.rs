//! Runs the doctor at intervals, so that its findings reach the log and the metrics although nobody asks.
//!
//! These rounds leave out the comparison of tables and queues, which reads all data and writes a log entry.

use std::time::{Duration, Instant};

use super::doctor::{Evidence, Logins, Streams, diagnose, is_uneven};
use super::table_hashes::Comparison;
use super::{connectors, evidence};
use crate::api::Api;
use crate::cluster::doctor::Finding;

/// The pause before the first round. It doubles, so that findings follow a start closely.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The usual pause between two rounds.
const PAUSE_MAX: Duration = Duration::from_secs(30);

/// Keeps the findings for the metrics, and logs each difference in access control once. Also moves failing connectors.
/// Never returns.
pub async fn watch(api: Api) {
    tokio::join!(
        examine(api.clone()),
        super::reach::move_failing_connectors(&api)
    );
}

async fn examine(api: Api) {
    let mut pause = PAUSE_MIN;
    loop {
        tokio::time::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX);
        let nodes = evidence::collect_for_doctor(&api).await;
        let connectors = connectors::of_answering(&api, &nodes).await;
        let since = api.uneven_since().unwrap_or_else(Instant::now);
        *api.uneven_since() = is_uneven(&nodes).then_some(since);
        let findings = diagnose(&Evidence {
            nodes,
            connectors,
            tables: Ok(Comparison {
                index: 0,
                nodes: Vec::new(),
            }),
            queues: None,
            logins: Logins::of(&api),
            uneven_for: api.uneven_for(),
            streams: Streams::of(&api),
            platform: raftmq_telemetry::platform::Platform::of_this_process(),
        });
        let mut known = api.findings();
        // Each node logs its own mistakes.
        let is_news = |finding: &&Finding| {
            finding.concerns_access() && finding.node_id.is_none() && !known.contains(finding)
        };
        for finding in findings.iter().filter(is_news) {
            tracing::error!(
                code = finding.code,
                "critical: {} {}",
                finding.message,
                finding.fix
            );
        }
        *known = findings;
    }
}
