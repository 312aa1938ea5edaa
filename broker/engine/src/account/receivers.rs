//! Leaves out the subscribers that may not get a message.

use super::Account;
use crate::{engine::Engine, router::Addressee};
use raftmq_plugin_api::Extensions;
use raftmq_store::table::{Table, accounts::Request};

/// Whether the roles of a subscriber with a queue deny some deliveries.
pub(crate) fn has_restricted_roles(table: &Table, subscribers: &[Addressee]) -> bool {
    let mut queued = subscribers.iter().filter(|one| one.is_queued());
    !table.accounts().is_empty()
        && queued.any(|one| Account::restricts_session(table, &one.client_id))
}

/// Leaves out the persistent sessions that certainly may not read the topic, so that it takes no room in their queues.
/// A new claim or a change of the plugins or accounts evicts the cached result.
pub(crate) fn permitted(
    engine: &Engine,
    extensions: &Extensions,
    topic: &str,
    mut subscribers: Vec<Addressee>,
) -> Vec<Addressee> {
    let rules = extensions.access.as_ref();
    let table = engine.store.table().read();
    let rules = rules
        .filter(|rules| rules.restricts_reading() && engine.are_rules_agreed(&table, extensions));
    if rules.is_none() && !has_restricted_roles(&table, &subscribers) {
        return subscribers;
    }
    subscribers.retain(|subscriber| {
        let session = table.session(&subscriber.client_id);
        session
            .filter(|_| subscriber.is_queued())
            .is_none_or(|session| {
                let account = Account::of_session(engine, &table, session);
                if let Some(is_allowed) = account.and_then(|it| it.verdict(Request::Receive(topic)))
                {
                    return is_allowed;
                }
                let Some(rules) = rules else {
                    return true;
                };
                let client = session.attributes();
                // A re-authentication can make a superuser, which the table does not learn.
                let may_be_promoted =
                    client.protocol_version == 5 && !extensions.methods.is_empty();
                may_be_promoted || !rules.withholds(&session.client_id, &client, topic)
            })
    });
    subscribers
}
