//! Finds the grants to subscribe that a role narrows by its grants to receive.
//!
//! A grant to receive that has no equal grant to subscribe is a *selector*. It narrows each grant to subscribe of its
//! role that overlaps it: of that grant's topics, the default no longer lets any be received. A pair of equal grants, as
//! `--allow-subscribe` writes it, narrows nothing.

use std::collections::BTreeSet;

use raftmq_mqtt::topic;
use raftmq_proto::v1::{self, RoleRule, RuleKind};

use super::Accounts;
use super::permissions::Names;
use super::role::with_wildcards_for_names;

/// For which clients a rule is narrowed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Narrowed {
    Never,
    /// A selector overlaps it for some values of `%u` and `%c`.
    ByNames,
    Always,
}

/// The narrowed grants of one role.
#[derive(Debug)]
pub(super) struct Narrowing {
    /// One for each rule, in their order.
    rules: Vec<Narrowed>,
    /// The places of the selectors among the rules.
    selectors: Vec<usize>,
}

fn grants_subscribing(rule: &RoleRule) -> bool {
    let kinds = [RuleKind::SubscribePattern, RuleKind::SubscribeLiteral];
    rule.allow && kinds.contains(&rule.kind())
}

/// Whether the rules have a grant to receive that narrows a grant to subscribe.
pub fn has_narrowed_grants(rules: &[RoleRule]) -> bool {
    Narrowing::of(rules).is_some()
}

impl Narrowing {
    /// `None` if the rules narrow nothing.
    pub fn of(rules: &[RoleRule]) -> Option<Self> {
        let grants = rules.iter().filter(|rule| grants_subscribing(rule));
        let subscribed = BTreeSet::from_iter(grants.map(|rule| rule.topic.as_str()));
        let is_selector = |rule: &RoleRule| {
            rule.allow && rule.kind() == RuleKind::Receive && !subscribed.contains(&*rule.topic)
        };
        let selectors = Vec::from_iter((0..rules.len()).filter(|at| is_selector(&rules[*at])));
        if selectors.is_empty() || subscribed.is_empty() {
            return None;
        }
        let receiving = rules.iter().filter(|rule| rule.kind() == RuleKind::Receive);
        let received = BTreeSet::from_iter(receiving.map(|rule| rule.topic.as_str()));
        let written = || selectors.iter().map(|at| rules[*at].topic.as_str());
        let widened = Vec::from_iter(written().map(with_wildcards_for_names));
        let judge = |rule: &RoleRule| {
            if !grants_subscribing(rule) || received.contains(&*rule.topic) {
                return Narrowed::Never;
            }
            let wide = with_wildcards_for_names(&rule.topic);
            let can_overlap = widened.iter().any(|other| topic::overlaps(other, &wide));
            // A rule for receiving that covers the grant leaves none of its topics to the default.
            let is_decided = || {
                received
                    .iter()
                    .any(|other| topic::covers(other, &rule.topic))
            };
            if !can_overlap || is_decided() {
                Narrowed::Never
            } else if written().any(|other| topic::overlaps(other, &rule.topic)) {
                Narrowed::Always
            } else {
                Narrowed::ByNames
            }
        };
        let rules = Vec::from_iter(rules.iter().map(judge));
        let narrows = rules.iter().any(|rule| *rule != Narrowed::Never);
        narrows.then_some(Self { rules, selectors })
    }

    /// Whether `grant`, which is one of the role's `rules`, is narrowed for this client.
    pub fn narrows(&self, rules: &[RoleRule], grant: &RoleRule, who: Names<'_>) -> bool {
        match rules.element_offset(grant).map(|at| self.rules[at]) {
            None | Some(Narrowed::Never) => false,
            Some(Narrowed::Always) => true,
            Some(Narrowed::ByNames) => {
                let granted = who.fill(&grant.topic);
                let mut selectors = self.selectors.iter().map(|at| &rules[*at].topic);
                selectors.any(|selector| topic::overlaps(&who.fill(selector), &granted))
            }
        }
    }
}

impl Accounts {
    /// Whether the protocol in use lets grants to receive narrow, reserves identifiers, and stores their prefixes.
    pub fn has_present_rules(&self) -> bool {
        !self.0.is_held_back
    }

    /// Whether this role has a narrowed grant to subscribe.
    pub fn is_narrowing_role(&self, name: &str) -> bool {
        let role = self.0.roles.get(name);
        role.is_some_and(|role| role.narrowing.is_some())
    }

    /// The roles that were written under protocol 18, and deliver less under later ones. Scans all roles.
    pub fn roles_narrowed_by_upgrade(&self) -> impl Iterator<Item = &str> {
        let has_effect = !self.0.policy.denies_receive;
        let roles = has_effect.then(|| self.0.roles.after(None));
        let unstated = roles.into_iter().flatten().filter(|role| {
            role.narrowing.is_some() && role.receiving() == v1::Receiving::Unspecified
        });
        unstated.map(|role| role.name.as_str())
    }
}
