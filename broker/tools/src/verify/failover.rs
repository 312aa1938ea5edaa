//! The check `failover`: persistent sessions outlive their node, with every acknowledged message.
//!
//! At the moment of the kill, the node has three flows of each QoS:
//!
//! | flow | publisher | subscriber | at stake |
//! | --- | --- | --- | --- |
//! | stalled | on the node | on the node, and acknowledges nothing | queued messages, and messages in flight |
//! | inbound | elsewhere, keeps publishing | on the node | messages for a node whose death is not yet known |
//! | outbound | on the node, keeps publishing | elsewhere | messages that the publisher repeats on another node |

use std::convert::Infallible;
use std::time::{Duration, Instant};

use futures::future::{join_all, try_join_all};
use tokio::time::{sleep, timeout};

use super::Plan;
use super::client::{Client, Lifetime};
use super::flow::{Flow, disconnect, tally};
use super::kill::kill;
use super::report::{Outcome, Verdict, milliseconds};
use super::trial::Trial;

/// The index of the node that the command kills.
const VICTIM: usize = 0;
/// The time between two messages of a publisher while the command runs.
const PACE: Duration = Duration::from_millis(10);
/// Messages of each flow that show that it works: before the kill, and again after it.
const PROBE_MESSAGES: usize = 16;
const RECONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// How often the clients of a flow may lose their connections again after they have resumed.
const RECONNECTS_MAX: usize = 3;

pub(super) async fn check(trial: &Trial, command: &str) -> Result<Outcome, String> {
    let plan = &trial.plan;
    let spared = |why: String| format!("no node was killed: {why}");
    let mut flows = Box::pin(live_flows(trial)).await.map_err(spared)?;
    let stalled = Box::pin(stalled_flows(trial)).await.map_err(spared)?;
    let witness = trial.client(VICTIM, Lifetime::Connection).await;
    let mut witness = witness.map_err(spared)?;
    let (died_at, mut child) = tokio::select! {
        killed = kill(command, &mut witness, plan.wait) => killed?,
        never = stream_all(plan, &mut flows) => match never {},
    };
    trial.note_death(VICTIM);
    flows.extend(stalled);
    let recovered = try_join_all(flows.iter_mut().map(|flow| recover(plan, flow, died_at))).await;
    disconnect(&mut flows).await;
    // The command may go on to start the node, so it is never ended.
    let _ = timeout(plan.wait, child.wait()).await;
    let mut outcome = match recovered {
        Ok(times) => judge(plan, &flows, times.into_iter().max().unwrap_or_default()),
        Err(why) => Outcome::failed(why),
    };
    outcome.summary += &format!(
        ". {} was killed: make sure that it starts again",
        plan.nodes[VICTIM].address
    );
    Ok(outcome)
}

/// Opens the inbound and outbound flows, and makes sure that they work.
async fn live_flows(trial: &Trial) -> Result<Vec<Flow<'_>>, String> {
    let mut flows = Vec::new();
    for &qos in trial.qos_levels() {
        for (from, to) in [(VICTIM + 1, VICTIM), (VICTIM, VICTIM + 2)] {
            let mut flow = Flow::open(trial, from, to, qos, Lifetime::Persistent).await?;
            flow.transfer(PROBE_MESSAGES).await?;
            flows.push(flow);
        }
    }
    try_join_all(
        flows
            .iter_mut()
            .map(|flow| flow.receive_rest(trial.plan.wait)),
    )
    .await?;
    let outcome = tally(&flows).outcome();
    match outcome.verdict {
        Verdict::Pass => Ok(flows),
        _ => Err(outcome.summary),
    }
}

async fn stalled_flows(trial: &Trial) -> Result<Vec<Flow<'_>>, String> {
    let mut flows = Vec::new();
    for &qos in trial.qos_levels() {
        let mut flow = Flow::open(trial, VICTIM, VICTIM, qos, Lifetime::Persistent).await?;
        flow.subscriber.session.withholds_acks = true;
        flow.transfer(trial.plan.messages).await?;
        flow.subscriber
            .wait_for("PUBLISH", |session| !session.received.is_empty())
            .await?;
        // The subscriber reads nothing more on this connection.
        flow.subscriber.session.withholds_acks = false;
        flows.push(flow);
    }
    Ok(flows)
}

/// Connections are expected to end here. The recovery deals with them.
async fn stream_all(plan: &Plan, flows: &mut [Flow<'_>]) -> Infallible {
    join_all(flows.iter_mut().map(|flow| stream(plan, flow))).await;
    std::future::pending().await
}

/// Publishes steadily, but never so far ahead of the subscriber that its queue overflows.
async fn stream(plan: &Plan, flow: &mut Flow<'_>) -> Result<(), String> {
    loop {
        if flow.source.sent < flow.subscriber.session.received.len() + plan.messages {
            flow.source.publish_next().await?;
        }
        tokio::select! {
            why = flow.source.client.serve() => return Err(why),
            why = flow.subscriber.serve() => return Err(why),
            () = sleep(PACE) => {}
        }
    }
}

/// Completes a flow on the other nodes. Returns the time from the death to the last CONNACK of its clients.
async fn recover(plan: &Plan, flow: &mut Flow<'_>, died_at: Instant) -> Result<Duration, String> {
    let total = flow.source.sent + PROBE_MESSAGES;
    let (mut resumed_at, mut reconnects) = (died_at, 0);
    loop {
        // The publisher does not wait for the subscriber, so some messages find the session still on the dead node.
        let publishing = async {
            let at = resume(plan, &mut flow.source.client).await?;
            Ok::<_, String>((at, flow.source.publish_up_to(total).await))
        };
        let ((publisher_at, mut result), subscriber_at) = tokio::try_join!(
            Box::pin(publishing),
            Box::pin(resume(plan, &mut flow.subscriber))
        )?;
        resumed_at = publisher_at.max(subscriber_at).unwrap_or(resumed_at);
        if result.is_ok() {
            result = flow.receive_rest(plan.wait).await;
        }
        let is_connected = flow.source.client.is_connected() && flow.subscriber.is_connected();
        if is_connected || reconnects == RECONNECTS_MAX {
            return result.map(|()| resumed_at.saturating_duration_since(died_at));
        }
        reconnects += 1;
    }
}

/// Tries the other nodes in turn. Returns the time of the CONNACK, or `None` if the client had a connection there.
async fn resume(plan: &Plan, client: &mut Client<'_>) -> Result<Option<Instant>, String> {
    if let Some(why) = &client.session.refusal {
        return Err(client.problem(why));
    }
    if client.node != VICTIM && client.is_connected() {
        return Ok(None);
    }
    let deadline = Instant::now() + plan.answer_timeout().max(plan.resume_within);
    loop {
        let next = plan.after(client.node).max(VICTIM + 1);
        let connected = client.connect(next).await;
        match connected {
            Ok(()) => return client.expect_session().map(|()| Some(Instant::now())),
            Err(why) if Instant::now() > deadline => return Err(why),
            Err(_) => sleep(RECONNECT_INTERVAL).await,
        }
    }
}

fn judge(plan: &Plan, flows: &[Flow<'_>], resumed: Duration) -> Outcome {
    let ack_times = flows
        .iter()
        .map(|flow| flow.source.client.session.ack_time_max);
    let ack_max_ms = milliseconds(ack_times.max().unwrap_or_default());
    let (resumed_ms, limit_ms) = (milliseconds(resumed), milliseconds(plan.resume_within));
    let mut outcome = tally(flows).outcome();
    if resumed > plan.resume_within {
        outcome.verdict = Verdict::Fail;
    }
    outcome.summary += &format!(
        "; sessions resumed {resumed_ms} ms after the death (limit: {limit_ms} ms); \
         acknowledgements in {ack_max_ms} ms at most"
    );
    outcome.figures["resumed_ms"] = resumed_ms.into();
    outcome.figures["acknowledgement_max_ms"] = ack_max_ms.into();
    outcome
}
