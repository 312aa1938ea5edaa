//! Refused connects, refused subscriptions and forced disconnects. Each reason code is one finding, whatever the size of
//! the fleet.

use std::collections::{BTreeMap, BTreeSet};

use raftmq_api_types::Severity::{Notice, Warning};
use raftmq_proto::v1::{ClientEvent, ClientEventKind as Kind, ClientTrouble};

use super::{Evidence, Finding, naming};
use crate::cluster::evidence::answered;

/// So many refused clients are a fleet.
const FLEET: usize = 3;
/// So many events within five to ten minutes are no accident.
const REPEATS: u64 = 5;
/// The same for strangers, whom every open port attracts.
const STRANGER_REPEATS: u64 = 20;
/// MQTT's reason code.
const QUOTA_EXCEEDED: u32 = 0x97;
/// The clients that a finding names.
const NAMED_MAX: usize = 5;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let mut groups: BTreeMap<_, Vec<&ClientTrouble>> = BTreeMap::new();
    // A closed node refuses everybody, and has its own finding.
    let open = answered(&evidence.nodes).filter(|(_, answer)| !answer.is_closed);
    for trouble in open.flat_map(|(_, answer)| &answer.client_troubles) {
        let cause = trouble
            .latest
            .as_ref()
            .map(|event| (event.kind, event.reason_code));
        groups.entry(cause).or_default().push(trouble);
    }
    let of_group = |group: Vec<&ClientTrouble>| {
        let serious = Vec::from_iter(group.iter().copied().filter(|trouble| trouble.is_serious));
        finding(&serious).or_else(|| finding(&group))
    };
    groups.into_values().filter_map(of_group).collect()
}

fn finding(troubles: &[&ClientTrouble]) -> Option<Finding> {
    let all = || troubles.iter();
    let latest = all()
        .flat_map(|trouble| &trouble.latest)
        .max_by_key(|event| event.last_at_ms)?;
    let count: u64 = all().map(|trouble| trouble.count).sum();
    let clients = BTreeSet::from_iter(all().flat_map(|trouble| &trouble.client_hashes)).len();
    let is_serious = all().all(|trouble| trouble.is_serious);
    let (severity, code, subject, fix) = match latest.kind() {
        Kind::Refused if is_serious && (clients >= FLEET || count >= REPEATS) => (
            if clients >= FLEET { Warning } else { Notice },
            "clients_refused",
            "Known clients cannot connect",
            "Correct the clients, or undo the change of their accounts or limits.",
        ),
        Kind::Refused if count >= STRANGER_REPEATS => (
            Notice,
            "strangers_refused",
            "Unknown clients are refused",
            "If they are yours, correct what the reason names. Otherwise you can ban their address.",
        ),
        Kind::SubscriptionRefused => (
            if is_serious { Warning } else { Notice },
            "subscriptions_refused",
            "Subscriptions are refused",
            "Correct the filter, the role or the limit. Then let the clients subscribe again.",
        ),
        Kind::Disconnected if count >= REPEATS && latest.reason_code == Some(QUOTA_EXCEEDED) => (
            Warning,
            "clients_disconnected",
            "The broker keeps disconnecting clients",
            "These clients need not be at fault: a limit is reached. Look for a finding about a full queue, stream or \
             disk. raftmq ctl traffic names the largest publishers.",
        ),
        Kind::Disconnected if count >= REPEATS => (
            Warning,
            "clients_disconnected",
            "The broker keeps disconnecting clients",
            "Correct the clients, or the setting that the reason names.",
        ),
        _ => return None,
    };
    let ids = BTreeSet::from_iter(all().flat_map(|trouble| &trouble.client_ids));
    let ids = Vec::from_iter(ids.into_iter().take(NAMED_MAX).cloned());
    let mut names = Vec::from_iter(ids.iter().map(|id| format!("{id:?}")));
    match clients.saturating_sub(ids.len()) {
        0 if ids.is_empty() => names.push("they did not get as far as an identifier".to_owned()),
        0 => {}
        more => names.push(format!("{more} more")),
    }
    let message = format!(
        "{subject}: {}. {}",
        naming::list(&names),
        last_case(latest, count)
    );
    let finding = Finding::new(severity, code, message)
        .shown_by("client_id", latest.client_id.as_str())
        .shown_by("client_ids", ids)
        .shown_by("clients", clients)
        .shown_by("count", count)
        .shown_by("reason_code", latest.reason_code);
    Some(finding.fixed_by(format!(
        "{fix} The history of one: raftmq ctl clients CLIENTID --history"
    )))
}

fn last_case(event: &ClientEvent, count: u64) -> String {
    let mut text = match count {
        1 => format!("Once, from {}", event.ip_address),
        _ => format!("{count} times lately, the last from {}", event.ip_address),
    };
    if !event.username.is_empty() {
        text += &format!(" as the user {:?}", event.username);
    }
    text.extend(event.topics.iter().map(|filter| format!(" for {filter:?}")));
    format!("{text}: {}.", event.reason.trim_end_matches('.'))
}
