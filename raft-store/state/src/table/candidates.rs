//! The members of large share groups that can get a will, so that a will does not visit every member.
//!
//! The lists are derived from the table and are no part of its state. A journal names the sessions that have changed,
//! and a list looks at those again before its next use. A full journal drops all lists, so a table without such wills
//! soon has neither.

use std::sync::Arc;

use rustc_hash::FxHashMap;

use super::share_groups::Group;
use super::sorted::Sorted;
use super::{NodeId, ShareMember};

/// The most memory of the journal: about 20,000 changes of clients with short identifiers.
const JOURNAL_BYTES_MAX: usize = 1 << 20;

/// The lists of all groups, with their journal.
#[derive(Clone, Default)]
pub(super) struct Candidates {
    /// The nodes that were up when the lists were made.
    up: Vec<NodeId>,
    /// By filter and share name.
    groups: FxHashMap<(Arc<str>, Arc<str>), Lists>,
    journal: Vec<Arc<str>>,
    journal_bytes: usize,
}

/// The members of one group that can receive, in order of client identifier.
#[derive(Clone, Default)]
struct Lists {
    connected: Sorted<Arc<str>>,
    offline: Sorted<Arc<str>>,
    /// The length of the journal at the last use.
    seen: Option<usize>,
}

impl Candidates {
    /// Records that a session or its subscriptions may change.
    #[inline]
    pub fn note(&mut self, client_id: &Arc<str>) {
        if self.groups.is_empty() {
            return;
        }
        self.journal.push(client_id.clone());
        self.journal_bytes += 2 * size_of::<Arc<str>>() + client_id.len();
        if self.journal_bytes > JOURNAL_BYTES_MAX {
            *self = Candidates::default();
        }
    }

    /// Drops the lists if they were made while other nodes were up.
    pub fn follow_nodes(&mut self, up: &[NodeId]) {
        if self.up != up {
            *self = Candidates::default();
            self.up = up.to_vec();
        }
    }

    /// The member that `share::candidates` and `Choice::in_turn` choose. `able` finds a member that can receive.
    pub fn choose<'t>(
        &mut self,
        filter: &Arc<str>,
        group: &Group,
        turn: u64,
        able: impl Fn(&str) -> Option<ShareMember<'t>>,
    ) -> Option<ShareMember<'t>> {
        let key = (filter.clone(), group.share.clone());
        let lists = self.groups.entry(key).or_default();
        let changed = lists.seen.map(|seen| &self.journal[seen..]);
        let is_connected = |client_id: &str| able(client_id).map(|member| member.connected);
        if let Some(changed) = changed.filter(|changed| changed.len() < group.members.len()) {
            changed
                .iter()
                .for_each(|id| lists.set(id, is_connected(id)));
        } else {
            *lists = Lists::default();
            let all = group.members.iter().map(|member| &member.client_id);
            all.for_each(|id| lists.set(id, is_connected(id)));
        }
        lists.seen = Some(self.journal.len());
        let list = match lists.connected.is_empty() {
            true => &lists.offline,
            false => &lists.connected,
        };
        able(list.nth(turn.checked_rem(list.len() as u64)? as usize)?)
    }
}

impl Lists {
    /// `None` removes the client from both lists.
    fn set(&mut self, client_id: &Arc<str>, is_connected: Option<bool>) {
        for (list, of_connected) in [(&mut self.connected, true), (&mut self.offline, false)] {
            let belongs = is_connected == Some(of_connected);
            match (list.find(|known| known.cmp(client_id)), belongs) {
                (Ok(at), false) => _ = list.remove(at),
                (Err(at), true) => _ = list.insert(at, client_id.clone()),
                _ => {}
            }
        }
    }
}
