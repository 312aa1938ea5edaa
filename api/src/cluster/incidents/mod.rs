//! Turns the episodes of the timelines into incidents, with one row for each event.
//!
//! One restart leaves about ten episodes: the node's states, the findings about them, a new leader, a link that is not up
//! yet. [`absence`] joins those about the node, and this module leaves out their side effects. The files keep the
//! episodes, so the past of an older version is read in the same way.

mod absence;
mod span;
mod standstill;
#[cfg(test)]
mod tests;

use raftmq_api_types::{EpisodeKind, EpisodeRow};
use raftmq_proto::v1::Condition;

use self::absence::{Absence, PLANNED_MS_MAX, absences, is_silence};
use self::span::Span;
pub(super) use self::standstill::Witnesses;
use crate::node::Role;

/// The longest time for an election or a reconnect, as the rounds of the doctor see it.
const SETTLING_MS: u64 = 10_000;
/// A finding that returns within this time continues its row.
const REPEAT_MS: u64 = 3_600_000;
/// Ends the message of an absence that has caused an election.
const PAUSED: &str = " The service paused briefly.";

/// Findings about a node that has left, or catches up.
const OF_CATCHING_UP: [&str; 9] = [
    "link_down",
    "link_stalled",
    "node_lags",
    "node_slow",
    "queues_behind",
    "stream_copy",
    "table_not_compared",
    "queues_not_compared",
    "one_node_takes_clients",
];
/// Findings about a change that has not reached all nodes.
const OF_ROLL_OUT: [&str; 8] = [
    "version_differs",
    "protocol_differs",
    "setting_differs",
    "listeners_differ",
    "plugin_differs",
    "plugin_settings_differ",
    "token_differs",
    "queue_limits_differ",
];

/// An episode, joined from all its observers.
pub(super) struct Observation<'a> {
    pub condition: &'a Condition,
    pub row: EpisodeRow,
    /// The times in which the node did not run, by its own record. The others can see several of them as one silence.
    downtimes: Vec<Span>,
}

impl<'a> Observation<'a> {
    /// The episode of one observer.
    pub fn new(condition: &'a Condition, row: EpisodeRow) -> Self {
        let is_own = row.node_id.is_some_and(|id| row.seen_by == [id]);
        let is_downtime = is_own && is_silence(&row);
        let downtimes = Vec::from_iter(is_downtime.then(|| Span::of(&row)));
        Observation {
            condition,
            row,
            downtimes,
        }
    }

    /// Adds an overlapping episode of the same condition.
    pub fn join(&mut self, other: Observation<'_>) {
        extend(&mut self.row, &other.row);
        self.downtimes.extend(other.downtimes);
    }

    fn span(&self) -> Span {
        Span::of(&self.row)
    }

    /// Whether it is about this node, about a link to it, or about no single node.
    fn concerns(&self, node_id: u64) -> bool {
        self.row.node_id.is_none_or(|id| id == node_id)
            || self.condition.subject == node_id.to_string()
    }
}

/// Lets a row also cover the time and the observers of another.
fn extend(row: &mut EpisodeRow, other: &EpisodeRow) {
    row.start_ms = row.start_ms.min(other.start_ms);
    row.end_ms = row
        .end_ms
        .zip(other.end_ms)
        .map(|(own, other)| own.max(other));
    row.seen_by.extend(&other.seen_by);
    row.seen_by.sort_unstable();
    row.seen_by.dedup();
}

/// The incidents, the latest start first. `all` has the earliest start first, and reaches until `now_ms`.
pub(super) fn incidents(
    all: &[Observation<'_>],
    witnesses: &Witnesses,
    now_ms: u64,
) -> Vec<EpisodeRow> {
    let with_role = |role| {
        all.iter()
            .filter(move |observation| Role::of(observation.condition) == role)
    };
    let outages = Vec::from_iter(with_role(Role::Outage));
    let mut absences = absences(all, now_ms);
    let is_in_outage = |span| outages.iter().any(|outage| is_within(span, outage.span()));
    absences.retain(|absence| !(absence.is_passive() && is_in_outage(absence.span)));
    let mut rows = Vec::from_iter(absences.iter().map(|absence| absence.row(now_ms)));

    let mut lasting: Vec<EpisodeRow> = Vec::new();
    for outage in &outages {
        let latest = lasting
            .last_mut()
            .filter(|row| Span::of(row).overlaps(outage.span()));
        match (latest, cause_of_election(outage, &absences, now_ms)) {
            (Some(row), _) => extend(row, &outage.row),
            (None, Some(at)) if rows[at].message.ends_with(PAUSED) => {}
            (None, Some(at)) => rows[at].message += PAUSED,
            (None, None) => lasting.push(EpisodeRow {
                kind: EpisodeKind::Outage,
                ..outage.row.clone()
            }),
        }
    }
    for row in standstill::standstills(all, witnesses) {
        standstill::add(&mut lasting, row);
    }
    rows.append(&mut lasting);

    // The first leader has replaced none.
    let elections = with_role(Role::Leader).skip(1).filter(|leader| {
        let start = Span {
            end_ms: leader.row.start_ms,
            ..leader.span()
        };
        !is_in_outage(start)
            && !absences
                .iter()
                .any(|absence| absence.whole_span().touches(start))
    });
    rows.extend(elections.map(|leader| leader.row.clone()));

    let roll_outs = roll_outs(&absences, now_ms);
    let findings =
        with_role(Role::Finding).filter(|finding| !is_side_effect(finding, &absences, &roll_outs));
    rows.extend(with_repeats_joined(findings));
    rows.sort_by_key(|row| std::cmp::Reverse(row.start_ms));
    rows
}

/// Whether an effect lasts no longer than its cause, apart from the time in which the cluster settles.
fn is_within(effect: Span, cause: Span) -> bool {
    let cause = cause.widened(SETTLING_MS);
    cause.has(effect.start_ms) && cause.has(effect.end_ms)
}

/// The absence that explains a short outage. If two nodes are silent, the outage is more than an election, unless its
/// observer has seen a majority run: in a quick roll-out, the end of one silence is recorded after the start of the next.
fn cause_of_election(
    outage: &Observation<'_>,
    absences: &[Absence<'_>],
    now_ms: u64,
) -> Option<usize> {
    let span = outage.span();
    let is_short = outage.row.end_ms.is_some() && span.length_ms(now_ms) <= SETTLING_MS;
    let is_silent =
        |absence: &&Absence<'_>| absence.silences().any(|silence| silence.overlaps(span));
    let has_majority =
        outage.row.code == "no_leader" || absences.iter().filter(is_silent).count() <= 1;
    if !is_short || outage.row.code == "all_drained" || !has_majority {
        return None;
    }
    let silent = absences.iter().position(|absence| is_silent(&absence));
    silent.or_else(|| {
        let is_cause = |absence: &Absence<'_>| {
            absence.is_planned(now_ms) && absence.whole_span().touches(span)
        };
        absences.iter().position(is_cause)
    })
}

/// The times in which planned absences follow each other.
fn roll_outs(absences: &[Absence<'_>], now_ms: u64) -> Vec<Span> {
    let planned = absences.iter().filter(|absence| absence.is_planned(now_ms));
    let mut spans = Vec::from_iter(planned.map(Absence::whole_span));
    spans.sort_by_key(|span| span.start_ms);
    spans.dedup_by(|next, roll_out| {
        let follows = roll_out.widened(PLANNED_MS_MAX).overlaps(*next);
        if follows {
            *roll_out = roll_out.joined(*next);
        }
        follows
    });
    spans
}

fn is_side_effect(finding: &Observation<'_>, absences: &[Absence<'_>], roll_outs: &[Span]) -> bool {
    let code = finding.row.code.as_str();
    if OF_ROLL_OUT.contains(&code) {
        return roll_outs
            .iter()
            .any(|roll_out| is_within(finding.span(), *roll_out));
    }
    let is_cause = |absence: &Absence<'_>| {
        finding.concerns(absence.node_id) && is_within(finding.span(), absence.span)
    };
    OF_CATCHING_UP.contains(&code) && absences.iter().any(is_cause)
}

/// One row for each finding that comes and goes, so that it does not bury the others.
fn with_repeats_joined<'a>(
    findings: impl Iterator<Item = &'a Observation<'a>>,
) -> impl Iterator<Item = EpisodeRow> {
    let mut rows: Vec<(&Condition, EpisodeRow)> = Vec::new();
    for finding in findings {
        match rows
            .iter_mut()
            .rfind(|(known, _)| *known == finding.condition)
        {
            Some((_, row)) if Span::of(row).widened(REPEAT_MS).overlaps(finding.span()) => {
                extend(row, &finding.row);
                row.times = Some(row.times.unwrap_or(1) + 1);
            }
            _ => rows.push((finding.condition, finding.row.clone())),
        }
    }
    rows.into_iter().map(|(_, row)| row)
}
