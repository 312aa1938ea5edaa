//! Removes the entry of a session whose client has left. The table and the queues have all that its next connection
//! needs, as after a restart. So a sleeping device costs its shard nothing.

use super::Disconnector;
use crate::session::entries::SessionEntry;

impl Disconnector<'_> {
    /// Call it when the table has released the claim `epoch`.
    pub(crate) fn forget_offline(&mut self, client_id: &str, epoch: u64) {
        let sessions = &*self.deliverer.sessions;
        let is_redundant = |entry: &SessionEntry| {
            entry.ownership.is_idle_after(epoch) && !self.knows_more_than_table(entry)
        };
        let key = sessions.find(client_id);
        if let Some(key) = key.filter(|key| sessions.get(*key).is_some_and(is_redundant)) {
            self.deliverer.sessions.remove(key);
        }
    }

    /// Whether an entry that is made from the table would behave differently.
    fn knows_more_than_table(&self, entry: &SessionEntry) -> bool {
        let (client_id, outbound) = (&*entry.client_id, &entry.session.outbound);
        let limits = self.engine.settings.outbound_limits_of(client_id);
        entry.cursor.is_none()
            || entry.connection.is_some()
            || entry.replay.is_some()
            || entry.read_filter.is_some()
            || outbound.has_waiting()
            || outbound.queued_qos_0() != limits.queue_qos_0
            || self.deliverer.left_members.contains(client_id)
            || self.revocation_needs_login(entry)
    }

    /// See `revoke/offline`.
    fn revocation_needs_login(&self, entry: &SessionEntry) -> bool {
        let Some(login) = entry.last_login else {
            return false;
        };
        let has_will = || {
            let table = self.engine.store.table().read();
            table
                .session(&entry.client_id)
                .is_some_and(|it| it.will().is_some())
        };
        let mut plugins = self.extensions.authenticators.iter();
        login.has_own_rules
            || plugins.any(|plugin| plugin.may_grant_rules())
            || (login.stamp.is_some() && has_will())
    }
}
