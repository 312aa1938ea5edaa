//! Writes batches to a link's connection.
//!
//! The shard that has staged a chunk writes it itself, which saves a wake-up. The link's task takes over when the
//! socket is full, or when several shards write at once. It then merges their chunks.

use super::{framing, outbox::Link};
use crate::cluster_port::LinkWriter;
use bytes::{Buf, Bytes};
use raftmq_proto::v1;
use std::{
    collections::VecDeque,
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, Waker, ready},
};
use tokio::io::AsyncWrite;

/// The writing half of an established link.
pub(super) struct Transmitter {
    stream: LinkWriter,
    /// The unwritten bytes of the current batch: `head`, then `frames`.
    head: Vec<u8>,
    frames: Bytes,
    /// Batches that go before the link's queued chunks.
    ahead: VecDeque<v1::LinkBatch>,
    /// Only the link's task writes until it has caught up, because a shard's attempt would replace the task's waker.
    is_behind: bool,
    /// The error of a shard's write, for the task.
    failure: Option<io::Error>,
}

impl Transmitter {
    fn begin(&mut self, batch: v1::LinkBatch) {
        framing::put_head(&batch, &mut self.head);
        self.frames = batch.frames;
    }

    /// Writes the rest of the current batch.
    fn poll_batch(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.head.is_empty() || !self.frames.is_empty() {
            let parts = [IoSlice::new(&self.head), IoSlice::new(&self.frames)];
            let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, &parts))?;
            if written == 0 {
                return Poll::Ready(Err(ErrorKind::WriteZero.into()));
            }
            let of_head = written.min(self.head.len());
            self.head.drain(..of_head);
            self.frames.advance(written - of_head);
        }
        self.frames = Bytes::new();
        Pin::new(&mut self.stream).poll_flush(cx)
    }
}

/// Lets shards write to a connection until it is dropped.
pub(super) struct Transmitting<'l>(&'l Link);

impl Link {
    /// Begins to use a connection whose receiver has all batches up to `last_seq`.
    pub(super) fn transmit(&self, stream: LinkWriter, last_seq: u64) -> Transmitting<'_> {
        *self.transmitter.lock() = Some(Transmitter {
            stream,
            head: Vec::new(),
            frames: Bytes::new(),
            ahead: self.unacknowledged_after(last_seq).into(),
            is_behind: true,
            failure: None,
        });
        Transmitting(self)
    }

    /// Writes one batch without waiting, and leaves the rest to the link's task.
    pub(super) fn write_now(&self) {
        let Some(mut transmitter) = self.transmitter.try_lock() else {
            return self.wake.notify_one();
        };
        let Some(transmitter) = transmitter.as_mut().filter(|it| !it.is_behind) else {
            return;
        };
        let Some(batch) = self.next_batch() else {
            return;
        };
        transmitter.begin(batch);
        match transmitter.poll_batch(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(Ok(())) if !self.has_queued() => return,
            Poll::Ready(Err(error)) => transmitter.failure = Some(error),
            _ => {}
        }
        transmitter.is_behind = true;
        self.wake.notify_one();
    }
}

impl Transmitting<'_> {
    /// Writes all that the shards leave, and a sign of life with each beat. Returns the error that ends the connection.
    pub async fn run(&self) -> io::Error {
        let mut beats = framing::beats();
        loop {
            if let Err(error) = std::future::poll_fn(|cx| self.poll_all(cx)).await {
                return error;
            }
            tokio::select! {
                () = self.0.wake.notified() => {}
                _ = beats.tick() => self.beat(),
            }
        }
    }

    fn beat(&self) {
        if let Some(transmitter) = &mut *self.0.transmitter.lock() {
            transmitter
                .ahead
                .push_back(self.0.probe().unwrap_or_default());
            transmitter.is_behind = true;
        }
    }

    fn poll_all(&self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut transmitter = self.0.transmitter.lock();
        let transmitter = transmitter.as_mut().ok_or(ErrorKind::NotConnected)?;
        transmitter.failure.take().map_or(Ok(()), Err)?;
        transmitter.is_behind = true;
        ready!(transmitter.poll_batch(cx))?;
        while let Some(batch) = transmitter
            .ahead
            .pop_front()
            .or_else(|| self.0.next_batch())
        {
            transmitter.begin(batch);
            ready!(transmitter.poll_batch(cx))?;
        }
        transmitter.is_behind = false;
        Poll::Ready(Ok(()))
    }
}

impl Drop for Transmitting<'_> {
    fn drop(&mut self) {
        *self.0.transmitter.lock() = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{
        ids::ShardId,
        link::{framing::Incoming, outbox::Chunk},
    };
    use futures::FutureExt;
    use std::sync::Arc;
    use tokio::io::{DuplexStream, duplex};

    fn link() -> Link {
        Link::new(
            2,
            1 << 20,
            Arc::new([Arc::new(crate::node::mailbox::Mailbox::default())]),
        )
    }

    fn send(link: &Link, upto: u64, bytes: usize) {
        link.send(Chunk {
            shard: ShardId(0),
            upto,
            routed_at: 7,
            owned_at: 0,
            frames: vec![upto as u8; bytes],
        });
    }

    fn connect(link: &Link, last_seq: u64) -> (Transmitting<'_>, Incoming<DuplexStream>) {
        let (writer, reader) = duplex(100);
        let transmitting = link.transmit(Box::new(writer), last_seq);
        assert!(transmitting.run().now_or_never().is_none());
        (transmitting, Incoming::new(reader))
    }

    async fn next(incoming: &mut Incoming<DuplexStream>) -> (u64, Vec<u8>) {
        let batch: v1::LinkBatch = incoming.next().await.expect("a batch");
        (batch.seq, batch.frames.to_vec())
    }

    #[tokio::test]
    async fn a_shard_writes_its_chunk_without_the_task() {
        let link = link();
        let (_transmitting, mut incoming) = connect(&link, 0);
        send(&link, 1, 3);
        assert_eq!(next(&mut incoming).await, (1, vec![1; 3]));
        assert!(link.wake.notified().now_or_never().is_none());
    }

    #[tokio::test]
    async fn the_task_finishes_a_blocked_write_and_merges_the_chunks_behind_it() {
        let link = link();
        let (transmitting, mut incoming) = connect(&link, 0);
        let reading = async {
            send(&link, 1, 500);
            send(&link, 2, 1);
            send(&link, 3, 1);
            [next(&mut incoming).await, next(&mut incoming).await]
        };
        tokio::select! {
            biased;
            error = transmitting.run() => panic!("{error}"),
            read = reading => assert_eq!(read, [(1, vec![1; 500]), (2, vec![2, 3])]),
        }
    }

    #[tokio::test]
    async fn a_new_connection_repeats_the_batches_that_the_receiver_lacks_before_new_ones() {
        let link = link();
        let first = connect(&link, 0);
        (1..=2).for_each(|upto| send(&link, upto, 1));
        drop(first);
        send(&link, 3, 1);
        let (_transmitting, mut incoming) = connect(&link, 1);
        assert_eq!(next(&mut incoming).await, (2, vec![2]));
        assert_eq!(next(&mut incoming).await, (3, vec![3]));
    }

    #[tokio::test]
    async fn a_link_with_an_unacknowledged_probe_still_shows_that_it_is_alive() {
        let link = link();
        let (transmitting, mut incoming) = connect(&link, 0);
        let reading = async { [next(&mut incoming).await.0, next(&mut incoming).await.0] };
        tokio::select! {
            error = transmitting.run() => panic!("{error}"),
            read = reading => assert_eq!(read, [1, 0]),
        }
    }

    #[tokio::test]
    async fn the_error_of_a_shards_write_ends_the_task() {
        let link = link();
        let (transmitting, incoming) = connect(&link, 0);
        drop(incoming);
        send(&link, 1, 1);
        let error = transmitting.run().now_or_never().expect("an error");
        assert_eq!(error.kind(), ErrorKind::BrokenPipe);
    }
}
