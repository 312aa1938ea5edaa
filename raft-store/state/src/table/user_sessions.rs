//! The sessions of the table's users, by user name. Derived from the sessions, so not stored in snapshots.

use std::sync::Arc;

use super::sorted::Sorted;
use super::{NodeId, Session, Table};
use crate::collections::PagedMap;

#[derive(Clone, Default)]
pub(super) struct UserSessions {
    by_name: PagedMap<(Box<str>, OfUser)>,
    /// The number of sessions that have a user name, but are not in this index.
    pub named_others: usize,
}

#[derive(Clone, Default)]
struct OfUser {
    client_ids: Sorted<Arc<str>>,
    connections: Vec<(NodeId, usize)>,
}

/// The node that has the session's connection.
pub(super) fn connected_on(session: &Session) -> Option<NodeId> {
    session.connected.then_some(session.node)
}

impl OfUser {
    fn move_connection(&mut self, from: Option<NodeId>, to: Option<NodeId>) {
        for (node, count) in &mut self.connections {
            *count -= usize::from(Some(*node) == from);
        }
        self.connections.retain(|(_, count)| *count > 0);
        let Some(to) = to else {
            return self.connections.shrink_to_fit();
        };
        match self.connections.iter_mut().find(|(node, _)| *node == to) {
            Some((_, count)) => *count += 1,
            None => {
                // Most users have one connection.
                self.connections.reserve_exact(1);
                self.connections.push((to, 1));
            }
        }
    }
}

impl UserSessions {
    pub fn add(&mut self, session: &Session) {
        if !session.is_of_table_user() {
            self.named_others += usize::from(!session.user_name().is_empty());
            return;
        }
        let name = session.user_name();
        let known = self.by_name.find(name);
        let handle = known.unwrap_or_else(|| self.by_name.insert((name.into(), OfUser::default())));
        let (_, user) = &mut self.by_name[handle];
        if let Err(at) = user.client_ids.find(|id| id.cmp(&session.client_id)) {
            user.client_ids.insert(at, session.client_id.clone());
        }
        user.move_connection(None, connected_on(session));
    }

    pub fn remove(&mut self, session: &Session) {
        if !session.is_of_table_user() {
            self.named_others -= usize::from(!session.user_name().is_empty());
            return;
        }
        let Some(handle) = self.by_name.find(session.user_name()) else {
            return;
        };
        let (_, user) = &mut self.by_name[handle];
        if let Ok(at) = user.client_ids.find(|id| id.cmp(&session.client_id)) {
            user.client_ids.remove(at);
        }
        user.move_connection(connected_on(session), None);
        if user.client_ids.is_empty() {
            self.by_name.remove(handle);
        }
    }

    pub fn move_connection(&mut self, name: &str, from: Option<NodeId>, to: Option<NodeId>) {
        if let Some(handle) = self.by_name.find(name) {
            self.by_name[handle].1.move_connection(from, to);
        }
    }

    fn connections(&self, name: &str) -> &[(NodeId, usize)] {
        let user = self.by_name.get(name);
        user.map_or(&[], |(_, user)| &user.connections)
    }
}

impl Session {
    /// Whether its latest claim logged in as a user of the table.
    pub fn is_of_table_user(&self) -> bool {
        self.attributes.is_table_user()
    }

    /// Whether its latest claim had an earlier password than that of this login version.
    pub(super) fn has_old_password(&self, login_version: u64) -> bool {
        self.epoch.0 < login_version || self.attributes.is_by_old_password()
    }
}

impl Table {
    /// The connections of a user of the table, in the whole cluster.
    pub fn connections_of(&self, user: &str) -> usize {
        let connections = self.sessions.users.connections(user);
        connections.iter().map(|(_, count)| count).sum()
    }

    /// The connections of a user that have logged in with its old password.
    pub fn connections_with_old_password(&self, user: &str) -> usize {
        let version = self.accounts.login(user).map_or(0, |login| login.version);
        let connected = self.sessions_of(user).filter(|it| it.connected);
        connected.filter(|it| it.has_old_password(version)).count()
    }

    /// The offline sessions of a user whose last login had its old password.
    pub fn offline_with_old_password(&self, user: &str) -> usize {
        let version = self.accounts.login(user).map_or(0, |login| login.version);
        self.sessions_of(user)
            .filter(|session| !session.connected && session.has_old_password(version))
            .count()
    }

    /// The connections of a user of the table on one node.
    pub fn connections_of_on(&self, user: &str, node: NodeId) -> usize {
        let connections = self.sessions.users.connections(user);
        let found = connections.iter().find(|(on, _)| *on == node);
        found.map_or(0, |(_, count)| *count)
    }

    /// The number of [`Table::sessions_of`].
    pub(super) fn session_count_of(&self, user: &str) -> usize {
        let user = self.sessions.users.by_name.get(user);
        user.map_or(0, |(_, user)| user.client_ids.len())
    }

    /// The sessions of a user of the table, connected or not, by client identifier.
    pub fn sessions_of<'a>(&'a self, user: &str) -> impl Iterator<Item = &'a Session> + use<'a> {
        let user = self.sessions.users.by_name.get(user);
        let client_ids = user.into_iter().flat_map(|(_, user)| &user.client_ids);
        client_ids.filter_map(|client_id| self.sessions.get(client_id))
    }
}
