//! A cluster that admits clients without a login, or will soon refuse users that have no new password yet.

use raftmq_api_types::Severity;
use raftmq_telemetry::clock::steady_ms;

use super::Evidence;
use super::Finding;
use crate::api::Api;

/// The doctor warns this long before an old password ends.
const WARNING_MS: u64 = 24 * 3_600_000;
/// It looks at this many old passwords, so that its time does not grow with the fleet.
const OLD_PASSWORDS_MAX: usize = 100_000;

/// The accounts, as far as the rules need them.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Logins {
    users: usize,
    are_required: bool,
    /// The users whose old password ends soon, and who have a client that has not used the new one.
    behind: usize,
}

impl Logins {
    pub(crate) fn of(api: &Api) -> Logins {
        let (accounts, soon_ms) = (api.replicated().accounts(), steady_ms() + WARNING_MS);
        let ending = accounts.old_passwords().take(OLD_PASSWORDS_MAX);
        let ending = ending.take_while(|(until_ms, _)| *until_ms <= soon_ms);
        let is_behind = |name: &str| {
            let old = accounts.login(name).and_then(|login| login.old_password);
            old.is_some_and(|old| !old.is_new_one_used || !old.clients.is_empty())
                || api.replicated().offline_with_old_password(name) > 0
        };
        Logins {
            users: accounts.user_count(),
            are_required: accounts.policy().requires_login || api.config().requires_login,
            behind: ending.filter(|(_, name)| is_behind(name)).count(),
        }
    }
}

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let (logins, mut findings) = (evidence.logins, Vec::new());
    if logins.users > 0 && !logins.are_required {
        let message = "The cluster has users, but does not require a login. So the rules of its roles do not bind a \
            client that gives another name, or none.";
        let fix = "Run raftmq ctl accounts require. Its forecast names the connected clients that would be refused.";
        let finding = Finding::new(Severity::Warning, "login_not_required", message);
        findings.push(finding.shown_by("users", logins.users).fixed_by(fix));
    }
    if logins.behind > 0 {
        let message = "Old passwords end within a day, and some of their clients have not logged in with the new ones.";
        let fix = "raftmq ctl user list --old-password names them. Give them their new passwords, or more time: \
            raftmq ctl user set NAME --keep-old 7d.";
        let finding = Finding::new(Severity::Warning, "old_password_ends", message);
        findings.push(finding.shown_by("users", logins.behind).fixed_by(fix));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy};
    use super::*;

    #[test]
    fn users_without_required_logins_are_found() {
        let found = |users, are_required| {
            let logins = Logins {
                users,
                are_required,
                behind: 0,
            };
            findings(&Evidence {
                logins,
                ..healthy()
            })
        };
        assert_eq!(codes(&found(1, false)), ["login_not_required"]);
        assert_eq!(found(1, true), []);
        assert_eq!(found(0, false), []);
    }
}
