//! Delivers messages to the sessions of this shard.
//!
//! | module | concern |
//! | --- | --- |
//! | `fan_out` | one message to all its subscribers on this shard |
//! | `subscriber` | finds a subscriber's session, and applies the options of its subscription |
//! | `enqueue` | one message to one session: sends, queues or drops it |
//! | `send_queued` | sends queued messages when the client can take them |
//! | `cursor` | a connection's progress in the replicated queue of its persistent session |
//! | `from_queue` | sends from that queue |
//! | `passed` | messages that came through the queues' log for sessions without a queue |
//! | `retained` | retained messages for new subscriptions |
//! | `share_group_leavers` | passes the messages of a member that left to another member |

pub(super) mod cursor;
mod enqueue;
pub(super) mod fan_out;
mod from_queue;
mod passed;
pub(super) mod retained;
mod send_queued;
pub(super) mod share_group_leavers;
pub(super) mod subscriber;

use super::{
    Shard,
    handle::Handle,
    output::Output,
    records::RecordBuffer,
    report::{Reporter, Reports},
    sessions::Sessions,
};
use crate::{
    clock::CoarseClock, engine::Engine, ids::ShardId, metrics::counters::ShardCounters,
    plugin::Extensions,
};
use raftmq_mqtt::fanout::Scratch;
use share_group_leavers::LeftMembers;

/// Delivers messages. It borrows only the parts below it, so it cannot route, answer a publisher or stage a command.
pub(crate) struct Deliverer<'s> {
    left_members: &'s mut LeftMembers,
    reports: &'s mut Reports,
    output: &'s mut Output,
    records: &'s mut RecordBuffer,
    sessions: &'s mut Sessions,
    fanout: &'s mut Scratch,
    id: ShardId,
    engine: &'s Engine,
    me: &'s Handle,
    counters: &'s ShardCounters,
    extensions: &'s Extensions,
    clock: &'s CoarseClock,
}

impl Deliverer<'_> {
    #[inline(always)]
    fn reporter(&mut self) -> Reporter<'_> {
        self.reports
            .reporter(self.output, self.sessions, self.extensions, self.clock)
    }
}

impl Shard {
    #[inline(always)]
    pub(crate) fn deliverer(&mut self) -> Deliverer<'_> {
        Deliverer {
            left_members: &mut self.left_members,
            reports: &mut self.reports,
            output: &mut self.output,
            records: &mut self.records,
            sessions: &mut self.sessions,
            fanout: &mut self.fanout,
            id: self.id,
            engine: &self.engine,
            me: &self.me,
            counters: &self.counters,
            extensions: self.extensions.get(),
            clock: &self.clock,
        }
    }
}
