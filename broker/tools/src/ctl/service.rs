//! Whether the cluster serves clients. In an outage each command says so first.

use super::{
    Command, Failure, Format,
    output::{nodes, note},
    request::{Server, Verb, json},
};
use raftmq_api::{NOT_ASKED, NOT_JOINED};
use raftmq_telemetry::platform::Platform;
use serde_json::Value;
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
        Ok(Ok(cluster)) => told(&cluster),
        // The command fails as well, and says why.
        Ok(Err(_)) => None,
        Err(_) => {
            let answer = json(&ready).unwrap_or_default();
            let reason = answer["message"].as_str().unwrap_or("no reason is given");
            Some(format!("The asked node does not serve clients: {reason}"))
        }
    })
}

fn told(cluster: &Value) -> Option<String> {
    let (is_available, text) = state(cluster);
    if is_available {
        return None;
    }
    let rows = cluster["nodes"].as_array().into_iter().flatten();
    if rows.clone().any(|row| row["error"] == NOT_ASKED) {
        // Only the asked node has answered. `text` ends with the first sentence of its reason.
        let reason = rows.clone().find_map(|row| row["reason"].as_str());
        let remedy = match reason.and_then(|reason| reason.split_once(". ")) {
            Some((_, remedy)) => format!(" {}.", remedy.trim_end_matches('.')),
            None => String::new(),
        };
        return Some(format!("{text}{remedy} {MORE}"));
    }
    let is_local = rows.clone().all(|row| {
        let name = row["node_name"].as_str();
        name.is_some_and(|name| name.contains("@127.0.0.1:"))
    });
    let is_down = |error: &str| !error.contains(NOT_JOINED);
    let silent = rows.filter(|row| row["error"].as_str().is_some_and(is_down));
    let silent: Vec<_> = silent.filter_map(|row| row["node_id"].as_u64()).collect();
    let remedy = match Platform::of_this_process() {
        _ if silent.is_empty() => String::new(),
        // The command cannot see who has started the nodes of this machine.
        Platform::Machine if is_local => format!(
            " Start {}; under raftmq dev: raftmq dev --restart NODE.",
            nodes(&silent)
        ),
        Platform::Machine => format!(" Start {}: systemctl start raftmq.", nodes(&silent)),
        Platform::Container | Platform::Development => format!(" Start {}.", nodes(&silent)),
        Platform::Kubernetes => format!(" Look for {}: kubectl get pods.", nodes(&silent)),
    };
    Some(format!("{text}{remedy} {MORE}"))
}

/// Whether the cluster serves, and a sentence about it, from the answer of `/cluster`.
pub fn state(cluster: &Value) -> (bool, String) {
    let service = &cluster["service"];
    if let (Some(is_available), Some(text)) =
        (service["available"].as_bool(), service["text"].as_str())
    {
        return (is_available, text.to_owned());
    }
    // Nodes of version 0.1 do not send the `service` field.
    let rows = cluster["nodes"].as_array().map_or(&[][..], Vec::as_slice);
    let serves = |row: &&Value| row["ready"] == true || row["drain"].is_object();
    let (serving, all) = (rows.iter().filter(serves).count(), rows.len());
    let needed = all / 2 + 1;
    match cluster["leader_id"].as_u64() {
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
    use serde_json::json;

    #[test]
    fn an_outage_is_reported_with_the_nodes_to_start() {
        let text = "Out of service: 1 of 3 nodes runs, 2 are needed.";
        let mut cluster = json!({
            "service": {"available": false, "text": text},
            "nodes": [{"node_id": 1}, {"node_id": 2, "error": "x"}, {"node_id": 3, "error": "x"}],
        });
        let expected = "Out of service: 1 of 3 nodes runs, 2 are needed. Start nodes 2 and 3: systemctl start raftmq. \
                        'raftmq ctl doctor' says more.";
        assert_eq!(told(&cluster).as_deref(), Some(expected));
        cluster["service"]["available"] = true.into();
        assert_eq!(told(&cluster), None);
    }

    #[test]
    fn an_older_node_is_understood() {
        let row = |id: u64, ready: bool| json!({"node_id": id, "ready": ready});
        let mut cluster =
            json!({"leader_id": 2, "nodes": [row(1, true), row(2, true), row(3, false)]});
        assert_eq!(
            state(&cluster),
            (
                true,
                "In service: 2 of 3 nodes serve, node 2 leads.".to_owned()
            )
        );
        cluster["nodes"][0]["ready"] = false.into();
        assert!(!state(&cluster).0);
    }

    #[test]
    fn a_node_outside_the_cluster_gives_its_own_remedy() {
        let cluster = json!({
            "service": {"available": false, "text": "No member: it is empty."},
            "nodes": [
                {"node_id": 1, "error": NOT_ASKED},
                {"node_id": 2, "reason": "it is empty. Run raftmq ctl join 2 b:7"},
            ],
        });
        let expected = format!("No member: it is empty. Run raftmq ctl join 2 b:7. {MORE}");
        assert_eq!(told(&cluster), Some(expected));
    }

    #[test]
    fn a_running_node_that_has_not_joined_needs_no_start() {
        let cluster = json!({
            "service": {"available": false, "text": "Out of service."},
            "nodes": [{"node_id": 2, "error": NOT_JOINED}, {"node_id": 3, "error": "x"}],
        });
        let text = told(&cluster).expect("an outage");
        assert!(text.contains("Start node 3:"), "{text}");
    }
}
