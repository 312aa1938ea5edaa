//! Delivers messages to the sessions of this shard.
//!
//! | module | concern |
//! | --- | --- |
//! | `fan_out` | one message to all its subscribers on this shard |
//! | `subscriber` | finds a subscriber's session, and applies the options of its subscription |
//! | `absent` | the offline subscribers of a crowded topic, in slices |
//! | `enqueue` | one message to one session: sends, queues or drops it |
//! | `send_queued` | sends queued messages when the client can take them |
//! | `acknowledged` | a subscriber's PUBACK, PUBREC and PUBCOMP |
//! | `retained` | retained messages for new subscriptions |
//! | `reserved_ids` | frees the identifiers of QoS 2 deliveries that cannot be resent |
//! | `scarce` | holds messages back and shrinks queues when memory is scarce |
//! | `set_aside` | messages on which a subscriber closes its connection |
//! | `lose` | counts and reports the messages that reach no session |
//! | `unreceived` | counts the deliveries that a client refuses, or that end with its session |

pub(crate) mod absent;
mod acknowledged;
pub(crate) mod enqueue;
pub(super) mod fan_out;
mod lose;
mod reserved_ids;
pub(crate) mod retained;
pub(crate) mod scarce;
pub(crate) mod send_queued;
pub(crate) mod set_aside;
pub(crate) mod subscriber;
mod unreceived;

pub(crate) use unreceived::Discard;

use super::Shard;
use crate::{
    node::{
        clock::CoarseClock, engine::Engine, ids::ShardId, mailbox::Handle,
        metrics::counters::ShardCounters,
    },
    observe::{Reporter, Reports},
    session::{
        entries::{SessionKey, Sessions},
        left_members::LeftMembers,
        memory::Memory,
        output::Output,
        records::RecordBuffer,
    },
};
use raftmq_mqtt::fanout::Scratch;
use raftmq_plugin_api::Extensions;

/// Delivers messages. It borrows only the parts below it, so it cannot route, answer a publisher or stage a command.
pub(crate) struct Deliverer<'s> {
    pub(crate) left_members: &'s mut LeftMembers,
    pub(crate) job_signals: &'s mut Vec<raftmq_mqtt::publication::Stored>,
    pub(crate) sweeps: &'s mut absent::Sweeps,
    pub(crate) reports: &'s mut Reports,
    pub(crate) output: &'s mut Output,
    pub(crate) records: &'s mut RecordBuffer,
    pub(crate) sessions: &'s mut Sessions,
    pub(crate) memory: &'s mut Memory,
    pub(crate) fanout: &'s mut Scratch,
    pub(crate) id: ShardId,
    pub(crate) engine: &'s Engine,
    pub(crate) me: &'s Handle,
    pub(crate) counters: &'s ShardCounters,
    pub(crate) extensions: &'s Extensions,
    pub(crate) clock: &'s CoarseClock,
}

impl Deliverer<'_> {
    #[inline(always)]
    pub(crate) fn reporter(&mut self) -> Reporter<'_> {
        self.reports
            .reporter(self.output, self.sessions, self.extensions, self.clock)
    }

    /// See [`Output::mark_dirty`].
    #[inline(always)]
    pub(crate) fn mark_dirty(&mut self, key: SessionKey) {
        self.output.mark_dirty(self.sessions, key);
    }

    /// Lends the same parts to another handler.
    pub(crate) fn reborrow(&mut self) -> Deliverer<'_> {
        Deliverer {
            left_members: self.left_members,
            job_signals: self.job_signals,
            sweeps: self.sweeps,
            reports: self.reports,
            output: self.output,
            records: self.records,
            sessions: self.sessions,
            memory: self.memory,
            fanout: self.fanout,
            id: self.id,
            engine: self.engine,
            me: self.me,
            counters: self.counters,
            extensions: self.extensions,
            clock: self.clock,
        }
    }
}

/// Borrows the fields of a [`Deliverer`] from a shard. Unlike a method, it leaves the other fields free.
macro_rules! borrow_deliverer {
    ($shard:ident) => {
        Deliverer {
            left_members: &mut $shard.left_members,
            job_signals: &mut $shard.job_signals,
            sweeps: &mut $shard.sweeps,
            reports: &mut $shard.reports,
            output: &mut $shard.output,
            records: &mut $shard.records,
            sessions: &mut $shard.sessions,
            memory: &mut $shard.memory,
            fanout: &mut $shard.fanout,
            id: $shard.id,
            engine: &$shard.engine,
            me: &$shard.me,
            counters: &$shard.counters,
            extensions: $shard.extensions.get(),
            clock: &$shard.clock,
        }
    };
}
pub(crate) use borrow_deliverer;

impl Shard {
    #[inline(always)]
    pub(crate) fn deliverer(&mut self) -> Deliverer<'_> {
        borrow_deliverer!(self)
    }
}
