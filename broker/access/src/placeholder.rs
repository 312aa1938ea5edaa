//! Fills in placeholders. It takes a single pass, so that the client identifier `%u` does not expand to the user name.
//!
//! In topics ([`in_topic`]) a name may have any number of levels, and is never a wildcard:
//!
//! | name | `of/%c/#` |
//! | --- | --- |
//! | `meter1` | `of/meter1/#` |
//! | `hall/meter1` | `of/hall/meter1/#` |
//! | none, or empty | unknown |
//! | `+`, `a#b` | unknown: no topic name has these characters |
//! | `$SYS`, in `%c/#` | unknown: topics that begin with `$` have to be named by the operator |
//!
//! An unknown topic yields no subscription, no rewrite and no permission. Only a deny rule still applies, to every
//! topic that any name could produce ([`could_be`]).

use std::borrow::Cow;

/// Marks a level with an unknown name. No topic may contain this character [MQTT-4.7.3-2].
const UNKNOWN: &str = "\0";

/// A topic name or filter with placeholders filled in.
#[derive(Debug, PartialEq, Eq)]
pub enum Placed<'t> {
    /// All levels are known.
    Known(Cow<'t, str>),
    /// Some levels are unknown. Each of them is the character U+0000.
    Unknown(String),
}

impl<'t> Placed<'t> {
    /// The topic, if all of its levels are known.
    pub fn known(self) -> Option<Cow<'t, str>> {
        match self {
            Placed::Known(topic) => Some(topic),
            Placed::Unknown(_) => None,
        }
    }
}

/// How wildcards in a topic are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wildcards {
    /// Wildcards match levels.
    Match,
    /// Wildcards are literal text.
    AreText,
}

/// Whether a name can be part of a topic.
pub fn fits(name: &str) -> bool {
    !name.is_empty() && !name.contains(['+', '#'])
}

/// Fills in the placeholders of a topic name or filter.
pub fn in_topic<'t>(text: &'t str, values: &[(&str, Option<&str>)]) -> Placed<'t> {
    if !values.iter().any(|(name, _)| text.contains(name)) {
        return Placed::Known(text.into());
    }
    let begins_with_name = values.iter().any(|(name, _)| text.starts_with(name));
    let mut placed = String::with_capacity(text.len() + 32);
    let mut is_known = true;
    for (at, level) in text.split('/').enumerate() {
        if at > 0 {
            placed.push('/');
        }
        let begin = placed.len();
        let is_filled = push_filled(&mut placed, level, values, fits).is_some();
        let is_reserved = at == 0 && begins_with_name && placed.starts_with('$');
        if !is_filled || is_reserved {
            is_known = false;
            placed.truncate(begin);
            placed.push_str(UNKNOWN);
        }
    }
    match is_known {
        true => Placed::Known(placed.into()),
        false => Placed::Unknown(placed),
    }
}

/// Whether a topic with unknown levels could match the name or overlap the filter `asked`. An unknown level may expand
/// to several, because names may contain slashes.
pub fn could_be(unknown: &str, asked: &str, wildcards: Wildcards) -> bool {
    let matches = wildcards == Wildcards::Match;
    // [MQTT-4.7.2-1]
    let hides = |wild: &str, named: &str| wild.starts_with(['+', '#']) && named.starts_with('$');
    if matches && (hides(unknown, asked) || hides(asked, unknown)) {
        return false;
    }
    let asked: Vec<_> = asked.split('/').collect();
    // Entry i: whether the levels so far can match the first i levels of `asked`.
    let mut reached = vec![false; asked.len() + 1];
    reached[0] = true;
    for level in unknown.split('/') {
        let rest_is_asked = |at: usize| matches && asked.get(at) == Some(&"#");
        if (0..asked.len()).any(|at| reached[at] && rest_is_asked(at)) {
            return true;
        }
        if matches && level == "#" {
            return reached.contains(&true);
        }
        let mut next = vec![false; reached.len()];
        for (at, asked) in asked.iter().enumerate() {
            let is_same = *asked == level || matches && (level == "+" || *asked == "+");
            next[at + 1] = match level {
                UNKNOWN => reached[at] || next[at],
                _ => reached[at] && is_same,
            };
        }
        reached = next;
    }
    let end = asked.len();
    reached[end] || matches && asked[end - 1] == "#" && reached[end - 1]
}

/// The levels before the first unknown one, each with its slash.
pub fn known_prefix(unknown: &str) -> &str {
    unknown.split(UNKNOWN).next().unwrap_or_default()
}

/// Fills in the placeholders of a text. `None`: a placeholder has no value.
pub fn filled(text: &str, values: &[(&str, Option<&str>)]) -> Option<String> {
    let mut filled = String::with_capacity(text.len());
    push_filled(&mut filled, text, values, |_| true)?;
    Some(filled)
}

/// Appends the text with its placeholders filled in. `None`: a value is missing or does not fit.
fn push_filled(
    filled: &mut String,
    text: &str,
    values: &[(&str, Option<&str>)],
    fits: impl Fn(&str) -> bool,
) -> Option<()> {
    let mut rest = text;
    while let Some(next) = rest.chars().next() {
        let found = values.iter().find(|(name, _)| rest.starts_with(name));
        let length = match found {
            Some((name, value)) => {
                filled.push_str(value.filter(|value| fits(value))?);
                name.len()
            }
            None => {
                filled.push(next);
                next.len_utf8()
            }
        };
        rest = &rest[length..];
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_placeholder_gets_its_value() {
        let values = [("%c", Some("client")), ("${username}", Some("user"))];
        let text = filled("ä%c/${username}/%c/%x", &values);
        assert_eq!(text.as_deref(), Some("äclient/user/client/%x"));
    }

    #[test]
    fn a_value_is_not_searched_for_placeholders() {
        let values = [("%c", Some("%u")), ("%u", Some("other"))];
        assert_eq!(filled("%c", &values).as_deref(), Some("%u"));
    }

    #[test]
    fn a_placeholder_without_a_value_gives_nothing() {
        assert_eq!(filled("a/%u", &[("%u", None)]), None);
        assert_eq!(filled("a", &[("%u", None)]).as_deref(), Some("a"));
    }

    #[test]
    fn a_name_in_a_topic_may_have_levels_and_is_never_a_wildcard() {
        for (text, name, expected) in [
            ("of/%c/#", Some("meter1"), Some("of/meter1/#")),
            ("of/%c/#", Some("hall/meter1"), Some("of/hall/meter1/#")),
            ("of/%c", Some("a/../b"), Some("of/a/../b")),
            ("of/x%c", Some("$SYS"), Some("of/x$SYS")),
            ("of/%c", Some("%c"), Some("of/%c")),
            ("of/#", None, Some("of/#")),
            ("$SYS/%c", Some("c"), Some("$SYS/c")),
            ("%c/#", Some("c"), Some("c/#")),
            ("%c/#", Some("$SYS"), None),
            ("%c/#", Some("$share/g"), None),
            ("of/%c/#", Some("+"), None),
            ("of/%c/#", Some("#"), None),
            ("of/%c/#", Some("a/+/b"), None),
            ("of/%c/#", Some(""), None),
            ("of/%c/#", None, None),
        ] {
            let placed = in_topic(text, &[("%c", name)]).known();
            assert_eq!(placed.as_deref(), expected, "{text} {name:?}");
        }
    }

    #[test]
    fn an_unknown_name_could_be_any_number_of_levels() {
        let Placed::Unknown(unknown) = in_topic("of/%c/locked/#", &[("%c", None)]) else {
            panic!("known");
        };
        for (asked, expected) in [
            ("of/a/locked/x", true),
            ("of/a/locked", true),
            ("of/a/b/c/locked/x/y", true),
            ("of/+/locked/#", true),
            ("of/#", true),
            ("#", true),
            ("+/#", true),
            ("of/a/locked/#", true),
            ("+/+/+/x", true),
            ("of/locked/x", false),
            ("of/a/open", false),
            ("of/a", false),
            ("of", false),
            ("to/#", false),
            ("of/+/open/x", false),
            // A client identifier may be "a/open".
            ("of/a/open/#", true),
        ] {
            let could = could_be(&unknown, asked, Wildcards::Match);
            assert_eq!(could, expected, "{asked}");
        }
        for (asked, expected) in [
            ("of/+/locked/#", true),
            ("of/a/b/locked/#", true),
            ("of/#", false),
            ("of/a/locked/x", false),
        ] {
            let could = could_be(&unknown, asked, Wildcards::AreText);
            assert_eq!(could, expected, "{asked}, as text");
        }
    }
}
