//! The effects of the replicated queues' records, as one shard gets them.

use super::visit_budget::Budget;
use raftmq_store::queues::{Message, Options, Target};
use raftmq_telemetry::counters::LossReason;
use std::sync::Arc;

/// A shard, as the queues reach it.
pub(crate) trait Inbox: Send + Sync {
    /// Passes on the effects of log entries. The queues must be unlocked.
    fn notify(&self, news: Box<News>, budget: &mut Budget);
    /// Reports messages of the table that have no receiver.
    fn lose_unaddressed(&self, messages: Vec<Message>);
}

/// The effects of log entries for one shard.
#[derive(Default)]
pub(crate) struct News {
    /// Connected clients whose queues have more to send.
    pub sendable: Vec<Arc<str>>,
    /// The number and the bytes of the new deliveries for these clients.
    pub queued: (usize, usize),
    pub passed: Vec<Passed>,
    /// Messages that these clients will never get.
    pub lost: Vec<Lost>,
    /// Messages that were queued for these offline clients, if a plugin asks for them.
    pub offline: Vec<(Arc<str>, Message, Options<'static>)>,
}

impl News {
    #[inline(always)]
    pub(crate) fn pass(&mut self, target: Target<'_>, message: &Message) {
        let is_same = |last: &mut Passed| std::ptr::eq(&*last.message.frame, &*message.frame);
        let mut last = self.passed.pop_if(is_same).unwrap_or_else(|| Passed {
            message: message.clone(),
            targets: Vec::new(),
        });
        target.append_to(&mut last.targets);
        self.passed.push(last);
    }

    /// A mailbox counts only the frames, so they must not pin their blocks while they wait there.
    pub(crate) fn detach_frames(&mut self) {
        let passed = self.passed.iter_mut().map(|passed| &mut passed.message);
        let lost = self
            .lost
            .iter_mut()
            .filter_map(|lost| lost.message.as_mut());
        let offline = self.offline.iter_mut().map(|(_, message, _)| message);
        for message in passed.chain(lost).chain(offline) {
            message.frame.detach();
        }
    }
}

/// Consecutive losses of one queue.
pub(crate) struct Lost {
    pub client_id: Arc<str>,
    pub reason: LossReason,
    pub count: u64,
    /// The topic of the last message; empty: that was on disk.
    pub topic: String,
    /// The only message, if a plugin or `/tail` needs it. Otherwise the end of a long queue copies nothing.
    pub message: Option<Message>,
}

impl Lost {
    /// Whether `/tail` names the topic. It does not for losses that take a whole queue at once.
    pub fn is_reported_by_topic(&self) -> bool {
        matches!(
            self.reason,
            LossReason::QueueFull | LossReason::NoRoom | LossReason::NoDisk | LossReason::Evicted
        )
    }
}

/// A message for receivers that have no queue. Most of them can be on other nodes.
pub(crate) struct Passed {
    pub message: Message,
    /// Encoded [`Target`]s.
    pub targets: Vec<u8>,
}
