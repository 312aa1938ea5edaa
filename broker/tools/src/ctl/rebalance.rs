//! `rebalance`: evens out the clients of the nodes, and shows where they have gone.

use super::{
    Failure,
    confirmation::{self, Forecast, Yes},
    encoding::{pairs, query},
    output::{Page, count, nodes, note},
    plan::{length, parameters, shown},
    request::{Server, Verb, json, typed},
};
use raftmq_api_types::Balance;
use serde_json::Value;
use std::time::Duration;

const PATH: &str = "/cluster/rebalance";
const POLL_INTERVAL: Duration = Duration::from_millis(500);
/// After the last disconnect, the clients have this many polls to return. Most libraries need 1 to 5 s.
const RETURN_POLLS: usize = 20;

const STILL_UNEVEN: &str = "The load balancer chooses the new node. If it does not prefer the one with the fewest \
    connections, run the command again with --steer 5s.";

#[derive(Debug, PartialEq, clap::Args)]
pub struct Rebalance {
    /// Clients to disconnect per second, on all nodes together [default: 100]
    #[arg(long, value_name = "CLIENTS", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients_per_second: Option<u32>,
    /// Let /ready of the full nodes fail meanwhile. TIME is how long the load balancer needs to notice that
    #[arg(long, value_name = "TIME", value_parser = length)]
    steer: Option<Duration>,
    /// Print only what would happen
    #[arg(long)]
    dry_run: bool,
    /// Stop a running rebalance
    #[arg(long, conflicts_with_all = ["dry_run", "clients_per_second", "steer"])]
    stop: bool,
    #[command(flatten)]
    consent: Yes,
}

pub async fn rebalance(server: &Server, wish: Rebalance) -> Result<(), Failure> {
    let text = |balance: &Balance| Page::of_terminal().sentences(&state(balance));
    if wish.stop {
        return server.show_as(&json(&server.ask(Verb::Delete, PATH).await?)?, text);
    }
    let order = async |dry_run: Option<String>| {
        let given = parameters([
            ("clients_per_second", shown(wish.clients_per_second)),
            (
                "steer_seconds",
                shown(wish.steer.map(|time| time.as_secs())),
            ),
            ("dry_run", dry_run),
        ]);
        json(
            &server
                .ask(Verb::Put, &format!("{PATH}{}", query(pairs(&given))))
                .await?,
        )
    };
    let answer = order(shown(Some(true))).await?;
    let plan: Balance = typed(&answer)?;
    if plan.nodes.is_empty() {
        return Err(Failure::refused(
            "no node takes clients: see 'raftmq ctl doctor'",
        ));
    }
    let forecast = forecast(&plan);
    if wish.dry_run || plan.surplus == 0 {
        return server.show(&answer, |_| {
            Page::of_terminal().sentences(&forecast.sentences)
        });
    }
    confirmation::seek(server, &answer, &forecast, &wish.consent)?;
    let plan: Balance = typed(&order(None).await?)?;
    let answer = until_settled(server, total(&plan)).await?;
    server.show_as(&answer, text)?;
    let result: Balance = typed(&answer)?;
    // Clients come and go all the time, so a small rest means nothing.
    let tolerance = plan.surplus / 10;
    let missing = total(&plan).saturating_sub(total(&result));
    if missing > tolerance {
        note(&format!(
            "{} not returned yet.",
            count(missing, "client has", "clients have")
        ));
    } else if result.surplus > tolerance && wish.steer.is_none() {
        note(STILL_UNEVEN);
    }
    Ok(())
}

fn total(balance: &Balance) -> u64 {
    balance.nodes.iter().map(|node| node.clients).sum()
}

/// Waits until the nodes have finished, and then briefly until they have this many clients again.
async fn until_settled(server: &Server, clients: u64) -> Result<Value, Failure> {
    let mut polls = 0..RETURN_POLLS;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let answer = server.get(PATH).await?;
        let balance: Balance = typed(&answer)?;
        if !balance.running && (total(&balance) >= clients || polls.next().is_none()) {
            return Ok(answer);
        }
    }
}

fn state(balance: &Balance) -> Vec<String> {
    let counts: Vec<_> = balance
        .nodes
        .iter()
        .map(|node| format!("{} on node {}", node.clients, node.node_id))
        .collect();
    let mut sentences = vec![format!("Clients: {}.", counts.join(", "))];
    if !balance.left_out.is_empty() {
        sentences.push(format!(
            "Left out as down, not ready or draining: {}.",
            nodes(&balance.left_out)
        ));
    }
    if balance.running {
        sentences.push(format!(
            "A rebalance is running, with {} left.",
            count(balance.pending, "client", "clients")
        ));
    }
    sentences
}

fn forecast(plan: &Balance) -> Forecast {
    let mut sentences = state(plan);
    for node in plan.nodes.iter().filter(|node| node.clients > node.target) {
        let clients = count(node.clients - node.target, "client", "clients");
        sentences.push(format!("Node {} disconnects {clients}.", node.node_id));
    }
    sentences.push(match plan.surplus {
        0 => "No client needs to move.".to_owned(),
        _ => format!(
            "That takes about {}. Persistent sessions are kept.",
            count(plan.seconds, "second", "seconds")
        ),
    });
    Forecast {
        sentences,
        question: format!("Move {}?", count(plan.surplus, "client", "clients")),
    }
}
