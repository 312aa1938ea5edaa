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

/// All versions, the latest last.
pub const VERSIONS: [Version; 18] = [
    Version {
        number: 1,
        since: "0.1.0",
        changes: "the first one",
    },
    Version {
        number: 2,
        since: "0.2.0",
        changes: "each message says which versions its sender speaks; a large command has several log entries; \
                  nodes report running elections, their TLS settings, and the topics of large retained messages; \
                  a node reads and changes the log filter of another, and asks for the hash of its queues; \
                  nodes send log entries and commands over streams; \
                  a second Raft group holds the queues of persistent sessions, which no longer move between nodes; \
                  the table has the commands FormQueues and ForgetOutgoing",
    },
    Version {
        number: 3,
        since: "0.2.0",
        changes: "the table has the commands UseProtocol and Restore, which import a backup",
    },
    Version {
        number: 4,
        since: "0.2.0",
        changes: "as version 2, but links and log entries use connections without HTTP/2",
    },
    Version {
        number: 5,
        since: "0.2.0",
        changes: "as version 4, with the commands of version 3",
    },
    Version {
        number: 6,
        since: "0.2.0",
        changes: "log entries use a gRPC stream; \
                  nodes report stalled queues, their flush times, their voters, and doubts about their logs; \
                  retained messages, records and the batches of links name the connection of their publisher; \
                  NodeUp publishes the wills of the earlier life",
    },
    Version {
        number: 7,
        since: "0.2.0",
        changes: "nodes report their memory budgets and losses; \
                  the queues share their room, drop expired messages, and pass on the jobs of absent members; \
                  an operator reads and empties queues, and deletes messages by filter",
    },
    Version {
        number: 8,
        since: "0.2.0",
        changes: "nodes report mistakes in their access control, and fingerprints of their tokens, passwords and rules; \
                  nodes report all their certificates, and failed reloads; \
                  a claim can be refused for the session of another user; \
                  the table drops denied wills, and the queues drop denied messages",
    },
    Version {
        number: 9,
        since: "0.2.0",
        changes: "the table has users, groups, roles and API tokens; \
                  a claim names its login, and a retained message its owner; \
                  the queues have the record Quota, which limits the bytes of a user",
    },
    Version {
        number: 10,
        since: "0.2.0",
        changes: "the table defines streams, and the queues number their messages and keep their readers; \
                  nodes copy segments of streams from each other, and report their files",
    },
    Version {
        number: 11,
        since: "0.2.0",
        changes: "the table defines connectors, and the queues keep their progress and dead letters; nodes report their \
                  connectors and wanted members, send published messages to a watcher, and ask whether they may stop",
    },
    Version {
        number: 12,
        since: "0.2.0",
        changes: "large work has several log entries: the queues store a broadcast once and distribute it in slices, \
                  and the table ends many sessions in slices",
    },
    Version {
        number: 13,
        since: "0.2.0",
        changes: "the queues have the record Missed, for jobs that a stream drops after a worker has taken them",
    },
    Version {
        number: 14,
        since: "0.2.0",
        changes: "a queue drops a QoS 0 message from the earlier node of its session",
    },
    Version {
        number: 15,
        since: "0.3.0",
        changes: "a node tells how much of a segment it has intact; \
                  nodes report their clocks, and take the time from the leader; \
                  the queues have the records Calendar and Retimed; \
                  a change of a stream names the definition that it replaces; groups have a limit on deliveries; the \
                  queues pass on the messages that end connections; traces; readers of streams have memory of their own, \
                  and groups know their members' rights; roles limit sessions, subscriptions, delayed messages and groups; \
                  nodes test connectors for each other; single dead letters; inbound connectors keep a bookmark; \
                  a user keeps its old password for a while; a batch says whether its publishers are patient; \
                  the first members of a cluster record the version that they all speak",
    },
    Version {
        number: 16,
        since: "0.4.0",
        changes: "a query for clients can name the sessions to examine; \
                  the connector of a copied cluster gets a new id in its target; \
                  the table has the fingerprints of each node's plugin files; \
                  a withdrawn right suspends subscriptions and wills, and the queues withhold its messages; \
                  nodes report their share of memory, and how far the clocks were set back; \
                  the table notes each login with an old password, and a rotation can be rolled back; \
                  nodes report the history of clients, and renew their leases over a stream; \
                  the names of removed users can be forgotten; \
                  the table writes presence events to streams; a stopping node hands over the events of its web hook; \
                  a node disconnects clients on request, and reports lost protections; \
                  streams have salts for the ids of their messages, and bridges have dead letters",
    },
    Version {
        number: 17,
        since: "0.5.0",
        changes: "data that is kept for a correction gives way to live data; nodes with different access rules report them; \
                  inbound connectors keep their positions with the identity of the source; \
                  nodes report their latencies, timelines and settings; \
                  an operator's undrain outlasts the automatic drain; \
                  denied and unsent jobs go to other members",
    },
    Version {
        number: 18,
        since: "0.6.0",
        changes: "a queue can cover the backlog behind a window that the node chooses; \
                  large queues spill to disk; a raised default extends sessions; nodes forecast the losses of backlogs; \
                  the queues keep a fingerprint with each QoS 2 identifier; plugins warn of access that may be meant",
    },
];

/// The version from which the end of a large queue waits in files.
pub const WITH_SPILLS: u32 = 18;
/// The version from which a raised default expiry interval extends the sessions that have a shorter one.
pub const WITH_EXTENDED_SESSIONS: u32 = 18;
/// The version from which the number that limits a queue leaves room for the backlog behind an adapting window.
pub const WITH_COVERED_WINDOWS: u32 = 18;
/// The version from which the queues tell a new QoS 2 message from the resend of one with the same identifier.
pub const WITH_REUSED_IDS: u32 = 18;
/// The version from which data that is kept for a correction gives way to live data, and a denial costs no job.
pub const WITH_LIVE_FIRST: u32 = 17;
/// The version from which the table remembers an operator's undrain, and pings carry the nodes' capacities.
pub const WITH_LASTING_UNDRAIN: u32 = 17;
/// The version from which an inbound connector keeps its positions with the identity of their source.
pub const WITH_BOOKMARKS: u32 = 17;
/// The version from which the table has the fingerprints of the plugins' files.
pub const WITH_FINGERPRINTS: u32 = 16;
/// The version from which a withdrawn right suspends instead of deleting.
pub const WITH_SUSPENSION: u32 = 16;
/// The version from which the table notes each login during a rotation, and keeps the connections at its rollback.
pub const WITH_LOGIN_NOTES: u32 = 16;
/// The version from which an operator can free the names of removed users.
pub const WITH_FORGETTING: u32 = 16;
/// The version from which the table writes presence events to streams.
pub const WITH_PRESENCE: u32 = 16;
/// The version from which the table and the queues do large work in slices.
pub const WITH_SLICES: u32 = 12;
/// The version from which a worker reports the jobs that the stream has dropped before it could read them.
pub const WITH_MISSED_JOBS: u32 = 13;
/// The version from which a QoS 0 message for offline sessions names the claims that its proposer knows.
pub const WITH_HOLDERS: u32 = 14;
/// The version from which nodes count the connections that a message ends, and groups can have dead letters.
pub const WITH_DELIVERY_LIMITS: u32 = 15;
/// The version from which the readers of streams have memory of their own, and roles have more limits.
pub const WITH_TENANT_LIMITS: u32 = 15;
/// The version from which a user can have an old password beside the new one.
pub const WITH_OLD_PASSWORDS: u32 = 15;
/// The version from which streams follow the calendar, and their changes cannot overwrite each other.
pub const WITH_CALENDAR: u32 = 15;

/// The version from which an order can name single dead letters, and an inbound connector has a position.
pub const WITH_SINGLE_LETTERS: u32 = 15;
/// The version from which the ids of messages have a salt, and a bridge with a stream has dead letters.
pub const WITH_SALTS: u32 = 16;
/// The version from which the nodes ping each other, and do not wait for a drained node.
pub const WITH_STANDBY: u32 = 16;
/// The version from which the requests for a lease share one stream.
pub const WITH_LEASE_STREAM: u32 = 16;
/// The version from which one command has more than [`EARLIER_CHANGES_MAX`] changes of accounts.
pub const WITH_LARGE_CHANGES: u32 = 16;
/// The most changes of accounts that an older node applies in one command.
pub const EARLIER_CHANGES_MAX: usize = 20_000;
/// The version from which the cluster has connectors.
pub const WITH_CONNECTORS: u32 = 11;
/// The version from which the cluster has streams.
pub const WITH_STREAMS: u32 = 10;
/// The version from which the table has accounts.
pub const WITH_ACCOUNTS: u32 = 9;
/// The version from which the table keeps sessions from other users, and denied wills and queued messages can end.
pub const WITH_USER_GUARDS: u32 = 8;
/// The version from which the queues know their room in bytes, and an operator can clean up.
pub const WITH_BUDGETS: u32 = 7;
/// The version from which the table and the queues refuse the messages of a replaced connection.
pub const WITH_PUBLISHER_EPOCHS: u32 = 6;
/// The first version with a gRPC stream for log entries.
pub const WITH_APPEND_STREAM: u32 = 6;
/// The version that the import of a backup needs.
pub const WITH_RESTORE: u32 = 5;
/// The lowest version under which a stored log can have imported a backup.
pub const FIRST_WITH_RESTORE: u32 = 3;

/// The version that a node must speak to understand the command; 0 if the command is never held back.
#[must_use]
pub fn needed_for(op: &v1::Op) -> u32 {
    match &op.kind {
        Some(v1::op::Kind::UseProtocol(op)) => op.version,
        Some(
            v1::op::Kind::SetConnector(_)
            | v1::op::Kind::DeleteConnector(_)
            | v1::op::Kind::ClaimConnector(_),
        ) => WITH_CONNECTORS,
        Some(v1::op::Kind::SetStream(op)) if op.replaces.is_some() => WITH_CALENDAR,
        Some(v1::op::Kind::SetStream(_) | v1::op::Kind::DeleteStream(_)) => WITH_STREAMS,
        Some(v1::op::Kind::ChangeAccounts(op)) => needed_for_accounts(&op.changes),
        Some(v1::op::Kind::ClaimSession(op)) if names_login(op) => WITH_ACCOUNTS,
        Some(v1::op::Kind::SetRetained(op)) if op.message.as_ref().is_some_and(has_owner) => {
            WITH_ACCOUNTS
        }
        Some(v1::op::Kind::DelayPublish(op)) if op.message.as_ref().is_some_and(has_owner) => {
            WITH_ACCOUNTS
        }
        Some(v1::op::Kind::Restore(v1::Restore {
            item: Some(v1::BackupItem { kind: Some(item) }),
            ..
        })) if is_of_accounts(item) => match item {
            v1::backup_item::Kind::Account(change) => needed_for_accounts([change]),
            _ => WITH_ACCOUNTS,
        },
        Some(v1::op::Kind::Restore(_)) => FIRST_WITH_RESTORE,
        Some(v1::op::Kind::DeleteDelayed(_)) => WITH_BUDGETS,
        Some(v1::op::Kind::Fingerprints(_)) => WITH_FINGERPRINTS,
        Some(v1::op::Kind::EnterStandby(_) | v1::op::Kind::SetAutomaticDrain(_)) => WITH_STANDBY,
        Some(v1::op::Kind::ExtendSessions(_)) => WITH_EXTENDED_SESSIONS,
        Some(v1::op::Kind::Suspend(_)) => WITH_SUSPENSION,
        Some(v1::op::Kind::NoteLogin(_)) => WITH_LOGIN_NOTES,
        Some(v1::op::Kind::DropWill(_)) => WITH_USER_GUARDS,
        Some(v1::op::Kind::ClaimSession(op)) if op.user_guard.is_some() => WITH_USER_GUARDS,
        _ => 0,
    }
}

/// The version that a node must speak to apply these changes.
#[must_use]
pub fn needed_for_accounts<'a>(changes: impl IntoIterator<Item = &'a v1::AccountChange>) -> u32 {
    use v1::account_change::Kind;
    let has_tenant_limits = |it: &v1::RoleLimits| {
        let counts = [
            it.subscriptions,
            it.offline_sessions,
            it.delayed_messages,
            it.stream_groups,
        ];
        it.adds_no_groups || counts != [0; 4]
    };
    let needed = changes
        .into_iter()
        .enumerate()
        .map(|(place, change)| match &change.kind {
            _ if place >= EARLIER_CHANGES_MAX => WITH_LARGE_CHANGES,
            Some(Kind::PutRole(role)) if role.limits.as_ref().is_some_and(has_tenant_limits) => {
                WITH_TENANT_LIMITS
            }
            Some(Kind::ForgetRemoved(_)) => WITH_FORGETTING,
            Some(Kind::PutUser(v1::User {
                old_password: Some(old),
                ..
            })) => match old.last_login_ms == 0 && old.clients.is_empty() {
                true => WITH_OLD_PASSWORDS,
                false => WITH_LOGIN_NOTES,
            },
            _ => 0,
        });
    needed.fold(WITH_ACCOUNTS, u32::max)
}

/// Whether an item of a backup needs [`WITH_ACCOUNTS`].
#[must_use]
pub fn is_of_accounts(item: &v1::backup_item::Kind) -> bool {
    use v1::backup_item::Kind;
    match item {
        Kind::Account(_) | Kind::RemovedUser(_) => true,
        Kind::Session(saved) => saved.attributes.as_ref().is_some_and(|it| it.is_table_user),
        Kind::Retained(message) => has_owner(message),
        Kind::Delayed(saved) => saved.message.as_ref().is_some_and(has_owner),
        Kind::Ban(_) | Kind::Queue(_) | Kind::Stream(_) | Kind::Connector(_) => false,
    }
}

impl v1::Stream {
    /// A part of this stream as an item of a backup. It needs [`WITH_STREAMS`].
    #[must_use]
    pub fn backup_item(&self, part: v1::backup_stream::Part) -> v1::backup_item::Kind {
        v1::backup_item::Kind::Stream(v1::BackupStream {
            name: self.name.clone(),
            created_at_ms: self.created_at_ms,
            part: Some(part),
        })
    }
}

fn names_login(claim: &v1::ClaimSession) -> bool {
    let has_roles = |it: &v1::ClientAttributes| it.is_table_user || it.mount_point.is_some();
    claim.is_login_checked || claim.attributes.as_ref().is_some_and(has_roles)
}

fn has_owner(message: &v1::Message) -> bool {
    !message.owner.is_empty()
}

/// Advice for the operator when two nodes have no version in common.
pub const REMEDY: &str =
    "Stop all nodes, install the same version of RaftMQ on each, and start them";

/// The end of the error with which a version 1 node refuses a Raft request of another version.
const REFUSED_BY_RAFT_1: &str = " of the protocol, this one 1";
/// The error with which a version 1 node refuses all other requests, because it expects the cluster identifier in
/// another field. No later version may answer with this text.
const REFUSED_BY_VERSION_1: &str = "this node belongs to another cluster";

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
        oldest: 4,
        newest: 18,
    };
    /// The versions of a node that announces none.
    pub const FIRST: Self = Self {
        oldest: 1,
        newest: 1,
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
        match self.oldest == self.newest {
            true => write!(f, "version {}", self.newest),
            false => write!(f, "versions {} to {}", self.oldest, self.newest),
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
    /// A node that announces no versions.
    #[must_use]
    pub fn of_version_1(node_id: u64) -> Self {
        Self {
            node_id,
            versions: Spoken::FIRST,
            program: VERSIONS[0].since.to_owned(),
        }
    }

    /// The sender of a message; `node_id` is the fallback if the message names no sender.
    #[must_use]
    pub fn sender(told: Option<&v1::Speaker>, node_id: u64) -> Self {
        let Some(told) = told else {
            return Self::of_version_1(node_id);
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
        let common = self.versions.common(other.versions);
        common.ok_or_else(|| format!("{self} of the protocol between nodes, and {other}. {REMEDY}"))
    }

    /// Explains an error from `peer` if its cause is that the two nodes have no version in common.
    #[must_use]
    pub fn refused_by(&self, peer: u64, error: &str) -> Option<String> {
        if error.contains(REMEDY) {
            return Some(error.to_owned());
        }
        let is_old = error.ends_with(REFUSED_BY_RAFT_1) || error == REFUSED_BY_VERSION_1;
        is_old.then(|| self.common(&Self::of_version_1(peer)).err())?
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
    fn builds_with_other_links_are_refused_by_their_number() {
        let own = speaker(1, Spoken::OWN.oldest, Spoken::OWN.newest);
        for (oldest, newest) in [(1, 1), (2, 2), (2, 3), (3, 3)] {
            let refusal = own.common(&speaker(2, oldest, newest));
            assert!(refusal.is_err_and(|why| why.ends_with(REMEDY)));
        }
    }

    #[test]
    fn a_refusal_names_both_nodes_and_says_what_to_do() {
        let (old, new) = (Speaker::of_version_1(3), speaker(2, 2, 3));
        let expected = "node 3 (RaftMQ 0.1.0) speaks version 1 of the protocol between nodes, and node 2 (RaftMQ 0.9.0) speaks \
                        versions 2 to 3. Stop all nodes, install the same version of RaftMQ on each, and start them";
        assert_eq!(old.common(&new), Err(expected.to_owned()));
    }

    #[test]
    fn a_version_refusal_is_distinguished_from_other_errors_of_a_peer() {
        let own = speaker(2, 2, 2);
        for of_old in [
            "node 2 speaks version 2 of the protocol, this one 1",
            "this node belongs to another cluster",
        ] {
            let told = own.refused_by(3, of_old).expect("a refusal");
            assert!(
                told.contains("node 3 (RaftMQ 0.1.0) speaks version 1"),
                "{told}"
            );
            assert_eq!(
                own.refused_by(2, &told),
                Some(told.clone()),
                "in the words of the peer"
            );
        }
        assert_eq!(own.refused_by(3, "connection refused"), None);
    }

    #[test]
    fn a_message_without_a_speaker_is_of_version_1() {
        assert_eq!(Speaker::sender(None, 7), Speaker::of_version_1(7));
        let told = v1::Speaker::from(&speaker(7, 2, 3));
        assert_eq!(Speaker::sender(Some(&told), 0), speaker(7, 2, 3));
        let program = "1.0\n".repeat(100);
        let long = Speaker::sender(Some(&v1::Speaker { program, ..told }), 0);
        assert_eq!(long.program.len(), PROGRAM_CHARS_MAX);
        assert!(!long.program.contains('\n'));
    }

    #[test]
    fn the_list_has_each_version_once_and_this_program_speaks_the_latest() {
        for (version, number) in VERSIONS.iter().zip(1..) {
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
