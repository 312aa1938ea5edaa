//! Finds the rules that can concern a user, so that a PUBLISH does not pay for the rules of thousands of other users.

use super::{AccessRules, Rule};
use rustc_hash::FxHashMap;

/// Positions of rules, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RuleIndex {
    by_user: FxHashMap<String, Vec<usize>>,
    /// The rules that name no user.
    general: Vec<usize>,
}

impl RuleIndex {
    pub fn new(rules: &[Rule]) -> RuleIndex {
        let mut index = RuleIndex::default();
        for (at, rule) in rules.iter().enumerate() {
            match &rule.subject.user_name {
                Some(user) => index.by_user.entry(user.clone()).or_default().push(at),
                None => index.general.push(at),
            }
        }
        index
    }
}

impl AccessRules {
    /// The rules that may apply to this user, in order, with their positions.
    pub(super) fn candidates(
        &self,
        user_name: Option<&str>,
    ) -> impl Iterator<Item = (usize, &Rule)> {
        let index = self.index.as_ref();
        let own = index.and_then(|index| index.by_user.get(user_name?));
        let mut own = own.into_iter().flatten().copied().peekable();
        let general = index.map(|index| &index.general);
        let mut general = general.into_iter().flatten().copied().peekable();
        let merged = std::iter::from_fn(move || {
            let limit = general.peek().copied().unwrap_or(usize::MAX);
            own.next_if(|at| *at < limit).or_else(|| general.next())
        });
        let unindexed = if index.is_some() { 0 } else { self.rules.len() };
        merged
            .chain(0..unindexed)
            .map(move |at| (at, &self.rules[at]))
    }
}
