//! The rules for applying log entries that have changed between releases.
//!
//! Every start replays the logs since the last snapshots, and any release may have written them. An entry must have the
//! effect that it had when it was committed: clients have seen that effect, and other nodes have it in their snapshots.
//! So the state knows which rules were in force at each entry. `UseProtocol` moves the table on to later rules. In the
//! queues, [`Record::LiveFirst`], [`StreamRecord::Budgeted`], [`Record::Room`], the first limits of the spills,
//! the first salt and the first broadcast do.
//!
//! Each predicate is `true` under the present rule. Its comment gives the old rule, and the harm of replaying an old
//! entry by the present one.
//!
//! [`Record::LiveFirst`]: crate::queues::Record::LiveFirst
//! [`Record::Room`]: crate::queues::Record::Room
//! [`StreamRecord::Budgeted`]: crate::streams::StreamRecord::Budgeted

use crate::queues::{DropPolicy, Growth, QueueLimits, Queues, Room, WAITING_MAX_BEFORE_AUTO};
use crate::table::accounts::CHANGES_MAX;

/// The rules of the table under one protocol version.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TableRules {
    protocol: u32,
}

impl TableRules {
    /// The rules for a command that is proposed now.
    pub const PRESENT: Self = Self { protocol: u32::MAX };

    /// The rules while `protocol` is in use.
    pub fn under(protocol: u32) -> Self {
        Self { protocol }
    }

    /// Whether `Restore` imports its item. Before, it was refused, and the import reported the item as missing.
    pub fn imports_backups(self) -> bool {
        self.protocol >= 3
    }

    /// Whether `NodeUp` publishes the wills of the node's earlier life. Before, it stored them as delayed messages.
    /// Later entries publish those, so each will would go out twice.
    pub fn publishes_wills_at_restart(self) -> bool {
        self.protocol >= 6
    }

    /// Whether a claim marks a session that no login has admitted. Before, claims did not say whether they had a login,
    /// so all sessions would count as unchecked.
    pub fn marks_unchecked_sessions(self) -> bool {
        self.protocol >= 9
    }

    /// Whether one entry does only a slice of large work. Before, it did all of it, so no later entry does the rest.
    pub fn works_in_slices(self) -> bool {
        self.protocol >= 12
    }

    /// Whether a message for very many queues is a broadcast. Before, the outbox named each target of a will or a
    /// delayed message, and the queues have stored it that way.
    pub fn has_broadcasts(self) -> bool {
        self.protocol >= 12
    }

    /// Whether a drain has an index, and a drained node goes on standby. Before, such a node kept its connectors and
    /// delayed messages, and later entries build on that.
    pub fn has_standby(self) -> bool {
        self.protocol >= 16
    }

    /// Whether the filters of a stream can capture presence events. Before, they captured none. More events would shift
    /// the places in the outbox, by which the queues recognize the messages that they have.
    pub fn captures_presence(self) -> bool {
        self.protocol >= 16
    }

    /// Whether each login during a rotation is noted. Before, only the first one with the new password was, and the
    /// snapshots of other nodes have no more.
    pub fn notes_each_login(self) -> bool {
        self.protocol >= 16
    }

    /// Whether the rollback of a rotation keeps the connections. Before, the clients of the returning password were
    /// disconnected, and had to log in again.
    pub fn keeps_connections_at_rollback(self) -> bool {
        self.protocol >= 16
    }

    /// The most changes of accounts in one command. A command above the old limit was refused, and must stay so.
    pub fn account_changes_max(self) -> usize {
        if self.protocol >= 16 {
            CHANGES_MAX
        } else {
            20_000
        }
    }

    /// Whether an operator's undrain keeps the node in service. Before, a later automatic drain took effect.
    pub fn remembers_undrains(self) -> bool {
        self.protocol >= 17
    }

    /// Whether a raised default expiry interval extends sessions. Before, each session ended at its own deadline. An
    /// expired session would come back, without its queue.
    pub fn extends_sessions(self) -> bool {
        self.protocol >= 18
    }

    /// Whether a bound client identifier is reserved, and grants to receive narrow their role. Before, any user could
    /// claim such an identifier, and later entries build on its session.
    pub fn isolates_users(self) -> bool {
        self.protocol >= 19
    }

    /// Whether an outage moves the deadlines of sessions. Before, it counted as offline time. An expired session would
    /// come back, without its queue.
    pub fn discounts_outages(self) -> bool {
        self.protocol >= 19
    }

    /// Whether a session remembers the expiry interval that its client has asked for. Before, it did not, and the
    /// snapshots of other nodes lack it.
    pub fn remembers_asked_expiry(self) -> bool {
        self.protocol >= 19
    }

    /// Whether a node's listener for replies has no presence events. Before, every connection had them, and fewer events
    /// would shift the places in the outbox.
    pub fn hides_reply_listeners(self) -> bool {
        self.protocol >= 19
    }

    /// Whether a claim marks a session that may end early. Before, none did, and older nodes keep such a session.
    pub fn marks_sessions_to_end_early(self) -> bool {
        self.protocol >= 19
    }
}

/// The rules of the queues. They are part of the state, and a new state begins with the old ones.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct QueueRules {
    /// `Record::LiveFirst` is applied. Leaders propose it since protocol 17.
    pub is_live_first: bool,
    /// `StreamRecord::Budgeted` is applied. Leaders propose it since protocol 15, in a cluster with a stream.
    pub is_budgeted: bool,
    /// `SpillRecord::Limits` is applied. Leaders propose it since protocol 19.
    pub has_spill_limits: bool,
}

impl QueueRules {
    /// Whether withheld deliveries give way to live ones. Before, they stayed for their grace time, and a later record
    /// can release them to their client.
    pub fn evicts_withheld(self) -> bool {
        self.is_live_first
    }

    /// Whether the withheld jobs of an ending session become orphans. Before, they ended with it. More orphans would
    /// shift the numbers by which later records name them.
    pub fn orphans_withheld_jobs(self) -> bool {
        self.is_live_first
    }

    /// Whether a reader can be suspended. Before, all readers were live, and held back a stream that refuses.
    pub fn suspends_readers(self) -> bool {
        self.is_live_first
    }

    /// Whether the dead letters of a bridge give way to new messages. Before, a stream that refuses kept them, and
    /// refused the new messages. Those would shift the sequence numbers.
    pub fn drops_bridge_letters(self) -> bool {
        self.is_live_first
    }

    /// Whether the messages of a new stream have ids of the short form. Before, they had the long one, and consumers
    /// recognize a repeated message by its id.
    pub fn folds_message_ids(self) -> bool {
        self.is_live_first
    }

    /// Whether fed deliveries have a room of their own, which can refuse them. Before, a queue took all, and they
    /// counted against the room of the queues. Later records name those deliveries by their numbers.
    pub fn has_room_for_fed(self) -> bool {
        self.is_budgeted
    }

    /// Whether a fed delivery is a loan, which can go back to its stream. Before, it stayed in the queue.
    pub fn lends_fed(self) -> bool {
        self.is_budgeted
    }

    /// Whether a group checks the rights and the limits of a new member. Before, it took each one.
    pub fn checks_applicants(self) -> bool {
        self.is_budgeted
    }

    /// Whether the positions of all streams share one limit. Before, only each stream had one, so readers exist that
    /// the shared limit would refuse.
    pub fn limits_all_positions(self) -> bool {
        self.is_budgeted
    }

    /// Whether a group counts the attempts of its jobs, and these leave a member's queue when its connection ends. Before,
    /// the queue kept copies, and later records name them by their numbers.
    pub fn has_group_rules(self) -> bool {
        self.has_spill_limits
    }

    /// Whether a segment from before a limit was lowered stays until its last message is due. Before, it went as soon as
    /// the stream exceeded the limit. Its file is gone, so its messages cannot come back.
    pub fn drops_only_excess(self) -> bool {
        self.has_spill_limits
    }
}

/// Whether a bridge has dead letters. Before the first salt, which came with protocol 16, their records had no effect.
pub(crate) fn has_bridge_letters(salt: u64) -> bool {
    salt != 0
}

/// Whether a group lists the users of its members. Before the first salt it did not. The list counts against the memory
/// of the positions, so it would refuse readers that exist.
pub(crate) fn lists_group_users(salt: u64) -> bool {
    salt != 0
}

impl Queues {
    /// Whether one record shrinks a bounded number of queues. Before the first broadcast it shrinks as many as needed, as
    /// it did before protocol 12. A bound would keep deliveries that were dropped.
    pub(crate) fn bounds_shrinks(&self) -> bool {
        self.has_had_broadcast()
    }
}

impl Room {
    /// Completes the limits of a claim with [`Growth::Unstated`], which is the only growth before protocol 7. Such limits
    /// bind as they are until the first room, whose settings then apply to them.
    pub(crate) fn complete(self, limits: QueueLimits) -> QueueLimits {
        if limits.growth != Growth::Unstated {
            return limits;
        }
        let grows = self.grows && limits.waiting_max == WAITING_MAX_BEFORE_AUTO;
        QueueLimits {
            growth: if grows { Growth::Auto } else { Growth::Fixed },
            policy: if self.refuses {
                DropPolicy::Refuse
            } else {
                limits.policy
            },
            ..limits
        }
    }
}
