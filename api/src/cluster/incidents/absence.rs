//! One time in which a node took no clients: its states and the findings about them, from all observers.

use raftmq_api_types::{EpisodeKind, EpisodeRow, Severity};
use raftmq_store::health::NodeState;

use super::Observation;
use super::span::{SLACK_MS, Span};
use crate::node::{DRAINING, Role, STOP_REQUESTED};

/// A planned absence that lasts longer counts as a failure. `cluster.sh rollout` waits as long for a node.
pub(super) const PLANNED_MS_MAX: u64 = 5 * 60_000;

/// The sign that somebody has intended an absence.
#[derive(Clone, Copy)]
enum Intent {
    StopRequested,
    Drained,
}

pub(super) struct Absence<'a> {
    pub node_id: u64,
    /// Without the drain before and after it.
    pub span: Span,
    /// Never empty. The earliest start comes first, and the parts of the drain last.
    parts: Vec<&'a Observation<'a>>,
    intent: Option<Intent>,
}

/// The absences of all nodes. A drain is one of them, unless it belongs to a restart.
pub(super) fn absences<'a>(all: &'a [Observation<'a>], now_ms: u64) -> Vec<Absence<'a>> {
    let mut absences = Vec::new();
    let mut drains = Vec::new();
    for observation in all {
        match Role::of(observation.condition) {
            Role::Absence(node_id) => add(&mut absences, node_id, observation),
            Role::Drain(node_id) => add(&mut drains, node_id, observation),
            Role::Outage | Role::Leader | Role::Finding => {}
        }
    }
    for absence in &mut absences {
        absence.intent = absence.intent_among(&drains);
    }
    drains.retain(|drain| {
        let mut restarts = absences.iter_mut();
        let restart = restarts.find(|absence| absence.has_drain(drain, now_ms));
        restart
            .map(|restart| restart.parts.extend(&drain.parts))
            .is_none()
    });
    absences.append(&mut drains);
    absences
}

fn add<'a>(absences: &mut Vec<Absence<'a>>, node_id: u64, part: &'a Observation<'a>) {
    let latest = absences
        .iter_mut()
        .rfind(|absence| absence.node_id == node_id);
    match latest.filter(|absence| absence.goes_on_with(part)) {
        Some(absence) => {
            absence.span = absence.span.joined(part.span());
            absence.parts.push(part);
        }
        None => absences.push(Absence {
            node_id,
            span: part.span(),
            parts: vec![part],
            intent: None,
        }),
    }
}

fn state_of(row: &EpisodeRow) -> Option<NodeState> {
    (row.kind == EpisodeKind::NodeState).then(|| NodeState::from_word(&row.code))
}

pub(super) fn is_silence(row: &EpisodeRow) -> bool {
    state_of(row) == Some(NodeState::Unreachable)
}

impl<'a> Absence<'a> {
    /// The times in which the node did not answer.
    pub fn silences(&self) -> impl Iterator<Item = Span> {
        self.parts
            .iter()
            .filter(|part| is_silence(&part.row))
            .map(|part| part.span())
    }

    /// Whether a request to stop explains this time. The episode of a request lasts until the process ends.
    fn is_requested(&self, time: Span) -> bool {
        self.parts
            .iter()
            .filter(|part| part.row.code == STOP_REQUESTED)
            .any(|request| request.span().overlaps(time))
    }

    /// A node that has answered again, and then falls silent, begins another absence. A silence stays with the request
    /// that has caused it.
    fn goes_on_with(&self, part: &Observation<'_>) -> bool {
        let earlier = self
            .silences()
            .reduce(Span::joined)
            .filter(|_| is_silence(&part.row));
        self.is_requested(part.span()) || earlier.unwrap_or(self.span).touches(part.span())
    }

    /// Whether the process has ended without a request, also just before or after a planned stop.
    fn has_crash(&self) -> bool {
        let mut downtimes = self.parts.iter().flat_map(|part| &part.downtimes);
        downtimes.any(|downtime| !self.is_requested(*downtime))
    }

    /// Only an intent at the start counts. A node that is restarted because it hangs has still failed.
    fn intent_among(&self, drains: &[Absence<'_>]) -> Option<Intent> {
        use NodeState::{Failed, Incompatible, NotJoined, Starting, Stopping, Unreachable};
        let mut states = self.parts.iter().filter_map(|part| state_of(&part.row));
        if states.any(|state| matches!(state, Failed | Incompatible)) {
            return None;
        }
        let start = Span {
            end_ms: self.span.start_ms,
            ..self.span
        };
        let first = || {
            self.parts
                .iter()
                .filter(move |part| start.touches(part.span()))
        };
        if first().any(|part| part.row.code == STOP_REQUESTED) && !self.has_crash() {
            return Some(Intent::StopRequested);
        }
        let is_restart = first().any(|part| {
            matches!(
                state_of(&part.row),
                Some(Stopping | Unreachable | NotJoined | Starting)
            )
        });
        // The finding about a drain lasts while its node is silent, so it needs no slack.
        let own = drains.iter().filter(|drain| drain.node_id == self.node_id);
        let mut parts = own.flat_map(|drain| &drain.parts);
        let is_drained =
            parts.any(|part| part.row.code == DRAINING && part.span().has(start.start_ms));
        (is_restart && is_drained).then_some(Intent::Drained)
    }

    /// Whether a drain only prepares this absence, or follows it. A long drain is an incident of its own.
    fn has_drain(&self, drain: &Absence<'_>, now_ms: u64) -> bool {
        let both_ms = self.span.joined(drain.span).length_ms(now_ms);
        self.node_id == drain.node_id
            && self.intent.is_some()
            && self.span.widened(SLACK_MS).touches(drain.span)
            && both_ms - self.span.length_ms(now_ms) <= PLANNED_MS_MAX
    }

    pub fn is_planned(&self, now_ms: u64) -> bool {
        self.intent.is_some() && self.span.length_ms(now_ms) <= PLANNED_MS_MAX
    }

    /// Whether the node has only lacked the others, as each node does in an outage or an election.
    pub fn is_passive(&self) -> bool {
        use NodeState::{NoQuorum, Stalled, Starting};
        let mut states = self.parts.iter().map(|part| state_of(&part.row));
        states.all(|state| matches!(state, Some(NoQuorum | Stalled | Starting)))
    }

    /// The span with the drain before and after it.
    pub fn whole_span(&self) -> Span {
        self.parts
            .iter()
            .map(|part| part.span())
            .fold(self.span, Span::joined)
    }

    /// The part that says most: the worst finding, or else the worst state. An outage has no findings about single nodes.
    fn worst(&self) -> (Severity, &'a Observation<'a>) {
        let severity = |part: &Observation<'_>| match state_of(&part.row) {
            Some(NodeState::Unreachable | NodeState::Failed) => Severity::Critical,
            Some(NodeState::Drained | NodeState::Stopping) => Severity::Notice,
            Some(_) => Severity::Warning,
            None => part.row.severity.unwrap_or(Severity::Notice),
        };
        let rank = |part: &&Observation<'_>| {
            let has_verdict = part
                .row
                .severity
                .is_some_and(|severity| severity != Severity::Notice);
            (!has_verdict, severity(part))
        };
        let worst = self
            .parts
            .iter()
            .copied()
            .min_by_key(rank)
            .unwrap_or(self.parts[0]);
        (severity(worst), worst)
    }

    pub fn row(&self, now_ms: u64) -> EpisodeRow {
        let id = self.node_id;
        let (severity, worst) = self.worst();
        let intended = self.intent.map(|intent| match intent {
            Intent::StopRequested => format!("Node {id} was stopped on purpose"),
            Intent::Drained => format!("Node {id} went away during its drain"),
        });
        let (severity, code, message) = match intended {
            Some(intended) if self.is_planned(now_ms) => {
                (Severity::Notice, "planned_stop", format!("{intended}."))
            }
            Some(intended) => {
                let minutes = PLANNED_MS_MAX / 60_000;
                let message = format!("{intended}, and was not back within {minutes} minutes.");
                (severity, worst.row.code.as_str(), message)
            }
            None => (severity, worst.row.code.as_str(), worst.row.message.clone()),
        };
        let mut row = EpisodeRow {
            kind: EpisodeKind::Absence,
            severity: Some(severity),
            code: code.to_owned(),
            message,
            ..worst.row.clone()
        };
        for part in &self.parts {
            super::extend(&mut row, &part.row);
        }
        row
    }
}
