//! The history of the cluster: the conditions that an examination yields, and the union of all nodes' timelines.
//!
//! Each node has a gap for each of its restarts. The other nodes cover it, so an episode stays whole in a roll-out.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::join_all;
use raftmq_api_types::{ClusterHistory, EpisodeKind, EpisodeRow, Severity};
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_proto::v1::{Condition, Episode, Timeline, condition::Kind};
use raftmq_store::health::{ClusterView, NodeState};

use super::doctor::Finding;
use super::incidents::{Observation, Witnesses, incidents};
use crate::api::Api;
use crate::node::state_condition;

/// The keys of the evidence that name the subject of a finding. `client_id` is left out: it is mostly the worst of
/// several clients, and changes while the problem lasts.
const SUBJECTS: [&str; 10] = [
    "connector",
    "stream",
    "plugin",
    "setting",
    "file",
    "peer",
    "part",
    "share",
    "name",
    "host",
];
/// A longer subject is cut. Clients choose some names.
const SUBJECT_CHARS_MAX: usize = 200;
/// The interval at which a node looks for others that have returned.
const RETURN_INTERVAL: Duration = Duration::from_secs(2);

fn condition_of(finding: &Finding) -> Condition {
    let kind = match finding.severity {
        Severity::Critical => Kind::Critical,
        Severity::Warning => Kind::Warning,
        Severity::Notice => Kind::Notice,
    };
    let names = SUBJECTS.iter().filter_map(|key| finding.evidence.get(key));
    let subject: String = names.map(ToString::to_string).collect();
    Condition {
        kind: kind.into(),
        code: finding.code.to_owned(),
        node_id: finding.node_id,
        subject: shortened(&subject, Keep::Chars(SUBJECT_CHARS_MAX), "").to_string(),
    }
}

/// The leader, the nodes that do not serve, and the findings, each with its message.
pub(super) fn conditions(
    own_id: u64,
    view: &ClusterView,
    term: u64,
    findings: &[Finding],
) -> Vec<(Condition, String)> {
    let leader = view.leader.filter(|_| view.has_quorum()).map(|id| {
        let condition = Condition {
            kind: Kind::Leader.into(),
            code: "leader".to_owned(),
            node_id: Some(id),
            subject: term.to_string(),
        };
        (condition, format!("Node {id} leads in term {term}."))
    });
    let states = view.nodes.iter().filter_map(|(id, node)| {
        let message = match node.state {
            NodeState::Serving | NodeState::Unknown => return None,
            // This node was only slow to answer itself. In its own timeline, the state means that it did not run.
            NodeState::Unreachable if *id == own_id => return None,
            NodeState::NoQuorum => format!("Node {id} has no quorum."),
            NodeState::NotJoined => format!("Node {id} has not joined."),
            NodeState::Failed => format!("Node {id} has failed."),
            state => format!("Node {id} is {}.", state.word()),
        };
        Some((state_condition(*id, node.state), message))
    });
    let findings = findings
        .iter()
        .map(|finding| (condition_of(finding), finding.message.clone()));
    leader.into_iter().chain(states).chain(findings).collect()
}

impl Api {
    /// Records that this node was told to stop, so that the history does not take its absence for a failure.
    pub fn record_stop_request(&self) {
        self.timeline()
            .end_with_stop(self.own_id(), crate::time::now_ms());
    }
}

/// Asks each node that has returned whether it was told to stop. Otherwise its planned stops would turn into failures
/// whenever it is down, and for good with the loss of its disk. Never returns.
pub(super) async fn learn_stop_requests(api: &Api) {
    let mut learned_ms = BTreeMap::<u64, u64>::new();
    loop {
        tokio::time::sleep(RETURN_INTERVAL).await;
        let mut news_ms = api.timeline().returns_ms();
        news_ms.retain(|id, end_ms| *id != api.own_id() && learned_ms.get(id) != Some(&*end_ms));
        let ids = api.members().into_iter().map(|member| member.id);
        let skipped = Vec::from_iter(ids.filter(|id| !news_ms.contains_key(id)));
        for (id, timeline) in Timelines::collect(api, &skipped).await.answers {
            api.timeline().adopt_stop_requests(timeline);
            learned_ms.extend(news_ms.remove_entry(&id));
        }
    }
}

/// The timelines of the nodes, by node.
#[derive(Default)]
pub(crate) struct Timelines {
    answers: Vec<(u64, Timeline)>,
    pub(crate) unreachable: Vec<u64>,
}

impl Timelines {
    /// Asks all nodes but those that have just been silent.
    pub(crate) async fn collect(api: &Api, silent: &[u64]) -> Timelines {
        let mut members = api.members();
        members.retain(|member| !silent.contains(&member.id));
        let asked = members.into_iter().map(|member| async move {
            let answer = api.ask(&member, |node| {
                Box::pin(async move { node.timeline().await })
            });
            (member.id, answer.await)
        });
        let mut all = Timelines::default();
        for (id, answer) in join_all(asked).await {
            match answer {
                Ok(timeline) => all.answers.push((id, timeline)),
                Err(_) => all.unreachable.push(id),
            }
        }
        all
    }

    /// Joins the overlapping episodes of each condition. The earliest start comes first.
    fn merged(&self) -> Vec<Observation<'_>> {
        let mut all = Vec::new();
        for (observer, timeline) in &self.answers {
            all.extend(timeline.episodes.iter().map(|episode| (*observer, episode)));
        }
        all.sort_by_key(|(_, episode)| episode.start_ms);
        let mut merged: Vec<Observation<'_>> = Vec::new();
        for (observer, episode) in all {
            let Some(condition) = &episode.condition else {
                continue;
            };
            let seen = Observation::new(condition, row_of(condition, episode, observer));
            let start_ms = episode.start_ms;
            match merged
                .iter_mut()
                .rfind(|known| known.condition == condition)
            {
                Some(known) if known.row.end_ms.is_none_or(|end_ms| end_ms >= start_ms) => {
                    known.join(seen);
                }
                _ => merged.push(seen),
            }
        }
        merged
    }

    /// Gives each finding the start of its episode.
    pub(crate) fn date(&self, findings: &mut [Finding]) {
        let mut open = self.merged();
        open.retain(|known| known.row.end_ms.is_none());
        for finding in findings {
            let condition = condition_of(finding);
            let found = open.iter().find(|known| *known.condition == condition);
            finding.since_ms = found.map(|known| known.row.start_ms);
        }
    }

    pub(crate) fn history(&self) -> ClusterHistory {
        let timelines = self.answers.iter().map(|(_, timeline)| timeline);
        let begun = timelines.filter(|timeline| timeline.from_ms > 0);
        let complete_from_ms = begun.clone().map(|timeline| timeline.from_ms).min();
        let until_ms = begun.map(|timeline| timeline.until_ms).max();
        let merged = self.merged();
        let first_ms = merged.first().map_or(u64::MAX, |first| first.row.start_ms);
        let starts = self.answers.iter().map(|(id, own)| (*id, own.from_ms));
        let witnesses = Witnesses {
            since_ms: starts.filter(|(_, from_ms)| *from_ms > 0).collect(),
            members: self.answers.len() + self.unreachable.len(),
        };
        ClusterHistory {
            from_ms: complete_from_ms.map(|from_ms| from_ms.min(first_ms)),
            complete_from_ms,
            until_ms,
            incidents: incidents(&merged, &witnesses, until_ms.unwrap_or(0)),
            episodes: Vec::from_iter(merged.into_iter().rev().map(|known| known.row)),
        }
    }
}

pub(super) fn row_of(condition: &Condition, episode: &Episode, observer: u64) -> EpisodeRow {
    let (kind, severity) = match condition.kind() {
        Kind::Critical => (EpisodeKind::Finding, Some(Severity::Critical)),
        Kind::Warning => (EpisodeKind::Finding, Some(Severity::Warning)),
        Kind::Notice => (EpisodeKind::Finding, Some(Severity::Notice)),
        Kind::NodeState => (EpisodeKind::NodeState, None),
        Kind::Leader => (EpisodeKind::Leader, None),
    };
    EpisodeRow {
        kind,
        severity,
        code: condition.code.clone(),
        node_id: condition.node_id,
        message: episode.message.clone(),
        start_ms: episode.start_ms,
        end_ms: episode.end_ms,
        times: None,
        seen_by: vec![observer],
    }
}

#[cfg(test)]
mod tests {
    use raftmq_store::health::NodeView;

    use super::*;

    fn full(stream: &str) -> Finding {
        Finding::new(Severity::Critical, "stream_full", "").shown_by("stream", stream)
    }

    fn timeline(from_ms: u64, episodes: &[(&str, u64, Option<u64>)]) -> Timeline {
        let episodes = episodes.iter().map(|&(stream, start_ms, end_ms)| Episode {
            condition: Some(condition_of(&full(stream))),
            message: String::new(),
            start_ms,
            end_ms,
        });
        Timeline {
            from_ms,
            until_ms: 100,
            episodes: episodes.collect(),
        }
    }

    #[test]
    fn a_stalled_node_records_no_downtime_of_its_own() {
        let silent = NodeView {
            state: NodeState::Unreachable,
            answers: false,
        };
        let view = ClusterView {
            nodes: BTreeMap::from([(1, silent), (2, silent)]),
            voters: vec![1, 2],
            joint_voters: Vec::new(),
            leader: None,
        };
        let recorded = conditions(1, &view, 0, &[]);
        let nodes = recorded.iter().map(|(condition, _)| condition.node_id);
        assert_eq!(Vec::from_iter(nodes), [Some(2)]);
    }

    /// The outages of three nodes, each with one downtime in seconds. Node 3 can also have seen an outage.
    fn outages(
        downtimes: [(u64, u64); 3],
        is_requested: bool,
        observed: Option<(u64, u64)>,
    ) -> Vec<(String, u64, u64)> {
        let episode = |condition, (start_s, end_s): (u64, u64)| Episode {
            condition: Some(condition),
            message: String::new(),
            start_ms: start_s * 1_000,
            end_ms: Some(end_s * 1_000),
        };
        let finding = |severity, code| Finding::new(severity, code, "");
        let mut all = Timelines::default();
        for (id, downtime) in (1..).zip(downtimes) {
            let silence = state_condition(id, NodeState::Unreachable);
            let mut episodes = vec![episode(silence, downtime)];
            if is_requested {
                let request = finding(Severity::Notice, crate::node::STOP_REQUESTED).at(id);
                let span = (downtime.0 - 1, downtime.0);
                episodes.push(episode(condition_of(&request), span));
            }
            if id == 3
                && let Some(span) = observed
            {
                let outage = finding(Severity::Critical, "no_quorum");
                episodes.push(episode(condition_of(&outage), span));
            }
            let own = Timeline {
                from_ms: 1,
                until_ms: 1_000_000,
                episodes,
            };
            all.answers.push((id, own));
        }
        let rows = all.history().incidents.into_iter();
        let rows = rows.filter(|row| row.kind == EpisodeKind::Outage);
        let seconds = |ms| ms / 1_000;
        rows.map(|row| {
            (
                row.code,
                seconds(row.start_ms),
                seconds(row.end_ms.unwrap()),
            )
        })
        .collect()
    }

    #[test]
    fn time_in_which_no_node_ran_is_an_outage() {
        let row = |code: &str, start_s, end_s| [(code.to_owned(), start_s, end_s)];
        let together = [(100, 265), (101, 266), (102, 267)];
        assert_eq!(outages(together, false, None), row("no_node_ran", 102, 265));
        assert_eq!(
            outages(together, true, Some((101, 102))),
            row("planned_outage", 101, 265)
        );
        let last_one_later = [(100, 265), (100, 265), (121, 265)];
        assert_eq!(
            outages(last_one_later, false, Some((100, 121))),
            row("no_quorum", 100, 265)
        );
        let roll_out = [(100, 110), (115, 125), (130, 140)];
        assert_eq!(outages(roll_out, true, None), []);
    }

    #[test]
    fn other_nodes_bridge_a_restart_but_not_a_recovery() {
        let first = timeline(
            5,
            &[("a", 10, Some(20)), ("a", 30, Some(40)), ("a", 50, None)],
        );
        let second = timeline(25, &[("a", 31, Some(60)), ("b", 70, None)]);
        let timelines = Timelines {
            answers: vec![(1, first), (2, second), (3, Timeline::default())],
            unreachable: Vec::new(),
        };
        let history = timelines.history();
        assert_eq!(history.from_ms, Some(5));
        let rows = history
            .episodes
            .into_iter()
            .map(|row| (row.start_ms, row.end_ms, row.seen_by));
        assert_eq!(
            Vec::from_iter(rows),
            [
                (70, None, vec![2]),
                (30, None, vec![1, 2]),
                (10, Some(20), vec![1])
            ]
        );
        let mut findings = ["a", "b", "c"].map(full);
        timelines.date(&mut findings);
        assert_eq!(
            findings.map(|finding| finding.since_ms),
            [Some(30), Some(70), None]
        );
    }
}
