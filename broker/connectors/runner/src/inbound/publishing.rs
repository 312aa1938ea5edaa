//! Publishes messages in order, and waits until the cluster has stored each or has refused it for good.

use crate::{
    run::{POLL, Run, Setback},
    status::State,
};
use raftmq_engine::{PublishOutcome, admin};
use raftmq_mqtt::publication::Publication;
use std::{collections::VecDeque, time::Duration};
use tokio::time::sleep;

/// The messages of one turn of a shard. More would delay its clients, and could overflow the links.
const TURN_MESSAGES_MAX: usize = 1_000;
const TURN_BYTES_MAX: usize = 256 << 10;
/// The pause after a full queue, stream or disk has refused a message.
const REFUSED_PAUSE: Duration = Duration::from_millis(250);

/// Each publication comes with a key. Returns the keys of those that the broker will never take, with the reason.
pub(super) async fn publish(
    run: &Run,
    publisher: &str,
    mut waiting: VecDeque<(usize, Publication<'_>)>,
) -> Result<Vec<(usize, String)>, Setback> {
    let mut refused = Vec::new();
    while !waiting.is_empty() {
        wait_for_room(run).await?;
        let mut bytes = 0;
        let turn = waiting
            .iter()
            .take(TURN_MESSAGES_MAX)
            .take_while(|(_, publication)| {
                let has_room = bytes < TURN_BYTES_MAX;
                bytes += publication.frame_len();
                has_room
            });
        let turn: Vec<_> = turn.map(|(_, publication)| *publication).collect();
        let outcomes = admin::publish_in_order(&run.engine, publisher, &turn)
            .await
            .ok_or(Setback::Stop)?;
        // Without the lease, this node's routes may have been out of date.
        if !run.engine.lease.is_held() {
            continue;
        }
        let mut again = Vec::new();
        for (item, outcome) in waiting.drain(..outcomes.len()).zip(outcomes) {
            match outcome {
                PublishOutcome::Kept => {}
                PublishOutcome::NotRetained(why) if !why.is_temporary() => {
                    refused.push((item.0, format!("the message cannot be retained: {why}")));
                }
                PublishOutcome::NotRetained(_) | PublishOutcome::Failed => again.push(item),
            }
        }
        if !again.is_empty() {
            let why = "the broker cannot store a message now: a stream, a queue, the table or a disk is full";
            run.report.failed(State::Retrying, why.to_owned());
            again
                .into_iter()
                .rev()
                .for_each(|item| waiting.push_front(item));
            run.unless_stopped(sleep(REFUSED_PAUSE)).await?;
        }
    }
    Ok(refused)
}

/// A congested log would drop QoS 0 messages, and these never wait by themselves.
async fn wait_for_room(run: &Run) -> Result<(), Setback> {
    while !run.engine.lease.is_held() || run.engine.store.queues().is_half_congested() {
        run.unless_stopped(sleep(POLL)).await?;
    }
    Ok(())
}
