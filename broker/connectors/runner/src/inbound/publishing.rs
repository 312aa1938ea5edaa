//! Publishes messages in order, and waits until the cluster has stored each or has refused it for good.

use crate::{
    run::{POLL, Run, Setback},
    status::State,
};
use raftmq_engine::{PublishOutcome, admin};
use raftmq_mqtt::publication::Publication;
use std::{
    collections::{HashSet, VecDeque},
    time::Duration,
};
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
    // After a refusal, the refused message goes alone. Later ones would be published anew with each attempt.
    let (mut refused, mut turn_max) = (Vec::new(), TURN_MESSAGES_MAX);
    while !waiting.is_empty() {
        wait_for_room(run).await?;
        let mut bytes = 0;
        let turn = waiting
            .iter()
            .take(turn_max)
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
        let again = sort_out(waiting.drain(..outcomes.len()).zip(outcomes), &mut refused);
        turn_max = if again.is_empty() {
            TURN_MESSAGES_MAX
        } else {
            1
        };
        if !again.is_empty() {
            let why = "the broker cannot store a message now: a stream, a queue, the cluster state or a disk is full";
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

/// Returns the messages to publish again, and adds those that never fit to `refused`.
///
/// The table can refuse a message after a later one of its topic has been stored. That one is repeated, too, so that the
/// newer value comes last.
fn sort_out<'p>(
    outcomes: impl Iterator<Item = ((usize, Publication<'p>), PublishOutcome)>,
    refused: &mut Vec<(usize, String)>,
) -> Vec<(usize, Publication<'p>)> {
    let (mut again, mut topics) = (Vec::new(), HashSet::new());
    for ((key, publication), outcome) in outcomes {
        match outcome {
            // One abandoned session must not stop the connector.
            PublishOutcome::Kept | PublishOutcome::Dropped
                if !topics.contains(publication.topic) => {}
            PublishOutcome::NotRetained(why) if !why.is_temporary() => {
                refused.push((key, format!("the message cannot be retained: {why}")));
            }
            PublishOutcome::Kept
            | PublishOutcome::Dropped
            | PublishOutcome::NotRetained(_)
            | PublishOutcome::Failed => {
                topics.insert(publication.topic);
                again.push((key, publication));
            }
        }
    }
    again
}

/// A congested log would drop QoS 0 messages, and these never wait by themselves.
async fn wait_for_room(run: &Run) -> Result<(), Setback> {
    while !run.engine.lease.is_held() || run.engine.store.queues().is_half_congested() {
        run.unless_stopped(sleep(POLL)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftmq_mqtt::{codec::QoS, publication::Origin};

    #[test]
    fn a_late_refusal_repeats_the_later_messages_of_its_topic() {
        use PublishOutcome::{Failed, Kept};
        let message = |topic| Publication {
            topic,
            payload: b"1",
            properties: b"",
            qos: QoS::AtLeastOnce,
            retain: true,
            expiry: None,
            origin: Origin::Client,
            publisher: "c",
            target: None,
        };
        let turn = ["a", "a", "b", "a"].map(message).into_iter().enumerate();
        let again = sort_out(turn.zip([Kept, Failed, Kept, Kept]), &mut Vec::new());
        assert_eq!(Vec::from_iter(again.iter().map(|(key, _)| *key)), [1, 3]);
    }
}
