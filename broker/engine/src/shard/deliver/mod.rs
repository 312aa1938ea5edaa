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
//! | `cursor` | a connection's progress in the replicated queue of its persistent session |
//! | `from_queue` | sends from that queue |
//! | `output_hold` | keeps PUBREL and PUBCOMP back until their record is applied |
//! | `reserved` | the identifiers of QoS 2 deliveries that cannot be resent |
//! | `paced` | messages of streams, while the client takes them |
//! | `passed` | messages that came through the queues' log for sessions without a queue |
//! | `retained` | retained messages for new subscriptions |
//! | `moved_replay` | their rest, for a persistent session that has left this node |
//! | `replay_order` | the subscriptions that wait for their retained messages |
//! | `stored` | the messages of `rmqtt-message-storage` for new subscriptions |
//! | `scarce` | holds messages back and shrinks queues when memory is scarce |
//! | `set_aside` | messages on which a subscriber closes its connection |
//! | `busy_member` | passes a job of a stalled or full member of a share group to the next one |
//! | `hung_member` | passes on the unsent jobs of a member that acknowledges nothing |
//! | `share_group_leavers` | passes the messages of a member that left to another member |

pub(super) mod absent;
mod acknowledged;
mod busy_member;
pub(super) mod cursor;
mod enqueue;
pub(super) mod fan_out;
mod from_queue;
mod hung_member;
pub(super) mod moved_replay;
mod output_hold;
mod paced;
mod passed;
mod replay_order;
mod reserved;
pub(super) mod retained;
mod scarce;
mod send_queued;
pub(super) mod set_aside;
pub(super) mod share_group_leavers;
pub(super) mod stored;
pub(super) mod subscriber;

use super::{
    Shard,
    handle::Handle,
    output::Output,
    records::RecordBuffer,
    report::{Reporter, Reports},
    sessions::{SessionKey, Sessions, memory::Memory},
};
use crate::{clock::CoarseClock, engine::Engine, ids::ShardId, metrics::counters::ShardCounters};
use raftmq_mqtt::fanout::Scratch;
use raftmq_plugin_api::Extensions;
use share_group_leavers::LeftMembers;

/// Delivers messages. It borrows only the parts below it, so it cannot route, answer a publisher or stage a command.
pub(crate) struct Deliverer<'s> {
    pub(super) left_members: &'s mut LeftMembers,
    pub(super) sweeps: &'s mut absent::Sweeps,
    pub(super) reports: &'s mut Reports,
    pub(super) output: &'s mut Output,
    pub(super) records: &'s mut RecordBuffer,
    pub(super) sessions: &'s mut Sessions,
    pub(super) memory: &'s mut Memory,
    pub(super) fanout: &'s mut Scratch,
    pub(super) id: ShardId,
    pub(super) engine: &'s Engine,
    pub(super) me: &'s Handle,
    pub(super) counters: &'s ShardCounters,
    pub(super) extensions: &'s Extensions,
    pub(super) clock: &'s CoarseClock,
}

impl Deliverer<'_> {
    #[inline(always)]
    pub(super) fn reporter(&mut self) -> Reporter<'_> {
        self.reports
            .reporter(self.output, self.sessions, self.extensions, self.clock)
    }

    /// See [`Output::mark_dirty`].
    #[inline(always)]
    pub(super) fn mark_dirty(&mut self, key: SessionKey) {
        self.output.mark_dirty(self.sessions, key);
    }

    /// Lends the same parts to another handler.
    pub(super) fn reborrow(&mut self) -> Deliverer<'_> {
        Deliverer {
            left_members: self.left_members,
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
pub(super) use borrow_deliverer;

impl Shard {
    #[inline(always)]
    pub(crate) fn deliverer(&mut self) -> Deliverer<'_> {
        borrow_deliverer!(self)
    }
}
