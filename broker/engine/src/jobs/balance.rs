//! Passes over the members of a share group whose replicated queues are stalled or full. Every node has these queues.
//! Other members count as free here, because their own shards hand their jobs on.

use super::reassign::{Job, Member, Step, reassign};
use crate::node::{
    engine::Engine,
    router::{GroupMember, ShareGroup},
};
use raftmq_mqtt::{
    publication::Target,
    share::{Backlog, Load},
};
use raftmq_store::queues::{Queues, Withheld};

/// The most members that are compared, unless all of those are full.
const COMPARED_MAX: usize = 32;

/// Corrects the strategy's choice for one message.
#[derive(Clone, Copy)]
pub(crate) struct Balancer<'a> {
    pub engine: &'a Engine,
    /// Unix milliseconds.
    pub now_ms: u64,
    /// Whether the message enters no queue, or the strategy pins it to its member.
    pub is_pinned: bool,
}

impl Balancer<'_> {
    /// The member that gets a message for which the strategy has chosen `chosen`.
    #[inline]
    pub fn member<'g>(self, group: &'g ShareGroup, chosen: &'g GroupMember) -> &'g GroupMember {
        if self.is_pinned || !chosen.is_queued() || group.members.len() == 1 {
            return chosen;
        }
        let queues = self.engine.store.queues().read();
        let (mut lowest, mut fittest) = (self.load(&queues, chosen), chosen);
        // The first free member, or else the one with the lowest load and the fewest messages.
        for (compared, member) in ring_after(group, &chosen.client_id).enumerate() {
            if reassign(Member::Chosen(lowest.0), Job::default()) == Step::Keep
                || (compared >= COMPARED_MAX && lowest.0 < Load::Full)
            {
                break;
            }
            let load = self.load(&queues, member);
            if load < lowest {
                (lowest, fittest) = (load, member);
            }
        }
        fittest
    }

    /// The member that gets a job which `busy` hands on. It is `busy` itself if all others have full queues.
    pub fn next<'g>(self, group: &'g ShareGroup, busy: Target<'_>) -> Option<&'g GroupMember> {
        let ring = ring_after(group, busy.client_id);
        let others = ring.clone().filter(|it| *it.client_id != *busy.client_id);
        let queues = self.engine.store.queues().read();
        let first_upto = |load: Load| {
            let is_fit = |it: &&GroupMember| self.is_pinned || self.load(&queues, it).0 <= load;
            others.clone().find(is_fit)
        };
        // In its later hops a job looks for room, which a stalled member has.
        let is_early = busy.hops() < Load::Stalled.hops_max(group.members.len().saturating_sub(1));
        let free = is_early.then(|| first_upto(Load::Free)).flatten();
        free.or_else(|| first_upto(Load::Stalled))
            .or_else(|| ring.clone().next_back())
    }

    fn load(self, queues: &Queues, member: &GroupMember) -> (Load, usize) {
        let queue = queues.queue(member.recipient.session);
        let Some(queue) = queue.filter(|_| member.is_queued()) else {
            return (Load::Free, 0);
        };
        let (mut deliveries, limits) = (queue.after(0), queue.limits());
        let count = deliveries.len() + queues.spilled(queue) as usize;
        let waiting = count.saturating_sub(limits.window.into());
        let oldest_at_ms = deliveries
            .next()
            .map_or(self.now_ms, |it| queues.message(it).at_ms);
        let backlog = Backlog {
            oldest_ms: self.now_ms.saturating_sub(oldest_at_ms),
            waiting,
            is_full: queues.is_at_limit(queue, self.now_ms),
        };
        // Only the member's own node denies it jobs, so the routes still have it.
        let is_denied = queue.withheld().next().is_some_and(|oldest| {
            oldest.until_ms == Withheld::INDEFINITELY && !oldest.delivery.options().group.is_empty()
        });
        // The queue lacks the jobs whose records are on their way, so it counts as stalled well before it is full.
        let least =
            match is_denied || queue.has_spill() || waiting > limits.waiting_max as usize / 4 {
                true => Load::Stalled,
                false => Load::Free,
            };
        (backlog.load().max(least), count)
    }
}

/// All members in the order of their client identifiers, beginning after `client_id`, and round to it.
fn ring_after<'g>(
    group: &'g ShareGroup,
    client_id: &str,
) -> impl DoubleEndedIterator<Item = &'g GroupMember> + Clone + use<'g> {
    let at = group
        .members
        .partition_point(|member| *member.client_id <= *client_id);
    group.members[at..].iter().chain(&group.members[..at])
}
