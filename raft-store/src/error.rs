//! Why a store cannot be opened, and why a proposal or a read fails.

use std::io;
use std::path::PathBuf;

use crate::storage::failure::REPLACE;
use crate::storage::identity::IdentityError;
use crate::storage::log::LogOpenError;

/// Why a store cannot be opened. The text says what to do.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The configuration is invalid.
    #[error("the cluster configuration is impossible: {0}")]
    Config(String),
    /// The data directory is another node's, locked, or unreadable.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The disk has too little free space.
    #[error("{0}; make room and start the node again")]
    DiskFull(String),
    /// The log cannot be used.
    #[error("{0}. {REPLACE}")]
    Log(#[from] LogOpenError),
    /// The last snapshot cannot be read although the log depends on it.
    #[error("the snapshot {path} cannot be read: {reason}. {REPLACE}")]
    Snapshot {
        /// The snapshot file or its directory.
        path: PathBuf,
        /// A description of the problem.
        reason: String,
    },
    /// The data directory of a cluster of one node cannot be used: there is no other copy.
    #[error(
        "{0}. No other node has a copy of this data, so keep the directory. See what it can save: raftmq recover \
         --data-dir DIR --dry-run. Otherwise restore the data directory from a backup"
    )]
    OnlyCopy(String),
    /// Reading or writing failed.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The underlying error.
        source: io::Error,
    },
    /// Raft did not start.
    #[error("Raft cannot start: {0}")]
    Raft(String),
}

impl OpenError {
    /// Adapts the advice in the error to a cluster of `nodes` nodes.
    pub(crate) fn in_cluster_of(self, nodes: usize) -> Self {
        match self {
            Self::Log(error) if nodes == 1 => Self::OnlyCopy(error.to_string()),
            Self::Snapshot { path, reason } if nodes == 1 => {
                let path = path.display();
                Self::OnlyCopy(format!("the snapshot {path} cannot be read: {reason}"))
            }
            Self::Identity(IdentityError::Damaged { path, reason }) if nodes == 1 => {
                Self::OnlyCopy(format!("{} is damaged ({reason})", path.display()))
            }
            other => other,
        }
    }
}

/// Why a proposal failed, or why its outcome is unknown.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Too many proposals of this node are waiting. Nothing was done; try again later.
    #[error("too many commands are waiting on this node")]
    Overloaded,
    /// The command is larger than a log entry may be. Nothing was done.
    #[error("the command has {bytes} bytes, at most {limit} are allowed")]
    TooLarge {
        /// Its encoded size.
        bytes: usize,
        /// [`Limits::op_bytes`](crate::Limits::op_bytes).
        limit: usize,
    },
    /// The table has no room for what the command would add. Nothing was done.
    #[error(
        "the memory for sessions, subscriptions and retained messages is used up (mqtt.max_table_bytes)"
    )]
    TableFull,
    /// This node is not part of the running cluster (yet). Nothing was done.
    #[error("this node is not serving: {0}")]
    NotReady(String),
    /// No answer in time. The command may have taken effect or may still do so.
    #[error("no quorum confirmed the command in time")]
    TimedOut,
    /// The node was declared down while the command was in flight, or lost track of it. It may have taken effect.
    #[error("the outcome of the command is not known")]
    Unknown,
    /// The store was shut down or its storage failed. The command may have taken effect.
    #[error("the store has stopped")]
    Stopped,
}

/// Why a linearizable read is not possible.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ReadError {
    /// No leader confirmed in time.
    #[error("no leader confirmed the read in time")]
    TimedOut,
    /// The store was shut down or its storage failed.
    #[error("the store has stopped")]
    Stopped,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_error_of_a_single_node_does_not_advise_rejoining() {
        let damaged = || OpenError::Snapshot {
            path: "data/snapshots".into(),
            reason: "it ends early".into(),
        };
        let alone = damaged().in_cluster_of(1).to_string();
        assert!(
            alone.contains("it ends early. No other node has a copy"),
            "{alone}"
        );
        assert!(!alone.contains("ctl join"), "{alone}");
        let member = damaged().in_cluster_of(3).to_string();
        assert!(
            member.contains("raftmq ctl join NODE HOST:PORT"),
            "{member}"
        );
    }
}
