//! Joins the nodes' reports of consumers that stand still or fall behind.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use raftmq_api_types::StallRow;
use raftmq_config::measures::rounded_time;
use raftmq_proto::v1::Stall;

use super::evidence::{NodeEvidence, answered};

/// Each consumer once, in the report that knows most. Clients come last.
pub(crate) fn of_cluster(nodes: &[NodeEvidence]) -> Vec<&Stall> {
    let reports = answered(nodes).filter_map(|(_, answer)| answer.stalls.as_ref());
    let mut best = BTreeMap::new();
    for stall in reports.flat_map(|it| &it.worst) {
        let known = best
            .entry((&stall.kind, &stall.name, &stall.source))
            .or_insert(stall);
        let worth = |it: &Stall| (!it.cause.is_empty(), it.seconds);
        if worth(stall) > worth(known) {
            *known = stall;
        }
    }
    let mut all = Vec::from_iter(best.into_values());
    all.sort_by_key(|it| (it.kind == "session", Reverse(it.seconds)));
    all
}

/// `The group "billing" of the stream "telemetry" has not advanced for 75 s.`
pub(crate) fn sentence(stall: &Stall) -> String {
    let Stall { name, source, .. } = stall;
    let subject = match &*stall.kind {
        "session" => format!("The client {name:?}"),
        "stream_reader" => format!("The client {name:?}, which reads {source:?},"),
        "stream_group" => format!("The group {name:?} of the stream {source:?}"),
        "bridge" => format!("The entry {source:?} of the bridge {name:?}"),
        kind => format!("The {} {name:?}", kind.replace('_', " ")),
    };
    let time = rounded_time(Duration::from_secs(stall.seconds));
    match stall.is_falling_behind {
        true => format!("{subject} has been falling behind for {time}."),
        false => format!("{subject} has not advanced for {time}."),
    }
}

pub(crate) fn rows(nodes: &[NodeEvidence]) -> Vec<StallRow<'_>> {
    let all = of_cluster(nodes).into_iter();
    all.map(|it| StallRow {
        kind: &it.kind,
        name: &it.name,
        source: &it.source,
        waiting: it.waiting,
        message: sentence(it),
    })
    .collect()
}
