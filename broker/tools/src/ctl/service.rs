//! Whether the cluster serves clients. In an outage each command says so first.

use super::{
    Command, Failure, Format,
    output::{nodes, note},
    request::{Server, Verb, error_of, json, typed},
};
use raftmq_api::node::older;
use raftmq_api_types::Overview;
use raftmq_store::health::NodeState;
use std::time::Duration;

const MORE: &str = "'raftmq ctl doctor' says more.";
const NOT_READY: u16 = 503;
/// Timeout for fetching the details of an outage. The command itself still has to run.
const PATIENCE: Duration = Duration::from_secs(8);

/// Says on standard error that the cluster is out of service, unless the command itself says so first.
///
/// # Errors
/// The node does not answer at all.
pub async fn warn_of_outage(server: &Server, command: &Command) -> Result<(), Failure> {
    let says_so = matches!(
        command,
        Command::Doctor(_) | Command::Cluster(_) | Command::Top(_)
    );
    if says_so && server.format() == Format::Text {
        return Ok(());
    }
    if let Some(outage) = outage(server).await? {
        note(&outage);
    }
    Ok(())
}

/// Describes the outage and its remedy, or returns `None` if the cluster serves.
///
/// If the target node is ready, this costs one request, which involves no other node.
///
/// # Errors
/// The node does not answer at all.
pub async fn outage(server: &Server) -> Result<Option<String>, Failure> {
    let ready = server.probe("/ready").await?;
    if ready.status != NOT_READY {
        return Ok(None);
    }
    let overview = async { json(&server.ask(Verb::Get, "/cluster").await?) };
    Ok(match tokio::time::timeout(PATIENCE, overview).await {
        Ok(Ok(cluster)) => typed(&cluster).ok().and_then(|it| told(&it)),
        // The command fails as well, and says why.
        Ok(Err(_)) => None,
        Err(_) => {
            let answer = json(&ready).unwrap_or_default();
            let reason = Some(error_of(&answer).message).filter(|it| !it.is_empty());
            let reason = reason.unwrap_or("no reason is given");
            Some(format!("The asked node does not serve clients: {reason}"))
        }
    })
}

fn told(cluster: &Overview<'_>) -> Option<String> {
    let (is_available, text) = state(cluster);
    if is_available {
        return None;
    }
    let is_older = cluster.answers().all(|row| row.state.word.is_empty());
    let remedy = match is_older {
        true => remedy_for_older(cluster),
        false => cluster.service.remedy.clone(),
    };
    let remedy = remedy.map_or_else(String::new, |remedy| format!(" {remedy}"));
    Some(format!("{text}{remedy} {MORE}"))
}

/// Nodes before version 0.5.0 send neither states nor a remedy.
fn remedy_for_older(cluster: &Overview<'_>) -> Option<String> {
    let in_state = |state| {
        let silent = cluster
            .silent()
            .filter(|row| older::silence(row.error) == state);
        Vec::from_iter(silent.map(|row| row.node_id))
    };
    if !in_state(NodeState::Unknown).is_empty() {
        // Only the asked node has answered.
        let advice = older::health(cluster.answers().next()?.reason).advice?;
        return Some(format!("{advice}."));
    }
    let down = in_state(NodeState::Unreachable);
    (!down.is_empty()).then(|| format!("Start {}.", nodes(&down)))
}

/// Whether the cluster serves, and a sentence about it, from the answer of `/cluster`.
pub fn state(cluster: &Overview<'_>) -> (bool, String) {
    // Nodes of version 0.1 do not send the `service` field.
    if !cluster.service.text.is_empty() {
        return (cluster.service.available, cluster.service.text.clone());
    }
    let serving = cluster
        .answers()
        .filter(|it| it.ready || it.drain.is_some());
    let (serving, all) = (serving.count(), cluster.nodes.len());
    let needed = all / 2 + 1;
    match cluster.leader_id {
        Some(leader) if serving >= needed => {
            let text = format!("In service: {serving} of {all} nodes serve, node {leader} leads.");
            (true, text)
        }
        _ => {
            let text = format!("Out of service: {serving} of {all} nodes serve, {needed} needed.");
            (false, text)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::json;

    #[test]
    fn an_outage_is_reported_with_the_nodes_to_start() {
        let text = "Out of service: 1 of 3 nodes runs, 2 are needed.";
        let mut cluster = json!({
            "service": {"available": false, "text": text},
            "nodes": [{"node_id": 1}, {"node_id": 2, "error": "x"}, {"node_id": 3, "error": "x"}],
        });
        let expected = "Out of service: 1 of 3 nodes runs, 2 are needed. Start nodes 2 and 3. \
                        'raftmq ctl doctor' says more.";
        assert_eq!(told(&sample(&cluster)).as_deref(), Some(expected));
        cluster["service"]["available"] = true.into();
        assert_eq!(told(&sample(&cluster)), None);
    }

    #[test]
    fn an_older_node_is_understood() {
        let row = |id: u64, ready: bool| json!({"node_id": id, "ready": ready});
        let mut cluster =
            json!({"leader_id": 2, "nodes": [row(1, true), row(2, true), row(3, false)]});
        assert_eq!(
            state(&sample(&cluster)),
            (
                true,
                "In service: 2 of 3 nodes serve, node 2 leads.".to_owned()
            )
        );
        cluster["nodes"][0]["ready"] = false.into();
        assert!(!state(&sample(&cluster)).0);
    }

    #[test]
    fn a_node_outside_the_cluster_gives_its_own_remedy() {
        let cluster = json!({
            "service": {"available": false, "text": "No member: it is empty."},
            "nodes": [
                {"node_id": 1, "error": "not asked"},
                {"node_id": 2, "reason": "it is empty. Run raftmq ctl join 2 b:7"},
            ],
        });
        let expected = format!("No member: it is empty. Run raftmq ctl join 2 b:7. {MORE}");
        assert_eq!(told(&sample(&cluster)), Some(expected));
    }

    #[test]
    fn a_running_node_that_has_not_joined_needs_no_start() {
        let cluster = json!({
            "service": {"available": false, "text": "Out of service."},
            "nodes": [{"node_id": 2, "error": "has not joined its cluster yet"}, {"node_id": 3, "error": "x"}],
        });
        let text = told(&sample(&cluster)).expect("an outage");
        assert!(text.contains("Start node 3."), "{text}");
    }
}
