//! Judges one session under the [rules of the other nodes](OtherRules), to learn which denials a majority confirms.

use crate::{
    access::{
        identity::ClientIdentity,
        other_rules::OtherRules,
        rights::{Rights, Verdict},
    },
    node::engine::Engine,
    session::connection::Connection,
};
use raftmq_mqtt::topic::sparkplug;
use raftmq_plugin_api::{Extensions, ReadFilter, Receiver};
use raftmq_store::table::Table;
use std::sync::Arc;

/// The view of one node with other rules.
struct Vote {
    rights: Rights,
    verdict: Verdict,
    filter: Option<ReadFilter>,
}

impl Vote {
    fn denies(&self, topic: &str) -> bool {
        self.rights
            .denies_message(Receiver::Connected(self.filter.as_ref()), topic)
    }

    fn denies_message(&self, topic: &str) -> bool {
        self.denies(topic) || sparkplug::birth_of(topic).is_some_and(|birth| self.denies(&birth))
    }
}

/// The votes on one session. Its questions take no lock.
pub(crate) struct Votes {
    others: OtherRules,
    /// Empty if a majority has this node's file.
    all: Vec<Vote>,
}

impl Votes {
    pub fn new(
        others: OtherRules,
        table: &Table,
        client_id: &Arc<str>,
        identity: &ClientIdentity,
        mount_point: &str,
    ) -> Votes {
        let vote = |rules: &Arc<Extensions>| {
            let mut rights = Rights::new(client_id.clone(), identity.clone(), rules.clone());
            Some(Vote {
                verdict: rights.judge(table, table.session(client_id)?),
                filter: identity.read_filter(client_id, rules, mount_point),
                rights,
            })
        };
        let all = match others.is_agreed() {
            true => Vec::new(),
            false => others.each().filter_map(vote).collect(),
        };
        Votes { others, all }
    }

    /// Locks the table.
    pub fn on_connection(
        engine: &Engine,
        own: &Extensions,
        client_id: &Arc<str>,
        connection: &Connection,
    ) -> Votes {
        let table = engine.store.table().read();
        let identity = &connection.identity;
        let mount_point = identity.mount_point(&connection.listener);
        let mut others = engine.other_rules(&table, own);
        if !engine
            .common_settings(&table)
            .confirms_mount_point(&connection.listener)
        {
            others = others.outvoting();
        }
        Votes::new(others, &table, client_id, identity, mount_point)
    }

    fn count(&self, denies: impl Fn(&Vote) -> bool) -> usize {
        self.all.iter().filter(|vote| denies(vote)).count()
    }

    /// Whether a majority denies a topic that this node denies.
    pub fn confirm_topic(&self, topic: &str) -> bool {
        self.others
            .is_majority_with(self.count(|vote| vote.denies_message(topic)))
    }

    /// Whether a majority denies a topic that this node allows.
    pub fn overrule_topic(&self, topic: &str) -> bool {
        self.others
            .is_majority(self.count(|vote| vote.denies_message(topic)))
    }

    /// Whether a majority denies a subscription of this node's [`Verdict::denied`].
    pub fn confirm_subscription(&self, denied: &raftmq_proto::v1::Subscription) -> bool {
        self.others
            .is_majority_with(self.count(|vote| vote.verdict.denied.contains(denied)))
    }

    /// Reduces this node's verdict on an offline session, whose client can return to any node, to the majority's part.
    pub fn reduce(&self, verdict: &mut Verdict) {
        verdict
            .denied
            .retain(|denied| self.confirm_subscription(denied));
        verdict.allowed.retain(|allowed| {
            !self
                .others
                .is_majority(self.count(|vote| !vote.verdict.allowed.contains(allowed)))
        });
        let alike = self.count(|vote| vote.verdict.is_will_allowed == verdict.is_will_allowed);
        if !self.others.is_majority_with(alike) {
            verdict.is_will_allowed = None;
        }
    }
}
