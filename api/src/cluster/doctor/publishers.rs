//! A publisher that sends far more than all others together.

use raftmq_api_types::Severity;
use raftmq_proto::traffic::add_period;
use raftmq_proto::v1::TrafficPeriod;

use super::{Evidence, Finding};
use crate::cluster::evidence::answered;

/// Among fewer publishers, a back end that sends most messages is usual.
const PUBLISHERS_MIN: usize = 20;
const PERCENT_MIN: u64 = 90;
/// A minute of the rate that the manual's first role allows.
const MESSAGES_MIN: u64 = 6_000;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let mut all = TrafficPeriod::default();
    for period in answered(&evidence.nodes).flat_map(|(_, answer)| &answer.traffic) {
        add_period(&mut all, period);
    }
    let Some(largest) = all
        .publishers
        .iter()
        .max_by_key(|publisher| publisher.messages)
    else {
        return Vec::new();
    };
    let percent = largest.messages * 100 / all.messages;
    if all.publishers.len() < PUBLISHERS_MIN
        || largest.messages < MESSAGES_MIN
        || percent < PERCENT_MIN
    {
        return Vec::new();
    }
    let message = format!(
        "The client {:?} has published {percent} % of all recent messages, up to {} a second.",
        largest.client_id, largest.peak
    );
    let finding = Finding::new(Severity::Notice, "publisher_dominates", message)
        .shown_by("client_id", largest.client_id.as_str())
        .shown_by("username", largest.username.as_str())
        .shown_by("messages", largest.messages)
        .shown_by("percent", percent);
    vec![finding.fixed_by("raftmq ctl traffic lists the largest publishers.")]
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;
    use raftmq_proto::v1::PublisherTraffic;

    #[test]
    fn a_flood_in_a_fleet_is_named_and_a_lone_back_end_is_not() {
        let found = |messages: u64, others: u64, of_each: u64| {
            let publisher = |number: u64| PublisherTraffic {
                client_id: number.to_string(),
                messages: if number == 0 { messages } else { of_each },
                ..PublisherTraffic::default()
            };
            let traffic = TrafficPeriod {
                messages: messages + others * of_each,
                publishers: (0..=others).map(publisher).collect(),
                ..TrafficPeriod::default()
            };
            codes(&findings(&healthy_with(2, |node| {
                node.traffic = Some(traffic)
            })))
        };
        assert_eq!(found(9_000, 30, 10), ["publisher_dominates"]);
        for quiet in [
            found(9_000, 3, 10),
            found(900, 30, 1),
            found(9_000, 30, 100),
        ] {
            assert!(quiet.is_empty());
        }
    }
}
