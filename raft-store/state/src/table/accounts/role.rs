//! A role with an index of its rules, so that a decision does not take longer with their number.

use std::ops::Deref;

use raftmq_mqtt::topic::FilterTree;
use raftmq_proto::v1::{self, RoleRule, RuleKind};

use super::narrowing::Narrowing;

/// A role with fewer rules is searched faster without an index.
pub(super) const INDEXED_RULES_MIN: usize = 12;

/// Its rules are in the order of their falling priority.
#[derive(Debug)]
pub(super) struct Role {
    plain: v1::Role,
    /// The places of the rules, by their filters. There, `+` stands for each name.
    index: Option<FilterTree<Box<str>, Vec<usize>>>,
    pub denies_some_receiving: bool,
    /// `None`: no grant to subscribe is narrowed.
    pub narrowing: Option<Box<Narrowing>>,
    /// Whether a rule for subscribing or receiving has `%u`, or `%c`.
    pub reads_by_user: bool,
    pub reads_by_client: bool,
}

impl Deref for Role {
    type Target = v1::Role;

    fn deref(&self) -> &v1::Role {
        &self.plain
    }
}

impl Role {
    pub fn new(plain: v1::Role) -> Role {
        let mut rules = plain.rules.iter();
        let reads_by = |name: &str| {
            let kinds = [RuleKind::Receive, RuleKind::SubscribePattern];
            let mut reading = plain.rules.iter().filter(|it| kinds.contains(&it.kind()));
            reading.any(|it| it.topic.split('/').any(|level| level == name))
        };
        let may_narrow = plain.receiving() != v1::Receiving::Adds;
        let narrowing = may_narrow.then(|| Narrowing::of(&plain.rules));
        Role {
            narrowing: narrowing.flatten().map(Box::new),
            reads_by_user: reads_by("%u"),
            reads_by_client: reads_by("%c"),
            denies_some_receiving: rules.any(|it| it.kind() == RuleKind::Receive && !it.allow),
            index: index_of(&plain.rules),
            plain,
        }
    }

    /// The first rule of a kind that passes the test. With a `name`, the test must fail for each rule whose filter does
    /// not match that topic name.
    #[inline]
    pub fn first_rule<'n>(
        &self,
        kind: RuleKind,
        name: impl FnOnce() -> Option<&'n str>,
        test: impl Fn(&RoleRule) -> bool,
    ) -> Option<&RoleRule> {
        let passes = |rule: &RoleRule| rule.kind == kind as i32 && test(rule);
        let Some((index, name)) = self.index.as_ref().and_then(|it| Some((it, name()?))) else {
            return self.rules.iter().find(|rule| passes(rule));
        };
        let mut first = usize::MAX;
        index.for_each_match(name, |_, places| {
            let found = places.iter().find(|at| passes(&self.rules[**at]));
            first = found.map_or(first, |at| first.min(*at));
        });
        self.rules.get(first)
    }
}

/// A level that stands for a name matches at most the levels that `+` matches.
pub(super) fn with_wildcards_for_names(filter: &str) -> String {
    let levels = filter
        .split('/')
        .map(|it| if is_name(it) { "+" } else { it });
    Vec::from_iter(levels).join("/")
}

fn is_name(level: &str) -> bool {
    matches!(level, "%u" | "%c")
}

fn index_of(rules: &[RoleRule]) -> Option<FilterTree<Box<str>, Vec<usize>>> {
    if rules.len() < INDEXED_RULES_MIN {
        return None;
    }
    let mut index = FilterTree::new();
    for (at, rule) in rules.iter().enumerate() {
        let filter = with_wildcards_for_names(&rule.topic);
        let new = || (filter.as_str().into(), Vec::with_capacity(1));
        index.get_or_insert_with(&filter, new).ok()?.1.push(at);
    }
    Some(index)
}
