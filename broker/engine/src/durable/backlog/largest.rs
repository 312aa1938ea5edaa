//! The largest backlogs by name, and the backlog of each role.

use super::forecast::Size;
use crate::{access::account::permissions_of, observe::history::stored::stored_name};
use raftmq_proto::{
    traffic::{add_roles, weight},
    v1::{NamedBacklog, RoleLoad},
};
use raftmq_store::table::{Session, Table};
use std::collections::BTreeMap;

const NAMED_MAX: usize = 10;
/// The roles in a result, which each answer about a node's health carries.
const ROLES_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Largest {
    /// The largest first.
    named: Vec<NamedBacklog>,
    /// The messages and the bytes of each role.
    roles: BTreeMap<String, (u64, u64)>,
}

impl Largest {
    pub fn visit(&mut self, session: &Session, table: &Table, size: Size, oldest_ms: Option<u64>) {
        let messages = size.messages();
        if messages == 0 {
            return;
        }
        if let Some(permissions) = permissions_of(table, session) {
            for role in permissions.role_names() {
                self.add_role(role, messages, size.queued_bytes);
            }
        }
        if let Some(place) = self.place_of(&session.client_id, messages, size.queued_bytes) {
            let backlog = NamedBacklog {
                client_id: stored_name(&session.client_id),
                messages,
                bytes: size.queued_bytes,
                oldest_ms,
            };
            self.insert(place, backlog);
        }
    }

    pub fn add(&mut self, other: &Largest) {
        for (role, (messages, bytes)) in &other.roles {
            self.add_role(role, *messages, *bytes);
        }
        for backlog in &other.named {
            if let Some(place) = self.place_of(&backlog.client_id, backlog.messages, backlog.bytes)
            {
                self.insert(place, backlog.clone());
            }
        }
    }

    pub fn named(&self) -> Vec<NamedBacklog> {
        self.named.clone()
    }

    pub fn roles(&self) -> Vec<RoleLoad> {
        let loads = self
            .roles
            .iter()
            .map(|(role, &(messages, bytes))| RoleLoad {
                role: role.clone(),
                messages,
                bytes,
            });
        let mut largest = Vec::new();
        add_roles(&mut largest, &Vec::from_iter(loads));
        largest.truncate(ROLES_MAX);
        largest
    }

    fn add_role(&mut self, role: &str, messages: u64, bytes: u64) {
        match self.roles.get_mut(role) {
            Some(sum) => *sum = (sum.0 + messages, sum.1 + bytes),
            None => _ = self.roles.insert(role.to_owned(), (messages, bytes)),
        }
    }

    /// `None`: it is too small, or known. A walk can see a queue twice.
    fn place_of(&self, client_id: &str, messages: u64, bytes: u64) -> Option<usize> {
        let own = weight(messages, bytes);
        let place =
            (self.named).partition_point(|known| weight(known.messages, known.bytes) >= own);
        let is_new = || self.named.iter().all(|known| known.client_id != client_id);
        (place < NAMED_MAX && is_new()).then_some(place)
    }

    fn insert(&mut self, place: usize, backlog: NamedBacklog) {
        self.named.truncate(NAMED_MAX - 1);
        self.named.insert(place, backlog);
    }
}
