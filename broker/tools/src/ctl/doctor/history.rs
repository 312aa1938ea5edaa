//! The end of the doctor's text: past outages, absences of nodes and findings.

use crate::ctl::{
    Detail,
    output::{Page, nodes, shown_ms},
};
use raftmq_api_types::{ClusterHistory, EpisodeKind, EpisodeRow, Severity};
use raftmq_config::measures::rounded_time;
use std::{cmp::Reverse, collections::HashMap, time::Duration};

/// Without `--verbose`, an episode is shown for this long after its end: from Friday evening to Monday.
const RECENT_MS: u64 = 3 * 24 * 3_600_000;
/// Without `--verbose`, at most so many episodes are shown, to leave the present findings on the screen.
const ROWS_MAX: usize = 10;
/// Further rows with the same code are shown only if there is space left.
const ROWS_OF_CODE_MAX: usize = 3;

/// Empty if nothing has happened.
pub(super) fn text(history: &ClusterHistory, detail: Detail, page: Page) -> String {
    let recent_ms = history.until_ms.unwrap_or(0).saturating_sub(RECENT_MS);
    let is_news = |row: &&EpisodeRow| match row.kind {
        // The present findings are above.
        EpisodeKind::Finding => {
            row.severity != Some(Severity::Notice) && row.end_ms >= Some(recent_ms)
        }
        EpisodeKind::Leader => row.start_ms >= recent_ms && Some(row.start_ms) > history.from_ms,
        EpisodeKind::NodeState | EpisodeKind::Absence | EpisodeKind::Outage => {
            row.end_ms.is_none_or(|end_ms| end_ms >= recent_ms)
        }
    };
    let all = &history.incidents;
    let mut rows = Vec::from_iter(all);
    if !detail.verbose {
        rows.retain(is_news);
        rows = worst(rows);
    }
    let Some(from) = history
        .from_ms
        .and_then(shown_ms)
        .filter(|_| !rows.is_empty())
    else {
        return String::new();
    };
    let rest = match all.len() - rows.len() {
        0 => String::new(),
        more => format!(" (--verbose shows {more} more)"),
    };
    let title = page.paragraph("", &format!("History since {from}{rest}:"));
    let lines: String = rows.into_iter().map(|row| line(row, page)).collect();
    format!("\n{title}{lines}")
}

/// The rows that fit, the latest first. Neither a roll-out in the morning nor a noisy finding hides the outage of the night.
fn worst(mut rows: Vec<&EpisodeRow>) -> Vec<&EpisodeRow> {
    rows.sort_by_key(|row| {
        let lasted_ms = row.end_ms.unwrap_or(u64::MAX).saturating_sub(row.start_ms);
        let severity = row.severity.unwrap_or(Severity::Notice);
        (
            row.kind != EpisodeKind::Outage,
            severity,
            row.kind != EpisodeKind::Absence,
            Reverse(lasted_ms),
        )
    });
    let mut counts = HashMap::new();
    let (first, further): (Vec<_>, Vec<_>) = rows.into_iter().partition(|row| {
        let count = counts.entry(row.code.clone()).or_insert(0);
        *count += 1;
        *count <= ROWS_OF_CODE_MAX || row.kind == EpisodeKind::Outage
    });
    let mut rows = Vec::from_iter(first.into_iter().chain(further).take(ROWS_MAX));
    rows.sort_by_key(|row| Reverse(row.start_ms));
    rows
}

fn line(row: &EpisodeRow, page: Page) -> String {
    let start = shown_ms(row.start_ms).unwrap_or_default();
    let lasted = match row.end_ms {
        None => "ongoing".to_owned(),
        Some(end_ms) => rounded_time(Duration::from_millis(end_ms.saturating_sub(row.start_ms))),
    };
    // In lower case, because scripts look for the labels of the present findings.
    let severity = match row.severity {
        Some(Severity::Critical) => "critical",
        Some(Severity::Warning) => "warning",
        _ => "notice",
    };
    let mut text = match (row.kind, row.node_id) {
        (EpisodeKind::Finding, Some(id)) => format!("{severity}, node {id}: {}", row.message),
        (EpisodeKind::Leader | EpisodeKind::NodeState, _) => row.message.clone(),
        _ => format!("{severity}: {}", row.message),
    };
    if let Some(times) = row.times {
        text += &format!(" ({times} times.)");
    }
    if matches!(row.seen_by[..], [only] if Some(only) != row.node_id) {
        text += &format!(" (Seen by {}.)", nodes(&row.seen_by));
    }
    page.paragraph(&format!("{start}  {lasted:>7}  "), &text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_critical_findings_displace_no_outage_and_no_other_code() {
        let row = |kind, severity, code: &str, end_ms| EpisodeRow {
            kind,
            severity: Some(severity),
            code: code.to_owned(),
            end_ms: Some(end_ms),
            ..EpisodeRow::default()
        };
        let mut all = vec![row(EpisodeKind::Finding, Severity::Critical, "stream_full", 900); 20];
        all.push(row(EpisodeKind::Finding, Severity::Warning, "low_disk", 1));
        all.push(row(EpisodeKind::Outage, Severity::Critical, "no_quorum", 1));
        let codes = Vec::from_iter(
            worst(Vec::from_iter(&all))
                .into_iter()
                .map(|row| row.code.as_str()),
        );
        assert_eq!(codes.len(), ROWS_MAX);
        assert!(
            codes.contains(&"no_quorum") && codes.contains(&"low_disk"),
            "{codes:?}"
        );
    }
}
