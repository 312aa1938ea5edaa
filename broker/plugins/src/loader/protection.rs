//! Decides whether a node lacks access rules or logins that it should have.
//!
//! Each node reports its protections among the fingerprints of the table. A node should have a protection:
//!
//! 1. If its own last report has it.
//! 2. If more than half of the other members have it. Among an odd number of nodes, that is the majority.
//!
//! Neither holds for a plugin that the operator has disabled in the settings, or unloaded on this node. One login plugin
//! can take the place of another.

use super::startup::{ACCESS_RULES, SERVER};
use raftmq_plugin_api::{Extensions, Fingerprint};
use raftmq_proto::v1;
use std::collections::BTreeSet;

/// The part of a node that has an access server.
const ACCESS_SERVER: &str = "access server";
/// The part of an active login plugin is this text, and the plugin's name.
const LOGINS_OF: &str = "logins of ";

/// Whether the plugin decides who may connect, or what a client may do.
pub fn controls_access(plugin: &str) -> bool {
    plugin == ACCESS_RULES || checks_logins(plugin)
}

pub(super) fn checks_logins(plugin: &str) -> bool {
    plugin.contains("-auth-")
}

/// Adds the protections of an active plugin to the fingerprints, after it has added its extensions. The access rules have
/// a fingerprint anyway.
pub(super) fn report(plugin: &str, extensions: &mut Extensions) {
    let logins = checks_logins(plugin).then(|| format!("{LOGINS_OF}{plugin}"));
    let has_server = plugin == SERVER && extensions.access_server.is_some();
    let server = has_server.then(|| ACCESS_SERVER.to_owned());
    for part in logins.into_iter().chain(server) {
        extensions.fingerprints.insert(part, Fingerprint(0));
    }
}

/// Why a node takes no clients, for people. Both parts have no final period.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    /// The protection that the node lacks.
    pub problem: String,
    /// The remedy for the operator.
    pub advice: String,
}

/// The result of [`OwnProtection::standing`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The node lacks nothing that it should have.
    Protected,
    /// The result depends on members that have never been up.
    Unknown,
    /// The node has had a protection, or cannot load one.
    Lost(Gap),
    /// Most other members have a protection.
    Outvoted(Gap),
    /// All other members have a protection.
    Alone(Gap),
}

#[derive(Clone, Copy)]
enum Protection {
    Rules,
    Logins,
    AccessServer,
}

impl Protection {
    const ALL: [Protection; 3] = [Self::Rules, Self::Logins, Self::AccessServer];

    fn noun(self) -> &'static str {
        match self {
            Self::Rules => "access rules",
            Self::Logins => "login plugin",
            Self::AccessServer => "access server",
        }
    }

    fn gap(self, plugins: &BTreeSet<&str>, evidence: &str) -> Gap {
        let plugins = Vec::from_iter(plugins.iter().copied());
        let names = plugins.join(" and ");
        Gap {
            problem: format!("it has no {}, but {evidence} {names}", self.noun()),
            advice: format!(
                "Give the node the settings of {names}, and restart it or use raftmq ctl plugin load. If it is meant to \
                 do without, set plugins.disabled_default_startups = {plugins:?}"
            ),
        }
    }
}

/// The plugins of this node that control access.
#[derive(Clone, Debug, Default)]
pub struct OwnProtection {
    /// The active ones. `rmqtt-acl` counts only if it has settings.
    pub(super) active: BTreeSet<&'static str>,
    /// The plugins that the operator has disabled or unloaded.
    pub(super) waived: BTreeSet<&'static str>,
    /// The fingerprint of the rules that an active `rmqtt-acl` has without settings. They protect nothing.
    pub(super) default_rules: Option<Fingerprint>,
    /// A fault that needs no comparison with the table.
    pub(super) fault: Option<Gap>,
}

impl OwnProtection {
    /// Compares the plugins with this node's last report, and with those of the other members. The report of a member
    /// that has never been up is `None`.
    pub fn standing(
        &self,
        own: &[v1::Fingerprint],
        others: &[Option<&[v1::Fingerprint]>],
    ) -> Standing {
        if let Some(fault) = &self.fault {
            return Standing::Lost(fault.clone());
        }
        let mut absent = Vec::from(Protection::ALL);
        absent.retain(|protection| !self.has(*protection));
        for protection in &absent {
            let lost = self.missed_in(own, *protection);
            if !lost.is_empty() {
                return Standing::Lost(protection.gap(&lost, "it last ran with"));
            }
        }
        let unknown_count = others.iter().filter(|report| report.is_none()).count();
        let mut standing = Standing::Protected;
        for protection in absent {
            let reports = others.iter().flatten();
            let missed = reports.map(|report| self.missed_in(report, protection));
            let missed = Vec::from_iter(missed.filter(|plugins| !plugins.is_empty()));
            let count = missed.len();
            if count * 2 > others.len() {
                let plugins = missed.into_iter().flatten().collect();
                let gap = protection.gap(&plugins, "most other nodes run with");
                return if count == others.len() {
                    Standing::Alone(gap)
                } else {
                    Standing::Outvoted(gap)
                };
            }
            if (count + unknown_count) * 2 > others.len() {
                standing = Standing::Unknown;
            }
        }
        standing
    }

    fn has(&self, protection: Protection) -> bool {
        match protection {
            Protection::Rules => self.active.contains(ACCESS_RULES),
            Protection::Logins => self.active.iter().any(|plugin| checks_logins(plugin)),
            // If the plugin is active without a server, its file says so.
            Protection::AccessServer => self.active.contains(SERVER),
        }
    }

    /// The plugins that give the protection in a report, and that the operator has not waived on this node.
    fn missed_in<'a>(
        &self,
        report: &'a [v1::Fingerprint],
        protection: Protection,
    ) -> BTreeSet<&'a str> {
        let plugin_of = |known: &'a v1::Fingerprint| match protection {
            Protection::Rules => {
                let is_default = self.default_rules == Some(Fingerprint(known.hash));
                (known.part == Fingerprint::ACCESS_RULES && !is_default).then_some(ACCESS_RULES)
            }
            Protection::Logins => known.part.strip_prefix(LOGINS_OF),
            Protection::AccessServer => (known.part == ACCESS_SERVER).then_some(SERVER),
        };
        let plugins = report.iter().filter_map(plugin_of);
        plugins
            .filter(|plugin| !self.waived.contains(*plugin))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::assert_matches;

    const RULES: &[&str] = &[Fingerprint::ACCESS_RULES];
    const PASSWORDS: &[&str] = &["logins of rmqtt-auth-file"];
    const NOTHING: &[&str] = &[];

    fn node(active: &[&'static str], waived: &[&'static str]) -> OwnProtection {
        OwnProtection {
            active: active.iter().copied().collect(),
            waived: waived.iter().copied().collect(),
            ..OwnProtection::default()
        }
    }

    fn standing(node: &OwnProtection, own: &[&str], others: &[Option<&[&str]>]) -> Standing {
        let report = |parts: &[&str]| {
            Vec::from_iter(parts.iter().map(|part| v1::Fingerprint {
                part: (*part).to_owned(),
                hash: 7,
                text: String::new(),
            }))
        };
        let others = Vec::from_iter(others.iter().map(|parts| parts.map(report)));
        let others = Vec::from_iter(others.iter().map(Option::as_deref));
        node.standing(&report(own), &others)
    }

    #[test]
    fn a_protection_that_the_node_has_had_is_lost_unless_its_plugin_is_waived() {
        for (own, plugin) in [
            (RULES, "rmqtt-acl"),
            (PASSWORDS, "rmqtt-auth-file"),
            (&[ACCESS_SERVER][..], "rmqtt-auth-http"),
        ] {
            let Standing::Lost(gap) = standing(&node(&[], &["rmqtt-auth-jwt"]), own, &[]) else {
                panic!("{plugin} is not missed");
            };
            let line = format!("plugins.disabled_default_startups = [\"{plugin}\"]");
            assert!(gap.advice.ends_with(&line), "{gap:?}");
            for node in [node(&[plugin], &[]), node(&[], &[plugin])] {
                assert_eq!(standing(&node, own, &[Some(own)]), Standing::Protected);
            }
        }
    }

    #[test]
    fn another_login_plugin_replaces_logins_but_no_rules_and_no_access_server() {
        let node = node(&["rmqtt-auth-jwt"], &[]);
        assert_eq!(standing(&node, PASSWORDS, &[]), Standing::Protected);
        assert_matches!(standing(&node, RULES, &[]), Standing::Lost(_));
        assert_matches!(standing(&node, &[ACCESS_SERVER], &[]), Standing::Lost(_));
    }

    #[test]
    fn more_than_half_of_the_others_decide_and_an_unknown_member_may_be_one_of_them() {
        let bare = |others: &[Option<&[&str]>]| standing(&node(&[], &[]), NOTHING, others);
        let [with, without] = [Some(RULES), Some(NOTHING)];
        assert_eq!(bare(&[]), Standing::Protected);
        assert_eq!(bare(&[with, without]), Standing::Protected);
        assert_eq!(bare(&[with, Some(PASSWORDS)]), Standing::Protected);
        assert_eq!(bare(&[None, without]), Standing::Protected);
        assert_eq!(bare(&[with, with, without, without]), Standing::Protected);
        assert_eq!(bare(&[with, None]), Standing::Unknown);
        assert_eq!(bare(&[None, None]), Standing::Unknown);
        assert_matches!(bare(&[with]), Standing::Alone(_));
        assert_matches!(bare(&[with, with]), Standing::Alone(_));
        assert_matches!(bare(&[with, with, with, None]), Standing::Outvoted(_));
    }

    #[test]
    fn the_rules_of_a_plugin_without_settings_are_no_protection() {
        let with_default = |hash| OwnProtection {
            default_rules: Some(Fingerprint(hash)),
            ..OwnProtection::default()
        };
        assert_eq!(standing(&with_default(7), RULES, &[]), Standing::Protected);
        assert_matches!(standing(&with_default(8), RULES, &[]), Standing::Lost(_));
    }
}
