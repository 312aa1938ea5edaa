//! Recognises the connector's own offsets in a topic that was made anew.
//!
//! A group keeps its offsets by the topic's name. They survive the topic if the coordinator fails during the deletion, and
//! a late commit reaches the next topic. The library cannot mark a commit, so the bookmark lists the numbers. An operator's
//! reset to such a number looks the same, and then the connector repeats records instead of skipping them.

use raftmq_connector_api::{Bookmark, Commits};
use std::collections::BTreeMap;

/// The most unconfirmed commits of a topic, for each of its partitions. Each costs about 10 bytes in every record of the bookmarks.
const UNCONFIRMED_PER_PARTITION: usize = 4;

/// The commits in the bookmark's own topic. `stored` has the group's offsets, by partition.
pub(super) fn keep(before: &Bookmark, stored: &BTreeMap<i32, i64>) -> Commits {
    let mut commits = before.commits.clone().unwrap_or_default();
    for (number, place) in &before.places {
        let has_arrived =
            [commits.confirmed.get(number), stored.get(number)].contains(&Some(&place.next));
        if !has_arrived && !commits.unconfirmed.contains(&(*number, place.next)) {
            commits.unconfirmed.push((*number, place.next));
        }
    }
    let most = UNCONFIRMED_PER_PARTITION * before.places.len();
    let excess = commits.unconfirmed.len().saturating_sub(most);
    commits.unconfirmed.drain(..excess);
    commits.is_behind = false;
    commits
}

/// The commits in a new topic that has replaced that of the bookmark, in the same Kafka cluster.
pub(super) fn inherit(before: &Bookmark, stored: &BTreeMap<i32, i64>) -> Commits {
    let old = before.commits.clone().unwrap_or_default();
    let mut inherited = old.inherited;
    // The group keeps the offset of a still earlier topic until a commit replaces it.
    inherited.retain(|(number, _)| !old.confirmed.contains_key(number));
    inherited.extend(old.confirmed.into_iter().chain(old.unconfirmed));
    for (number, place) in &before.places {
        inherited.insert((*number, place.next));
        let later = stored
            .get(number)
            .filter(|offset| old.is_behind && **offset > place.next);
        inherited.extend(later.map(|offset| (*number, *offset)));
    }
    Commits {
        inherited,
        ..Commits::default()
    }
}

/// The commits that may have reached another Kafka cluster, which has replaced that of the bookmark. Each confirmed commit
/// is known to have reached the old one, so the same number here is that of a mirror.
pub(super) fn stray(before: &Bookmark, stored: &BTreeMap<i32, i64>) -> Commits {
    let Some(old) = &before.commits else {
        return Commits::default();
    };
    let mut commits = inherit(before, stored);
    commits.inherited.retain(|(number, offset)| {
        old.confirmed.get(number) != Some(offset) || old.unconfirmed.contains(&(*number, *offset))
    });
    commits
}

/// Notes a commit that a Kafka cluster with another id may have taken.
pub(super) fn doubt(commits: &mut Commits, partition: i32, offset: i64) {
    if !commits.unconfirmed.contains(&(partition, offset)) {
        commits.unconfirmed.push((partition, offset));
    }
}

/// Notes a commit that Kafka has taken. An inherited offset up to this one can skip no record any more.
pub(super) fn confirm(commits: &mut Commits, partition: i32, offset: i64) {
    commits.confirmed.insert(partition, offset);
    let reached = (partition, i64::MIN)..=(partition, offset);
    let inherited = &mut commits.inherited;
    inherited.extract_if(reached, |_| true).for_each(drop);
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_connector_api::Place;

    /// A bookmark in partition 0.
    fn at(next: i64, commits: Commits) -> Bookmark {
        Bookmark {
            identity: Some("old".into()),
            places: [(0, Place { next, stamp: None })].into(),
            commits: Some(commits),
            is_successor: false,
        }
    }

    fn confirmed(offset: i64, mut commits: Commits) -> Commits {
        confirm(&mut commits, 0, offset);
        commits
    }

    fn is_own(before: &Bookmark, offset: i64) -> bool {
        let commits = inherit(before, &[(0, offset)].into());
        commits.inherited.contains(&(0, offset))
    }

    #[test]
    fn a_new_topic_inherits_the_place_and_the_last_commit_and_no_other_number() {
        let before = at(150, confirmed(100, confirmed(50, Commits::default())));
        let own = [50, 100, 120, 150, 200].map(|offset| is_own(&before, offset));
        assert_eq!(own, [false, true, false, true, false]);
    }

    #[test]
    fn a_commit_without_an_answer_stays_known_behind_later_ones() {
        let failed = at(150, confirmed(100, Commits::default()));
        let later = at(200, confirmed(200, keep(&failed, &[(0, 100)].into())));
        assert!(is_own(&later, 150));
        let arrived = at(200, confirmed(200, keep(&failed, &[(0, 150)].into())));
        assert!(!is_own(&arrived, 150));
    }

    #[test]
    fn in_another_cluster_only_the_commits_behind_the_last_confirmed_one_are_own() {
        let strays = |before: &Bookmark| Vec::from_iter(stray(before, &BTreeMap::new()).inherited);
        let mut commits = confirmed(100, Commits::default());
        assert_eq!(strays(&at(100, commits.clone())), []);
        assert_eq!(strays(&at(150, commits.clone())), [(0, 150)]);
        doubt(&mut commits, 0, 100);
        assert_eq!(strays(&at(100, commits)), [(0, 100)], "committed again");
    }

    #[test]
    fn only_the_latest_commits_without_an_answer_are_kept() {
        let mut commits = Commits::default();
        for next in [1, 2, 3, 4, 5, 5] {
            commits = keep(&at(next, commits), &BTreeMap::new());
        }
        assert_eq!(commits.unconfirmed, [(0, 2), (0, 3), (0, 4), (0, 5)]);
    }

    #[test]
    fn after_a_crash_in_a_flow_each_later_offset_may_be_a_commit() {
        let behind = Commits {
            is_behind: true,
            ..Commits::default()
        };
        let crashed = at(100, behind);
        assert!(is_own(&crashed, 170) && !is_own(&crashed, 40));
        let resumed = at(170, keep(&crashed, &[(0, 170)].into()));
        assert!(!is_own(&resumed, 180));
    }

    #[test]
    fn an_inherited_offset_stays_until_the_connector_has_reached_it() {
        let inherited = inherit(&at(100, Commits::default()), &BTreeMap::new());
        assert!(is_own(&at(0, inherited.clone()), 100), "made anew twice");
        let before = confirmed(99, inherited);
        assert!(before.inherited.contains(&(0, 100)));
        assert!(confirmed(100, before).inherited.is_empty());
    }
}
