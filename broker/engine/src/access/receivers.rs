//! Leaves out the subscribers that may not get a message.

use super::account::Account;
use crate::node::{engine::Engine, router::Addressee};
use raftmq_plugin_api::{Extensions, Receiver, Ruling, Source};
use raftmq_proto::v1::ClientAttributes;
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
    let rules = rules.filter(|rules| rules.restricts_reading());
    if rules.is_none() && !has_restricted_roles(&table, &subscribers) {
        return subscribers;
    }
    let others = engine.other_rules(&table, extensions);
    subscribers.retain(|subscriber| {
        let session = table.session(&subscriber.client_id);
        session
            .filter(|_| subscriber.is_queued())
            .is_none_or(|session| {
                let account = Account::of_session(engine, &table, session);
                let roles = account.and_then(|account| account.verdict(Request::Receive(topic)));
                if roles.is_none() && rules.is_none() {
                    return true;
                }
                let client = session.attributes();
                let ruling = |rules: &Extensions| {
                    Receiver::Stored(rules.access.as_ref(), &session.client_id, &client)
                        .decide(roles, topic)
                };
                match ruling(extensions) {
                    Ruling::Denied(Source::Roles) => false,
                    Ruling::Denied(_) => {
                        may_be_promoted(extensions, &client)
                            || !others.confirm(|rules| ruling(rules).is_denied())
                    }
                    Ruling::Allowed(_) | Ruling::Unknown(_) => true,
                }
            })
    });
    subscribers
}

/// Whether the table's attributes of a client prove that these rules deny it the topic.
pub(super) fn withholds(
    rules: &Extensions,
    client_id: &str,
    client: &ClientAttributes,
    topic: &str,
) -> bool {
    let access = rules.access.as_ref();
    access.is_some_and(|access| access.withholds(client_id, client, topic))
}

/// A re-authentication can make a superuser, which the table does not learn.
pub(super) fn may_be_promoted(extensions: &Extensions, client: &ClientAttributes) -> bool {
    client.protocol_version == 5 && !extensions.methods.is_empty()
}
