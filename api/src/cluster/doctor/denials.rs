//! Clients that are kept out, or whose messages are mostly denied. Neither needs to notice it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use raftmq_api_types::Severity;
use raftmq_proto::v1::ClientDenial;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;

/// Maximum number of clients reported. One wrong role can concern a whole fleet.
const NAMED_MAX: usize = 5;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let nodes = answered(&evidence.nodes);
    let all = nodes.flat_map(|(node, answer)| answer.denials.iter().map(|it| (node.id, it)));
    let (mut all, mut named) = (Vec::from_iter(all), BTreeSet::new());
    // A device that connects for each message has its denials on all nodes.
    let mut sums = BTreeMap::new();
    for (_, it) in &all {
        *sums.entry((&it.client_id, &it.action)).or_insert(0) += it.count;
    }
    let sum = |it: &ClientDenial| sums[&(&it.client_id, &it.action)];
    all.sort_by_key(|(_, it)| {
        (
            severity(it),
            Reverse(sum(it)),
            &it.client_id,
            Reverse(it.at_ms),
        )
    });
    all.retain(|(_, it)| named.insert((&it.client_id, &it.action)));
    let worst = all.into_iter().take(NAMED_MAX);
    let of_clients = worst.map(|(node, denial)| finding(denial, sum(denial)).at(node));
    of_closed(evidence).into_iter().chain(of_clients).collect()
}

/// Many deployments let clients subscribe to `#`, and rely on the rules for the rest.
fn severity(denial: &ClientDenial) -> Severity {
    match denial.action == "publish" || denial.is_of_stream {
        true => Severity::Warning,
        false => Severity::Notice,
    }
}

fn finding(denial: &ClientDenial, count: u64) -> Finding {
    let ClientDenial {
        client_id,
        topic,
        reason,
        ..
    } = denial;
    let (deed, fix) = match &*denial.action {
        "publish" => (
            "from",
            "Correct the client's topic, or its rules. MQTT 3.1.1 and QoS 0 do not tell a client of this.",
        ),
        _ if denial.is_of_stream => (
            "for",
            "Allow its role to subscribe to the topics. Then get the skipped messages back: raftmq ctl stream seek",
        ),
        _ => (
            "for",
            "If the client needs these messages, allow its role to receive them.",
        ),
    };
    let message = format!(
        "Most messages {deed} the client {client_id:?} are denied: {count} so far, the last on {topic:?}, because {}.",
        reason.trim_end_matches('.')
    );
    Finding::new(severity(denial), "client_denied", message)
        .shown_by("client_id", client_id.as_str())
        .shown_by("action", denial.action.as_str())
        .shown_by("topic", topic.as_str())
        .shown_by("messages", count)
        .fixed_by(fix)
}

fn of_closed(evidence: &Evidence) -> Option<Finding> {
    let closed = answered(&evidence.nodes).filter(|(_, answer)| answer.is_closed);
    let ids = Vec::from_iter(closed.map(|(node, _)| node.id));
    let names = Vec::from_iter(ids.iter().map(u64::to_string)).join(", ");
    let message = format!("These nodes keep all clients out, because mqtt.closed is set: {names}.");
    let fix = "Complete the restore, and resume the connectors. Then remove the setting, and restart the nodes.";
    let is_any = !ids.is_empty();
    is_any.then(|| {
        Finding::new(Severity::Warning, "closed", message)
            .shown_by("nodes", ids)
            .fixed_by(fix)
    })
}
