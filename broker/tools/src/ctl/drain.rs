//! `drain` and `undrain`: moves a node's clients to the other nodes, and lets it take clients again.

use super::{
    Failure,
    confirmation::{self, Forecast, Yes},
    encoding::{pairs, query},
    missing_nodes::reason,
    output::{Page, count, nodes},
    plan::{node, parameters, shown},
    request::{Server, Verb, json, typed},
};
use raftmq_api_types::{DrainAnswer, DrainForecast, DrainStatus, StayBehind};
use serde_json::Value;
use std::time::Duration;

/// The interval of the questions during `node.drain_delay`.
const DELAY_POLL: Duration = Duration::from_millis(200);

#[derive(Debug, PartialEq, clap::Args)]
pub struct Drain {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
    /// Clients to disconnect per second. 0: connected clients stay, and the node takes no new ones [default: 100]
    #[arg(long, value_name = "CLIENTS", value_parser = clap::value_parser!(u32).range(0..=100_000))]
    clients_per_second: Option<u32>,
    /// Print only what would happen
    #[arg(long, group = "question")]
    dry_run: bool,
    /// Print only the progress of the drain
    #[arg(long, group = "question", conflicts_with_all = ["dry_run", "clients_per_second"])]
    status: bool,
    /// Exit with status 3 unless the node can be stopped (with --dry-run), or is drained (with --status)
    #[arg(long, requires = "question")]
    exit_code: bool,
    #[command(flatten)]
    consent: Yes,
}

#[derive(Debug, PartialEq, clap::Args)]
pub struct Undrain {
    /// Number of the node
    #[arg(value_parser = node)]
    node: u64,
}

pub async fn drain(server: &Server, wish: Drain) -> Result<(), Failure> {
    let path = format!("/nodes/{}/drain", wish.node);
    if wish.status {
        let status = server.get(&path).await?;
        show_progress(server, &status)?;
        return match wish.exit_code && !is_drained(&typed(&status)?) {
            true => Err(Failure::Unfit(format!("node {} is not drained", wish.node))),
            false => Ok(()),
        };
    }
    let order = async |dry_run: Option<String>| {
        let rate = shown(wish.clients_per_second);
        let given = parameters([("clients_per_second", rate), ("dry_run", dry_run)]);
        let path = format!("{path}{}", query(pairs(&given)));
        json(&server.ask(Verb::Put, &path).await?)
    };
    let answer = order(shown(Some(true))).await?;
    let expected: DrainForecast = typed(&answer)?;
    let forecast = Forecast {
        sentences: forecast(&expected),
        question: format!("Drain node {}?", wish.node),
    };
    if wish.dry_run {
        server.show(&answer, |_| {
            Page::of_terminal().sentences(&forecast.sentences)
        })?;
        return match wish.exit_code && !expected.quorum.safe_to_stop {
            true => Err(Failure::Unfit(format!(
                "the cluster cannot spare node {}",
                wish.node
            ))),
            false => Ok(()),
        };
    }
    confirmation::seek(server, &answer, &forecast, &wish.consent)?;
    let mut status = order(None).await?;
    while is_before_first_disconnect(&typed(&status)?) {
        tokio::time::sleep(DELAY_POLL).await;
        // The order stands, even if a load balancer has just cut this connection to the drained node.
        let Ok(later) = server.get(&path).await else {
            break;
        };
        status = later;
    }
    show_progress(server, &status)
}

pub async fn undrain(server: &Server, Undrain { node }: Undrain) -> Result<(), Failure> {
    let path = format!("/nodes/{node}/drain");
    let reply = server.ask(Verb::Delete, &path).await?;
    show_progress(server, &json(&reply)?)
}

/// Whether the node has clients to disconnect, and waits for `node.drain_delay` or for the next leader.
fn is_before_first_disconnect(status: &DrainStatus) -> bool {
    status.answer.as_ref().is_some_and(|answer| {
        matches!(
            answer.step.as_deref(),
            Some("sending_away" | "handing_over")
        ) && answer.seconds_left.is_some()
            && answer.clients > 0
            && answer.sent_away == Some(0)
    })
}

fn is_drained(status: &DrainStatus) -> bool {
    let step = status
        .answer
        .as_ref()
        .and_then(|answer| answer.step.as_deref());
    step == Some("drained")
}

fn show_progress(server: &Server, status: &Value) -> Result<(), Failure> {
    server.show_as(status, |status| {
        Page::of_terminal().sentences(&progress(status))
    })
}

fn clients(number: u64) -> String {
    count(number, "client", "clients")
}

/// Describes the sessions of offline clients, which do not depend on the node.
fn stay_behind(node: u64, stay: &StayBehind) -> Option<String> {
    let sessions = stay.sessions;
    if sessions == 0 {
        return None;
    }
    let messages = count(stay.messages, "queued message", "queued messages");
    Some(match sessions {
        1 => format!(
            "1 offline session with {messages} was last on node {node}. Every node can serve it."
        ),
        _ => format!(
            "{sessions} offline sessions with {messages} were last on node {node}. Every node can serve them."
        ),
    })
}

fn forecast(answer: &DrainForecast) -> Vec<String> {
    let node = answer.node_id;
    let takers = Vec::from_iter(answer.taken_by.iter().map(|taker| taker.node_id));
    let mut sentences = Vec::new();
    if !answer.possible {
        sentences.push(format!(
            "Node {node} cannot be drained now: no other node takes clients."
        ));
    }
    let connected = answer.clients;
    let all = clients(connected);
    let seconds = answer.seconds;
    sentences.push(match (seconds, takers.is_empty()) {
        _ if connected == 0 => format!("Node {node} has no clients and takes no new ones."),
        (None, _) => format!("Node {node} keeps its {all} and takes no new ones."),
        (_, true) => format!("Node {node} has {all}."),
        (Some(_), false) if connected == 1 => {
            format!("Node {node} disconnects its 1 client, which can connect to {}.", nodes(&takers))
        }
        (Some(seconds), false) => {
            let (pace, takers) = (answer.clients_per_second, nodes(&takers));
            let seconds = count(seconds, "second", "seconds");
            format!(
                "After node.drain_delay, node {node} disconnects its {all} within {seconds}, {pace} a second. They can connect to {takers}."
            )
        }
    });
    sentences.extend(stay_behind(node, &answer.stay_behind));
    if answer.leads {
        sentences.push(format!(
            "Node {node} leads the cluster and hands leadership over first."
        ));
    }
    let quorum = &answer.quorum;
    let (left, needed) = (quorum.up_without, quorum.needed);
    let left = count(left as u64, "node is", "nodes are");
    let table_keeps_majority = quorum.up_without >= needed;
    sentences.push(match quorum.safe_to_stop {
        true => format!("Node {node} can be stopped afterwards: {left} left then, {needed} needed."),
        false if table_keeps_majority => format!(
            "Do not stop node {node} yet: {}.",
            quorum.obstacle.as_deref().unwrap_or("the queues of persistent sessions would lose their majority")
        ),
        false => format!(
            "Do not stop node {node} afterwards: {left} left then, {needed} needed. The service would stop."
        ),
    });
    sentences
}

/// Describes the progress of a drain.
fn progress(status: &DrainStatus) -> Vec<String> {
    let node = status.node_id;
    if !status.draining {
        return vec![format!("Node {node} is not draining: it takes clients.")];
    }
    if let Some(error) = &status.error {
        return vec![format!(
            "Node {node} has the order to drain and does not answer: {}.",
            reason(error)
        )];
    }
    let none = DrainAnswer::default();
    let answer = status.answer.as_ref().unwrap_or(&none);
    let left = clients(answer.clients);
    let mut sentences = vec![match answer.step.as_deref() {
        Some("drained") if answer.automatic => format!("Node {node} is drained."),
        Some("drained") => format!(
            "Node {node} is drained. It takes no clients until 'raftmq ctl undrain {node}'."
        ),
        Some("handing_over") => {
            format!("Node {node} is draining: it hands leadership over first. {left} left.")
        }
        Some("holding") => {
            format!("Node {node} takes no new clients. {left} left, which may stay.")
        }
        _ => {
            let time = answer.seconds_left;
            let time = time.map(|seconds| count(seconds, "second", "seconds"));
            let time = time.map_or_else(String::new, |time| match answer.sent_away {
                Some(1..) => format!(", about {time}"),
                _ => format!(", about {time} once node.drain_delay is over"),
            });
            format!(
                "Node {node} is draining: {left} left{time}. 'raftmq ctl drain {node} --status' shows the progress."
            )
        }
    }];
    if answer.automatic {
        let why = "The cluster found it slow. It takes clients again by itself when it is well.";
        sentences.push(why.to_owned());
    }
    if let Some(reason) = answer.reason.as_ref().filter(|reason| !reason.is_empty()) {
        sentences.push(format!("It waits: {reason}"));
    }
    sentences.extend(stay_behind(node, &answer.stay_behind));
    sentences
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::json;

    fn answer() -> Value {
        json!({
            "node_id": 2, "possible": true, "clients": 59, "clients_per_second": 100, "seconds": 1, "leads": true,
            "stay_behind": {"sessions": 4, "with_messages": 2, "messages": 12},
            "taken_by": [{"node_id": 1}, {"node_id": 3}],
            "quorum": {"voters": 3, "up": 3, "needed": 2, "up_without": 2, "safe_to_stop": true},
        })
    }

    #[test]
    fn a_forecast_is_sentences_with_numbers() {
        let expected = [
            "After node.drain_delay, node 2 disconnects its 59 clients within 1 second, 100 a second. They can connect to nodes 1 and 3.",
            "4 offline sessions with 12 queued messages were last on node 2. Every node can serve them.",
            "Node 2 leads the cluster and hands leadership over first.",
            "Node 2 can be stopped afterwards: 2 nodes are left then, 2 needed.",
        ];
        assert_eq!(forecast(&sample(&answer())), expected);
    }

    #[test]
    fn only_the_drain_of_an_operator_needs_undrain() {
        for automatic in [false, true] {
            let status = json!({"draining": true, "step": "drained", "automatic": automatic});
            let text = progress(&sample(&status)).join(" ");
            assert_eq!(text.contains("by itself"), automatic, "{text}");
            assert_ne!(text.contains("undrain"), automatic, "{text}");
        }
    }

    #[test]
    fn the_forecast_warns_of_an_outage() {
        let mut answer = answer();
        answer["quorum"] = json!({"needed": 2, "up_without": 1, "safe_to_stop": false});
        answer["possible"] = false.into();
        answer["taken_by"] = json!([]);
        let text = forecast(&sample(&answer)).join("\n");
        assert!(text.starts_with("Node 2 cannot be drained now"), "{text}");
        assert!(
            text.contains("Do not stop node 2 afterwards: 1 node is left then"),
            "{text}"
        );
    }

    #[test]
    fn progress_is_a_sentence() {
        let status = |step: &str| json!({"node_id": 2, "draining": true, "step": step, "clients": 7, "seconds_left": 1});
        let text = |step: &str| progress(&sample(&status(step))).join(" ");
        assert!(text("sending_away").starts_with(
            "Node 2 is draining: 7 clients left, about 1 second once node.drain_delay is over."
        ));
        assert!(text("drained").starts_with("Node 2 is drained."));
        let ended = json!({"node_id": 2, "draining": false});
        assert_eq!(
            progress(&sample(&ended)),
            ["Node 2 is not draining: it takes clients."]
        );
        let silent = json!({"node_id": 2, "draining": true, "error": "gone"});
        assert!(progress(&sample(&silent))[0].ends_with("does not answer: gone."));
    }
}
