//! The programs that run the table.

use std::path::PathBuf;

use raftmq_cluster_tests::raftmq_binary;

use crate::upgrade::long::released_program;

/// A release. Older ones compare as less.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Release {
    protocol: u8,
    commit: &'static str,
}

/// The releases from which a cluster upgrades node by node, with their protocols between nodes.
const RELEASES: [(&str, u8); 6] = [
    ("34d1315", 5),
    ("127ce49f", 14),
    ("0dd0e25c", 15),
    ("af6ea831", 16),
    ("48640ff9", 17),
    ("1ad730dd", 18),
];

impl Release {
    pub fn of(commit: &str) -> Self {
        let found = RELEASES.into_iter().find(|(known, _)| *known == commit);
        let (commit, protocol) = found.unwrap_or_else(|| panic!("{commit} is no release"));
        Self { protocol, commit }
    }

    pub fn oldest() -> Self {
        Self::of(RELEASES[0].0)
    }
}

/// A build of `raftmq`, for the nodes and for `ctl`.
#[derive(Clone)]
pub(super) struct Program {
    pub name: String,
    pub file: PathBuf,
    pub max_protocol_version: Option<u8>,
}

impl Program {
    pub fn today() -> Self {
        Self {
            name: "today".into(),
            file: raftmq_binary().into(),
            max_protocol_version: None,
        }
    }

    pub fn today_with_protocol_of(release: Release) -> Self {
        Self {
            name: format!("today with protocol {}", release.protocol),
            max_protocol_version: Some(release.protocol),
            ..Self::today()
        }
    }

    /// Builds the release if its program is missing.
    pub fn released(release: Release) -> Self {
        Self {
            name: release.commit.into(),
            file: released_program(release.commit),
            max_protocol_version: None,
        }
    }
}
