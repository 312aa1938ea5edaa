//! The programs that the nodes of an upgrade run: the last release, and the program under test.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use raftmq_cluster_tests::{Cluster, Node, Setup, raftmq_binary};

/// The version that the last release reports.
pub(super) const RELEASED_VERSION: &str = "0.6.0";
const RELEASED_COMMIT: &str = "1ad730dd";
pub(super) const HOLD: &str = "RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION";

/// A build of `raftmq`, for the nodes and for `ctl`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Program {
    /// The last release.
    Released,
    /// The last release, held at an older protocol. It writes the log entries of the release that had this protocol.
    Held { protocol: u32 },
    /// The program under test.
    Present,
}

impl Program {
    /// The executable. Builds the release if it is missing, which takes minutes.
    pub fn file(self) -> PathBuf {
        if self == Self::Present {
            return raftmq_binary().into();
        }
        let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("released-program.sh");
        let mut command = Command::new(script);
        command.arg(RELEASED_COMMIT).stderr(Stdio::inherit());
        let output = command.output().expect("the script starts");
        assert!(output.status.success(), "no program of {RELEASED_COMMIT}");
        String::from_utf8_lossy(&output.stdout).trim_end().into()
    }

    /// Makes it the program of the node's next start.
    pub fn install(self, node: &mut Node) {
        node.set_program(&self.file());
        match self {
            Self::Held { protocol } => node.set(HOLD, &protocol.to_string()),
            Self::Released | Self::Present => node.unset(HOLD),
        }
    }

    /// Builds a cluster whose nodes all have this program, and starts none.
    pub fn build(self, setup: Setup) -> Cluster {
        let mut cluster = setup.build();
        for id in cluster.ids() {
            self.install(cluster.node_mut(id));
        }
        cluster
    }

    /// Starts a cluster of this program, and waits until it serves.
    pub async fn start(self, setup: Setup) -> Cluster {
        let mut cluster = self.build(setup);
        cluster.start_all();
        cluster.all_ready().await;
        cluster.links_up().await;
        cluster
    }
}
