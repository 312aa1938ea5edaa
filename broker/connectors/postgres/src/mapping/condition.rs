//! The conditions that select messages and elements.

use std::cmp::Ordering;

use super::Source;
use super::rows::Scope;
use crate::cell::Cell;
use crate::time;

#[derive(Clone, Debug)]
pub(super) enum Condition {
    All(Vec<Condition>),
    Any(Vec<Condition>),
    Not(Box<Condition>),
    Exists(Source),
    /// The value is a topic that this filter matches.
    Matches(Source, String),
    /// The value has one of these orders to a constant, which is the text of a JSON value.
    Compares(Source, &'static [Ordering], String),
}

impl Condition {
    pub fn holds<'a>(&'a self, scope: &mut Scope<'a>) -> Result<bool, String> {
        Ok(match self {
            Self::All(conditions) => !has_result(conditions, scope, |holds| !holds)?,
            Self::Any(conditions) => has_result(conditions, scope, |holds| holds)?,
            Self::Not(condition) => !condition.holds(scope)?,
            Self::Exists(source) => scope.value(source)? != Cell::Null,
            Self::Matches(source, filter) => {
                let value = scope.value(source)?;
                value
                    .as_str()
                    .is_some_and(|topic| raftmq_mqtt::topic::matches(filter, topic))
            }
            Self::Compares(source, orders, constant) => {
                order(&scope.value(source)?, &Cell::of_json(constant)?)
                    .is_some_and(|order| orders.contains(&order))
            }
        })
    }

    pub fn needs_element(&self) -> bool {
        match self {
            Self::All(conditions) | Self::Any(conditions) => {
                conditions.iter().any(Self::needs_element)
            }
            Self::Not(condition) => condition.needs_element(),
            Self::Exists(source) | Self::Matches(source, _) | Self::Compares(source, ..) => {
                source.needs_element()
            }
        }
    }
}

/// Tests the conditions in turn, until one has the wanted result.
pub(super) fn has_result<'a>(
    conditions: &'a [Condition],
    scope: &mut Scope<'a>,
    is_wanted: fn(bool) -> bool,
) -> Result<bool, String> {
    for condition in conditions {
        if is_wanted(condition.holds(scope)?) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The constant's type decides how the value is read. `None`: it cannot be read so.
fn order(value: &Cell<'_>, constant: &Cell<'_>) -> Option<Ordering> {
    match (value, constant) {
        (Cell::Null, Cell::Null) => Some(Ordering::Equal),
        (_, Cell::Bool(constant)) => Some(truth(value)?.cmp(constant)),
        (Cell::Bool(value), Cell::Number(_)) => order(&Cell::Integer((*value).into()), constant),
        (Cell::Time(value), Cell::Number(_)) => Some(value.cmp(&constant.as_unix_time(None)?)),
        (_, Cell::Text(text))
            if let Some(constant) = time::with_offset(text)
                && let Ok(Some(value)) = time::of(value) =>
        {
            Some(value.cmp(&constant))
        }
        (_, Cell::Number(_)) => match (value.as_number()?, constant.as_number()?) {
            ((_, Some(value)), (_, Some(constant))) => Some(value.cmp(&constant)),
            ((value, _), (constant, _)) => value.partial_cmp(&constant),
        },
        (_, Cell::Text(constant)) => Some(value.as_str()?.cmp(&**constant)),
        _ => None,
    }
}

/// The words that a column of type `boolean` takes.
fn truth(value: &Cell<'_>) -> Option<bool> {
    let words = [
        ["false", "f", "no", "n", "off", "0"],
        ["true", "t", "yes", "y", "on", "1"],
    ];
    let text = match value {
        Cell::Bool(value) => return Some(*value),
        _ => value.as_str()?.trim(),
    };
    let found = words
        .iter()
        .position(|all| all.iter().any(|it| it.eq_ignore_ascii_case(text)));
    found.map(|index| index == 1)
}
