//! The task that handles a shard's mail.

use crate::{
    node::{
        mailbox::{Mail, Mailbox},
        stored::publication_in,
        visit_budget::Budget,
    },
    scheduler,
    shard::{Shard, ShardRef},
};
use raftmq_mqtt::publication::Publication;
use std::{
    sync::{Arc, atomic::Ordering},
    task::Poll,
};

/// The task that handles the shard's mail. It never returns.
pub(crate) async fn receive_mail(shard: ShardRef, mailbox: Arc<Mailbox>) {
    let mut batch = Vec::new();
    loop {
        std::future::poll_fn(|cx| {
            mailbox.waker.register(cx.waker());
            std::mem::swap(&mut *mailbox.mail.lock(), &mut batch);
            if batch.is_empty() {
                Poll::Pending
            } else {
                Poll::Ready(())
            }
        })
        .await;
        // The batch shares one turn, as far as the budget allows.
        drop(Shard::enter(&shard));
        let count = batch.len();
        for mail in batch.drain(..) {
            let bytes = mail.message_bytes();
            if bytes > 0 {
                await_budget(&shard).await;
            }
            let counted = mailbox.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
            debug_assert!(counted >= bytes, "a mailbox counts all that it holds");
            open(&shard, mail).await;
        }
        mailbox.unopened.fetch_sub(count, Ordering::Relaxed);
        // Let the connections of this shard run between two batches. Yielding costs a system call.
        if !mailbox.mail.lock().is_empty() {
            scheduler::yield_now().await;
        }
    }
}

/// Lets the connections run if the turn is overdrawn. Mail does not wait in line, because CONNECT and all events of
/// the table would wait behind it.
async fn await_budget(shard: &ShardRef) {
    let is_overdrawn = shard.lock().output.turn.is_overdrawn();
    if is_overdrawn {
        scheduler::yield_now().await;
        Shard::enter(shard).output.turn.reset(0);
    }
}

async fn open(shard: &ShardRef, mail: Mail) {
    match mail {
        Mail::Publications {
            frames,
            routed_at,
            gate,
        } => {
            let mut rest = &frames[..];
            loop {
                let used = shard.lock().forwarded().deliver_frames(
                    rest,
                    routed_at,
                    &mut Budget::unlimited(),
                );
                rest = &rest[used..];
                if rest.is_empty() {
                    break;
                }
                await_budget(shard).await;
            }
            if let Some(gate) = gate {
                gate.taken();
            }
        }
        Mail::Queues(news) => shard.lock().queues_changed(&news),
        Mail::Late(frames) => {
            let mut rest = &frames[..];
            while let Ok((publication, behind)) = Publication::parse(rest) {
                shard.lock().deliverer().lose_late(&publication);
                rest = behind;
            }
        }
        Mail::Unaddressed(messages) => {
            for publication in messages.iter().filter_map(publication_in) {
                shard.lock().deliverer().lose_unaddressed(&publication);
            }
        }
        Mail::Session(event) => shard.lock().session_event(event),
        Mail::Moved { index } => shard.lock().output.owns_clients_at(index),
        Mail::LostLife => shard.lock().lost_life(),
        Mail::LinksAcknowledged => shard.lock().publishing().links_acknowledged(),
        // All mail begins a turn.
        Mail::EndTurn => {}
        Mail::Run(run) => run(shard),
    }
}
