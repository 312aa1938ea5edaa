//! Searches a queue for messages that access rules deny. A search takes turns with the other tasks of its shard.

use crate::{
    node::{engine::Engine, stored::publication_in},
    scheduler,
};
use raftmq_store::{
    RecordsLost, Urgency,
    queues::{Claim, Delivery, Queue, Queues, Record, Records, SessionId, Stage, Withheld},
};

/// The deliveries that one step examines. The queues wait meanwhile.
const STEP_DELIVERIES: usize = 1_024;

/// `None` if the client has confirmed the message with PUBREC.
fn topic_of<'q>(queues: &'q Queues, delivery: &Delivery) -> Option<&'q str> {
    let message = (delivery.stage != Stage::Received).then(|| queues.message(delivery))?;
    Some(publication_in(message)?.topic)
}

/// Whether the head of the queue has a message, waiting or in flight, on a denied topic. Sees every record that was applied on any
/// node before the call.
pub(crate) async fn has_denied(
    engine: &Engine,
    session: SessionId,
    is_denied: impl Fn(&str) -> bool,
) -> Result<bool, RecordsLost> {
    let log = engine.store.queues();
    // No queue has this claim, so the record changes nothing.
    let claim = Claim {
        session,
        epoch: u64::MAX,
    };
    let mut barrier = Records::default();
    barrier.push(&Record::Disconnected {
        claim,
        sent_upto: None,
    });
    log.proposer().propose(barrier, Urgency::Awaited).await?;
    let mut upto = 0;
    loop {
        {
            let (queues, before) = (log.read(), upto);
            let rest = queues
                .queue(session)
                .into_iter()
                .flat_map(|queue| queue.after(before));
            for delivery in rest.take(STEP_DELIVERIES) {
                if topic_of(&queues, delivery).is_some_and(&is_denied) {
                    return Ok(true);
                }
                upto = delivery.number;
            }
            if upto == before {
                return Ok(false);
            }
        }
        scheduler::yield_now().await;
    }
}

/// Whether the withheld deliveries of a session must return to its queue, to be judged anew: one is allowed again, or a
/// majority has confirmed its denial, so that its grace time can begin.
pub(crate) fn needs_reinstating(
    engine: &Engine,
    session: SessionId,
    is_denied: impl Fn(&str) -> bool,
    is_confirmed: impl Fn(&str) -> bool,
) -> bool {
    let queues = engine.store.queues().read();
    let mut all = queues.queue(session).into_iter().flat_map(Queue::withheld);
    let mut last = None;
    all.any(|withheld| {
        let Some(topic) = topic_of(&queues, &withheld.delivery) else {
            return false;
        };
        let is_in_doubt = withheld.until_ms == Withheld::INDEFINITELY;
        let is_new = last.replace((topic, is_in_doubt)) != Some((topic, is_in_doubt));
        is_new && (!is_denied(topic) || (is_in_doubt && is_confirmed(topic)))
    })
}

/// Returns the withheld deliveries of an offline session to its queue, unless the queue has a later claim.
pub(crate) async fn reinstate(engine: &Engine, mut claim: Claim) -> Result<(), RecordsLost> {
    let log = engine.store.queues();
    let epoch = log.read().queue(claim.session).map_or(0, Queue::epoch);
    claim.epoch = claim.epoch.min(epoch);
    let mut records = Records::default();
    records.push(&Record::Reinstated {
        claim,
        sent_upto: None,
    });
    log.proposer().propose(records, Urgency::Awaited).await?;
    Ok(())
}

/// Withholds the messages on denied topics, unless the queue has a later claim. The jobs of share groups stay for the
/// other members, and so do the QoS 2 messages that the client may have seen.
pub(crate) async fn withhold_denied(
    engine: &Engine,
    mut claim: Claim,
    is_denied: impl Fn(&str) -> bool,
) -> Result<(), RecordsLost> {
    let log = engine.store.queues();
    let mut upto = 0;
    loop {
        let mut numbers = Vec::new();
        {
            let (queues, before) = (log.read(), upto);
            // A queue with epoch 0 awaits its import, which changes its numbers.
            let queue = queues.queue(claim.session);
            let Some(queue) = queue.filter(|queue| (1..=claim.epoch).contains(&queue.epoch()))
            else {
                return Ok(());
            };
            claim.epoch = queue.epoch();
            for (_, delivery) in queue.removable(before + 1..=u64::MAX).take(STEP_DELIVERIES) {
                upto = delivery.number;
                let may_be_sent_once = delivery.options().qos == 0 && queue.is_connected();
                if delivery.options().group.is_empty()
                    && !may_be_sent_once
                    && topic_of(&queues, delivery).is_some_and(&is_denied)
                {
                    numbers.push(upto.to_le_bytes());
                }
            }
            if upto == before {
                return Ok(());
            }
        }
        if numbers.is_empty() {
            scheduler::yield_now().await;
            continue;
        }
        let mut records = Records::default();
        records.push(&Record::Withheld {
            claim,
            until_ms: engine.end_of_grace_ms(),
            numbers: &numbers,
        });
        log.proposer().propose(records, Urgency::Awaited).await?;
    }
}
