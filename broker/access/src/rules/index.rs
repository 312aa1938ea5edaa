//! Finds the rules that can concern a request, so that it does not pay for thousands of rules about other users,
//! clients and topics. The index may name a rule that does not apply, but never misses one.

use super::{Access, AccessRules, Permission, Principal, Rule, TopicPattern};
use crate::placeholder;
use raftmq_mqtt::topic::FilterTree;
use rustc_hash::FxHashMap;
use std::{borrow::Cow, sync::Arc};

/// Up to this many rules of one subject are faster to try one by one.
const UNINDEXED_MAX: usize = 8;

/// The positions of the rules, by their subjects.
#[derive(Clone, Debug)]
pub struct RuleIndex(Arc<BySubject>);

/// An index follows from its rules, so it adds nothing to their comparison.
impl PartialEq for RuleIndex {
    fn eq(&self, _: &RuleIndex) -> bool {
        true
    }
}

impl Eq for RuleIndex {}

#[derive(Debug, Default)]
struct BySubject {
    clients: FxHashMap<String, Positions>,
    /// The rules that name a user, but no client.
    users: FxHashMap<String, Positions>,
    general: Positions,
    /// The rules for `"receive"` with an index of their own, if one of them denies. Connections share them.
    reading: Option<Arc<AccessRules>>,
}

/// The rules of one subject. All lists of positions are ascending.
#[derive(Debug, Default)]
struct Positions {
    all: Vec<usize>,
    by_topic: Option<Box<ByTopic>>,
    /// Whether a rule for `"receive"` names a password.
    reads_by_password: bool,
}

#[derive(Debug, Default)]
struct ByTopic {
    /// A level with a placeholder is `+` here.
    filters: FilterTree<Box<str>, Vec<usize>>,
    /// The rules without topics, and those with a topic that the tree cannot hold.
    everywhere: Vec<usize>,
    /// The rules with `%c`, and with `%u`. The tree misses them for a name that is not one plain level.
    with_client_id: Vec<usize>,
    with_user_name: Vec<usize>,
    /// The deny rules. The tree misses those that only overlap a filter.
    denying: Vec<usize>,
}

impl RuleIndex {
    /// Builds the index. It is valid only for this list of rules.
    pub fn new(rules: &[Rule]) -> RuleIndex {
        let reading = rules.iter().any(Rule::restricts_reading).then(|| {
            let receiving = rules.iter().filter(|rule| rule.is_for_receiving());
            let rules: Vec<_> = receiving.cloned().collect();
            Arc::new(AccessRules {
                index: Some(RuleIndex::with(&rules, None)),
                rules,
                ..AccessRules::default()
            })
        });
        RuleIndex::with(rules, reading)
    }

    fn with(rules: &[Rule], reading: Option<Arc<AccessRules>>) -> RuleIndex {
        let mut index = BySubject {
            reading,
            ..BySubject::default()
        };
        for (at, rule) in rules.iter().enumerate() {
            let positions = match (&rule.subject.client_id, &rule.subject.user_name) {
                (Some(client), _) => index.clients.entry(client.clone()).or_default(),
                (None, Some(user)) => index.users.entry(user.clone()).or_default(),
                (None, None) => &mut index.general,
            };
            positions.all.push(at);
            positions.reads_by_password |= rule.reads_by_password();
        }
        let named = index.clients.values_mut().chain(index.users.values_mut());
        for positions in named.chain([&mut index.general]) {
            if positions.all.len() > UNINDEXED_MAX {
                let by_topic = positions.by_topic.insert(Box::default());
                positions
                    .all
                    .iter()
                    .for_each(|at| by_topic.add(*at, &rules[*at]));
            }
        }
        RuleIndex(Arc::new(index))
    }

    pub(super) fn reading(&self) -> Option<&Arc<AccessRules>> {
        self.0.reading.as_ref()
    }

    pub(super) fn reads_by_password(&self, client_id: &str, user_name: Option<&str>) -> bool {
        let mut subjects = self.of(client_id, user_name).into_iter().flatten();
        subjects.any(|positions| positions.reads_by_password)
    }

    fn of(&self, client_id: &str, user_name: Option<&str>) -> [Option<&Positions>; 3] {
        let of_user = user_name.and_then(|user| self.0.users.get(user));
        [
            self.0.clients.get(client_id),
            of_user,
            Some(&self.0.general),
        ]
    }
}

fn push_once(positions: &mut Vec<usize>, at: usize) {
    if positions.last() != Some(&at) {
        positions.push(at);
    }
}

impl ByTopic {
    fn add(&mut self, at: usize, rule: &Rule) {
        if rule.topics.is_empty() {
            self.everywhere.push(at);
        }
        if rule.permission == Permission::Deny {
            self.denying.push(at);
        }
        for pattern in &rule.topics {
            let has = |text: &str, name: &str| {
                !matches!(pattern, TopicPattern::Verbatim(_)) && text.contains(name)
            };
            let text = pattern.text();
            if has(text, "%c") {
                push_once(&mut self.with_client_id, at);
            }
            if has(text, "%u") {
                push_once(&mut self.with_user_name, at);
            }
            let levels = text.split('/');
            let levels = levels.map(|level| match has(level, "%c") || has(level, "%u") {
                true => "+",
                false => level,
            });
            let filter = Vec::from_iter(levels).join("/");
            // [MQTT-4.7.2-1]
            let misses_dollar = text.starts_with('$') && !filter.starts_with('$');
            let make = || (filter.as_str().into(), Vec::new());
            match self.filters.get_or_insert_with(&filter, make) {
                Ok((_, positions)) if !misses_dollar => push_once(positions, at),
                _ => push_once(&mut self.everywhere, at),
            }
        }
    }

    fn for_each_list(
        &self,
        who: &Principal<'_>,
        access: Access<'_>,
        mut visit: impl FnMut(&[usize]),
    ) {
        let is_plain =
            |name: &str| placeholder::fits(name) && !name.contains('/') && !name.starts_with('$');
        let name = match access {
            // A rule that covers the filter also matches any one of its names.
            Access::Subscribe(filter) if filter.contains(['+', '#']) => {
                visit(&self.denying);
                Cow::Owned(filter.replace(['+', '#'], "x"))
            }
            Access::Publish(name) | Access::Subscribe(name) => Cow::Borrowed(name),
        };
        self.filters
            .for_each_match(&name, |_, positions| visit(positions));
        visit(&self.everywhere);
        if !self.with_client_id.is_empty() && !is_plain(who.client_id) {
            visit(&self.with_client_id);
        }
        if !self.with_user_name.is_empty() && !who.user_name.is_some_and(is_plain) {
            visit(&self.with_user_name);
        }
    }
}

impl AccessRules {
    /// The rules that may apply to this client, in order.
    pub(super) fn candidates(
        &self,
        client_id: &str,
        user_name: Option<&str>,
    ) -> impl Iterator<Item = &Rule> {
        let index = self.index.as_ref();
        let lists = index.map_or([None; 3], |index| index.of(client_id, user_name));
        let mut lists = lists.map(|list| list.map_or(&[][..], |list| &list.all));
        let merged = std::iter::from_fn(move || {
            let left = lists.iter_mut().filter(|list| !list.is_empty());
            left.min_by_key(|list| list[0])?.split_off_first().copied()
        });
        let unindexed = if index.is_some() { 0 } else { self.rules.len() };
        merged.chain(0..unindexed).map(|at| &self.rules[at])
    }

    /// The position of the first rule that `applies`, which may hold only for rules about this client and topic.
    pub(super) fn first_position(
        &self,
        who: &Principal<'_>,
        access: Access<'_>,
        applies: impl Fn(&Rule) -> bool,
    ) -> Option<usize> {
        let Some(index) = &self.index else {
            return self.rules.iter().position(applies);
        };
        let mut first = None;
        let mut search = |positions: &[usize]| {
            let end = first.unwrap_or(usize::MAX);
            let mut earlier = positions.iter().copied().take_while(|at| *at < end);
            first = earlier.find(|at| applies(&self.rules[*at])).or(first);
        };
        for positions in index.of(who.client_id, who.user_name).into_iter().flatten() {
            match &positions.by_topic {
                Some(by_topic) => by_topic.for_each_list(who, access, &mut search),
                None => search(&positions.all),
            }
        }
        first
    }
}
