//! `join` and `remove`: changes the members of the cluster.

use super::{
    Consent, Failure, Format, MemberWish,
    confirmation::{self, Forecast},
    output::{Page, count, generic::cell, name, nodes, print},
    request::{Server, Verb, json},
    streams,
};
use raftmq_api::client::Reply;
use serde_json::{Value, json as object};

pub async fn join(
    server: &Server,
    node: u64,
    address: &str,
    wish: MemberWish,
) -> Result<(), Failure> {
    let path = format!("/cluster/nodes/{node}");
    let body = object!({ "address": address });
    let forecast = json(&server.put(&format!("{path}?dry_run=true"), &body).await?)?;
    let question = match forecast["change"].as_str() {
        Some("moves") => format!("Use the new address for node {node}?"),
        Some("replaces") => format!("Replace node {node}?"),
        _ => format!("Let node {node} join?"),
    };
    let forecast_text = Forecast {
        sentences: sentences(&forecast, address),
        question,
    };
    // A change without effect needs no confirmation.
    let wish = match (forecast["change"] == "unchanged", wish) {
        (true, MemberWish::Change(_)) => MemberWish::Change(Consent::Given),
        _ => wish,
    };
    let change = async || streams::with_copy_progress(server, node, server.put(&path, &body)).await;
    carry_out(server, &forecast, forecast_text, wish, change).await
}

pub async fn remove(server: &Server, node: u64, wish: MemberWish) -> Result<(), Failure> {
    let path = format!("/cluster/nodes/{node}");
    let dry = format!("{path}?dry_run=true");
    let forecast = json(&server.ask(Verb::Delete, &dry).await?)?;
    let forecast_text = Forecast {
        sentences: sentences(&forecast, ""),
        question: format!("Remove node {node} for good?"),
    };
    let change = async || server.ask(Verb::Delete, &path).await;
    carry_out(server, &forecast, forecast_text, wish, change).await
}

async fn carry_out(
    server: &Server,
    answer: &Value,
    forecast: Forecast,
    wish: MemberWish,
    change: impl AsyncFnOnce() -> Result<Reply, Failure>,
) -> Result<(), Failure> {
    let MemberWish::Change(consent) = wish else {
        let text = Page::of_terminal().sentences(&forecast.sentences);
        return server.show(answer, |_| text);
    };
    confirmation::seek(server, answer, &forecast, consent)?;
    let changed = json(&change().await?)?;
    match server.format() {
        Format::Json => server.show(&changed, |_| String::new()),
        Format::Text => print(&Page::of_terminal().paragraph("", &done(&changed))),
    }
}

/// Describes the effect of a change, from the server's forecast.
fn sentences(forecast: &Value, address: &str) -> Vec<String> {
    let (node, address) = (cell(&forecast["node_id"]), name(address));
    let first = match forecast["change"].as_str() {
        Some("leaves") => format!(
            "Node {node} is removed for good. It can return with an empty data directory only."
        ),
        Some("joins") => format!("Node {node} ({address}) joins the cluster."),
        Some("replaces") => format!(
            "Node {node} ({address}) takes the place of the lost node {node}. The cluster refuses the lost data directory from then on."
        ),
        Some("moves") => format!("Node {node} is a member already. Its address becomes {address}."),
        Some("unchanged") => {
            return vec![format!(
                "Node {node} is a member at {address} already. Nothing changes."
            )];
        }
        _ => format!("Node {node}: {}.", cell(&forecast["change"])),
    };
    let mut sentences = vec![first, spare(forecast), members(forecast)];
    sentences.extend(queued(forecast, &node));
    sentences
}

/// Describes how many failures the cluster survives after the change.
fn spare(forecast: &Value) -> String {
    match forecast["spare_after"].as_u64().unwrap_or_default() {
        0 => "After this the next failure stops the service.".to_owned(),
        spare => {
            let failures = count(spare, "node", "nodes");
            format!("After this the cluster survives the failure of {failures}.")
        }
    }
}

fn members(forecast: &Value) -> String {
    let list = |name: &str| {
        let ids = forecast[name].as_array().into_iter().flatten();
        ids.map(cell).collect::<Vec<_>>()
    };
    let (members, up) = (list("voters_after"), list("up_after"));
    let down: Vec<_> = members.iter().filter(|id| !up.contains(id)).collect();
    let members = nodes(&members);
    match down.len() {
        0 => format!("The members are then {members}."),
        1 => format!(
            "The members are then {members}, of which {} is down.",
            nodes(&down)
        ),
        _ => format!(
            "The members are then {members}, of which {} are down.",
            nodes(&down)
        ),
    }
}

/// Describes the effect on queued messages.
fn queued(forecast: &Value, node: &str) -> Option<String> {
    if let Some(sessions) = forecast["unimported_sessions"].as_u64() {
        let sessions = count(sessions, "session", "sessions");
        return Some(format!(
            "Node {node} has not imported its data of version 0.1.0. The queued messages of {sessions} are lost."
        ));
    }
    (forecast["change"] == "leaves")
        .then(|| "Persistent sessions keep their queued messages.".to_owned())
}

fn done(changed: &Value) -> String {
    let node = cell(&changed["node_id"]);
    match changed["change"].as_str() {
        Some("leaves") => format!("Node {node} is removed. Its process can be stopped."),
        Some("joins" | "replaces") => format!(
            "Node {node} has joined. It takes clients as soon as it has caught up: 'raftmq ctl cluster' shows it."
        ),
        Some("moves") => format!("Node {node} has its new address."),
        _ => format!("Node {node} is unchanged."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn forecast(change: &str, up_after: &[u64], spare: u64) -> Value {
        object!({
            "node_id": 3, "change": change, "voters": [1, 2, 3], "voters_after": [1, 2], "up_after": up_after,
            "majority_after": 2, "spare_after": spare, "dry_run": true,
        })
    }

    #[test]
    fn a_removal_costs_redundancy_but_no_messages() {
        let mut forecast = forecast("leaves", &[1, 2], 0);
        forecast["stay_behind"] = object!({"sessions": 4, "with_messages": 2, "messages": 12});
        let expected = [
            "Node 3 is removed for good. It can return with an empty data directory only.",
            "After this the next failure stops the service.",
            "The members are then nodes 1 and 2.",
            "Persistent sessions keep their queued messages.",
        ];
        assert_eq!(sentences(&forecast, ""), expected);
    }

    #[test]
    fn a_removal_in_the_middle_of_an_upgrade_warns_of_lost_messages() {
        let mut forecast = forecast("leaves", &[1, 2], 0);
        forecast["unimported_sessions"] = 4.into();
        let text = sentences(&forecast, "").join(" ");
        assert!(text.ends_with("of 4 sessions are lost."), "{text}");
    }

    #[test]
    fn a_join_reports_the_new_fault_tolerance() {
        let text = sentences(&forecast("joins", &[1], 1), "mq3:5363").join(" ");
        let expected = "Node 3 (mq3:5363) joins the cluster. After this the cluster survives the failure of 1 node. \
                        The members are then nodes 1 and 2, of which node 2 is down.";
        assert_eq!(text, expected);
        let same = sentences(&forecast("unchanged", &[1], 1), "mq3:5363");
        assert_eq!(
            same,
            ["Node 3 is a member at mq3:5363 already. Nothing changes."]
        );
    }
}
