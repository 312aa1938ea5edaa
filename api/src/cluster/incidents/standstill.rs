//! The times in which no node ran. Nobody observes such an outage, but each node records its own downtime when it starts.

use raftmq_api_types::{EpisodeKind, EpisodeRow, Severity};

use super::span::Span;
use super::{Observation, SETTLING_MS, extend, is_within};
use crate::node::STOP_REQUESTED;

/// The nodes whose records a history has.
#[derive(Default)]
pub(in crate::cluster) struct Witnesses {
    /// Each node, with the start of its record.
    pub since_ms: Vec<(u64, u64)>,
    /// The size of the cluster.
    pub members: usize,
}

/// One row for each time in which all witnesses were down, if they are a majority.
pub(super) fn standstills(all: &[Observation<'_>], witnesses: &Witnesses) -> Vec<EpisodeRow> {
    let mut downtimes = Vec::new();
    for observation in all {
        let spans = observation.downtimes.iter();
        downtimes.extend(spans.filter_map(|span| Some((observation.row.node_id?, *span))));
    }
    let mut starts_ms = Vec::from_iter(downtimes.iter().map(|(_, span)| span.start_ms));
    starts_ms.sort_unstable();
    starts_ms.dedup();
    let from = |start_ms| {
        let present = witnesses.since_ms.iter().filter(|(_, ms)| *ms <= start_ms);
        let downtime_of = |&(id, _): &(u64, u64)| {
            let mut own = downtimes.iter().filter(|(node_id, _)| *node_id == id);
            own.find(|(_, span)| span.has(start_ms)).copied()
        };
        let down: Vec<(u64, Span)> = present.map(downtime_of).collect::<Option<_>>()?;
        (down.len() * 2 > witnesses.members).then(|| row_of(all, start_ms, &down))
    };
    starts_ms.into_iter().filter_map(from).collect()
}

fn row_of(all: &[Observation<'_>], start_ms: u64, down: &[(u64, Span)]) -> EpisodeRow {
    let is_requested = |&(id, downtime): &(u64, Span)| {
        let mut requests = all.iter().filter(|seen| seen.row.code == STOP_REQUESTED);
        requests.any(|seen| seen.row.node_id == Some(id) && seen.span().overlaps(downtime))
    };
    let (severity, code, message) = if down.iter().all(is_requested) {
        let message = "All nodes were stopped on purpose.";
        (Severity::Notice, "planned_outage", message)
    } else {
        (Severity::Critical, "no_node_ran", "No node ran.")
    };
    EpisodeRow {
        kind: EpisodeKind::Outage,
        severity: Some(severity),
        code: code.to_owned(),
        node_id: None,
        message: message.to_owned(),
        start_ms,
        end_ms: down.iter().map(|(_, span)| span.end_ms).min(),
        times: None,
        seen_by: down.iter().map(|(id, _)| *id).collect(),
    }
}

/// Adds a standstill to the outages. It is one row with those just before and after it.
pub(super) fn add(outages: &mut Vec<EpisodeRow>, mut standstill: EpisodeRow) {
    let span = Span::of(&standstill);
    let is_adjacent = |row: &mut EpisodeRow| Span::of(row).overlaps(span.widened(SETTLING_MS));
    for observed in outages.extract_if(.., is_adjacent) {
        if !is_within(Span::of(&observed), span) {
            let seconds = (span.end_ms - span.start_ms) / 1_000;
            standstill.severity = observed.severity;
            standstill.code.clone_from(&observed.code);
            standstill.message = format!("{} For {seconds} s, no node ran.", observed.message);
        }
        extend(&mut standstill, &observed);
    }
    outages.push(standstill);
}
