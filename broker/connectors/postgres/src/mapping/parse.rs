//! Reads a mapping from JSON. Each error begins with the place of the mistake, such as `mapping.columns.value`.

use std::cmp::Ordering::{self, Equal, Greater, Less};

use jiff::tz::TimeZone;
use serde_json::{Map, Value};

use super::condition::Condition;
use super::{DEFAULT_FIELDS, Mapping, OTHER_FIELDS, Source};
use crate::cell::{Cell, Unit};
use crate::json::Pointer;
use crate::names;
use crate::time::Format;

type Object = Map<String, Value>;

const SOURCES: [&str; 6] = [
    "field",
    "element",
    "level",
    "message",
    "user_property",
    "constant",
];
const MODIFIERS: [&str; 4] = ["unit", "format", "zone", "else"];
const ORDERS: [&str; 4] = ["above", "at_least", "below", "at_most"];
const TESTS: [&str; 9] = [
    "equals",
    "not_equals",
    "in",
    "above",
    "at_least",
    "below",
    "at_most",
    "exists",
    "matches",
];
const COMBINATIONS: [&str; 3] = ["all", "any", "not"];

pub(super) fn mapping(json: &Value) -> Result<Mapping, String> {
    let fields = object(json, "mapping", &["columns", "each", "when"])?;
    let each = fields
        .get("each")
        .map(|each| pointer(each, "mapping.each"))
        .transpose()?;
    let lacks_each = |place: &str| {
        Err(format!(
            "{place}: element and index need \"each\", which names an array or object, and so does key"
        ))
    };
    let Some(given) = fields
        .get("columns")
        .and_then(Value::as_object)
        .filter(|given| !given.is_empty())
    else {
        return Err(r#"mapping.columns: expected columns with their sources, such as {"value": {"field": "/v"}}"#.into());
    };
    let mut columns = Vec::new();
    for (name, json) in given {
        names::check(name).map_err(|why| format!("mapping.columns: {why}"))?;
        let place = format!("mapping.columns.{name}");
        let source = lone_source(json, &place)?;
        if each.is_none() && source.needs_element() {
            return lacks_each(&place);
        }
        columns.push((name.clone(), source));
    }
    let conditions = match fields
        .get("when")
        .map(|when| condition(when, "mapping.when"))
        .transpose()?
    {
        Some(Condition::All(conditions)) => conditions,
        other => Vec::from_iter(other),
    };
    let (element_conditions, message_conditions): (Vec<_>, _) =
        conditions.into_iter().partition(Condition::needs_element);
    if each.is_none() && !element_conditions.is_empty() {
        return lacks_each("mapping.when");
    }
    Ok(Mapping {
        is_default: false,
        columns,
        each,
        message_conditions,
        element_conditions,
    })
}

fn object<'j>(json: &'j Value, place: &str, known: &[&str]) -> Result<&'j Object, String> {
    let keys = known.join(", ");
    let fields = json
        .as_object()
        .ok_or_else(|| format!("{place}: expected an object; its keys are {keys}"))?;
    match fields.keys().find(|key| !known.contains(&key.as_str())) {
        Some(key) => Err(format!("{place}: unknown key {key:?}; known are {keys}")),
        None => Ok(fields),
    }
}

fn text<'j>(json: &'j Value, place: &str) -> Result<&'j str, String> {
    json.as_str()
        .ok_or_else(|| format!("{place}: expected a string"))
}

fn pointer(json: &Value, place: &str) -> Result<Pointer, String> {
    Pointer::parse(text(json, place)?).map_err(|why| format!("{place}: {why}"))
}

fn one_of<T: Copy>(json: &Value, place: &str, choices: &[(&str, T)]) -> Result<T, String> {
    let chosen = choices
        .iter()
        .find(|(name, _)| json.as_str() == Some(*name));
    chosen.map(|(_, choice)| *choice).ok_or_else(|| {
        let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
        format!("{place}: {json} is not one of {}", names.join(", "))
    })
}

fn lone_source(json: &Value, place: &str) -> Result<Source, String> {
    source(
        object(json, place, &[&SOURCES[..], &MODIFIERS].concat())?,
        place,
    )
}

fn source(fields: &Object, place: &str) -> Result<Source, String> {
    let mut given = fields
        .iter()
        .filter(|(key, _)| SOURCES.contains(&key.as_str()));
    let (Some((key, json)), None) = (given.next(), given.next()) else {
        return Err(format!(
            "{place}: expected exactly one of {}",
            SOURCES.join(", ")
        ));
    };
    let here = &format!("{place}.{key}");
    let mut source = match key.as_str() {
        "field" => Source::Payload(pointer(json, here)?),
        "element" => Source::Element(pointer(json, here)?),
        "level" => Source::Level(json.as_i64().filter(|level| *level != 0).ok_or_else(|| {
            format!("{here}: expected a number; 1 is the first level of the topic, and -1 the last")
        })?),
        "message" => Source::Message(one_of(
            json,
            here,
            &[&DEFAULT_FIELDS[..], &OTHER_FIELDS].concat(),
        )?),
        "user_property" => Source::UserProperty(text(json, here)?.into()),
        _ => Source::Constant(json.to_string()),
    };
    if let Some(unit) = fields.get("unit") {
        source = Source::Time(
            source.into(),
            one_of(unit, &format!("{place}.unit"), &Unit::NAMED)?,
        );
    }
    if let Some(format) = format(fields, place)? {
        source = Source::Formatted(source.into(), format);
    }
    if let Some(other) = fields.get("else") {
        source = Source::Else(
            source.into(),
            lone_source(other, &format!("{place}.else"))?.into(),
        );
    }
    Ok(source)
}

fn format(fields: &Object, place: &str) -> Result<Option<Format>, String> {
    let (here, of_zone) = (format!("{place}.format"), format!("{place}.zone"));
    let zone = match (fields.get("format"), fields.get("zone")) {
        (None, None) => return Ok(None),
        (None, Some(_)) => return Err(format!("{of_zone}: needs \"format\"")),
        _ if fields.contains_key("unit") => {
            return Err(format!("{here}: cannot stand beside \"unit\""));
        }
        (_, None) => TimeZone::UTC,
        (_, Some(name)) => TimeZone::get(text(name, &of_zone)?).map_err(|_| {
            format!("{of_zone}: expected the name of a time zone, such as Europe/Berlin")
        })?,
    };
    let format = Format::new(text(&fields["format"], &here)?, zone);
    format.map(Some).map_err(|why| format!("{here}: {why}"))
}

/// Refuses the operands of a valid condition that cannot mean what they seem to. Only a new or changed connector is
/// checked, so that a stored one keeps running.
pub(crate) fn check_operands(json: &Value, place: &str) -> Result<(), String> {
    for (index, part) in json.as_array().into_iter().flatten().enumerate() {
        check_operands(part, &format!("{place}[{index}]"))?;
    }
    for (key, part) in json.as_object().into_iter().flatten() {
        let here = format!("{place}.{key}");
        match part {
            _ if COMBINATIONS.contains(&key.as_str()) => check_operands(part, &here)?,
            _ if !ORDERS.contains(&key.as_str()) => {}
            Value::Null => return Err(format!("{here}: null has no order; use \"exists\"")),
            _ if quoted_number(part).is_some() => {
                return Err(format!("{here}: write the number without quotes"));
            }
            _ => {}
        }
    }
    Ok(())
}

fn quoted_number(json: &Value) -> Option<&str> {
    let text = json.as_str()?.trim();
    Cell::Number(text).as_number().map(|_| text)
}

fn conditions(json: &Value, place: &str) -> Result<Vec<Condition>, String> {
    let list = json.as_array().filter(|list| !list.is_empty());
    let list = list.ok_or_else(|| format!("{place}: expected a list of conditions"))?;
    list.iter()
        .enumerate()
        .map(|(index, json)| condition(json, &format!("{place}[{index}]")))
        .collect()
}

fn condition(json: &Value, place: &str) -> Result<Condition, String> {
    if json.is_array() {
        return conditions(json, place).map(Condition::All);
    }
    let fields = object(
        json,
        place,
        &[&SOURCES[..], &MODIFIERS, &TESTS, &COMBINATIONS].concat(),
    )?;
    if let Some((key, json)) = fields
        .iter()
        .find(|(key, _)| COMBINATIONS.contains(&key.as_str()))
    {
        let here = &format!("{place}.{key}");
        return match key.as_str() {
            _ if fields.len() > 1 => Err(format!("{here}: must be the only key of its object")),
            "all" => conditions(json, here).map(Condition::All),
            "any" => conditions(json, here).map(Condition::Any),
            _ => Ok(Condition::Not(condition(json, here)?.into())),
        };
    }
    let source = source(fields, place)?;
    let given = fields
        .iter()
        .filter(|(key, _)| TESTS.contains(&key.as_str()));
    let tests = given.map(|(key, json)| test(&source, key, json, &format!("{place}.{key}")));
    let tests = tests.collect::<Result<Vec<_>, _>>()?;
    if tests.is_empty() {
        return Err(format!("{place}: expected one of {}", TESTS.join(", ")));
    }
    Ok(Condition::All(tests))
}

fn test(source: &Source, key: &str, json: &Value, place: &str) -> Result<Condition, String> {
    let compares = |orders: &'static [Ordering], json: &Value| match json {
        Value::Array(_) | Value::Object(_) => Err(format!(
            "{place}: expected a number, a string, true, false or null"
        )),
        _ if ORDERS.contains(&key)
            && let Some(number) = quoted_number(json) =>
        {
            Ok(Condition::Compares(
                source.clone(),
                orders,
                number.to_owned(),
            ))
        }
        _ => Ok(Condition::Compares(
            source.clone(),
            orders,
            json.to_string(),
        )),
    };
    match (key, json) {
        ("equals", _) => compares(&[Equal], json),
        ("not_equals", _) => Ok(Condition::Not(compares(&[Equal], json)?.into())),
        ("above", _) => compares(&[Greater], json),
        ("at_least", _) => compares(&[Greater, Equal], json),
        ("below", _) => compares(&[Less], json),
        ("at_most", _) => compares(&[Less, Equal], json),
        ("in", Value::Array(list)) => {
            let choices = list.iter().map(|json| compares(&[Equal], json));
            choices.collect::<Result<_, _>>().map(Condition::Any)
        }
        ("in", _) => Err(format!("{place}: expected a list")),
        ("exists", Value::Bool(true)) => Ok(Condition::Exists(source.clone())),
        ("exists", Value::Bool(false)) => {
            Ok(Condition::Not(Condition::Exists(source.clone()).into()))
        }
        ("exists", _) => Err(format!("{place}: expected true or false")),
        _ => {
            let filter = text(json, place)?;
            raftmq_mqtt::topic::validate_filter(filter).map_err(|why| format!("{place}: {why}"))?;
            Ok(Condition::Matches(source.clone(), filter.into()))
        }
    }
}
