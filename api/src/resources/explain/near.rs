//! Finds the subscribed filters that miss a topic by a common mistake.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use raftmq_api_types::NearFilter;
use raftmq_mqtt::topic::matches;

use crate::api::Api;
use crate::node::Direction::Ascending;
use crate::replicated::{PIECE_ROWS, SubscriptionScope};

/// The most filters in an answer.
const SHOWN_MAX: usize = 10;
/// The search ends then, so that a busy node with millions of routes still answers.
const SEARCH_TIME: Duration = Duration::from_secs(2);
/// Shorter levels that differ in one letter are usually different names.
const TYPO_BYTES_MIN: usize = 3;

/// The most certain ones come first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Mistake {
    Slash,
    Case,
    Star,
    Dollar,
    Depth,
    Typo,
}

impl Mistake {
    fn why(self) -> &'static str {
        match self {
            Mistake::Slash => "it differs by a slash or a space",
            Mistake::Case => "upper and lower case differ",
            Mistake::Star => "the wildcards of MQTT are + and #",
            Mistake::Dollar => "a wildcard at the start does not match a topic that begins with $",
            Mistake::Depth => "it has one level less than the topic",
            Mistake::Typo => "the spelling of one level differs",
        }
    }
}

/// Reads all routes, in pieces: no index finds a filter by its mistake. Also returns whether the time ran out.
pub(super) async fn filters(api: &Api, topic: &str) -> (Vec<NearFilter>, bool) {
    let began = Instant::now();
    let table = api.replicated();
    let names: Vec<_> = levels(topic).collect();
    let mut found = BTreeSet::new();
    let mut routes = table.routes_after(Ascending, None, PIECE_ROWS);
    while let Some(last) = routes.last() {
        for (filter, _) in &routes {
            found.extend(mistake(filter, topic, &names).map(|kind| (kind, filter.clone())));
            if found.len() > SHOWN_MAX {
                found.pop_last();
            }
        }
        tokio::task::yield_now().await;
        routes = table.routes_after(Ascending, Some(last), PIECE_ROWS);
        if began.elapsed() > SEARCH_TIME {
            break;
        }
    }
    let rows = found.into_iter().filter_map(|(mistake, filter)| {
        let scope = SubscriptionScope::Filter(filter.clone());
        let first = table.subscriptions_after(&scope, Ascending, None, 1);
        Some(NearFilter {
            filter,
            clientid: first.rows.first()?.client.client_id.to_string(),
            subscriptions: table.subscription_count(&scope),
            why: mistake.why().to_owned(),
        })
    });
    (rows.collect(), !routes.is_empty())
}

fn levels(text: &str) -> impl Iterator<Item = &str> {
    let levels = text.split('/').map(str::trim);
    levels.filter(|level| !level.is_empty())
}

/// The least certain mistake of a filter. `None` if it matches, or is far off. `names` are the levels of the topic.
fn mistake(filter: &str, topic: &str, names: &[&str]) -> Option<Mistake> {
    let is_hidden = topic.starts_with('$') && filter.starts_with(['+', '#']);
    let mut worst = if is_hidden {
        Mistake::Dollar
    } else {
        Mistake::Slash
    };
    let mut names = names.iter();
    let mut is_open = false;
    for level in levels(filter) {
        is_open = matches!(level, "#" | "*" | "**" | ">");
        worst = worst.max(match (level, names.next()) {
            ("#", _) | ("+", Some(_)) => continue,
            (_, Some(name)) if level == *name => continue,
            (_, Some(_)) if is_open => Mistake::Star,
            (_, Some(name)) if level.eq_ignore_ascii_case(name) => Mistake::Case,
            (_, Some(name))
                if name.starts_with(level.trim_end_matches('*')) && level.ends_with('*') =>
            {
                Mistake::Star
            }
            (_, Some(name)) if worst != Mistake::Typo && is_typo(level, name) => Mistake::Typo,
            _ => return None,
        });
    }
    match names.len() {
        left if left == 0 || is_open => (!matches(filter, topic)).then_some(worst),
        1 if worst == Mistake::Slash => Some(Mistake::Depth),
        _ => None,
    }
}

/// One character is added, missing or changed, or two are swapped. Another digit means another device.
fn is_typo(level: &str, name: &str) -> bool {
    let is_same = |(one, other): &(&u8, &u8)| one == other;
    let start = level
        .as_bytes()
        .iter()
        .zip(name.as_bytes())
        .take_while(is_same)
        .count();
    let [one, other] = [level, name].map(|text| &text.as_bytes()[start..]);
    let ends = one.iter().rev().zip(other.iter().rev());
    let end = ends.take_while(is_same).count();
    let [one, other] = [one, other].map(|rest| &rest[..rest.len() - end]);
    let is_swap = one.len() == 2 && one.iter().eq(other.iter().rev());
    level.len().min(name.len()) >= TYPO_BYTES_MIN
        && (one.len().max(other.len()) == 1 || is_swap)
        && !one.iter().chain(other).any(u8::is_ascii_digit)
}

#[cfg(test)]
mod tests {
    use super::{Mistake::*, *};

    #[test]
    fn common_mistakes_are_named_and_the_filters_of_other_devices_are_not() {
        for (topic, expected, filters) in [
            ("c/t", Some(Slash), "/c/t,c/t/,c//t,c/t ,/c/#"),
            ("/c/t", Some(Slash), "c/t,c/+"),
            ("c/t", Some(Case), "C/t,/C/+"),
            ("c/top/x", Some(Star), "c/*,c/*/x,c/>,c/t*/x"),
            ("$SYS/a", Some(Dollar), "#,+/a"),
            ("c/t/x", Some(Depth), "c/t,c/+"),
            ("dev/s-17", Some(Typo), "dve/#,devs/+,dev/s17,dev/s_17"),
            ("dev/s-17", None, "dev/s-18,dev/s-1,dev/s-71,dve/s17,dév/é"),
            ("c/t", None, "c/t,#,c/t/#,+/+,c/u,d/*,c/t/x"),
        ] {
            let names: Vec<_> = levels(topic).collect();
            for filter in filters.split(',') {
                assert_eq!(mistake(filter, topic, &names), expected, "{filter}");
            }
        }
    }
}
