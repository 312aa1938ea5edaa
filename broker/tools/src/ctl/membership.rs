//! `join` and `remove`: changes the members of the cluster.

use super::{
    Failure,
    confirmation::{self, Forecast, Yes},
    output::{Page, count, name, nodes},
    plan::node,
    request::{Server, Verb, json, typed},
    streams,
};
use raftmq_api::client::Reply;
use raftmq_api_types::MembershipChanged;
use serde_json::{Value, json as object};

#[derive(Debug, PartialEq, clap::Args)]
struct Change {
    /// Print only what would happen
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: Yes,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Join {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
    /// Address at which the other nodes reach it, port 5363 by default
    #[arg(value_name = "HOST:PORT", value_parser = address)]
    address: String,
    #[command(flatten)]
    change: Change,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Remove {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
    #[command(flatten)]
    change: Change,
}

/// `HOST:PORT`; port 5363 if none is given.
fn address(text: &str) -> Result<String, String> {
    let text = text.trim();
    Ok(match text.contains(':') {
        true => text.to_owned(),
        false => format!("{text}:5363"),
    })
}

pub async fn join(server: &Server, wish: Join) -> Result<(), Failure> {
    let Join {
        node,
        address,
        mut change,
    } = wish;
    let path = format!("/cluster/nodes/{node}");
    let body = object!({ "address": address });
    let answer = json(&server.put(&format!("{path}?dry_run=true"), &body).await?)?;
    let expected: MembershipChanged = typed(&answer)?;
    let question = match &*expected.change.change {
        "moves" => format!("Use the new address for node {node}?"),
        "replaces" => format!("Replace node {node}?"),
        _ => format!("Let node {node} join?"),
    };
    let forecast = Forecast {
        sentences: sentences(&expected, &address),
        question,
    };
    if expected.change.change == "unchanged" {
        change.consent = Yes::GIVEN;
    }
    let make = async || streams::with_copy_progress(server, node, server.put(&path, &body)).await;
    carry_out(server, &answer, forecast, change, make).await
}

pub async fn remove(server: &Server, Remove { node, change: wish }: Remove) -> Result<(), Failure> {
    let path = format!("/cluster/nodes/{node}");
    let dry = format!("{path}?dry_run=true");
    let forecast = json(&server.ask(Verb::Delete, &dry).await?)?;
    let forecast_text = Forecast {
        sentences: sentences(&typed(&forecast)?, ""),
        question: format!("Remove node {node} for good?"),
    };
    let change = async || server.ask(Verb::Delete, &path).await;
    carry_out(server, &forecast, forecast_text, wish, change).await
}

async fn carry_out(
    server: &Server,
    answer: &Value,
    forecast: Forecast,
    wish: Change,
    change: impl AsyncFnOnce() -> Result<Reply, Failure>,
) -> Result<(), Failure> {
    if wish.dry_run {
        let text = Page::of_terminal().sentences(&forecast.sentences);
        return server.show(answer, |_| text);
    }
    confirmation::seek(server, answer, &forecast, &wish.consent)?;
    let changed = json(&change().await?)?;
    server.show_as(&changed, |it| Page::of_terminal().paragraph("", &done(it)))
}

/// Describes the effect of a change, from the server's forecast.
fn sentences(forecast: &MembershipChanged, address: &str) -> Vec<String> {
    let (node, address) = (forecast.node_id, name(address));
    let first = match &*forecast.change.change {
        "leaves" => format!(
            "Node {node} is removed for good. It can return with an empty data directory only."
        ),
        "joins" => format!("Node {node} ({address}) joins the cluster."),
        "replaces" => format!(
            "Node {node} ({address}) takes the place of the lost node {node}. The cluster refuses the lost data directory from then on."
        ),
        "moves" => format!("Node {node} is a member already. Its address becomes {address}."),
        "unchanged" => {
            return vec![format!(
                "Node {node} is a member at {address} already. Nothing changes."
            )];
        }
        _ => format!("Node {node}: {}.", forecast.change.change),
    };
    let mut sentences = vec![first, spare(forecast), members(forecast)];
    sentences.extend(queued(forecast, node));
    sentences
}

/// Describes how many failures the cluster survives after the change.
fn spare(forecast: &MembershipChanged) -> String {
    if let Some(outage) = &forecast.change.outage_after {
        return format!("After this the cluster is out of service: {outage}.");
    }
    match forecast.change.spare_after as u64 {
        0 => "After this the next failure stops the service.".to_owned(),
        spare => {
            let failures = count(spare, "node", "nodes");
            format!("After this the cluster survives the failure of {failures}.")
        }
    }
}

fn members(forecast: &MembershipChanged) -> String {
    let (members, up) = (&forecast.change.voters_after, &forecast.change.up_after);
    let down: Vec<_> = members.iter().filter(|id| !up.contains(id)).collect();
    let members = nodes(members);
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
fn queued(forecast: &MembershipChanged, node: u64) -> Option<String> {
    if let Some(sessions) = forecast.unimported_sessions {
        let sessions = count(sessions, "session", "sessions");
        return Some(format!(
            "Node {node} has not imported its data of version 0.1.0. The queued messages of {sessions} are lost."
        ));
    }
    (forecast.change.change == "leaves")
        .then(|| "Persistent sessions keep their queued messages.".to_owned())
}

fn done(changed: &MembershipChanged) -> String {
    let node = changed.node_id;
    match &*changed.change.change {
        "leaves" => format!("Node {node} is removed. Its process can be stopped."),
        "joins" | "replaces" => format!(
            "Node {node} has joined. It takes clients as soon as it has caught up: 'raftmq ctl cluster' shows it."
        ),
        "moves" => format!("Node {node} has its new address."),
        _ => format!("Node {node} is unchanged."),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;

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
        assert_eq!(sentences(&sample(&forecast), ""), expected);
    }

    #[test]
    fn a_removal_in_the_middle_of_an_upgrade_warns_of_lost_messages() {
        let mut forecast = forecast("leaves", &[1, 2], 0);
        forecast["unimported_sessions"] = 4.into();
        let text = sentences(&sample(&forecast), "").join(" ");
        assert!(text.ends_with("of 4 sessions are lost."), "{text}");
    }

    #[test]
    fn a_removal_that_stops_the_service_says_so() {
        let mut forecast = forecast("leaves", &[1, 2], 0);
        forecast["outage_after"] = "no node takes clients".into();
        let expected = "After this the cluster is out of service: no node takes clients.";
        assert_eq!(sentences(&sample(&forecast), "")[1], expected);
    }

    #[test]
    fn a_join_reports_the_new_fault_tolerance() {
        let text = sentences(&sample(&forecast("joins", &[1], 1)), "mq3:5363").join(" ");
        let expected = "Node 3 (mq3:5363) joins the cluster. After this the cluster survives the failure of 1 node. \
                        The members are then nodes 1 and 2, of which node 2 is down.";
        assert_eq!(text, expected);
        let same = sentences(&sample(&forecast("unchanged", &[1], 1)), "mq3:5363");
        assert_eq!(
            same,
            ["Node 3 is a member at mq3:5363 already. Nothing changes."]
        );
    }
}
