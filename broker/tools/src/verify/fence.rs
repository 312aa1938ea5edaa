//! The check `fence` (G2): a subscription holds on all nodes from its SUBACK until its UNSUBACK.

use std::time::{Duration, Instant};

use futures::future::try_join_all;
use raftmq_mqtt::codec::QoS;
use serde_json::json;

use super::client::{Client, Lifetime};
use super::report::{Outcome, Verdict, median_and_max_ms};
use super::session::Session;
use super::trial::Trial;
use crate::ctl::output::list;

/// The number of each message that is published after UNSUBACK.
const STRAY: usize = 0;

#[derive(Default)]
struct Findings {
    published: usize,
    /// The two nodes of each lost message.
    lost: Vec<String>,
    suback_times: Vec<Duration>,
}

pub(super) async fn check(trial: &Trial) -> Result<Outcome, String> {
    let (mut publishers, mut subscribers) = (Vec::new(), Vec::new());
    let nodes = trial.plan.nodes.len();
    for node in 0..nodes {
        publishers.push(trial.client(node, Lifetime::Connection).await?);
        subscribers.push(trial.client(node, Lifetime::Connection).await?);
    }
    let mut findings = Findings::default();
    for turn in 0..trial.plan.rounds * nodes {
        subscribe_once(
            trial,
            &mut subscribers[turn % nodes],
            &mut publishers,
            &mut findings,
        )
        .await?;
        // Each further loss would take the whole waiting time again.
        if !findings.lost.is_empty() {
            break;
        }
    }
    try_join_all(subscribers.iter_mut().map(|client| client.linger())).await?;
    for client in publishers.iter_mut().chain(&mut subscribers) {
        client.disconnect().await;
    }
    let received = subscribers
        .iter()
        .flat_map(|client| &client.session.received);
    let strays = received.filter(|number| **number == STRAY).count();
    Ok(findings.outcome(strays))
}

/// The publishers are connected already, so that their messages follow each acknowledgement at once.
async fn subscribe_once(
    trial: &Trial,
    subscriber: &mut Client<'_>,
    publishers: &mut [Client<'_>],
    findings: &mut Findings,
) -> Result<(), String> {
    let (topic, first) = (trial.new_topic(), findings.published + 1);
    let (nodes, earlier) = (&trial.plan.nodes, subscriber.session.received.len());
    let began = Instant::now();
    subscriber.subscribe(&topic, QoS::AtLeastOnce).await?;
    findings.suback_times.push(began.elapsed());
    let numbered = publishers.iter_mut().zip(first..);
    try_join_all(numbered.map(|(client, number)| client.publish(&topic, number))).await?;
    findings.published += nodes.len();

    let has =
        |session: &Session, node: usize| session.received[earlier..].contains(&(first + node));
    let has_all = |session: &Session| (0..nodes.len()).all(|node| has(session, node));
    subscriber.listen(trial.plan.wait, has_all).await?;
    for (node, from) in nodes.iter().enumerate() {
        if !has(&subscriber.session, node) {
            let to = &nodes[subscriber.node];
            findings
                .lost
                .push(format!("from {} to {}", from.address, to.address));
        }
    }

    subscriber.unsubscribe(&topic).await?;
    try_join_all(
        publishers
            .iter_mut()
            .map(|client| client.publish(&topic, STRAY)),
    )
    .await?;
    Ok(())
}

impl Findings {
    fn outcome(self, strays: usize) -> Outcome {
        let (published, lost) = (self.published, self.lost.len());
        let [median, max] = median_and_max_ms(self.suback_times);
        let mut summary = format!(
            "{published} published right after SUBACK: {lost} lost; {strays} delivered after UNSUBACK; \
             SUBACK in {median} ms (median), {max} ms at most"
        );
        if lost > 0 {
            summary += &format!(". Lost {}", list(&self.lost));
        }
        Outcome {
            verdict: Verdict::of_violations(lost + strays),
            summary,
            figures: json!({
                "acknowledged": published, "lost": lost, "after_unsuback": strays,
                "suback_median_ms": median, "suback_max_ms": max,
            }),
        }
    }
}
