//! The share groups of one topic filter, with their members.

use std::ops::Bound;
use std::sync::Arc;

use super::sorted::Sorted;
use super::subscribers::Granted;
use super::{Direction, NodeId, Table};

#[derive(Clone)]
pub(super) struct Member {
    pub client_id: Arc<str>,
    pub node: NodeId,
    pub granted: Granted,
}

#[derive(Clone)]
pub(super) struct Group {
    pub share: Arc<str>,
    /// In order of client identifier.
    pub members: Sorted<Member>,
}

impl Group {
    pub fn member(&self, client_id: &str) -> Option<&Member> {
        let at = self.members.find(|known| (*known.client_id).cmp(client_id));
        Some(&self.members[at.ok()?])
    }

    /// Client identifiers of the members in a direction.
    pub fn behind<'a>(
        &'a self,
        direction: Direction,
        from: Bound<&str>,
    ) -> impl Iterator<Item = &'a Arc<str>> {
        let is_reached = move |member: &Member| direction.reaches(from, &member.client_id);
        let members = self.members.iter_from(direction, is_reached);
        members.map(|member| &member.client_id)
    }
}

/// In order of share name. No group is empty.
#[derive(Clone, Default)]
pub(super) struct Groups(Sorted<Group>);

impl Groups {
    pub fn iter(&self) -> impl Iterator<Item = &Group> {
        self.0.iter()
    }

    pub fn get(&self, share: &str) -> Option<&Group> {
        let at = self.0.find(|group| (*group.share).cmp(share)).ok()?;
        Some(&self.0[at])
    }

    /// Adds or replaces a member.
    pub fn join(&mut self, share: &str, member: Member) {
        let found = self.0.find(|group| (*group.share).cmp(share));
        let at = found.unwrap_or_else(|at| {
            let (share, members) = (share.into(), Sorted::default());
            self.0.insert(at, Group { share, members })
        });
        let members = &mut self.0[at].members;
        match members.find(|known| known.client_id.cmp(&member.client_id)) {
            Ok(at) => members[at] = member,
            Err(at) => _ = members.insert(at, member),
        }
    }

    pub fn leave(&mut self, share: &str, client_id: &str) {
        let Ok(at) = self.0.find(|group| (*group.share).cmp(share)) else {
            return;
        };
        let members = &mut self.0[at].members;
        if let Ok(member) = members.find(|known| (*known.client_id).cmp(client_id)) {
            members.remove(member);
        }
        if members.is_empty() {
            self.0.remove(at);
        }
    }
}

impl Table {
    /// The share groups as filter and share name, in this order, from behind the filter `after` on. The consumer groups of
    /// streams are left out.
    pub fn share_groups_after<'t>(
        &'t self,
        after: &'t str,
    ) -> impl Iterator<Item = (&'t Arc<str>, &'t Arc<str>)> {
        let is_reached = move |filter: &Arc<str>| **filter > *after;
        let filters = self
            .subscribers
            .shared
            .iter_from(Direction::Ascending, is_reached);
        let routed = filters.filter(|filter| self.stream_read_by(filter).is_none());
        let entries = routed.filter_map(|filter| self.subscribers.entry(filter));
        entries.flat_map(|entry| {
            entry
                .groups()
                .map(move |group| (entry.filter, &group.share))
        })
    }
}
