//! Topic rewriting: replaces the topic name or filter that a client sends.
//!
//! Of the rules whose filter matches the topic, the most specific one decides, whatever the order of the file, as in
//! RMQTT. Filters are compared level by level from the left: a name is more specific than `+`, and `+` more than
//! `#`. One exception comes from the way in which RMQTT walks its tree of topics: for the topic `a/b` the filter `a/b/#`
//! wins over `a/b`. When the expression of that rule does not match, the topic stays as it is.
//!
//! Client input can only fill in parts of the operator's template, by the rules of [`placeholder`]. A result that is
//! not a valid topic is discarded.

use super::placeholder;
use raftmq_mqtt::topic;
use regex::{Captures, Regex};
use std::borrow::Cow;

/// The kind of topic that a rule rewrites.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rewritten {
    /// Topic names: of PUBLISH, of wills and of the HTTP API.
    Publish,
    /// Topic filters of SUBSCRIBE and UNSUBSCRIBE.
    Subscribe,
    /// Both.
    All,
}

/// One rule.
#[derive(Clone, Debug)]
pub struct RewriteRule {
    action: Rewritten,
    /// `%c` and `%u` stand for client and user.
    source_filter: String,
    has_placeholders: bool,
    expression: Option<Regex>,
    target: Vec<Piece>,
}

/// A part of the new topic.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(String),
    /// A capture group of the regular expression.
    Group(usize),
    ClientId,
    UserName,
}

/// How specific a level of a filter is; a filter that ends here is less specific than any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Level {
    AllBelow,
    Any,
    Name,
}

/// The client that sent the topic. Both fields are `None` for a message from the HTTP API.
#[derive(Clone, Copy)]
struct TopicSource<'a> {
    client_id: Option<&'a str>,
    user_name: Option<&'a str>,
}

/// All rules, the most specific ones first.
#[derive(Clone, Debug, Default)]
pub struct RewriteRules(Vec<RewriteRule>);

impl RewriteRules {
    /// `rules` are in file order. Among rules with the same filter, the last one whose expression matches decides.
    pub fn new(mut rules: Vec<RewriteRule>) -> RewriteRules {
        rules.reverse();
        rules.sort_by_cached_key(|rule| std::cmp::Reverse(rule.levels()));
        RewriteRules(rules)
    }

    /// The number of rules.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Whether there is no rule.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Rewrites the topic name of a PUBLISH; `None` if it is unchanged. `client_id` is empty if the message does not
    /// come from a client.
    pub fn name(&self, name: &str, client_id: &str, user_name: Option<&str>) -> Option<String> {
        let rewritten = self.apply(
            Rewritten::Publish,
            name,
            TopicSource::new(client_id, user_name),
        )?;
        topic::validate_name(&rewritten).ok()?;
        Some(rewritten)
    }

    /// Rewrites the filter of a SUBSCRIBE or UNSUBSCRIBE; `None` if it is unchanged. Both input and result are without
    /// `$share/<group>/`.
    pub fn filter(&self, filter: &str, client_id: &str, user_name: Option<&str>) -> Option<String> {
        let source = TopicSource::new(client_id, user_name);
        let rewritten = self.apply(Rewritten::Subscribe, filter, source)?;
        topic::validate_filter(&rewritten).ok()?;
        Some(rewritten)
    }

    fn apply(&self, action: Rewritten, topic: &str, source: TopicSource<'_>) -> Option<String> {
        let concerned =
            |rule: &&RewriteRule| rule.action == action || rule.action == Rewritten::All;
        let rules = self.0.iter().filter(concerned);
        let mut matching = rules.filter(|rule| rule.matches(topic, source));
        let best = matching.next()?;
        let others = matching.filter(|rule| rule.source_filter == best.source_filter);
        std::iter::once(best)
            .chain(others)
            .find_map(|rule| rule.rewritten(topic, source))
    }
}

impl<'a> TopicSource<'a> {
    fn new(client_id: &'a str, user_name: Option<&'a str>) -> TopicSource<'a> {
        let fits = |name: &&str| placeholder::fits(name);
        TopicSource {
            client_id: Some(client_id).filter(fits),
            user_name: user_name.filter(fits),
        }
    }

    /// RMQTT's files have the long names.
    fn placeholders(self) -> [(&'static str, Option<&'a str>); 4] {
        [
            ("%c", self.client_id),
            ("${clientid}", self.client_id),
            ("%u", self.user_name),
            ("${username}", self.user_name),
        ]
    }
}

impl RewriteRule {
    /// `expression` restricts the rule to matching topics. `target` refers to its groups as `$1`, `$2`, ...
    pub fn new(
        action: Rewritten,
        source_filter: &str,
        expression: Option<Regex>,
        target: &str,
    ) -> RewriteRule {
        let nobody = TopicSource::new("", None).placeholders();
        RewriteRule {
            action,
            source_filter: source_filter.to_owned(),
            has_placeholders: nobody.iter().any(|(name, _)| source_filter.contains(name)),
            target: pieces(target, expression.as_ref()),
            expression,
        }
    }

    /// A group that the target uses but the expression lacks. Such a rule never rewrites anything.
    pub fn missing_group(&self) -> Option<usize> {
        let groups = self.expression.as_ref().map_or(0, Regex::captures_len);
        self.target.iter().find_map(|piece| match piece {
            Piece::Group(number) if *number >= groups => Some(*number),
            _ => None,
        })
    }

    fn levels(&self) -> Vec<Level> {
        let levels = self.source_filter.split('/');
        let level = |level| match level {
            "#" => Level::AllBelow,
            "+" => Level::Any,
            _ => Level::Name,
        };
        levels.map(level).collect()
    }

    /// A subscription's filter matches only if the rule's filter covers all of it.
    fn matches(&self, topic: &str, source: TopicSource<'_>) -> bool {
        let source = match self.has_placeholders {
            true => placeholder::in_topic(&self.source_filter, &source.placeholders()).known(),
            false => Some(Cow::Borrowed(&*self.source_filter)),
        };
        source.is_some_and(|source| topic::covers(&source, topic))
    }

    fn rewritten(&self, topic: &str, source: TopicSource<'_>) -> Option<String> {
        let captures = match &self.expression {
            Some(expression) => Some(expression.captures(topic)?),
            None => None,
        };
        let mut rewritten = String::new();
        for piece in &self.target {
            rewritten.push_str(match piece {
                Piece::Text(text) => text,
                Piece::Group(number) => group(captures.as_ref()?, *number)?,
                Piece::ClientId => source.client_id?,
                Piece::UserName => source.user_name?,
            });
        }
        // Topics that begin with `$` have to be named by the operator.
        let begins_with_name =
            matches!(self.target.first(), Some(Piece::ClientId | Piece::UserName));
        Some(rewritten).filter(|topic| !begins_with_name || !topic.starts_with('$'))
    }
}

fn group<'t>(captures: &Captures<'t>, number: usize) -> Option<&'t str> {
    Some(captures.get(number)?.as_str())
}

/// Parses a target template. `$` is literal unless a placeholder follows; `$$` is always a literal `$`.
fn pieces(target: &str, expression: Option<&Regex>) -> Vec<Piece> {
    let (mut pieces, mut text, mut rest) = (Vec::new(), String::new(), target);
    while let Some(next) = rest.chars().next() {
        match placeholder_at(rest, expression) {
            Some((piece, length)) => {
                if !text.is_empty() {
                    pieces.push(Piece::Text(std::mem::take(&mut text)));
                }
                pieces.push(piece);
                rest = &rest[length..];
            }
            None => {
                text.push(next);
                let length = if rest.starts_with("$$") {
                    2
                } else {
                    next.len_utf8()
                };
                rest = &rest[length..];
            }
        }
    }
    if !text.is_empty() {
        pieces.push(Piece::Text(text));
    }
    pieces
}

/// The placeholder that the text begins with, and its length in bytes.
fn placeholder_at(text: &str, expression: Option<&Regex>) -> Option<(Piece, usize)> {
    for (name, piece) in [
        ("%c", Piece::ClientId),
        ("${clientid}", Piece::ClientId),
        ("%u", Piece::UserName),
        ("${username}", Piece::UserName),
    ] {
        if text.starts_with(name) {
            return Some((piece, name.len()));
        }
    }
    let behind = text.strip_prefix('$')?;
    if let Some(braced) = behind.strip_prefix('{') {
        let (name, _) = braced.split_once('}')?;
        let number = name.parse().ok().or_else(|| named(name, expression))?;
        return Some((Piece::Group(number), "${}".len() + name.len()));
    }
    let length =
        |is_part: fn(char) -> bool| behind.find(|c: char| !is_part(c)).unwrap_or(behind.len());
    // "$1_state" is the first group and "_state".
    let digits = length(|c| c.is_ascii_digit());
    if let Ok(number) = behind[..digits].parse() {
        return Some((Piece::Group(number), 1 + digits));
    }
    let letters = length(|c| c.is_ascii_alphanumeric() || c == '_');
    let number = named(&behind[..letters], expression)?;
    Some((Piece::Group(number), 1 + letters))
}

fn named(name: &str, expression: Option<&Regex>) -> Option<usize> {
    expression?
        .capture_names()
        .position(|group| group == Some(name))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule(source: &str, expression: &str, target: &str) -> RewriteRule {
        let expression = Some(expression).filter(|text| !text.is_empty());
        let expression = expression.map(|text| Regex::new(text).expect("an expression"));
        RewriteRule::new(Rewritten::All, source, expression, target)
    }

    fn rewritten(rules: &[RewriteRule], name: &str) -> Option<String> {
        let mut refused_client = rules.to_vec();
        refused_client.reverse();
        let by_client = |rules| RewriteRules::new(rules).name(name, "c", None);
        let rewritten = by_client(rules.to_vec());
        assert_eq!(
            by_client(refused_client),
            rewritten,
            "the order changes {name}"
        );
        rewritten
    }

    #[test]
    fn groups_of_the_expression_are_filled_in() {
        let rules = RewriteRules::new(vec![rule("x/#", "^x/(.+)/(.+)$", "xx/$2/$1")]);
        assert_eq!(rules.name("x/a/b", "c", None).as_deref(), Some("xx/b/a"));
        assert_eq!(rules.name("x/a", "c", None), None);
        assert_eq!(rules.name("y/a/b", "c", None), None);
        assert_eq!(rules.filter("x/a/+", "c", None).as_deref(), Some("xx/+/a"));
    }

    #[test]
    fn a_group_ends_where_its_number_ends() {
        let expression = "^dev/(?<name>[^/]+)(/.+)?$";
        for (target, expected) in [
            ("v2/$1_state", Some("v2/lamp_state")),
            ("v2/${1}0", Some("v2/lamp0")),
            ("v2/$name/$$x", Some("v2/lamp/$x")),
            ("v2/${name}s", Some("v2/lamps")),
            ("$SYS/$1", Some("$SYS/lamp")),
            ("v2/$2", None),
            ("v2/$3", None),
        ] {
            let rewritten = rewritten(&[rule("dev/#", expression, target)], "dev/lamp");
            assert_eq!(rewritten.as_deref(), expected, "{target}");
        }
        assert_eq!(rule("dev/#", expression, "v2/$3").missing_group(), Some(3));
        assert_eq!(rule("dev/#", expression, "v2/$2").missing_group(), None);
        assert_eq!(rule("dev/#", "", "v2/$1").missing_group(), Some(1));
    }

    #[test]
    fn the_most_specific_filter_decides_whatever_the_order() {
        let rules = [
            rule("#", "", "all"),
            rule("+/y/#", "", "any-y-all"),
            rule("x/#", "", "x-all"),
            rule("x/+/#", "", "x-any-all"),
            rule("x/+/1", "", "x-any-1"),
            rule("x/y/#", "", "x-y-all"),
            rule("x/y/+", "", "x-y-any"),
            rule("x/y/1", "", "x-y-1"),
        ];
        for (name, expected) in [
            ("x/y/1", "x-y-1"),
            ("x/y/2", "x-y-any"),
            ("x/y/2/3", "x-y-all"),
            ("x/z/1", "x-any-1"),
            ("x/z/2", "x-any-all"),
            ("x", "x-all"),
            ("z/y/1", "any-y-all"),
            ("z", "all"),
        ] {
            assert_eq!(rewritten(&rules, name).as_deref(), Some(expected), "{name}");
        }
    }

    #[test]
    fn a_multi_level_wildcard_wins_over_the_exact_filter_of_its_parent() {
        let rules = [rule("a/b", "", "one"), rule("a/b/#", "", "all")];
        assert_eq!(rewritten(&rules, "a/b").as_deref(), Some("all"));
        let rules = [rule("a/b", "", "one"), rule("a/+/#", "", "all")];
        assert_eq!(rewritten(&rules, "a/b").as_deref(), Some("one"));
    }

    #[test]
    fn a_topic_stays_when_the_expression_of_the_deciding_rule_does_not_match() {
        let rules = [
            rule("x/#", "^x/(.+)$", "general/$1"),
            rule("x/y/#", r"^x/y/(\d+)$", "number/$1"),
        ];
        assert_eq!(rewritten(&rules, "x/y/7").as_deref(), Some("number/7"));
        assert_eq!(rewritten(&rules, "x/y/abc"), None);
        assert_eq!(rewritten(&rules, "x/z").as_deref(), Some("general/z"));
        let same_filter = RewriteRules::new(vec![
            rule("x/#", "^x/(.+)$", "general/$1"),
            rule("x/#", r"^x/(\d+)$", "number/$1"),
        ]);
        let name = |name| same_filter.name(name, "c", None);
        assert_eq!(name("x/7").as_deref(), Some("number/7"));
        assert_eq!(name("x/a").as_deref(), Some("general/a"));
    }

    #[test]
    fn only_rules_for_the_requested_action_are_compared() {
        let publish = RewriteRule::new(Rewritten::Publish, "x/y", None, "published");
        let rules = RewriteRules::new(vec![publish, rule("x/#", "", "all")]);
        assert_eq!(rules.name("x/y", "c", None).as_deref(), Some("published"));
        assert_eq!(rules.filter("x/y", "c", None).as_deref(), Some("all"));
    }

    #[test]
    fn placeholders_are_the_clients_own_values_and_nothing_more() {
        let rules = RewriteRules::new(vec![
            rule("own/#", "^own/(.+)$", "of/%c/$1"),
            rule("iot/#", "^iot/(.+)$", "of/${username}/${clientid}/$1"),
            rule("in/%c/#", "", "mine"),
            rule("at/#", "", "%c/x"),
        ]);
        for (name, client_id, user_name, expected) in [
            ("own/t", "c", None, Some("of/c/t")),
            ("own/t", "plant1/dev7", None, Some("of/plant1/dev7/t")),
            ("own/t", "$1", None, Some("of/$1/t")),
            ("own/t", "+", None, None),
            ("own/t", "", None, None),
            ("iot/t", "c", Some("u"), Some("of/u/c/t")),
            ("iot/t", "c", None, None),
            ("in/a/b/t", "a/b", None, Some("mine")),
            ("in/a/b/t", "c", None, None),
            ("at/t", "c", None, Some("c/x")),
            ("at/t", "$SYS", None, None),
        ] {
            let rewritten = rules.name(name, client_id, user_name);
            assert_eq!(rewritten.as_deref(), expected, "{name} of {client_id:?}");
        }
        assert_eq!(rules.filter("own/t", "#", None), None);
    }

    #[test]
    fn a_result_that_is_not_a_valid_topic_is_discarded() {
        let rules = RewriteRules::new(vec![rule("x/#", "^x/(.*)$", "a/#/$1")]);
        assert_eq!(rules.name("x/y", "c", None), None);
        assert_eq!(rules.filter("x/y", "c", None), None);
    }
}
