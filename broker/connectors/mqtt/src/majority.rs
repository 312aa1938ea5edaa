//! Keeps a node with another file than the majority's from skipping or deleting the messages of an entry.
//!
//! Servers and credentials are not compared. They may differ between nodes, and a wrong one only delays messages.

use super::settings::{BridgeSettings, Entry};
use raftmq_mqtt::codec::{PACKET_SIZE_MAX, USUAL_PACKET_SIZE_MAX};
use raftmq_plugin_api::{Agreement, Fingerprint, Host};
use serde_json::json;

/// The queue limit that stands for `auto` in a fingerprint. It is the default of 0.6.0, so equal files agree during an upgrade.
const REPORTED_FOR_AUTO: u32 = 100_000;

/// A node's vote on the selection of an entry that its file has replaced by another.
const REPLACED: Fingerprint = Fingerprint(0);

fn selection_part(id: &str) -> String {
    format!("bridge {id}")
}

fn session_part(id: &str) -> String {
    format!("session of bridge {id}")
}

impl BridgeSettings {
    /// The parts that this node reports. A disabled entry votes for its session, but not on the selection.
    pub fn fingerprints(&self) -> impl Iterator<Item = (String, Fingerprint)> {
        let ids = self
            .entries
            .iter()
            .map(|entry| &entry.id)
            .chain(&self.disabled);
        let sessions = ids.map(|id| (session_part(id), Fingerprint(0)));
        let selections = self
            .entries
            .iter()
            .map(|entry| (selection_part(&entry.id), entry.selection()));
        sessions.chain(selections)
    }
}

impl Entry {
    /// The settings that decide which messages the entry keeps.
    fn selection(&self) -> Fingerprint {
        let incoming = self
            .two_way
            .iter()
            .flat_map(|two_way| two_way.back.filters());
        let mut settings = vec![
            json!(Vec::from_iter(self.filters())),
            json!(Vec::from_iter(incoming)),
            json!(self.queue_messages_max.unwrap_or(REPORTED_FOR_AUTO)),
            json!(self.expiry_seconds),
        ];
        // Default sizes add nothing, so such files agree with those of 0.6.0 during an upgrade.
        let sent_bytes_max = self.remote.limits.packet_bytes_max;
        if self.outgoing().is_some() && sent_bytes_max != PACKET_SIZE_MAX {
            settings.push(json!({"sent": sent_bytes_max}));
        }
        let receives = self.outgoing().is_none() || self.two_way.is_some();
        let is_chosen = self.remote.is_packet_size_given
            && self.remote.packet_bytes_max != USUAL_PACKET_SIZE_MAX;
        if receives && is_chosen {
            settings.push(json!({"received": self.remote.packet_bytes_max}));
        }
        Fingerprint::of(&json!(settings).to_string())
    }

    /// The part that a node reports if its file has replaced the entry. A majority of such reports keeps a node with the
    /// old file from running the entry beside its successor.
    pub fn vote_as_replaced(&self) -> (String, Fingerprint) {
        (selection_part(&self.id), REPLACED)
    }

    /// Whether the other nodes with this entry select the same messages.
    pub fn agreement(&self, host: &dyn Host) -> Agreement {
        if self.is_leaving {
            return host.agreement(&session_part(&self.id), None);
        }
        host.agreement(&selection_part(&self.id), Some(self.selection()))
    }

    /// Whether a majority lacks the entry, given that this node does.
    pub fn is_removal_agreed(&self, host: &dyn Host) -> bool {
        host.agreement(&session_part(&self.id), None) == Agreement::Majority
    }
}
