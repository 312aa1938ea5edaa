//! Consumers that stand still or fall behind, and retained messages that can stop one.

use raftmq_api_types::Severity;
use raftmq_proto::v1::Stall;

use super::Evidence;
use super::Finding;
use crate::cluster::evidence::answered;
use crate::cluster::stalls::{of_cluster, sentence};
use crate::time;

/// Maximum number of consumers reported. A broken service can stop a whole fleet.
const NAMED_MAX: usize = 10;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let is_explained = |stall: &Stall| {
        let mut failing = evidence
            .connectors
            .iter()
            .filter(|it| it.state().is_failing());
        stall.kind == "connector" && failing.any(|it| it.known.definition.name == stall.name)
    };
    let counts = answered(&evidence.nodes).filter_map(|(_, it)| Some(it.stalls.as_ref()?.count));
    let all = of_cluster(&evidence.nodes);
    let count = counts.fold(all.len() as u64, u64::max);
    let named = all
        .into_iter()
        .filter(|it| !is_explained(it))
        .take(NAMED_MAX);
    let found = named.map(|it| finding(it).shown_by("consumers", count));
    found.chain(of_retained(evidence)).collect()
}

fn finding(stall: &Stall) -> Finding {
    let mut message = format!("{} Waiting messages: {}", sentence(stall), stall.waiting);
    if let Some(oldest) = &stall.oldest {
        let number = (oldest.sequence > 0).then(|| format!(" number {},", oldest.sequence));
        let (number, since) = (number.unwrap_or_default(), time::rfc3339(oldest.at_ms));
        message += &format!(
            "; the oldest is{number} on {:?} since {since}",
            oldest.topic
        );
    }
    if !stall.cause.is_empty() {
        message += &format!(". The cause: {}", stall.cause.trim_end_matches('.'));
    }
    let code = match stall.is_falling_behind {
        true => "consumer_falls_behind",
        false => "consumer_stalled",
    };
    let oldest = stall.oldest.as_ref();
    Finding::new(Severity::Warning, code, message + ".")
        .shown_by("kind", stall.kind.as_str())
        .shown_by("name", stall.name.as_str())
        .shown_by("source", stall.source.as_str())
        .shown_by("seconds", stall.seconds)
        .shown_by("waiting", stall.waiting)
        .shown_by("oldest_topic", oldest.map(|it| it.topic.as_str()))
        .shown_by(
            "oldest_sequence",
            oldest.map(|it| it.sequence).filter(|it| *it > 0),
        )
        .fixed_by(fix(stall))
}

/// Clients choose their names, so no command has one.
fn fix(stall: &Stall) -> &'static str {
    match (&*stall.kind, stall.is_falling_behind) {
        ("session" | "stream_reader", true) => {
            "Make the client faster, or spread its messages over a share group."
        }
        ("stream_group", true) => "Start more members, or make them faster.",
        (_, true) => "Make its target faster, or send it fewer messages.",
        ("session" | "stream_reader", _) => {
            "See what the client does: raftmq ctl trace --client CLIENTID. Then correct or restart it."
        }
        ("stream_group", _) => {
            "Correct or restart the members. To set jobs aside on which they fail: raftmq ctl stream limit STREAM \
             --group GROUP --max-deliveries 5"
        }
        ("bridge_session", _) => {
            "To send its messages, enable the bridge, or put the entry back with its former name and filter. To give them \
             up and end the session: raftmq ctl kick 'CLIENTID'"
        }
        ("connector", _) => {
            "Check its target: raftmq ctl connector test NAME. To connect anew, pause and resume it."
        }
        _ => {
            "Check the other server and the network. raftmq ctl plugins shows the counts and the last error."
        }
    }
}

fn of_retained(evidence: &Evidence) -> Option<Finding> {
    // Every node has all retained messages.
    let newest = answered(&evidence.nodes)
        .max_by_key(|(_, it)| it.applied_index)?
        .1;
    let found = newest
        .questionable_retained
        .as_ref()
        .filter(|it| it.count > 0)?;
    let message = format!(
        "Retained messages with a control character: {}. The first is on {:?}, from {:?}. Clients such as mosquitto_sub \
         close their connection on it after SUBSCRIBE.",
        found.count, found.first_topic, found.first_publisher
    );
    let fix = "Correct the publisher, and delete them: raftmq ctl purge retained FILTER. To refuse such messages, set \
        mqtt.refuse_control_characters.";
    let finding = Finding::new(Severity::Warning, "retained_control_character", message)
        .shown_by("topic", found.first_topic.as_str())
        .shown_by("messages", found.count);
    Some(finding.fixed_by(fix))
}
