//! Query strings. Every value is checked; a parameter given twice is refused rather than one of its
//! values chosen. [`unknown_input`](super::unknown_input) handles the parameters that an endpoint does not know.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;

use axum::extract::FromRequestParts;
use axum::http::request::Parts;
use percent_encoding::percent_decode_str;
use raftmq_api_types::Code;
use raftmq_mqtt::consent::Consent;
use serde::de::DeserializeOwned;

use super::page::{Value, decode_cursor};
use crate::api::Consistency;
use crate::error::ApiError;
use crate::node::{Order, OrderField};
use crate::time;
use crate::{api::Api, config::ApiConfig};

/// The parameters whose value is a topic name or a topic filter.
const TOPIC_PARAMETERS: [&str; 4] = ["topic", "topic_filter", "_match_topic", "filter"];

/// The parameters that the description of an endpoint names.
#[derive(Debug, Clone)]
pub(crate) struct Declared(Arc<[&'static str]>);

impl From<Vec<&'static str>> for Declared {
    fn from(names: Vec<&'static str>) -> Self {
        Self(names.into())
    }
}

impl Declared {
    pub(crate) fn names(&self) -> &[&'static str] {
        &self.0
    }
}

/// The parameters of one request, decoded (`application/x-www-form-urlencoded`: `+` is a space).
#[derive(Debug)]
pub(crate) struct Parameters {
    values: BTreeMap<String, String>,
    /// The parameters whose whole value was `+`.
    lone_plus: Vec<String>,
    max_row_limit: u32,
    /// The approximate memory limit for the rows of a page.
    pub(crate) page_bytes: usize,
    declared: Option<Declared>,
}

impl FromRequestParts<Api> for Parameters {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> Result<Self, ApiError> {
        let query = parts.uri.query().unwrap_or_default();
        let parameters = Self::parse(query, api.config().max_row_limit)?;
        Ok(Self {
            page_bytes: ApiConfig::row_page_bytes(&api.config().budget),
            declared: parts.extensions.get().cloned(),
            ..parameters
        })
    }
}

impl Parameters {
    pub(crate) fn parse(query: &str, max_row_limit: u32) -> Result<Self, ApiError> {
        let mut values = BTreeMap::new();
        let mut lone_plus = Vec::new();
        for pair in query.split('&').filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
            let name = decode(name)?;
            if value == "+" {
                lone_plus.push(name.clone());
            }
            let value = match TOPIC_PARAMETERS.contains(&name.as_str()) && value != "+" {
                true => decode_topic(value)?,
                false => decode(value)?,
            };
            if values.contains_key(&name) {
                let message = format!("The parameter '{name}' is given twice.");
                return Err(ApiError::new(Code::DuplicateParameter, message));
            }
            values.insert(name, value);
        }
        Ok(Self {
            values,
            lone_plus,
            max_row_limit,
            page_bytes: usize::MAX,
            declared: None,
        })
    }

    fn value(&self, name: &str) -> Option<&String> {
        debug_assert!(
            self.declared
                .as_ref()
                .is_none_or(|all| all.0.contains(&name)),
            "the parameter '{name}' is read, but the endpoint's description does not name it"
        );
        self.values.get(name)
    }

    /// A string, not validated.
    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.value(name).cloned()
    }

    /// A topic filter of a request that only reads. A lone `+` could also be a space, so only such a request takes it
    /// for the wildcard.
    pub(crate) fn filter_to_read(&self, name: &str) -> Option<String> {
        match self.lone_plus.iter().any(|lone| lone == name) {
            true => Some("+".to_owned()),
            false => self.text(name),
        }
    }

    /// A string that must be given.
    pub(crate) fn required(&self, name: &str) -> Result<String, ApiError> {
        let missing = || format!("The parameter '{name}' is missing.");
        (self.text(name)).ok_or_else(|| ApiError::new(Code::InvalidParameter, missing()))
    }

    /// A whole number of the range of `T`.
    pub(crate) fn number<T: FromStr>(&self, name: &str) -> Result<Option<T>, ApiError> {
        let range = size_of::<T>() * 8;
        self.read(
            name,
            |v| v.parse().ok(),
            &format!("a whole number of at most {range} bits"),
        )
    }

    /// `true` or `false`.
    pub(crate) fn boolean(&self, name: &str) -> Result<Option<bool>, ApiError> {
        // Python writes True.
        let parse = |v: &str| v.to_ascii_lowercase().parse().ok();
        self.read(name, parse, "true or false")
    }

    /// A time as the first millisecond of its second.
    pub(crate) fn lower_ms(&self, name: &str) -> Result<Option<u64>, ApiError> {
        Ok(self.seconds(name)?.map(|s| s.saturating_mul(1_000)))
    }

    /// A time as the last millisecond of its second, so that the bound includes the whole second.
    pub(crate) fn upper_ms(&self, name: &str) -> Result<Option<u64>, ApiError> {
        Ok(self
            .seconds(name)?
            .map(|s| s.saturating_mul(1_000).saturating_add(999)))
    }

    fn seconds(&self, name: &str) -> Result<Option<u64>, ApiError> {
        self.read(
            name,
            time::parse_seconds,
            "Unix seconds or YYYY-MM-DD HH:MM:SS",
        )
    }

    /// 0, 1 or 2.
    pub(crate) fn qos(&self, name: &str) -> Result<Option<u8>, ApiError> {
        self.read(name, |v| v.parse().ok().filter(|q| *q <= 2), "0, 1 or 2")
    }

    /// `_limit`: the rows of one page, at least 1. [`long_list`](super::long_list) joins the pages for a larger number.
    pub(crate) fn limit(&self) -> Result<u32, ApiError> {
        self.bounded("_limit")
    }

    /// Like `limit`, for a parameter with another name.
    pub(crate) fn bounded(&self, name: &str) -> Result<u32, ApiError> {
        let asked = self.row_number(name)?.unwrap_or(u32::MAX);
        Ok(asked.min(self.max_row_limit))
    }

    /// A number of rows as the caller has written it; `None` also for 0.
    pub(super) fn row_number(&self, name: &str) -> Result<Option<u32>, ApiError> {
        let parse = |v: &str| match v.parse::<u32>() {
            Ok(n) => Some(n),
            Err(e) if *e.kind() == std::num::IntErrorKind::PosOverflow => Some(u32::MAX),
            Err(_) => None,
        };
        let rows = self.read(name, parse, "a number of rows")?;
        Ok(rows.filter(|rows| *rows > 0))
    }

    /// `dry_run`: whether a deletion only counts.
    pub(crate) fn dry_run(&self) -> Result<bool, ApiError> {
        Ok(self.boolean("dry_run")?.unwrap_or(false))
    }

    /// `allow_loss`: whether a change may drop or skip unread messages.
    pub(crate) fn consent(&self) -> Result<Consent, ApiError> {
        Ok(self.boolean("allow_loss")?.unwrap_or(false).into())
    }

    /// `_total`: whether the rows of all pages are counted.
    pub(crate) fn total(&self) -> Result<bool, ApiError> {
        Ok(self.boolean("_total")?.unwrap_or(false))
    }

    /// `_sort`: a field of the list, with a minus sign for the largest value first.
    pub(crate) fn sort<F: OrderField>(&self) -> Result<Order<F>, ApiError> {
        let fields: Vec<_> = F::NAMED.iter().map(|(name, _)| *name).collect();
        let expected = format!(
            "one of {}, with or without a minus sign in front",
            fields.join(", ")
        );
        let order = self.read("_sort", Order::parse, &expected)?;
        Ok(order.unwrap_or_default())
    }

    /// `_cursor` of a sortable list: the sort value and the key of the last row. In table order it holds only the key.
    pub(crate) fn place<F: OrderField, K: DeserializeOwned>(
        &self,
        order: Order<F>,
    ) -> Result<Option<(Value, K)>, ApiError> {
        if order.is_of_table() {
            let key = self.cursor()?;
            return Ok(key.map(|key| (Value::default(), key)));
        }
        let Some((sort, value, key)) = self.cursor::<(String, Value, K)>()? else {
            return Ok(None);
        };
        if sort != order.name() {
            let message = format!(
                "The '_cursor' belongs to the list with _sort={sort}. Leave it out to begin a new list."
            );
            return Err(ApiError::new(Code::InvalidParameter, message));
        }
        Ok(Some((value, key)))
    }

    /// `_cursor`: the key after which the page begins.
    pub(crate) fn cursor<T: DeserializeOwned>(&self) -> Result<Option<T>, ApiError> {
        self.read(
            "_cursor",
            decode_cursor,
            "the X-Next-Cursor of the page before",
        )
    }

    /// `_consistency`: `leader`, or absent.
    pub(crate) fn consistency(&self) -> Result<Consistency, ApiError> {
        let parse = |v: &str| {
            v.eq_ignore_ascii_case("leader")
                .then_some(Consistency::Leader)
        };
        Ok(self
            .read("_consistency", parse, "leader, or left out")?
            .unwrap_or(Consistency::Local))
    }

    /// A value that `parse` accepts. `expected` completes the sentence "it has to be ...".
    pub(crate) fn read<T>(
        &self,
        name: &str,
        parse: impl FnOnce(&str) -> Option<T>,
        expected: &str,
    ) -> Result<Option<T>, ApiError> {
        let Some(value) = self.value(name) else {
            return Ok(None);
        };
        let wrong = || format!("The parameter '{name}' is '{value}'; it has to be {expected}.");
        parse(value)
            .map(Some)
            .ok_or_else(|| ApiError::new(Code::InvalidParameter, wrong()))
    }
}

/// Reads a level `+` as the wildcard that a person has typed. A program that writes `+` for a space also encodes the
/// slashes around it, so its level stays a space.
fn decode_topic(text: &str) -> Result<String, ApiError> {
    let levels = text
        .split('/')
        .map(|level| if level == "+" { "%2B" } else { level });
    decode(&levels.collect::<Vec<_>>().join("/"))
}

fn decode(text: &str) -> Result<String, ApiError> {
    let spaced = text.replace('+', " ");
    let decoded = percent_decode_str(&spaced).decode_utf8();
    let not_utf8 = |_| ApiError::new(Code::InvalidQuery, "The query string is not UTF-8.");
    decoded.map(|text| text.into_owned()).map_err(not_utf8)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(query: &str) -> Parameters {
        Parameters::parse(query, 10_000).unwrap()
    }

    #[test]
    fn absent_zero_and_too_large_limits_mean_the_maximum() {
        for (query, limit) in [
            ("", 10_000),
            ("_limit=0", 10_000),
            ("_limit=1", 1),
            ("_limit=10000", 10_000),
            ("_limit=10001", 10_000),
            ("_limit=99999999999999999999", 10_000),
        ] {
            assert_eq!(parse(query).limit(), Ok(limit), "{query}");
        }
    }

    #[test]
    fn limits_that_are_not_row_counts_are_refused() {
        for query in ["_limit=-1", "_limit=", "_limit=ten", "_limit=1.5", "_limit"] {
            assert_eq!(
                parse(query).limit().unwrap_err().code,
                "invalid_parameter",
                "{query}"
            );
        }
    }

    #[test]
    fn texts_are_decoded() {
        for (query, text) in [
            ("t=foo%2F1", "foo/1"),
            ("t=a+b%2Bc", "a b+c"),
            ("&&t=x&", "x"),
            ("t", ""),
            ("t=a=b", "a=b"),
            ("t=%zz", "%zz"),
            ("%74=x", "x"),
        ] {
            assert_eq!(parse(query).text("t").as_deref(), Some(text), "{query}");
        }
    }

    #[test]
    fn a_typed_plus_is_a_wildcard_and_an_encoded_space_is_not() {
        assert_eq!(parse("topic=+").filter_to_read("topic").unwrap(), "+");
        for (value, topic) in [
            ("dev/+/alarm", "dev/+/alarm"),
            ("+/+/%23", "+/+/#"),
            ("+", " "),
            ("living+room/+", "living room/+"),
            ("a%2F+%2Fb", "a/ /b"),
            ("a/%20/b", "a/ /b"),
        ] {
            assert_eq!(
                parse(&format!("topic={value}")).text("topic").unwrap(),
                topic
            );
        }
    }

    #[test]
    fn a_parameter_given_twice_is_refused() {
        let error = Parameters::parse("a=1&b=2&a=1", 1).unwrap_err();
        assert_eq!(error.code, "duplicate_parameter");
    }

    #[test]
    fn a_query_that_is_not_utf8_is_refused() {
        assert_eq!(
            Parameters::parse("a=%ff", 1).unwrap_err().code,
            "invalid_query"
        );
    }

    #[test]
    fn wrong_types_are_refused() {
        assert_eq!(parse("b=True").boolean("b"), Ok(Some(true)));
        let p = parse("n=-1&b=yes&t=noon&q=3&_cursor=!&_consistency=all&e=");
        assert!(p.number::<u64>("n").is_err());
        assert!(p.number::<u32>("e").is_err());
        assert!(p.boolean("b").is_err());
        assert!(p.boolean("e").is_err());
        assert!(p.lower_ms("t").is_err());
        assert!(p.qos("q").is_err());
        assert!(p.cursor::<String>().is_err());
        assert!(p.consistency().is_err());
    }

    #[test]
    fn a_bound_in_seconds_includes_the_whole_second() {
        let p = parse("a=5");
        assert_eq!(p.lower_ms("a"), Ok(Some(5_000)));
        assert_eq!(p.upper_ms("a"), Ok(Some(5_999)));
    }
}
