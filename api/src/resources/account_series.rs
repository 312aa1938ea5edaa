//! The cluster's accounts for Prometheus, from this node's table.

use super::exposition::Exposition;
use crate::api::Api;

pub(super) fn tell_accounts(exposition: &mut Exposition, api: &Api) {
    let accounts = api.replicated().accounts();
    for (name, help, value) in [
        (
            "raftmq_accounts_users",
            "Users of the cluster. Every node holds all of them.",
            accounts.user_count(),
        ),
        (
            "raftmq_accounts_login_required",
            "Whether the cluster requires a login of every client (1) or not (0).",
            usize::from(accounts.policy().requires_login || api.config().requires_login),
        ),
    ] {
        let labels = vec![("node", api.own_id().to_string())];
        exposition.gauge(name, help, labels, value as f64);
    }
}
