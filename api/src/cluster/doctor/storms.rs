//! Connect storms: more clients arrive at a node than it can admit at once.

use raftmq_api_types::Severity;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;

/// Fewer waiting clients are no storm, however slow their logins are.
const WAITING_MIN: u64 = 100;

const FIX: &str = "Wait: the node serves its connected clients first, and admits the others as fast as it can. If \
    the number does not fall, look for clients that connect again and again (raftmq ctl tail). A certificate with a \
    P-256 key and generated passwords make storms shorter.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let storms = answered(&evidence.nodes).filter_map(|(node, answer)| {
        // The clients of a node that does not serve wait for another reason.
        let arrivals = answer.arrivals.as_ref().filter(|_| node.state().takes_clients())?;
        let (handshakes, logins) = (arrivals.handshakes_waiting, arrivals.logins_waiting);
        let (waiting, rate) = (handshakes.saturating_add(logins), arrivals.admitted_per_second);
        if waiting < WAITING_MIN.max(rate) {
            return None;
        }
        let progress = match waiting.checked_div(rate) {
            Some(seconds) => format!("It admits {rate} a second, and so needs about {seconds} s for them."),
            None => "It has admitted none in the last second.".to_owned(),
        };
        let message = format!(
            "Many clients connect to node {} at once: {handshakes} wait for their TLS handshake, and {logins} for \
             their login. {progress}",
            node.name
        );
        Some(
            Finding::new(Severity::Warning, "connect_storm", message)
                .at(node.id)
                .shown_by("handshakes_waiting", handshakes)
                .shown_by("logins_waiting", logins)
                .shown_by("admitted_per_second", rate)
                .fixed_by(FIX),
        )
    });
    storms.collect()
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;
    use crate::node::Arrivals;

    fn with(
        handshakes_waiting: u64,
        logins_waiting: u64,
        admitted_per_second: u64,
    ) -> Vec<Finding> {
        findings(&healthy_with(2, |node| {
            node.arrivals = Some(Arrivals {
                handshakes_waiting,
                logins_waiting,
                admitted_per_second,
                ..Arrivals::default()
            });
        }))
    }

    #[test]
    fn a_storm_is_at_least_a_second_of_work_and_shows_its_progress() {
        assert_eq!(with(50, 49, 0), []);
        assert_eq!(with(300, 300, 5_000), []);
        assert_eq!(codes(&with(0, 100, 0)), ["connect_storm"]);
        let message = &with(9_000, 60, 900)[0].message;
        assert!(
            message.ends_with("It admits 900 a second, and so needs about 10 s for them."),
            "{message}"
        );
    }
}
