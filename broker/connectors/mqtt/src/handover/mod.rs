//! Keeps the backlog of an entry that a file has lost, and passes its topics to the entry that replaces it.
//!
//! The sessions of an entry are named after its bridge and its filter. So most edits of a file remove one entry and add
//! another. Each node remembers its entries in a [`file`], because the edit may come with a restart. Once a majority of the
//! nodes lacks the old entry:
//!
//! 1. The new entry subscribes, and sends nothing yet.
//! 2. The old entry unsubscribes. A message between these two steps is in both sessions, and none is in neither.
//! 3. The old entry sends its backlog, with its own topics and the present connection settings of its bridge.
//! 4. The new entry connects to the remote broker, and the old one ends its sessions.
//!
//! The two entries can run on different nodes, so each step follows from the cluster state. Incoming messages do not wait
//! for step 4, because the remote broker may drop them meanwhile.
//!
//! If the new entry has the same session as the old one, it *inherits* that session instead. It ends the old subscriptions,
//! and maps their messages as the old entry did. In a stream, those are the messages from before the change.
//!
//! This module answers the questions of the running entries, and `io_loop/leaving.rs` takes the steps of the old one.

mod file;
mod relations;
#[cfg(test)]
mod tests;

use super::{
    entry::Entry,
    marker::Fact,
    recipe::Recipe,
    remote::Remote,
    settings::{BridgeSettings, Direction},
};
use parking_lot::Mutex;
use raftmq_mqtt::consent::Consent;
use raftmq_plugin_api::{Fingerprint, Host, NodeStatus};
use raftmq_telemetry::clock::wall_clock_ms;
use relations::{
    has_other_filters, inherits_local_session, inherits_remote_session, replaces,
    replaces_incoming, replaces_outgoing, shares_client_id,
};
use std::{collections::BTreeSet, sync::Arc};

/// The most entries of one plugin that a node remembers beside those that run: the size of two full files. The oldest go first.
const REMEMBERED_MAX: usize = 512;

/// The present and the removed entries of both plugins. The plugins share it, because a topic can move between them.
pub(super) struct Handover {
    host: Arc<dyn Host>,
    ingress: Mutex<Side>,
    egress: Mutex<Side>,
}

/// The entries of one plugin.
#[derive(Default)]
struct Side {
    /// The content of the file. `None` until it is read.
    recipes: Option<Vec<Recipe>>,
    /// Whether `recipes` has changed since it was written.
    is_unstored: bool,
    present: Vec<Arc<Entry>>,
    /// The removed entries for which this node has connection settings, the oldest first.
    removed: Vec<Arc<Entry>>,
}

impl Handover {
    pub fn new(host: Arc<dyn Host>) -> Handover {
        Handover {
            host,
            ingress: Mutex::default(),
            egress: Mutex::default(),
        }
    }

    fn side(&self, direction: Direction) -> &Mutex<Side> {
        match direction {
            Direction::Ingress => &self.ingress,
            Direction::Egress => &self.egress,
        }
    }

    /// The state of a side once it has these settings.
    fn planned(
        &self,
        direction: Direction,
        side: &mut Side,
        settings: &BridgeSettings,
        consent: Consent,
    ) -> Side {
        let known = side.recipes.get_or_insert_with(|| {
            file::read(&*self.host, direction).unwrap_or_else(|error| {
                tracing::warn!(%error, "the former entries of the bridges cannot be read; the sessions of removed ones stay");
                Vec::new()
            })
        });
        let known = known.clone();
        let mut recipes = Vec::new();
        let mut removed = Vec::new();
        for mut recipe in known {
            let id = recipe.id();
            if settings.disabled.contains(&id) {
                recipes.push(recipe);
                continue;
            }
            let present = settings.entries.iter().find(|entry| entry.id == id);
            if present.is_some() && recipe.stream.is_some() {
                recipe.replaced_at_ms.get_or_insert(match consent {
                    Consent::Withheld => wall_clock_ms(),
                    Consent::Given => 0,
                });
            }
            let remote = remote_of(&recipe, settings, side);
            let old = remote
                .and_then(|remote| recipe.entry(&remote, 0).ok())
                .map(Arc::new);
            if let Some(new) = present
                && !old.as_ref().is_some_and(|old| has_other_filters(old, new))
            {
                continue;
            }
            recipes.push(recipe);
            removed.extend(old);
        }
        recipes.drain(..recipes.len().saturating_sub(REMEMBERED_MAX));
        recipes.extend(settings.entries.iter().map(|entry| (*entry.recipe).clone()));
        Side {
            is_unstored: side.is_unstored || side.recipes.as_ref() != Some(&recipes),
            recipes: Some(recipes),
            present: settings.entries.clone(),
            removed,
        }
    }

    /// This node's votes against the entries that these settings replace. It changes nothing.
    pub fn votes(
        &self,
        direction: Direction,
        settings: &BridgeSettings,
    ) -> Vec<(String, Fingerprint)> {
        let side = self.planned(
            direction,
            &mut self.side(direction).lock(),
            settings,
            Consent::Withheld,
        );
        let is_replaced = |old: &&Arc<Entry>| {
            side.present.iter().all(|new| new.id != old.id)
                && side.present.iter().any(|new| replaces(old, new))
        };
        let replaced = side.removed.iter().filter(is_replaced);
        replaced.map(|old| old.vote_as_replaced()).collect()
    }

    /// The entry in force that has the same sessions as `new`.
    pub fn predecessor(&self, new: &Entry) -> Option<Arc<Entry>> {
        self.present().into_iter().find(|old| old.id == new.id)
    }

    /// Takes the settings of a plugin. Returns the removed entries that need a task of their own.
    pub fn apply(
        &self,
        direction: Direction,
        settings: &BridgeSettings,
        consent: Consent,
    ) -> Vec<Arc<Entry>> {
        let mut side = self.side(direction).lock();
        *side = self.planned(direction, &mut side, settings, consent);
        let mut removed = side.removed.clone();
        drop(side);
        removed.retain(|old| !self.is_inherited(old));
        removed
    }

    /// Call it when a plugin is unloaded.
    pub fn unloaded(&self, direction: Direction) {
        let mut side = self.side(direction).lock();
        side.present.clear();
        side.removed.clear();
    }

    /// Call it when a removed entry has ended its sessions.
    pub fn forget(&self, old: &Arc<Entry>) {
        // The heir still needs the old filters and topics.
        if self.has_remote_heir(old) {
            return;
        }
        let mut side = self.side(old.direction).lock();
        if side.present.iter().any(|entry| entry.id == old.id) {
            return;
        }
        side.removed.retain(|entry| entry.id != old.id);
        if let Some(recipes) = &mut side.recipes {
            recipes.retain(|recipe| recipe.id() != old.id);
        }
        side.is_unstored = true;
        drop(side);
        self.store_changes(old.direction);
    }

    /// Writes the file if it is outdated and the node runs. Each task calls it before it can create a session.
    pub fn store_changes(&self, direction: Direction) {
        if self.host.status() == NodeStatus::Unavailable {
            return;
        }
        let mut side = self.side(direction).lock();
        if std::mem::take(&mut side.is_unstored)
            && let Some(recipes) = &side.recipes
            && let Err(error) = file::write(&*self.host, direction, recipes)
        {
            tracing::warn!(%error, "the entries of the bridges cannot be stored; change their files by a reload, not by a restart");
        }
    }

    fn removed(&self) -> Vec<Arc<Entry>> {
        let mut all = self.ingress.lock().removed.clone();
        all.extend_from_slice(&self.egress.lock().removed);
        all
    }

    fn present(&self) -> Vec<Arc<Entry>> {
        let mut all = self.ingress.lock().present.clone();
        all.extend_from_slice(&self.egress.lock().present);
        all
    }

    /// The entries that were removed before this one. For a present entry, these are all removed ones.
    fn earlier(&self, entry: &Entry) -> Vec<Arc<Entry>> {
        let removed = self.removed().into_iter();
        removed
            .take_while(|old| old.fingerprint != entry.fingerprint)
            .collect()
    }

    /// The entries that were removed after this one, and the present ones.
    fn later(&self, old: &Entry) -> Vec<Arc<Entry>> {
        let removed = self.removed().into_iter();
        let from_old = removed.skip_while(|entry| entry.fingerprint != old.fingerprint);
        from_old.skip(1).chain(self.present()).collect()
    }

    /// Whether a later entry has all sessions of a removed one, which then has nothing to do.
    pub fn is_inherited(&self, old: &Arc<Entry>) -> bool {
        match old.direction {
            Direction::Ingress => self.has_remote_heir(old),
            Direction::Egress => self
                .later(old)
                .iter()
                .any(|new| inherits_local_session(old, new)),
        }
    }

    /// Whether a later entry has the session of a removed one at the remote broker.
    pub fn has_remote_heir(&self, old: &Arc<Entry>) -> bool {
        self.later(old)
            .iter()
            .any(|new| inherits_remote_session(old, new))
    }

    /// The removed entries whose outgoing messages can be in the local session of `new`.
    pub fn inherited_outgoing(&self, new: &Entry) -> Vec<Arc<Entry>> {
        if new.outgoing().is_none() {
            return Vec::new();
        }
        let mut earlier = self.earlier(new);
        earlier.retain(|old| inherits_local_session(old, new));
        earlier
    }

    /// The incoming directions of the removed entries whose messages can be in the remote session of `new`.
    pub fn inherited_incoming(&self, new: &Arc<Entry>) -> Vec<Arc<Entry>> {
        let earlier = self.earlier(new);
        let inherited = earlier
            .iter()
            .filter(|old| inherits_remote_session(old, new));
        inherited
            .filter_map(|old| old.incoming().cloned())
            .collect()
    }

    /// Whether `new` may take step 1. Until a majority has its file, the entry that it replaces does the work.
    pub fn may_begin(&self, new: &Arc<Entry>) -> bool {
        let host = &*self.host;
        let is_in_force = |old: &Arc<Entry>| replaces(old, new) && !old.is_removal_agreed(host);
        !self.earlier(new).iter().any(is_in_force) || host.session(&new.local_client_id()).is_some()
    }

    /// Whether `old` may take step 2 in this cluster.
    pub fn is_outgoing_covered(&self, old: &Entry) -> bool {
        let is_subscribed = |new: &Arc<Entry>| {
            let wanted = if new.reads_stream() {
                1
            } else {
                BTreeSet::from_iter(new.filters()).len()
            };
            let session = self.host.session(&new.local_client_id());
            session.is_some_and(|session| session.subscriptions >= wanted)
        };
        self.present()
            .iter()
            .filter(|new| replaces_outgoing(old, new))
            .all(is_subscribed)
    }

    /// Whether `old` may take step 2 at the remote broker.
    pub fn is_incoming_covered(&self, old: &Arc<Entry>) -> bool {
        let is_subscribed =
            |new: &Arc<Entry>| Fact::Subscribed.shown_by(&*self.host, new).is_some();
        self.present()
            .iter()
            .filter(|new| replaces_incoming(old, new))
            .all(is_subscribed)
    }

    /// Whether a removed entry waits until `new` shows [`Fact::Subscribed`].
    pub fn is_awaited(&self, new: &Arc<Entry>) -> bool {
        self.earlier(new)
            .iter()
            .any(|old| replaces_incoming(old, new) && !self.has_remote_heir(old))
    }

    /// The removed entry that must finish step 3 before `new` connects to the remote broker.
    pub fn goes_first(&self, new: &Arc<Entry>) -> Option<Arc<Entry>> {
        let host = &*self.host;
        self.earlier(new).into_iter().find(|old| {
            let is_rival = old.id != new.id && shares_client_id(old, new);
            if old.outgoing().is_none() || !(is_rival || replaces_outgoing(old, new)) {
                return false;
            }
            let client_id = old.local_client_id();
            let Some(session) = host.session(&client_id) else {
                return false;
            };
            // A rival without a session of its own would clean the remote one.
            let still_receives = is_rival && old.incoming().is_some() && !self.has_remote_heir(old);
            let has_work =
                session.subscriptions > 0 || host.queued_messages(&client_id) > 0 || still_receives;
            has_work && old.is_removal_agreed(host) && Fact::Stuck.shown_by(host, old).is_none()
        })
    }

    /// Whether a later entry needs the client identifier of `old` at the remote broker.
    pub fn has_rival(&self, old: &Entry) -> bool {
        self.later(old).iter().any(|new| shares_client_id(old, new))
    }

    /// Whether a present entry uses the same remote broker as `old`.
    pub fn is_broker_in_use(&self, old: &Entry) -> bool {
        self.present()
            .iter()
            .any(|new| new.remote.place() == old.remote.place())
    }
}

/// The connection settings for a removed entry. `None`: its bridge is disabled, or this node does not know them any more.
fn remote_of(recipe: &Recipe, settings: &BridgeSettings, before: &Side) -> Option<Arc<Remote>> {
    let bridges = || settings.bridges.iter();
    let same = bridges().find(|bridge| bridge.name == recipe.bridge);
    let renamed =
        || bridges().find(|bridge| bridge.is_enabled && bridge.connection == recipe.connection);
    if let Some(bridge) = same.or_else(renamed) {
        return bridge.is_enabled.then(|| bridge.remote.clone());
    }
    let id = recipe.id();
    let mut running = before.present.iter().chain(&before.removed);
    Some(running.find(|entry| entry.id == id)?.remote.clone())
}
