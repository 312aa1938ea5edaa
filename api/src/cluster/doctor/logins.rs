//! A cluster that will soon refuse users that have no new password yet, and roles that the upgrade narrows.

use raftmq_api_types::Severity;
use raftmq_telemetry::clock::steady_ms;

use super::Evidence;
use super::Finding;
use crate::api::Api;

/// The doctor warns this long before an old password ends.
const WARNING_MS: u64 = 24 * 3_600_000;
/// It looks at this many old passwords, so that its time does not grow with the fleet.
const OLD_PASSWORDS_MAX: usize = 100_000;
/// A finding names at most this many roles.
const NAMED_ROLES_MAX: usize = 100;

/// The accounts, as far as the rules need them.
#[derive(Debug, Clone, Default)]
pub(crate) struct Logins {
    /// The users whose old password ends soon, and who have a client that has not used the new one.
    behind: usize,
    /// The roles that deliver less than under protocol 18, and were not written since.
    narrowed_roles: Vec<String>,
    /// Whether they narrow already.
    has_present_rules: bool,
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
            behind: ending.filter(|(_, name)| is_behind(name)).count(),
            narrowed_roles: accounts
                .roles_narrowed_by_upgrade()
                .map(str::to_owned)
                .collect(),
            has_present_rules: accounts.has_present_rules(),
        }
    }
}

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let logins = &evidence.logins;
    let mut findings = Vec::new();
    if logins.behind > 0 {
        let message = "Old passwords end within a day, and some of their clients have not logged in with the new ones.";
        let fix = "raftmq ctl user list --old-password names them. Give them their new passwords, or more time: \
            raftmq ctl user set NAME --keep-old 7d.";
        let finding = Finding::new(Severity::Warning, "old_password_ends", message);
        findings.push(finding.shown_by("users", logins.behind).fixed_by(fix));
    }
    findings.extend(narrowed_roles(logins));
    findings
}

const NARROWED_FIX: &str = "If that is meant: raftmq ctl role set NAME --narrow-subscriptions true, once all nodes are \
    upgraded. To keep the deliveries: raftmq ctl role set NAME --allow-subscribe FILTER, with the filter of the grant \
    to subscribe. Queued messages that are now denied wait for mqtt.revocation_grace.";

fn narrowed_roles(logins: &Logins) -> Option<Finding> {
    let roles = &logins.narrowed_roles;
    if roles.is_empty() {
        return None;
    }
    let when = if logins.has_present_rules {
        "Since the upgrade"
    } else {
        "As soon as all nodes are upgraded"
    };
    let names = roles[..roles.len().min(NAMED_ROLES_MAX)].join(", ");
    let message = format!(
        "{when}, grants to receive narrow the grants to subscribe of these roles, whose users get fewer messages: {names}."
    );
    let finding = Finding::new(Severity::Warning, "roles_narrowed", message);
    Some(
        finding
            .shown_by("roles", roles.len())
            .fixed_by(NARROWED_FIX),
    )
}
