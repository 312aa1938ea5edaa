//! One node's record of the conditions that it has observed in the cluster, each with its start and its end.
//!
//! The record bypasses Raft, because it matters most when there is no quorum. Time comes in as an argument.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

use prost::Message;
use raftmq_mqtt::text::{Keep, shortened};
use raftmq_proto::v1::{Condition, Episode, Timeline, condition::Kind};
use raftmq_store::health::NodeState;
use tokio::sync::Notify;

use super::{Role, STOP_REQUESTED};

/// The most episodes that a node keeps. An outage or a roll-out takes 10 to 20, and all take about 150 KiB.
const EPISODES_MAX: usize = 500;
/// When the timeline is full, this many episodes of absences or outages weigh as much as one of a finding. One restart of
/// a node takes about as many.
const AVAILABILITY_DISCOUNT: usize = 8;
/// The most conditions of one observation, so that a thousand failing connectors leave room for the past.
const CONDITIONS_MAX: usize = 100;
/// A longer message is cut. Clients choose the names in it.
const MESSAGE_CHARS_MAX: usize = 300;

/// The condition that a node is in a state.
pub(crate) fn state_condition(node_id: u64, state: NodeState) -> Condition {
    Condition {
        kind: Kind::NodeState.into(),
        code: state.word().to_owned(),
        node_id: Some(node_id),
        subject: String::new(),
    }
}

/// This node's [`Timeline`]. The doctor's rounds write it, and the node keeps it in a file.
#[derive(Debug, Default)]
pub struct TimelineRecorder {
    timeline: Mutex<Timeline>,
    changed: Notify,
    /// Set under the lock of `timeline`.
    is_stopping: AtomicBool,
    follows_planned_stop: AtomicBool,
}

impl TimelineRecorder {
    fn lock(&self) -> MutexGuard<'_, Timeline> {
        self.timeline.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Whether the previous process of this node was told to stop.
    pub fn follows_planned_stop(&self) -> bool {
        self.follows_planned_stop.load(Ordering::Relaxed)
    }

    /// A copy of the timeline.
    pub fn read(&self) -> Timeline {
        self.lock().clone()
    }

    /// Since when this node has seen another in a state, if it still does.
    pub(crate) fn state_since_ms(&self, node_id: u64, state: NodeState) -> Option<u64> {
        let condition = Some(state_condition(node_id, state));
        let timeline = self.lock();
        let mut open = timeline
            .episodes
            .iter()
            .filter(|episode| episode.end_ms.is_none());
        open.find(|episode| episode.condition == condition)
            .map(|episode| episode.start_ms)
    }

    /// Resolves when an episode has begun or ended since the last call.
    pub async fn changed(&self) {
        self.changed.notified().await;
    }

    /// Begins an episode for each new condition, and ends those whose condition is missing. The most important conditions
    /// come first, each with its message. A finding about a `silent` node goes on, because nobody can tell that it has ended.
    pub(crate) fn observe(
        &self,
        mut conditions: Vec<(Condition, String)>,
        silent: &[u64],
        now_ms: u64,
    ) {
        conditions.truncate(CONDITIONS_MAX);
        let mut timeline = self.lock();
        if self.is_stopping.load(Ordering::Relaxed) {
            return;
        }
        if !(1..=now_ms).contains(&timeline.from_ms) {
            timeline.from_ms = now_ms;
        }
        timeline.until_ms = now_ms;
        let is_open_for = |episode: &Episode, condition: &Condition| {
            episode.end_ms.is_none() && episode.condition.as_ref() == Some(condition)
        };
        let is_unknown = |condition: &Condition| {
            !matches!(condition.kind(), Kind::Leader | Kind::NodeState)
                && condition.node_id.is_some_and(|id| silent.contains(&id))
        };
        for episode in &mut timeline.episodes {
            if episode.end_ms.is_none()
                && !episode.condition.as_ref().is_some_and(is_unknown)
                && !conditions
                    .iter()
                    .any(|(condition, _)| is_open_for(episode, condition))
            {
                episode.end_ms = Some(now_ms.max(episode.start_ms));
                self.changed.notify_one();
            }
        }
        for (condition, message) in conditions {
            if !timeline
                .episodes
                .iter()
                .any(|episode| is_open_for(episode, &condition))
            {
                timeline.episodes.push(Episode {
                    condition: Some(condition),
                    message: shortened(&message, Keep::Chars(MESSAGE_CHARS_MAX), "…").to_string(),
                    start_ms: now_ms,
                    end_ms: None,
                });
                self.changed.notify_one();
            }
        }
        forget_oldest(&mut timeline);
    }

    /// Records that this node was told to stop. That is the last observation, and the next start ends its episode.
    pub(crate) fn end_with_stop(&self, node_id: u64, now_ms: u64) {
        let mut timeline = self.lock();
        self.is_stopping.store(true, Ordering::Relaxed);
        timeline.episodes.push(Episode {
            condition: Some(Condition {
                kind: Kind::Notice.into(),
                code: STOP_REQUESTED.to_owned(),
                node_id: Some(node_id),
                subject: String::new(),
            }),
            message: format!("Node {node_id} was told to stop."),
            start_ms: now_ms,
            end_ms: None,
        });
        self.changed.notify_one();
    }

    /// The end of the latest absence of each node, unless the node is still away.
    pub(crate) fn returns_ms(&self) -> BTreeMap<u64, u64> {
        let mut ends_ms = BTreeMap::new();
        for episode in &self.lock().episodes {
            if let Some(Role::Absence(id)) = episode.condition.as_ref().map(Role::of) {
                let end_ms = ends_ms.entry(id).or_insert(0);
                *end_ms = episode.end_ms.unwrap_or(u64::MAX).max(*end_ms);
            }
        }
        ends_ms.retain(|_, end_ms| *end_ms != u64::MAX);
        ends_ms
    }

    /// Copies the requests to stop from another node's timeline, so that they outlast that node.
    pub(crate) fn adopt_stop_requests(&self, other: Timeline) {
        let mut timeline = self.lock();
        for episode in other.episodes {
            let is_request = episode
                .condition
                .as_ref()
                .is_some_and(|condition| condition.code == STOP_REQUESTED);
            if is_request
                && episode.end_ms > Some(timeline.from_ms)
                && !timeline.episodes.contains(&episode)
            {
                timeline.episodes.push(episode);
                self.changed.notify_one();
            }
        }
        forget_oldest(&mut timeline);
    }

    /// The timeline as bytes for [`TimelineRecorder::restore`].
    pub fn encode(&self) -> Vec<u8> {
        self.lock().encode_to_vec()
    }

    /// Adds the timeline from before a restart, and the time in which this node did not run, if that is known. Nobody
    /// else has seen that time if all nodes were down.
    ///
    /// # Errors
    /// The bytes are malformed.
    pub fn restore(
        &self,
        bytes: &[u8],
        node_id: u64,
        down_ms: Option<Range<u64>>,
    ) -> Result<(), prost::DecodeError> {
        let mut earlier = Timeline::decode(bytes)?;
        let is_own_stop = |episode: &Episode| {
            let condition = episode.condition.as_ref();
            episode.end_ms.is_none()
                && condition.is_some_and(|cause| {
                    cause.code == STOP_REQUESTED && cause.node_id == Some(node_id)
                })
        };
        let was_planned = earlier.episodes.iter().any(is_own_stop);
        self.follows_planned_stop
            .store(was_planned, Ordering::Relaxed);
        let stopped_ms = earlier
            .until_ms
            .max(down_ms.as_ref().map_or(0, |down| down.start));
        for episode in &mut earlier.episodes {
            episode
                .end_ms
                .get_or_insert(stopped_ms.max(episode.start_ms));
        }
        earlier.episodes.extend(down_ms.map(|down| Episode {
            condition: Some(state_condition(node_id, NodeState::Unreachable)),
            message: format!("Node {node_id} does not run."),
            start_ms: stopped_ms.min(down.end),
            end_ms: Some(down.end),
        }));
        let mut timeline = self.lock();
        earlier.episodes.append(&mut timeline.episodes);
        earlier.until_ms = stopped_ms.max(timeline.until_ms);
        *timeline = earlier;
        forget_oldest(&mut timeline);
        self.changed.notify_one();
        Ok(())
    }
}

/// The episodes that compete with each other for space.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Group {
    Outages,
    /// The absences and drains of a node.
    Node(u64),
    Code(String),
}

impl Group {
    /// `None`: the episode is still open, and has to stay.
    fn of(episode: &Episode) -> Option<Group> {
        episode.end_ms?;
        let condition = episode.condition.clone().unwrap_or_default();
        Some(match Role::of(&condition) {
            Role::Outage => Group::Outages,
            Role::Absence(id) | Role::Drain(id) => Group::Node(id),
            Role::Leader | Role::Finding => Group::Code(condition.code),
        })
    }
}

/// Drops the oldest episodes of the largest group, so that a finding that comes and goes displaces only itself.
fn forget_oldest(timeline: &mut Timeline) {
    while timeline.episodes.len() > EPISODES_MAX {
        let mut weights = BTreeMap::new();
        for group in timeline.episodes.iter().filter_map(Group::of) {
            let weight = match group {
                Group::Code(_) => AVAILABILITY_DISCOUNT,
                Group::Outages | Group::Node(_) => 1,
            };
            *weights.entry(group).or_insert(0) += weight;
        }
        let Some((largest, _)) = weights.into_iter().max_by_key(|(_, weight)| *weight) else {
            return;
        };
        let is_member = |episode: &Episode| Group::of(episode).as_ref() == Some(&largest);
        let members = timeline
            .episodes
            .iter()
            .filter(|episode| is_member(episode));
        let mut spans =
            Vec::from_iter(members.filter_map(|episode| Some((episode.start_ms, episode.end_ms?))));
        spans.sort_unstable();
        let mut cut_ms = spans.iter().map(|(_, end_ms)| *end_ms).min().unwrap_or(0);
        // An absence goes as a whole. Without its first episodes, a planned one would pass for a failure.
        if matches!(largest, Group::Node(_)) {
            for (start_ms, end_ms) in spans {
                if start_ms <= cut_ms {
                    cut_ms = cut_ms.max(end_ms);
                }
            }
        }
        timeline
            .episodes
            .retain(|episode| !is_member(episode) || episode.end_ms > Some(cut_ms));
        timeline.from_ms = timeline.from_ms.max(cut_ms);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn behind(ids: impl IntoIterator<Item = u64>) -> Vec<(Condition, String)> {
        let condition = |id| (state_condition(id, NodeState::Behind), String::new());
        ids.into_iter().map(condition).collect()
    }

    fn spans(recorder: &TimelineRecorder) -> Vec<(u64, Option<u64>)> {
        let episodes = recorder.read().episodes.into_iter();
        episodes
            .map(|episode| (episode.start_ms, episode.end_ms))
            .collect()
    }

    #[test]
    fn an_episode_lasts_while_its_condition_is_observed() {
        let recorder = TimelineRecorder::default();
        recorder.observe(behind([1, 1]), &[], 10);
        recorder.observe(behind([1, 2]), &[], 20);
        recorder.observe(behind([2]), &[], 30);
        recorder.observe(behind([1, 2]), &[], 40);
        assert_eq!(spans(&recorder), [(10, Some(30)), (20, None), (40, None)]);
        recorder.observe(behind([]), &[], 25);
        assert_eq!(
            spans(&recorder)[2],
            (40, Some(40)),
            "the clock was set back"
        );
    }

    #[test]
    fn a_finding_about_a_node_outlasts_its_silence_but_a_state_does_not() {
        let recorder = TimelineRecorder::default();
        let mut conditions = behind([2, 2]);
        conditions[0].0.set_kind(Kind::Warning);
        recorder.observe(conditions, &[], 10);
        recorder.observe(Vec::new(), &[2], 20);
        recorder.observe(Vec::new(), &[], 30);
        assert_eq!(spans(&recorder), [(10, Some(30)), (10, Some(20))]);
    }

    #[test]
    fn a_restart_ends_the_open_episodes_and_is_one_itself() {
        let before = TimelineRecorder::default();
        before.observe(behind([2]), &[], 10);
        let after = TimelineRecorder::default();
        after.observe(behind([2]), &[], 95);
        assert!(after.restore(b"nonsense", 1, None).is_err());
        after.restore(&before.encode(), 1, Some(50..90)).unwrap();
        assert_eq!(spans(&after), [(10, Some(50)), (50, Some(90)), (95, None)]);
        assert_eq!(after.read().from_ms, 10);
    }

    fn finding(code: &str, subject: u64) -> (Condition, String) {
        let condition = Condition {
            kind: Kind::Critical.into(),
            code: code.to_owned(),
            node_id: None,
            subject: subject.to_string(),
        };
        (condition, String::new())
    }

    #[test]
    fn a_full_timeline_keeps_its_open_episodes_and_knows_its_reach() {
        let recorder = TimelineRecorder::default();
        for now_ms in 1..=600 {
            recorder.observe(vec![finding("a", 0), finding("a", now_ms)], &[], now_ms);
        }
        assert_eq!(spans(&recorder)[..2], [(1, None), (102, Some(103))]);
        assert_eq!(recorder.read().from_ms, 102);
        recorder.observe(behind(0..1_000), &[], 601);
        let all = spans(&recorder);
        assert!(all.len() <= EPISODES_MAX);
        assert_eq!(
            all.iter().filter(|(_, end_ms)| end_ms.is_none()).count(),
            CONDITIONS_MAX
        );
    }

    #[test]
    fn noise_displaces_no_outage_no_absence_and_no_rare_finding() {
        let recorder = TimelineRecorder::default();
        let mut rare = behind([2]);
        rare.extend([finding("no_quorum", 0), finding("low_disk", 0)]);
        recorder.observe(rare, &[], 1);
        for now_ms in 2..600 {
            let mut noise = behind((now_ms % 2 == 0).then_some(3));
            noise.extend(["client_denied", "messages_lost"].map(|code| finding(code, now_ms)));
            recorder.observe(noise, &[], now_ms);
        }
        assert_eq!(spans(&recorder)[..3], [(1, Some(2)); 3]);
        assert!(recorder.read().from_ms > 2);
    }

    #[test]
    fn an_absence_is_forgotten_as_a_whole() {
        let recorder = TimelineRecorder::default();
        for start_ms in (1..=167).map(|round| round * 10) {
            let states = [
                NodeState::Drained,
                NodeState::Unreachable,
                NodeState::Starting,
            ];
            for (now_ms, state) in (start_ms..).zip(states) {
                recorder.observe(
                    vec![(state_condition(2, state), String::new())],
                    &[],
                    now_ms,
                );
            }
            recorder.observe(Vec::new(), &[], start_ms + 3);
        }
        assert_eq!(spans(&recorder)[0], (20, Some(21)));
    }

    #[test]
    fn the_request_to_stop_lasts_until_the_downtime_and_a_peer_copies_it_once() {
        let before = TimelineRecorder::default();
        before.end_with_stop(1, 10);
        before.observe(Vec::new(), &[], 11);
        let after = TimelineRecorder::default();
        after.restore(&before.encode(), 1, Some(18..30)).unwrap();
        assert_eq!(spans(&after), [(10, Some(18)), (18, Some(30))]);

        let peer = TimelineRecorder::default();
        peer.observe(Vec::new(), &[], 5);
        peer.adopt_stop_requests(after.read());
        peer.adopt_stop_requests(after.read());
        assert_eq!(spans(&peer), [(10, Some(18))]);
    }
}
