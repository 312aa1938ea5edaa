//! How quickly the nodes of a test give each other up.

use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixListener};
use std::os::unix::process::parent_id;
use std::sync::OnceLock;
use std::time::Duration;

/// A node that waits for CPU time keeps its lease and its leadership. The heartbeat and `election_min` stay, so a
/// cluster starts as quickly as in production. A killed node is declared down after its lease.
const PATIENT: [(&str, &str); 3] = [
    ("RAFTMQ_CLUSTER_ELECTION_MAX", "2800ms"),
    ("RAFTMQ_CLUSTER_LEASE", "3s"),
    // These nodes have no load balancer to wait for. Earlier releases ignore an unknown name in lower case.
    ("raftmq_node_drain_delay", "0s"),
];
/// The tests of one run that use the timing of production at once.
const PRODUCTION_TESTS_MAX: u32 = 3;
/// The interval at which a further test looks for a free turn.
const TURN_POLL: Duration = Duration::from_millis(50);

#[derive(Debug, Clone, Copy)]
pub(crate) enum Timing {
    Patient,
    Production,
}

impl Timing {
    /// The bounds on time of a long run are about the defaults.
    pub(crate) fn of_this_run() -> Self {
        match crate::is_long() {
            true => Self::Production,
            false => Self::Patient,
        }
    }

    pub(crate) fn settings(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Patient => &PATIENT,
            Self::Production => &[],
        }
    }
}

/// Waits until few other tests of this run of nextest use the timing of production.
///
/// A turn is the name of a socket, which the kernel frees when the test's process ends.
pub(crate) fn await_production_turn() {
    static TURN: OnceLock<UnixListener> = OnceLock::new();
    if std::env::var_os("NEXTEST").is_none() {
        return;
    }
    let take = |turn| {
        let name = format!("raftmq-production-timing-{}-{turn}", parent_id());
        UnixListener::bind_addr(&SocketAddr::from_abstract_name(name).ok()?).ok()
    };
    TURN.get_or_init(|| {
        loop {
            match (0..PRODUCTION_TESTS_MAX).find_map(take) {
                Some(turn) => break turn,
                None => std::thread::sleep(TURN_POLL),
            }
        }
    });
}
