//! Describes a client to the group of a stream that it wants to work in: its rights, and its user's limit on groups.

use super::{access::ClientIdentity, streams::StreamAccess};
use crate::{account::Account, shard::sessions::SessionEntry};
use raftmq_plugin_api::{AccessRequest, Extensions};
use raftmq_store::streams::{Applicant, Likeness};
use sha2::{Digest, Sha256};

/// Equal for all nodes and versions, and never 0. Clients choose some parts, so they must not find a collision.
fn number_of<'t>(parts: impl IntoIterator<Item = &'t str>) -> u64 {
    let mut hash = Sha256::new();
    for part in parts {
        hash.update((part.len() as u64).to_le_bytes());
        hash.update(part);
    }
    let digest = hash.finalize();
    digest
        .first_chunk()
        .map_or(1, |it| u64::from_le_bytes(*it) | 1)
}

impl StreamAccess<'_> {
    /// `captured` are the filters of the stream. `None` without a connection.
    pub fn applicant<'e>(
        &self,
        entry: &'e SessionEntry,
        extensions: &Extensions,
        captured: &[String],
    ) -> Option<Applicant<'e>> {
        let connection = entry.connection.as_deref()?;
        let (identity, client_id) = (&connection.identity, &*entry.client_id);
        let user = identity.user_name.as_deref().unwrap_or_default();
        let account = identity.account().map(|it| &**it);
        let (by_user, by_client) = account.map_or((false, false), |it| {
            it.permissions().reading_depends_on_names()
        });
        let mount_point = identity.mount_point(&connection.listener);
        let names = [
            if by_user { user } else { "" },
            if by_client { client_id } else { "" },
        ];
        let roles = match account {
            // The rules of plugins can name any user.
            Some(it) if !extensions.restricts_topics() && identity.rules.is_none() => {
                let standing = if it.is_superuser() { "superuser" } else { "" };
                let own = [mount_point, standing].into_iter().chain(names);
                number_of(own.chain(it.permissions().role_names()))
            }
            _ => 0,
        };
        let limits = account
            .filter(|_| identity.is_table_user())
            .map(Account::limits);
        Some(Applicant {
            user,
            likeness: Likeness {
                user: number_of([user, names[1]]),
                roles,
                whole: self
                    .allows_all(client_id, identity, extensions, captured)
                    .into(),
            },
            is_private: limits.is_some_and(|it| it.topic_prefix.contains("%u"))
                && self.topics.starts_with(mount_point),
            groups_max: match limits {
                Some(it) if it.adds_no_groups => 0,
                Some(it) if it.stream_groups > 0 => it.stream_groups,
                _ => u32::MAX,
            },
        })
    }

    /// Whether the client may subscribe to all topics that the group gets.
    fn allows_all(
        &self,
        client_id: &str,
        identity: &ClientIdentity,
        extensions: &Extensions,
        captured: &[String],
    ) -> bool {
        let allows = |filter: &str| {
            let request = AccessRequest::subscribe(filter, self.qos).in_group(self.share);
            identity.allows(client_id, extensions, &request)
        };
        !identity.is_restricted(extensions)
            || (!self.topics.is_empty() && allows(self.topics))
            || captured.iter().all(|filter| allows(filter))
    }

    /// Whether the client's roles deny it every topic of the group's filter. It could only use up the jobs of others.
    pub fn is_all_denied(&self, entry: &SessionEntry) -> bool {
        let account = entry
            .connection
            .as_ref()
            .and_then(|it| it.identity.account());
        !self.topics.is_empty() && account.is_some_and(|it| !it.may_subscribe_within(self.topics))
    }
}
