//! Versions of the messages that nodes exchange or store.
//!
//! A node says in each request which versions it speaks ([`Speaker`]). Two nodes use the highest version that both speak. If
//! there is none, they refuse each other.
//!
//! A release has at most one new version. The first change after a release, to a `.proto` file or to the bytes of a connection
//! without HTTP/2, adds that version here. Further changes share it until the next release. `tests/fingerprint.rs` checks the files.

use std::fmt;

use crate::v1;

/// One protocol version.
#[derive(Clone, Copy, Debug)]
pub struct Version {
    /// The version number.
    pub number: u32,
    /// The first version of the program that speaks this protocol version.
    pub since: &'static str,
    /// The changes since the previous version.
    pub changes: &'static str,
}

/// The versions that this program speaks, the latest last. The data of earlier ones is migrated.
pub const VERSIONS: [Version; 2] = [
    Version {
        number: 18,
        since: "0.6.0",
        changes: "a queue can cover the backlog behind a window that the node chooses; \
                  large queues spill to disk; a raised default extends sessions; nodes forecast the losses of backlogs; \
                  the queues keep a fingerprint with each QoS 2 identifier; plugins warn of access that may be meant",
    },
    Version {
        number: 19,
        since: "0.7.0",
        changes: "the table has the plugins that were loaded at run time; \
                  outages count for no session; a nearly full table ends abandoned sessions; \
                  a bound client identifier is reserved, and a role can require a prefix of identifiers; \
                  grants to receive narrow their role; nodes report the skipped parts of PEM files; \
                  a follower takes several AppendEntries requests at a time; \
                  the backlogs of all queues share their files, and nodes report which disk they use; \
                  the unsent messages of a connector can exceed the size of its stream; \
                  the queues of a backup share their messages; the table remembers all removed users and tokens; \
                  a lowered limit of a stream drops only the excess; a reload can have the consent to a loss; \
                  a connector remembers the former places of its position; \
                  the table has the nodes' settings for queues and expiry, and offline sessions follow them; \
                  the QoS 1 jobs in flight of an absent member move, and nodes report the backlogs of share groups; \
                  members with clean sessions offer each other jobs; \
                  the queues keep idempotency keys, and a role can let its users publish over HTTP; \
                  a consumer group has an order, a deadline and refusals, and its jobs leave an ended connection's queue; \
                  nodes report their room for connections",
    },
];

/// The version from which the table has the plugins that were loaded or unloaded at run time.
pub const WITH_PLUGIN_LOADS: u32 = 19;
/// The version from which a nearly full table ends abandoned sessions.
pub const WITH_ABANDONED_SESSIONS: u32 = 19;
/// The version from which a bound client identifier is reserved, and a role can require a prefix of identifiers.
pub const WITH_OWNED_CLIENT_IDS: u32 = 19;
/// The version from which a grant to receive narrows the grants to subscribe of its role.
pub const WITH_NARROWING_ROLES: u32 = 19;
/// The version from which a follower flushes the entries of several requests together.
pub const WITH_APPENDS_IN_FLIGHT: u32 = 19;
/// The version from which the backlogs of all queues share their files.
pub const WITH_SHARED_SPILLS: u32 = 19;
/// The version from which the table remembers the names of all removed users and tokens.
pub const WITH_ALL_REMOVED_NAMES: u32 = 19;
/// The version from which a connector remembers the former places of its position.
pub const WITH_MOVING_POSITIONS: u32 = 19;
/// The version from which the table has the nodes' settings for queues and expiry.
pub const WITH_NODE_SETTINGS: u32 = 19;
/// The version from which the members of a share group with clean sessions offer each other jobs.
pub const WITH_JOB_OFFERS: u32 = 19;
/// The version from which the queues keep idempotency keys, and a role can let its users publish over HTTP.
pub const WITH_HTTP_COMMANDS: u32 = 19;

/// The version that a node must speak to understand the command; 0 if the command is never held back.
///
/// A command of a version above [`Spoken::OWN`]'s oldest one gets a case here, and a constant `WITH_*` for its version.
#[must_use]
pub fn needed_for(op: &v1::Op) -> u32 {
    match &op.kind {
        Some(v1::op::Kind::UseProtocol(op)) => op.version,
        Some(v1::op::Kind::ReportPluginLoads(_)) => WITH_PLUGIN_LOADS,
        Some(v1::op::Kind::SetConnector(v1::SetConnector {
            connector: Some(connector),
            ..
        })) if !connector.former_settings.is_empty() => WITH_MOVING_POSITIONS,
        Some(v1::op::Kind::NodeSettings(_)) => WITH_NODE_SETTINGS,
        Some(v1::op::Kind::ChangeAccounts(op)) => {
            op.changes.iter().map(needed_for_account).max().unwrap_or(0)
        }
        Some(v1::op::Kind::Restore(op)) => {
            match op.item.as_ref().and_then(|item| item.kind.as_ref()) {
                Some(v1::backup_item::Kind::PluginLoads(_)) => WITH_PLUGIN_LOADS,
                Some(v1::backup_item::Kind::Account(change)) => needed_for_account(change),
                Some(v1::backup_item::Kind::RemovedUser(it)) if it.is_only_for_imports => {
                    WITH_ALL_REMOVED_NAMES
                }
                _ => 0,
            }
        }
        _ => 0,
    }
}

/// Like [`needed_for`], for one change of the accounts.
#[must_use]
pub fn needed_for_account(change: &v1::AccountChange) -> u32 {
    let Some(v1::account_change::Kind::PutRole(role)) = &change.kind else {
        return 0;
    };
    let mut needed = 0;
    let limits = role.limits.as_ref();
    if limits.is_some_and(|limits| !limits.client_id_prefix.is_empty()) {
        needed = WITH_OWNED_CLIENT_IDS;
    }
    if limits.is_some_and(|limits| limits.publishes_over_http) {
        needed = needed.max(WITH_HTTP_COMMANDS);
    }
    if role.receiving() != v1::Receiving::Unspecified {
        needed = needed.max(WITH_NARROWING_ROLES);
    }
    needed
}

/// Whether an item of a backup is an account, or belongs to a user of the cluster.
#[must_use]
pub fn is_of_accounts(item: &v1::backup_item::Kind) -> bool {
    use v1::backup_item::Kind;
    match item {
        Kind::Account(_) | Kind::RemovedUser(_) | Kind::Audit(_) => true,
        Kind::Session(saved) => saved.attributes.as_ref().is_some_and(|it| it.is_table_user),
        Kind::Retained(message) => has_owner(message),
        Kind::Delayed(saved) => saved.message.as_ref().is_some_and(has_owner),
        Kind::Ban(_)
        | Kind::Queue(_)
        | Kind::Block(_)
        | Kind::Stream(_)
        | Kind::Connector(_)
        | Kind::PluginLoads(_) => false,
    }
}

impl v1::Stream {
    /// A part of this stream as an item of a backup.
    #[must_use]
    pub fn backup_item(&self, part: v1::backup_stream::Part) -> v1::backup_item::Kind {
        v1::backup_item::Kind::Stream(v1::BackupStream {
            name: self.name.clone(),
            created_at_ms: self.created_at_ms,
            part: Some(part),
        })
    }
}

impl v1::BackupPluginLoads {
    /// The number of commands, summed over the nodes.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.nodes.iter().map(|node| node.all.len() as u64).sum()
    }
}

fn has_owner(message: &v1::Message) -> bool {
    !message.owner.is_empty()
}

/// Advice for the operator when two nodes have no version in common. Other releases search an error for this text.
pub const REMEDY: &str =
    "Stop all nodes, install the same version of RaftMQ on each, and start them";

/// The two ways to this program for a cluster that uses a version below [`Spoken::OWN`].
pub const UPGRADE_OF_OLDER: &str = "A cluster with a protocol below 18 upgrades with one stop of all nodes, or node by node \
    through RaftMQ 0.6.0 (commit 1ad730dd) without cluster.max_protocol_version";

/// Whether a peer has refused a request because the two nodes have no version in common.
#[must_use]
pub fn is_version_refusal(error: &str) -> bool {
    error.contains(REMEDY)
}

/// A peer's program version is truncated to this length.
const PROGRAM_CHARS_MAX: usize = 32;

/// The range of versions that a node speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Spoken {
    /// The lowest version.
    pub oldest: u32,
    /// The highest version.
    pub newest: u32,
}

impl Spoken {
    /// The versions that this program speaks.
    pub const OWN: Self = Self {
        oldest: 18,
        newest: 19,
    };
    /// The versions of a node that announces none. No node has one in common with it.
    pub const UNNAMED: Self = Self {
        oldest: 0,
        newest: 0,
    };

    /// The highest version that both speak.
    #[must_use]
    pub fn common(self, other: Self) -> Option<u32> {
        let newest = self.newest.min(other.newest);
        (newest >= self.oldest.max(other.oldest)).then_some(newest)
    }
}

impl fmt::Display for Spoken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if *self == Self::UNNAMED {
            write!(f, "an unnamed version")
        } else if self.oldest == self.newest {
            write!(f, "version {}", self.newest)
        } else {
            write!(f, "versions {} to {}", self.oldest, self.newest)
        }
    }
}

/// A node and the versions that it speaks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Speaker {
    /// The node; 0: not known.
    pub node_id: u64,
    /// The protocol versions of the node.
    pub versions: Spoken,
    /// Version of its program; empty: not known.
    pub program: String,
}

impl Speaker {
    /// The sender of a message; `node_id` is the fallback if the message names no sender.
    #[must_use]
    pub fn sender(told: Option<&v1::Speaker>, node_id: u64) -> Self {
        let Some(told) = told else {
            return Self {
                node_id,
                versions: Spoken::UNNAMED,
                program: String::new(),
            };
        };
        let program = told.program.chars().filter(char::is_ascii_graphic);
        Self {
            node_id: told.node_id,
            versions: told.into(),
            program: program.take(PROGRAM_CHARS_MAX).collect(),
        }
    }

    /// The highest version that both nodes speak.
    ///
    /// # Errors
    /// There is no common version. The text is meant for the logs of both nodes, and includes the remedy.
    pub fn common(&self, other: &Self) -> Result<u32, String> {
        if let Some(common) = self.versions.common(other.versions) {
            return Ok(common);
        }
        let reason = format!("{self} of the protocol between nodes, and {other}. {REMEDY}");
        if self.versions.newest.min(other.versions.newest) < Spoken::OWN.oldest {
            Err(format!("{reason}. {UPGRADE_OF_OLDER}"))
        } else {
            Err(reason)
        }
    }
}

impl fmt::Display for Speaker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.node_id {
            0 => write!(f, "a node ")?,
            id => write!(f, "node {id} ")?,
        }
        if !self.program.is_empty() {
            write!(f, "(RaftMQ {}) ", self.program)?;
        }
        write!(f, "speaks {}", self.versions)
    }
}

impl From<&v1::Speaker> for Spoken {
    fn from(told: &v1::Speaker) -> Self {
        Self {
            oldest: told.oldest_version,
            newest: told.newest_version,
        }
    }
}

impl From<&Speaker> for v1::Speaker {
    fn from(speaker: &Speaker) -> Self {
        Self {
            node_id: speaker.node_id,
            oldest_version: speaker.versions.oldest,
            newest_version: speaker.versions.newest,
            program: speaker.program.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn speaker(node_id: u64, oldest: u32, newest: u32) -> Speaker {
        Speaker {
            node_id,
            versions: Spoken { oldest, newest },
            program: "0.9.0".into(),
        }
    }

    #[test]
    fn two_nodes_use_the_highest_version_that_both_speak() {
        for (one, other, common) in [
            ((1, 2), (2, 3), Some(2)),
            ((1, 4), (2, 3), Some(3)),
            ((2, 2), (2, 2), Some(2)),
            ((1, 1), (2, 2), None),
            ((1, 2), (3, 4), None),
        ] {
            let (one, other) = (speaker(1, one.0, one.1), speaker(2, other.0, other.1));
            assert_eq!(one.common(&other).ok(), common);
            assert_eq!(other.common(&one).ok(), common);
        }
    }

    #[test]
    fn a_refusal_names_both_nodes_and_says_what_to_do() {
        let refusal = speaker(3, 20, 20).common(&speaker(2, 21, 22));
        let expected = "node 3 (RaftMQ 0.9.0) speaks version 20 of the protocol between nodes, and node 2 (RaftMQ 0.9.0) speaks \
                        versions 21 to 22. Stop all nodes, install the same version of RaftMQ on each, and start them";
        assert_eq!(refusal, Err(expected.to_owned()));
        assert!(is_version_refusal(expected));
        assert!(!is_version_refusal("connection refused"));
    }

    #[test]
    fn an_older_node_is_refused_with_both_ways_to_upgrade() {
        let Spoken { oldest, newest } = Spoken::OWN;
        let own = speaker(1, oldest, newest);
        for older in [speaker(2, 4, oldest - 1), Speaker::sender(None, 2)] {
            let refusal = older.common(&own).expect_err("no version in common");
            assert!(is_version_refusal(&refusal), "{refusal}");
            assert!(refusal.ends_with(UPGRADE_OF_OLDER), "{refusal}");
        }
        assert!(UPGRADE_OF_OLDER.contains(&format!("below {oldest} ")));
        assert!(UPGRADE_OF_OLDER.contains(VERSIONS[0].since));
    }

    #[test]
    fn a_sender_is_described_by_its_own_words() {
        let unnamed = Speaker::sender(None, 7).to_string();
        assert_eq!(unnamed, "node 7 speaks an unnamed version");
        let told = v1::Speaker::from(&speaker(7, 2, 3));
        assert_eq!(Speaker::sender(Some(&told), 0), speaker(7, 2, 3));
        let program = "1.0\n".repeat(100);
        let long = Speaker::sender(Some(&v1::Speaker { program, ..told }), 0);
        assert_eq!(long.program.len(), PROGRAM_CHARS_MAX);
        assert!(!long.program.contains('\n'));
    }

    #[test]
    fn the_list_has_each_version_once_and_this_program_speaks_the_latest() {
        for (version, number) in VERSIONS.iter().zip(Spoken::OWN.oldest..) {
            assert_eq!(version.number, number);
            assert!(!version.changes.is_empty() && !version.since.is_empty());
        }
        assert_eq!(
            VERSIONS.last().map(|latest| latest.number),
            Some(Spoken::OWN.newest)
        );
        const { assert!(Spoken::OWN.oldest <= Spoken::OWN.newest) };
    }
}
