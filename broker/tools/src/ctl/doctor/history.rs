//! The end of the doctor's text: past findings, leaders and states of nodes.

use crate::ctl::{
    Detail,
    output::{Page, nodes, shown_ms},
};
use raftmq_api_types::{ClusterHistory, EpisodeKind, EpisodeRow, Severity};

/// Without `--verbose`, an episode is shown for this long after its end: from Friday evening to Monday.
const RECENT_MS: u64 = 3 * 24 * 3_600_000;
/// Without `--verbose`, at most so many episodes are shown, to leave the present findings on the screen.
const ROWS_MAX: usize = 10;

/// Empty if nothing has happened.
pub(super) fn text(history: &ClusterHistory, detail: Detail, page: Page) -> String {
    let recent_ms = history.until_ms.unwrap_or(0).saturating_sub(RECENT_MS);
    let is_news = |row: &&EpisodeRow| match row.kind {
        // The present findings are above.
        EpisodeKind::Finding => {
            row.severity != Some(Severity::Notice) && row.end_ms >= Some(recent_ms)
        }
        EpisodeKind::Leader => row.start_ms >= recent_ms && Some(row.start_ms) > history.from_ms,
        EpisodeKind::NodeState => row.end_ms.is_none_or(|end_ms| end_ms >= recent_ms),
    };
    let mut rows = Vec::from_iter(&history.episodes);
    if !detail.verbose {
        rows.retain(is_news);
        // A roll-out in the morning must not hide the findings of the night.
        rows.sort_by_key(|row| {
            let lasted_ms = row.end_ms.unwrap_or(u64::MAX).saturating_sub(row.start_ms);
            (
                row.severity.unwrap_or_default(),
                std::cmp::Reverse(lasted_ms),
            )
        });
        rows.truncate(ROWS_MAX);
        rows.sort_by_key(|row| std::cmp::Reverse(row.start_ms));
    }
    let Some(from) = history
        .from_ms
        .and_then(shown_ms)
        .filter(|_| !rows.is_empty())
    else {
        return String::new();
    };
    let rest = match history.episodes.len() - rows.len() {
        0 => String::new(),
        more => format!(" (--verbose shows {more} more)"),
    };
    let title = page.paragraph("", &format!("History since {from}{rest}:"));
    let lines: String = rows.into_iter().map(|row| line(row, page)).collect();
    format!("\n{title}{lines}")
}

fn line(row: &EpisodeRow, page: Page) -> String {
    let start = shown_ms(row.start_ms).unwrap_or_default();
    let lasted = match row
        .end_ms
        .map(|end_ms| end_ms.saturating_sub(row.start_ms) / 1_000)
    {
        None => "ongoing".to_owned(),
        Some(seconds @ ..120) => format!("{seconds} s"),
        Some(seconds @ 120..7_200) => format!("{} min", seconds / 60),
        Some(seconds) => format!("{} h", seconds / 3_600),
    };
    // In lower case, because scripts look for the labels of the present findings.
    let severity = match row.severity {
        Some(Severity::Critical) => "critical",
        Some(Severity::Warning) => "warning",
        _ => "notice",
    };
    let mut text = match (row.kind, row.node_id) {
        (EpisodeKind::Finding, Some(id)) => format!("{severity}, node {id}: {}", row.message),
        (EpisodeKind::Finding, None) => format!("{severity}: {}", row.message),
        _ => row.message.clone(),
    };
    if matches!(row.seen_by[..], [only] if Some(only) != row.node_id) {
        text += &format!(" (Seen by {}.)", nodes(&row.seen_by));
    }
    page.paragraph(&format!("{start}  {lasted:>7}  "), &text)
}
