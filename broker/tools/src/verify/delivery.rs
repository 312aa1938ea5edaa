//! The checks `order` (G6) and `durability` (G3): messages for connected subscribers, and for offline ones.

use futures::future::try_join_all;

use super::Plan;
use super::client::Lifetime;
use super::flow::{Flow, disconnect, tally};
use super::report::Outcome;
use super::trial::Trial;

pub(super) async fn order(trial: &Trial) -> Result<Outcome, String> {
    let mut flows = ring(trial, Lifetime::Connection).await?;
    try_join_all(
        flows
            .iter_mut()
            .map(|flow| while_connected(&trial.plan, flow)),
    )
    .await?;
    disconnect(&mut flows).await;
    Ok(tally(&flows).outcome())
}

pub(super) async fn durability(trial: &Trial) -> Result<Outcome, String> {
    let mut flows = ring(trial, Lifetime::Persistent).await?;
    try_join_all(
        flows
            .iter_mut()
            .map(|flow| while_offline(&trial.plan, flow)),
    )
    .await?;
    disconnect(&mut flows).await;
    let tally = tally(&flows);
    let mut outcome = tally.outcome();
    if tally.lost > 0 {
        outcome.summary += ". Is --messages below mqtt.max_queued_messages?";
    }
    Ok(outcome)
}

/// A flow of each QoS from each node to the next one.
async fn ring(trial: &Trial, lifetime: Lifetime) -> Result<Vec<Flow<'_>>, String> {
    let mut flows = Vec::new();
    for from in 0..trial.plan.nodes.len() {
        for &qos in trial.qos_levels() {
            flows.push(Flow::open(trial, from, trial.plan.after(from), qos, lifetime).await?);
        }
    }
    Ok(flows)
}

async fn while_connected(plan: &Plan, flow: &mut Flow<'_>) -> Result<(), String> {
    flow.transfer(plan.messages).await?;
    flow.receive_rest(plan.wait).await
}

/// The subscriber returns on another node.
async fn while_offline(plan: &Plan, flow: &mut Flow<'_>) -> Result<(), String> {
    flow.subscriber.disconnect().await;
    flow.source.publish_up_to(plan.messages).await?;
    let next = plan.after(flow.subscriber.node);
    flow.subscriber.connect(next).await?;
    flow.subscriber.expect_session()?;
    flow.receive_rest(plan.wait).await
}
