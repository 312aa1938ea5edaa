//! A connection's task, which waits until the socket is readable and then calls the shard.
//!
//! The task reads into the shard's shared buffer, and packets are decoded in place, so an idle connection has no
//! buffer. After a short read the readiness is cleared explicitly, which saves a system call that would only return
//! `WouldBlock`.

use super::{PacketHandler, back_pressure::Paused, partial};
use crate::{
    scheduler,
    session::{
        connection::{Connection, ConnectionId, Next},
        entries::SessionKey,
        output::turn_budget::Deferred,
    },
    shard::{READ_BUFFER_BYTES, Shard, ShardRef},
};
use raftmq_net::{listener::Tickets, transport::Transport};
use raftmq_telemetry::counters::Metric;
use std::{
    io::ErrorKind,
    sync::Arc,
    task::{Context, Poll},
};

/// Consecutive reads before the task yields to other connections.
const READS_PER_TURN_MAX: usize = 8;

/// The size of one read from a rate-limited client.
const LIMITED_READ_BYTES: usize = 32 * 1024;

/// Runs until the connection is closed by either side.
///
/// Not an `async fn`, which would store each argument twice in the task of every connection.
pub(crate) fn drive(
    shard: ShardRef,
    key: SessionKey,
    id: ConnectionId,
    stream: Arc<Transport>,
    tickets: Tickets,
) -> impl Future<Output = ()> {
    std::future::poll_fn(move |cx| {
        let _held_until_closed = &tickets;
        Shard::enter(&shard)
            .packet_handler()
            .poll_connection(key, id, &stream, cx)
    })
}

/// A rate-limited client is read in small pieces, so that it cannot far exceed its limit.
fn read_bytes_max(connection: &Connection) -> usize {
    match connection.rate {
        Some(_) => LIMITED_READ_BYTES,
        None => READ_BUFFER_BYTES,
    }
}

fn is_stopped(connection: &Connection) -> bool {
    connection.paused || connection.is_deferred
}

/// The result of one read.
enum Read {
    /// The available bytes, if any, were handled.
    Done,
    /// A full read from the middle or the end of a large packet was handled.
    Long,
    Closed,
}

impl PacketHandler<'_> {
    fn poll_connection(
        &mut self,
        key: SessionKey,
        id: ConnectionId,
        stream: &Transport,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        let Some(connection) = self.connection_of(key, id) else {
            return Poll::Ready(());
        };
        connection.has_yielded = false;
        let bytes_max = read_bytes_max(connection);
        if connection
            .waker
            .as_ref()
            .is_none_or(|w| !w.will_wake(cx.waker()))
        {
            connection.waker = Some(cx.waker().clone());
        }
        if connection.blocked {
            if stream.poll_write_ready(cx).is_ready() {
                self.unblock(key);
            }
            // A writable socket wakes this task again.
            let connection = self.connection_of(key, id);
            if connection.is_some_and(|it| it.blocked && it.has_too_many_answers()) {
                return Poll::Pending;
            }
        }
        if self.handle_buffered_packets(key, id).is_break() {
            return self.pending_or_gone(key, id);
        }
        for reads in 0..READS_PER_TURN_MAX {
            match stream.poll_read_ready(cx) {
                Poll::Pending => return self.pending_or_gone(key, id),
                Poll::Ready(Err(error)) => {
                    self.publishing
                        .disconnector()
                        .lost(key, &format!("read: {error}"));
                    return Poll::Ready(());
                }
                Poll::Ready(Ok(())) => {}
            }
            // A client with little input need not wait behind those that have spent the budget.
            let bytes_max = match (self.deliverer().output.turn.is_spent(), reads) {
                (false, _) => bytes_max,
                (true, 0) => stream.read_room(),
                (true, _) => {
                    self.defer(key, id);
                    return Poll::Pending;
                }
            };
            match self.read(key, id, stream, bytes_max) {
                Read::Closed => return Poll::Ready(()),
                Read::Done => {}
                Read::Long => return self.yield_to_sockets(key, id, cx),
            }
            match self.connection_of(key, id) {
                None => return Poll::Ready(()),
                Some(connection) if is_stopped(connection) => return Poll::Pending,
                Some(_) => {}
            }
        }
        self.yield_to_sockets(key, id, cx)
    }

    /// Stops reading from the connection until [`PacketHandler::continue_input`].
    #[cold]
    fn defer(&mut self, key: SessionKey, id: ConnectionId) {
        if let Some(connection) = self.connection_of(key, id) {
            connection.is_deferred = true;
            self.deliverer().output.turn.defer(Deferred::Input(key, id));
        }
    }

    /// Handles the buffered packets of a deferred connection, and one read. Its own task then takes over again.
    pub(crate) fn continue_input(&mut self, key: SessionKey, id: ConnectionId) {
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        connection.is_deferred = false;
        let stream = connection.stream.clone();
        let bytes_max = read_bytes_max(connection);
        if !connection.has_too_many_answers()
            && self.handle_buffered_packets(key, id).is_continue()
            && !self.deliverer().output.turn.is_spent()
        {
            self.read(key, id, &stream, bytes_max);
        }
        if let Some(connection) = self
            .connection_of(key, id)
            .filter(|connection| !is_stopped(connection))
        {
            connection.has_yielded = true;
            connection.wake();
        }
    }

    /// Continues after the runtime has polled the other sockets, and their tasks have run.
    fn yield_to_sockets(
        &mut self,
        key: SessionKey,
        id: ConnectionId,
        cx: &mut Context<'_>,
    ) -> Poll<()> {
        scheduler::wake_after_poll(cx.waker());
        let Some(connection) = self.connection_of(key, id) else {
            return Poll::Ready(());
        };
        connection.has_yielded = true;
        Poll::Pending
    }

    fn pending_or_gone(&mut self, key: SessionKey, id: ConnectionId) -> Poll<()> {
        match self.connection_of(key, id) {
            Some(_) => Poll::Pending,
            None => Poll::Ready(()),
        }
    }

    /// Resumes writing when the socket is writable again.
    fn unblock(&mut self, key: SessionKey) {
        if let Some(connection) = self
            .deliverer()
            .sessions
            .get_mut(key)
            .and_then(|s| s.connection.as_deref_mut())
        {
            connection.blocked = false;
            connection.stalled_ticks = 0;
        }
        self.writer().write(key);
        self.deliverer().send_pending(key);
    }

    /// Handles packets that arrived with CONNECT or before a pause. Returns `Break` if the connection is paused or
    /// closed.
    fn handle_buffered_packets(
        &mut self,
        key: SessionKey,
        id: ConnectionId,
    ) -> std::ops::ControlFlow<()> {
        use std::ops::ControlFlow::{Break, Continue};
        match self.connection_of(key, id) {
            None => return Break(()),
            Some(connection) if is_stopped(connection) => return Break(()),
            Some(connection) if connection.partial.is_empty() => return Continue(()),
            Some(_) => {}
        }
        self.feed(key, id, &[]);
        match self.connection_of(key, id) {
            Some(connection) if !is_stopped(connection) => Continue(()),
            _ => Break(()),
        }
    }

    fn read(
        &mut self,
        key: SessionKey,
        id: ConnectionId,
        stream: &Transport,
        bytes_max: usize,
    ) -> Read {
        let mut buffer = std::mem::take(self.read_buffer);
        let appended = self.connection_of(key, id).and_then(|connection| {
            let space = partial::reserve_for_read(&mut connection.partial)?;
            stream.try_append(&mut connection.partial, space.min(bytes_max))
        });
        let is_appended = appended.is_some();
        let read = match appended.unwrap_or_else(|| stream.try_read(&mut buffer[..bytes_max])) {
            Ok(0) => {
                self.publishing.disconnector().closed_by_client(key);
                Read::Closed
            }
            Ok(n) => {
                self.count_read(key, id, n);
                self.feed(key, id, if is_appended { &[] } else { &buffer[..n] });
                if !self.deliverer().memory.spend(n * partial::GROWTH) {
                    self.publishing.disconnector().keep_within_budget();
                }
                match is_appended && n == READ_BUFFER_BYTES {
                    true => Read::Long,
                    false => Read::Done,
                }
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => Read::Done,
            Err(error) => {
                self.publishing
                    .disconnector()
                    .lost(key, &format!("read: {error}"));
                Read::Closed
            }
        };
        *self.read_buffer = buffer;
        if !stream.is_flushed() {
            self.flush_later(key, id);
        }
        read
    }

    /// Flushes the pending output of the TLS or WebSocket layer once the socket is writable.
    fn flush_later(&mut self, key: SessionKey, id: ConnectionId) {
        if let Some(connection) = self.connection_of(key, id) {
            connection.blocked = true;
            connection.wake();
        }
    }

    #[inline]
    fn count_read(&mut self, key: SessionKey, id: ConnectionId, bytes: usize) {
        if let Some(connection) = self.connection_of(key, id) {
            connection.has_passed_read_barrier = false;
            if let Some(rate) = &mut connection.rate {
                rate.took_bytes(bytes);
            }
        }
    }

    /// Handles the complete packets among the buffered and the new bytes, and buffers the rest.
    fn feed(&mut self, key: SessionKey, id: ConnectionId, bytes: &[u8]) {
        let (now, now_ms) = (self.clock.now, self.clock.wrapping_ms());
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        connection.received_at_ms = now_ms;
        let mut partial = std::mem::take(&mut connection.partial);
        let next = partial::feed(&mut partial, bytes, |bytes| self.packets(key, id, bytes));
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        connection.partial = partial;
        match next {
            Next::More if connection.is_throttled(now) => self.throttle(key, id),
            Next::More | Next::AwaitServer => {}
            Next::Throttle => self.throttle(key, id),
            Next::Defer => self.defer(key, id),
            Next::Pause => self.pause(key, id, None),
            Next::ReadBarrier => self.start_read_barrier(key, id),
            Next::PauseFor(link) => self.pause(key, id, Some(link)),
            Next::Close(reason, why) => self.publishing.disconnector().close(key, reason, &why),
            Next::Disconnect {
                discard_will,
                expiry_seconds,
            } => self
                .publishing
                .disconnector()
                .goodbye(key, discard_will, expiry_seconds),
        }
    }

    fn throttle(&mut self, key: SessionKey, id: ConnectionId) {
        self.counters.add(Metric::ClientThrottled, 1);
        self.pause(key, id, None);
    }

    /// Stops reading from the connection until the `resumer` task resumes it. That task also waits while `link` is
    /// full.
    fn pause(&mut self, key: SessionKey, id: ConnectionId, link: Option<usize>) {
        let Some(connection) = self.connection_of(key, id) else {
            return;
        };
        if !std::mem::replace(&mut connection.paused, true) {
            self.paused.push(Paused { key, id, link });
        }
    }
}
