//! Runs the doctor at intervals, so that its findings reach the log, the metrics and the history although nobody asks.

use std::time::{Duration, Instant};

use tokio::time::sleep;

use super::examination::{Depth, examine};
use super::timeline::learn_stop_requests;
use crate::api::Api;
use crate::replicated::KnownNode;

/// The pause after a start or a change of the cluster. It doubles, so that findings follow such an event closely.
const PAUSE_MIN: Duration = Duration::from_secs(1);
/// The usual pause between two rounds.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The first round waits this long for the node's lease: several elections.
const START_PATIENCE: Duration = Duration::from_secs(10);

/// Examines the cluster again and again. Also moves failing connectors. Never returns.
pub async fn watch(api: Api) {
    tokio::join!(
        rounds(&api),
        learn_stop_requests(&api),
        super::reach::move_failing_connectors(&api)
    );
}

/// The facts that this node has without asking another. A change causes a round.
#[derive(PartialEq)]
struct Outline {
    nodes: Vec<KnownNode>,
    leader: Option<u64>,
    has_lease: bool,
}

impl Outline {
    fn of(api: &Api) -> Outline {
        let replicated = api.replicated();
        Outline {
            nodes: replicated.nodes(),
            leader: replicated.leader(),
            has_lease: replicated.has_lease(),
        }
    }
}

/// Only a request finds copies that differ. The rounds then keep comparing, so that the alert lasts as long as the fault.
fn depth(api: &Api) -> Depth {
    let findings = api.findings();
    match findings
        .iter()
        .any(|finding| matches!(finding.code, "table_differs" | "queues_differ"))
    {
        true => Depth::WithComparison,
        false => Depth::Reports,
    }
}

async fn rounds(api: &Api) {
    let started = Instant::now();
    while !api.replicated().has_lease() && started.elapsed() < START_PATIENCE {
        sleep(PAUSE_MIN / 4).await;
    }
    sleep(PAUSE_MIN).await;
    *api.examined_at() = Some(Instant::now());
    let mut pause = PAUSE_MIN;
    loop {
        let outline = Outline::of(api);
        let began = Instant::now();
        examine(api, depth(api)).await;
        // An overloaded cluster changes often and answers slowly, and the rounds must not add much to its load.
        sleep((began.elapsed() * 2).min(PAUSE_MAX)).await;
        let due = Instant::now() + pause;
        pause = (pause * 2).min(PAUSE_MAX);
        while Instant::now() < due {
            sleep(PAUSE_MIN).await;
            if Outline::of(api) != outline {
                pause = PAUSE_MIN;
                break;
            }
        }
    }
}
