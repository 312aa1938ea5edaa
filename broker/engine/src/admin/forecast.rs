//! Counts the subscriptions that a change of the accounts would suspend, for a dry run.

use crate::{
    access::account::{Account, AccountHolder},
    node::engine::Engine,
};
use raftmq_mqtt::stream_filter::{PREFIX, StreamFilter};
use raftmq_net::connect_request::is_reserved;
use raftmq_store::{
    Slice,
    table::{
        Session,
        accounts::{Accounts, Request},
    },
};
use std::sync::Arc;

impl Engine {
    /// The number of subscriptions that the roles allow now, and that `after` would deny. Reads the sessions in slices.
    pub async fn count_suspensions(&self, after: Accounts) -> u64 {
        let mut count = 0;
        let mut last: Option<Arc<str>> = None;
        loop {
            {
                let table = self.store.table().read();
                let from = last.take();
                let mut slice = Slice::default();
                for session in table.sessions_from(from.as_deref()) {
                    count += self
                        .newly_denied(session, table.accounts(), &after)
                        .unwrap_or(0) as u64;
                    slice.spend(1 + session.subscription_count());
                    if !slice.has_room() {
                        last = Some(session.client_id.clone());
                        break;
                    }
                }
            }
            if last.is_none() {
                return count;
            }
            tokio::task::yield_now().await;
        }
    }

    /// `None` if no roles would apply to the session.
    fn newly_denied(
        &self,
        session: &Session,
        before: &Accounts,
        after: &Accounts,
    ) -> Option<usize> {
        let is_anonymous = session.user_name().is_empty() && !is_reserved(&session.client_id);
        let attributes =
            (is_anonymous || session.is_of_table_user()).then(|| session.attributes())?;
        let listener = self
            .listeners
            .iter()
            .find(|listener| *listener.name == *attributes.listener);
        let holder = AccountHolder {
            client_id: &session.client_id,
            user_name: &attributes.username,
            mount_point: listener.map_or("", |listener| &listener.settings.mount_point),
            is_superuser: attributes.superuser,
        };
        let after = Account::find(after, holder)?;
        let before = Account::find(before, holder);
        let is_new = |filter: &&str| {
            denies(&after, filter) && !before.as_ref().is_some_and(|before| denies(before, filter))
        };
        let filters = session
            .subscriptions()
            .iter()
            .map(|subscription| &*subscription.filter);
        Some(filters.filter(is_new).count())
    }
}

fn denies(account: &Account, filter: &str) -> bool {
    match StreamFilter::parse(filter) {
        Some(Ok(stream)) => {
            account.verdict_on_stream(&[PREFIX, stream.name].concat()) == Some(false)
        }
        _ => account.denies(Request::Subscribe(filter)),
    }
}
