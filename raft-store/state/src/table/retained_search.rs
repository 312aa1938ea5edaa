//! Finds retained messages by topic filter, in topic order, without a full scan.
//!
//! Topics are sorted as strings, so topics with a common prefix are adjacent. At a topic that does not match, the
//! search computes the next string that could match and skips to it. So a page costs one step for each match, plus a
//! few more.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

use raftmq_mqtt::topic;

/// Sorts after every topic that begins with `$`, and before all topics that begin with a greater character.
const BEHIND_SYSTEM: &str = "%";
/// The character after `/`. Appended to a topic, it sorts after all of that topic's descendants.
const BEHIND_SEPARATOR: char = '0';
/// Occurs in no topic [MQTT-4.7.3-2]. Appended to a topic, it sorts directly after that topic.
const LEAST: char = '\0';

/// The matching topics in order, and the cursor for the next search (`None` at the end).
pub(super) type Matching<'a> = (Vec<&'a Arc<str>>, Option<&'a Arc<str>>);

/// Examines at most `steps` topics following `after`.
pub(super) fn search<'a>(
    topics: &'a BTreeSet<Arc<str>>,
    filter: &str,
    after: Option<&str>,
    steps: usize,
) -> Matching<'a> {
    let mut found = Vec::new();
    let mut last = None;
    let mut from = match after {
        Some(after) => Bound::Excluded(after.to_owned()),
        None => Bound::Unbounded,
    };
    for _ in 0..steps {
        let begin = from.as_ref().map(String::as_str);
        let Some(at) = topics.range::<str, _>((begin, Bound::Unbounded)).next() else {
            return (found, None);
        };
        last = Some(at);
        from = if topic::matches(filter, at) {
            found.push(at);
            Bound::Excluded(at.to_string())
        } else if let Some(next) = next_possible(filter, at) {
            Bound::Included(next)
        } else {
            return (found, None);
        };
    }
    (found, last)
}

/// Like [`search`], in descending order. It examines every topic that begins with the filter's first fixed levels.
pub(super) fn search_down<'a>(
    topics: &'a BTreeSet<Arc<str>>,
    filter: &str,
    after: Option<&str>,
    steps: usize,
) -> Matching<'a> {
    let fixed = filter.split(['+', '#']).next().unwrap_or_default();
    // `a/#` also matches `a`.
    let fixed = fixed.trim_suffix('/');
    let beyond = (!fixed.is_empty()).then(|| behind(fixed));
    let end = after.into_iter().chain(beyond.as_deref()).min();
    let below = topics.range::<str, _>((
        Bound::Unbounded,
        end.map_or(Bound::Unbounded, Bound::Excluded),
    ));
    let within = below.rev().take_while(|topic| topic.starts_with(fixed));
    let mut examined: Vec<_> = within.take(steps).collect();
    let next = examined.last().copied().filter(|_| examined.len() == steps);
    examined.retain(|topic| topic::matches(filter, topic));
    (examined, next)
}

/// A lower bound for the next match after the non-matching `topic`; `None` if there can be none.
fn next_possible(filter: &str, topic: &str) -> Option<String> {
    if topic.starts_with('$') && filter.starts_with(['+', '#']) {
        return Some(BEHIND_SYSTEM.to_owned());
    }
    let mut rest = Some(topic);
    // The start of the current level, and the end of the last level that `+` matched.
    let (mut begin, mut free_end) = (0, None);
    for wanted in filter.split('/') {
        let Some(text) = rest else {
            // A topic with more levels may match. After a `+`, so may a topic with a longer last level.
            let next = match free_end == Some(topic.len()) {
                true => LEAST,
                false => '/',
            };
            return Some(format!("{topic}{next}"));
        };
        let (level, below) = match text.split_once('/') {
            Some((level, below)) => (level, Some(below)),
            None => (text, None),
        };
        let end = begin + level.len();
        match wanted {
            "+" => free_end = Some(end),
            _ if wanted == level => {}
            _ => {
                let level_itself = format!("{}{wanted}", &topic[..begin]);
                let below_it = format!("{level_itself}/");
                let ahead = [level_itself, below_it]
                    .into_iter()
                    .find(|text| text.as_str() > topic);
                return ahead.or_else(|| free_end.map(|end| behind(&topic[..end])));
            }
        }
        (begin, rest) = (end + 1, below);
    }
    // The topic has more levels than the filter, so skip the whole subtree.
    Some(behind(&topic[..begin.saturating_sub(1)]))
}

fn behind(levels: &str) -> String {
    format!("{levels}{BEHIND_SEPARATOR}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn topics<'a>(names: impl IntoIterator<Item = &'a str>) -> BTreeSet<Arc<str>> {
        names.into_iter().map(Arc::from).collect()
    }

    fn texts(found: &[&Arc<str>]) -> Vec<String> {
        found.iter().map(|topic| topic.to_string()).collect()
    }

    #[test]
    fn a_selective_filter_takes_few_steps_among_many_topics() {
        let mut all = BTreeSet::new();
        for device in 0..10 {
            for value in 0..1_000 {
                all.insert(format!("device/{device}/value/{value:03}").into());
            }
            all.insert(format!("device/{device}/status").into());
        }
        for (filter, count, steps) in [
            ("device/7/status", 1, 3),
            ("device/+/status", 10, 21),
            ("device/3/value/none", 0, 5),
            ("device/+/value/500", 10, 41),
            ("nothing/#", 0, 2),
        ] {
            let (found, next) = search(&all, filter, None, steps);
            assert_eq!((found.len(), next), (count, None), "{filter}");
        }
    }

    #[test]
    fn a_search_resumes_after_the_last_examined_topic() {
        let all = topics(["a", "a/b", "a/c", "b"]);
        let (found, next) = search(&all, "a/#", None, 2);
        assert_eq!(texts(&found), ["a", "a/b"]);
        let (found, next) = search(&all, "a/#", next.map(|topic| &**topic), 2);
        assert_eq!((texts(&found), next), (vec!["a/c".to_owned()], None));
    }

    /// The hyphen sorts before the separator.
    #[test]
    fn a_level_that_has_another_as_its_prefix_is_not_skipped() {
        let all = topics(["a", "a-b/c", "a/b"]);
        let (found, _) = search(&all, "+/+", None, 10);
        assert_eq!(texts(&found), ["a-b/c", "a/b"]);
    }

    proptest! {
        /// Includes characters that sort before and after the separator, and empty levels.
        #[test]
        fn a_search_finds_the_same_topics_as_a_full_scan(
            names in prop::collection::btree_set("[$a0-]{0,2}(/[a0-]{0,2}){0,3}", 0..40),
            filter in "([a0-]{0,2}|\\+)(/([a0-]{0,2}|\\+)){0,3}(/#)?",
            steps in 1_usize..8,
        ) {
            let all = topics(names.iter().map(String::as_str));
            let expected: Vec<_> = names.iter().filter(|name| topic::matches(&filter, name)).cloned().collect();
            let (mut found, mut after) = (Vec::new(), None);
            loop {
                let (piece, next) = search(&all, &filter, after, steps);
                found.extend(texts(&piece));
                after = next.map(|topic| &**topic);
                if after.is_none() {
                    break;
                }
            }
            prop_assert_eq!(&found, &expected);
            loop {
                let (piece, next) = search_down(&all, &filter, after, steps);
                for topic in texts(&piece) {
                    prop_assert_eq!(found.pop(), Some(topic));
                }
                after = next.map(|topic| &**topic);
                if after.is_none() {
                    break;
                }
            }
            prop_assert!(found.is_empty());
        }
    }
}
