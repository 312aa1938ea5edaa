use super::*;

use crate::node::mailbox::{Mail, Mailbox};
use std::sync::Arc;

fn link_with_mailbox() -> (Link, Arc<Mailbox>) {
    let mailbox = Arc::new(Mailbox::default());
    (Link::new(2, 100, Arc::new([mailbox.clone()])), mailbox)
}

fn link() -> Link {
    link_with_mailbox().0
}

fn chunk(bytes: usize, upto: u64, routed_at: u64) -> Chunk {
    Chunk {
        shard: ShardId(0),
        upto,
        routed_at,
        owned_at: 1,
        frames: vec![0; bytes],
    }
}

#[tokio::test]
async fn a_batch_holds_only_chunks_routed_at_the_same_log_index() {
    let link = link();
    link.send(chunk(1, 1, 7));
    link.send(chunk(1, 2, 8));
    assert_eq!(link.next_batch().map(|batch| batch.routed_at), Some(7));
    assert_eq!(link.next_batch().map(|batch| batch.routed_at), Some(8));
}

#[tokio::test]
async fn a_relayed_chunk_shares_no_batch_with_one_that_a_move_can_make_late() {
    let link = link();
    link.send(chunk(1, 1, 7));
    link.send(Chunk {
        owned_at: 0,
        ..chunk(1, 2, 7)
    });
    assert_eq!(link.next_batch().map(|batch| batch.owned_at), Some(1));
    assert_eq!(link.next_batch().map(|batch| batch.owned_at), Some(0));
}

#[tokio::test]
async fn an_acknowledgement_frees_the_window_and_moves_the_shards_position() {
    let link = link();
    link.send(chunk(60, 3, 7));
    link.send(chunk(60, 5, 7));
    assert!(link.is_full());
    let batch = link.next_batch().expect("a batch");
    assert_eq!(
        (batch.seq, batch.frames.len(), batch.routed_at),
        (1, 120, 7)
    );
    assert!(link.next_batch().is_none());
    link.acknowledge(1);
    assert!(!link.is_full());
    assert_eq!(link.acknowledged(ShardId(0)).load(Ordering::Relaxed), 5);
}

#[tokio::test]
async fn a_large_message_leaves_the_window_to_small_ones_until_it_is_acknowledged() {
    let link = link();
    link.note_large(500);
    link.send(chunk(500, 1, 7));
    link.send(chunk(60, 2, 7));
    assert!(link.is_full() && !link.is_full_without_large());
    link.send(chunk(60, 3, 7));
    assert!(link.is_full_without_large());
    link.next_batch().expect("a batch");
    link.acknowledge(1);
    link.send(chunk(120, 4, 7));
    assert!(link.is_full_without_large());
}

#[tokio::test]
async fn an_idle_link_is_probed_once_and_a_busy_one_is_not() {
    let link = link();
    let probe = link.probe().expect("a probe");
    assert!(probe.frames.is_empty());
    assert!(link.probe().is_none(), "one is under way");
    assert_eq!(link.status().in_flight_batches, 1);
    assert!(link.acknowledge(probe.seq).is_some());
    assert!(link.acknowledge(probe.seq).is_none(), "known already");
    link.send(chunk(1, 1, 7));
    assert!(link.probe().is_none(), "a batch waits");
    assert_eq!(
        link.next_batch().map(|batch| batch.seq),
        Some(probe.seq + 1)
    );
}

#[tokio::test]
async fn the_status_reports_queued_and_in_flight_bytes() {
    let link = link();
    link.send(chunk(60, 1, 7));
    link.next_batch();
    link.send(chunk(30, 2, 7));
    let status = link.status();
    assert_eq!((status.queued_bytes, status.in_flight_bytes), (30, 60));
    assert_eq!((status.in_flight_batches, status.up), (1, false));
    assert_eq!(status.round_trip, None);
}

#[tokio::test]
async fn batches_that_the_receiver_lacks_are_resent_in_order() {
    let link = link();
    for upto in 1..=3 {
        link.send(chunk(1, upto, 7));
        link.next_batch();
    }
    let again: Vec<_> = link
        .unacknowledged_after(1)
        .into_iter()
        .map(|batch| batch.seq)
        .collect();
    assert_eq!(again, [2, 3]);
}

#[tokio::test]
async fn received_but_unacknowledged_batches_are_kept_and_not_resent() {
    let link = link();
    for upto in 1..=5 {
        link.send(chunk(1, upto, 7));
        link.next_batch();
    }
    assert!(link.unacknowledged_after(5).is_empty());
    link.acknowledge(3);
    assert_eq!(link.acknowledged(ShardId(0)).load(Ordering::Relaxed), 3);
    assert_eq!(link.first_seq(), 4);
}

/// A shard may have routed a chunk, and not handed it over yet, when the peer goes down.
#[tokio::test]
async fn a_chunk_routed_before_the_peer_went_down_is_dropped_even_if_sent_later() {
    let link = link();
    link.send(chunk(1, 1, 7));
    link.peer_is_down(9);
    link.send(chunk(1, 2, 8));
    assert_eq!(link.given_up(), 2);
    assert_eq!((link.held_bytes(), link.next_batch()), (0, None));
    // The peer is back.
    link.send(chunk(1, 3, 10));
    assert!(link.next_batch().is_some());
}

#[tokio::test]
async fn unacknowledged_chunks_for_a_down_peer_are_dropped_and_no_longer_awaited() {
    let (link, mailbox) = link_with_mailbox();
    link.send(chunk(200, 1, 7));
    link.next_batch();
    link.send(chunk(200, 2, 7));
    link.peer_is_down(9);
    assert_eq!(link.held_bytes(), 0);
    let mail = mailbox.take().into_iter().next();
    assert!(matches!(mail, Some(Mail::LinksAcknowledged)));
    assert_eq!(link.acknowledged(ShardId(0)).load(Ordering::Relaxed), 2);
    assert_eq!((link.under_way(), link.given_up()), (0, 2));
}

#[tokio::test]
async fn an_acknowledgement_wakes_only_a_shard_that_waits_for_it() {
    let (link, mailbox) = link_with_mailbox();
    for (upto, awaited, mails) in [(1, 0, 0), (2, 2, 1), (3, 2, 0)] {
        link.await_upto(ShardId(0), awaited);
        link.send(chunk(1, upto, 7));
        link.acknowledge(link.next_batch().expect("a batch").seq);
        assert_eq!(mailbox.take().len(), mails, "{upto}");
    }
}
