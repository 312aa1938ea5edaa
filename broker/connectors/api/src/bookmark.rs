//! The positions of an inbound connector, and the rule by which every source finds its place again.
//!
//! A position is only a number. So the cluster keeps it with the identity of its *log*: a Kafka topic or a JetStream stream.

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// The bookmark of each log. The key also has the settings with which an operator asks for a new start.
pub type Bookmarks = BTreeMap<String, Bookmark>;

/// How far a connector has read one log. The cluster stores it as JSON, so a field is never renamed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bookmark {
    /// Tells the log from an earlier one of the same name. `None`: the server shows none.
    pub identity: Option<String>,
    /// By partition.
    pub places: BTreeMap<i32, Place>,
    /// Only for a server whose positions can outlive their log. The bookmarks of version 0.5.0 lack it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commits: Option<Commits>,
    /// Whether the connector has read an earlier log of this name, whose numbers this one repeats.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_successor: bool,
}

/// The numbers that a connector has committed beside its places. They tell its own positions from those of an operator.
/// Each pair is a partition and a number.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Commits {
    /// The id of the servers' cluster. `None`: they show none.
    pub cluster: Option<String>,
    /// The last commit that the server has confirmed, by partition.
    pub confirmed: BTreeMap<i32, i64>,
    /// Earlier commits without an answer from this cluster, the oldest first. They may still arrive.
    pub unconfirmed: Vec<(i32, i64)>,
    /// The commits for an earlier log of this name. They are no positions in this one.
    pub inherited: BTreeSet<(i32, i64)>,
    /// Whether commits beyond the places may have followed. The runner sets it while commits do not wait for the cluster.
    pub is_behind: bool,
}

/// A position in one partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Place {
    /// The number of the next record.
    pub next: i64,
    /// Dates the position in the log's history: Kafka's leader epoch, or the time of the previous message in NATS.
    pub stamp: Option<i64>,
}

/// A partition of a log, as its server shows it now.
#[derive(Clone, Copy, Debug)]
pub struct Sighting<'a> {
    /// The log, for an operator, such as "the topic orders".
    pub log: &'a str,
    /// The keeper of the server's position, for an operator, such as "the consumer raftmq-orders".
    pub keeper: &'a str,
    /// See [`Bookmark::identity`].
    pub identity: Option<&'a str>,
    /// 0 for a log without partitions.
    pub partition: i32,
    /// The server's position for the connector.
    pub stored: Option<i64>,
}

/// Where a source goes on in a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resume {
    /// At the setting `start`, because the connector has never read the log.
    Start,
    /// At the oldest record.
    First,
    /// At this number.
    At(i64),
    /// At this place or earlier, because the log may be a new one. In doubt the source repeats records.
    AtMost(Place),
}

impl Sighting<'_> {
    /// The rule. The server's position wins. Without one, the same log goes on at the bookmark, and a new one at its first record.
    pub fn resume(&self, bookmark: Option<&Bookmark>) -> (Resume, Option<Break>) {
        let Some(bookmark) = bookmark else {
            return (self.stored.map_or(Resume::Start, Resume::At), None);
        };
        let Self { log, keeper, .. } = self;
        let lost = || format!("the server had lost {keeper} for {log}");
        let (resume, text) = match (
            bookmark.is_of(self.identity),
            self.stored,
            bookmark.places.get(&self.partition),
        ) {
            (Some(false), Some(next), _) => (
                Resume::At(next),
                format!("{log} is a new one; the connector follows {keeper}"),
            ),
            (Some(false), None, _) => (
                Resume::First,
                format!("{log} is a new one; the connector reads it from its first record"),
            ),
            (_, Some(next), _) => return (Resume::At(next), None),
            // All records of an added partition are new.
            (_, None, None) => return (Resume::First, None),
            (Some(true), None, Some(place)) => (
                Resume::At(place.next),
                format!("{}; the connector goes on where it had stopped", lost()),
            ),
            (None, None, Some(place)) => (
                Resume::AtMost(*place),
                format!("{}, and does not show whether that is a new one", lost()),
            ),
        };
        (resume, Some(Break { missed: 0, text }))
    }
}

impl Bookmark {
    /// Whether it belongs to the log with this identity. `None`: one of the identities is unknown.
    pub fn is_of(&self, identity: Option<&str>) -> Option<bool> {
        Some(self.identity.as_deref()? == identity?)
    }
}

/// A source could not simply go on where it had stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Break {
    /// The messages that the target no longer has, as far as they can be counted.
    pub missed: u64,
    /// The event, and the place at which the source goes on.
    pub text: String,
}

impl Break {
    /// The break, if any, of a source that wants the record `wanted` of a partition, and must go on at `next`.
    pub fn of_move(server: &str, partition: &str, wanted: i64, next: i64) -> Option<Break> {
        let missed = u64::try_from(next.saturating_sub(wanted)).unwrap_or(0);
        let event = match missed {
            0 if next == wanted => return None,
            0 => format!(
                "{partition} was cut off before the position {wanted}, so {server} has lost records"
            ),
            _ => format!("{server} has deleted {missed} unread records of {partition}"),
        };
        let text = format!("{event}; the connector goes on at {next}");
        Some(Break { missed, text })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_with_and_without_commits_read_each_other() {
        /// The bookmark of version 0.5.0.
        #[derive(Deserialize)]
        struct Released {
            identity: Option<String>,
            places: BTreeMap<i32, Place>,
        }
        let released = r#"{"identity":"old","places":{"0":{"next":100,"stamp":3}}}"#;
        let mut bookmark: Bookmark = serde_json::from_str(released).unwrap();
        assert_eq!(serde_json::to_string(&bookmark).unwrap(), released);
        bookmark.commits = Some(Commits {
            confirmed: [(0, 50)].into(),
            inherited: [(0, 70)].into(),
            ..Commits::default()
        });
        let text = serde_json::to_string(&bookmark).unwrap();
        assert_eq!(serde_json::from_str::<Bookmark>(&text).unwrap(), bookmark);
        let Released { identity, places } = serde_json::from_str(&text).unwrap();
        assert_eq!((identity, places), (bookmark.identity, bookmark.places));
    }

    #[test]
    fn the_server_wins_and_else_the_identity_decides() {
        let place = Place {
            next: 100,
            stamp: None,
        };
        let bookmark = Bookmark {
            identity: Some("old".into()),
            places: [(0, place)].into(),
            ..Bookmark::default()
        };
        let own = Some(&bookmark);
        for (bookmark, identity, partition, stored, expected) in [
            (None, Some("old"), 0, None, (Resume::Start, false)),
            (None, Some("old"), 0, Some(7), (Resume::At(7), false)),
            (own, Some("old"), 0, Some(7), (Resume::At(7), false)),
            (own, None, 0, Some(7), (Resume::At(7), false)),
            (own, Some("new"), 0, Some(7), (Resume::At(7), true)),
            (own, Some("old"), 0, None, (Resume::At(100), true)),
            (own, Some("old"), 1, None, (Resume::First, false)),
            (own, Some("new"), 0, None, (Resume::First, true)),
            (own, None, 0, None, (Resume::AtMost(place), true)),
        ] {
            let sighting = Sighting {
                log: "a log",
                keeper: "a group",
                identity,
                partition,
                stored,
            };
            let (resume, reported) = sighting.resume(bookmark);
            assert_eq!((resume, reported.is_some()), expected, "{sighting:?}");
        }
    }
}
