//! Applies a mapping to a message.

use std::cell::OnceCell;

use raftmq_connector_api::Message;
use raftmq_mqtt::codec::{Property, PublishProperties};
use serde_json::{Map, Value};

use super::condition::has_result;
use super::{Field, Mapping, Source};
use crate::cell::Cell;
use crate::json::{self, Pointer};

/// The most elements in the array of `each`.
const ELEMENTS_MAX: usize = 10_000;
/// The values of a message's rows may have this size, plus [`GROWTH_MAX`] times that of the message. Without a limit,
/// an array could repeat a large field in each of its rows.
const ROWS_BYTES_MAX: usize = 4 << 20;
const GROWTH_MAX: usize = 4;
/// The size of a number or a time, and of the frame around any value.
const CELL_BYTES: usize = 24;

impl Mapping {
    /// Passes each row, with the values in the order of the columns.
    ///
    /// # Errors
    /// The reason why the message is a dead letter.
    pub fn for_each_row(
        &self,
        message: &Message<'_>,
        mut write: impl FnMut(&[Cell<'_>]) -> Result<(), String>,
    ) -> Result<(), String> {
        let mended = OnceCell::new();
        let mut scope = Scope {
            message: *message,
            mended: &mended,
            payload: None,
            fields: Vec::new(),
            element: None,
        };
        if has_result(&self.message_conditions, &mut scope, |holds| !holds)? {
            return Ok(());
        }
        let elements = self
            .each
            .as_ref()
            .map(|each| scope.elements(each, self))
            .transpose()?;
        let bytes_max = ROWS_BYTES_MAX + GROWTH_MAX * message.publication.frame_len();
        let (mut cells, mut bytes) = (Vec::with_capacity(self.columns.len()), 0);
        for index in 0..elements.as_ref().map_or(1, Vec::len) {
            scope.element = elements.as_ref().map(|elements| (index, elements[index]));
            if has_result(&self.element_conditions, &mut scope, |holds| !holds)? {
                continue;
            }
            cells.clear();
            for (_, source) in &self.columns {
                let cell = scope.value(source)?;
                if cell == Cell::Null && matches!(source, Source::Message(Field::Json)) {
                    self.check_without_json(message)?;
                }
                bytes += cell.size_bytes();
                if bytes > bytes_max {
                    return Err(format!(
                        "the rows of the message have more than {bytes_max} bytes"
                    ));
                }
                cells.push(cell);
            }
            write(&cells)?;
        }
        Ok(())
    }

    /// The number of rows of a message. `None`: it is a dead letter.
    pub fn row_count(&self, message: &Message<'_>) -> Option<usize> {
        let mut count = 0;
        let counted = self.for_each_row(message, |_| {
            count += 1;
            Ok(())
        });
        counted.ok().map(|()| count)
    }

    /// The column `json` stays NULL for a payload that is no JSON, so another one must have it. An operator's
    /// mapping chooses for itself which parts of a message to keep.
    fn check_without_json(&self, message: &Message<'_>) -> Result<(), String> {
        match !self.is_default || message.publication.payload.is_empty() || self.has_column_for(Field::Payload) {
            true => Ok(()),
            false => Err("the payload is no JSON that jsonb takes, and the table has no column for other payloads".into()),
        }
    }

    /// The most bytes of the values in a message's rows, found without parsing it.
    pub fn rows_bytes_max(&self, message: &Message<'_>) -> usize {
        let (publication, frame_bytes) = (&message.publication, message.publication.frame_len());
        let commas = || {
            publication
                .payload
                .iter()
                .filter(|byte| **byte == b',')
                .count()
        };
        let rows = self
            .each
            .as_ref()
            .map_or(1, |_| (commas() + 1).min(ELEMENTS_MAX));
        let sizes = (
            publication.payload.len(),
            frame_bytes - publication.payload.len() + message.user.len(),
        );
        let values: usize = self
            .columns
            .iter()
            .map(|(_, source)| source.bytes_max(rows, sizes))
            .sum();
        values.min(ROWS_BYTES_MAX + GROWTH_MAX * frame_bytes)
            + rows * self.columns.len() * CELL_BYTES
    }
}

impl Source {
    /// The most bytes of its values in all rows, given the sizes of the payload and of the rest of the message.
    fn bytes_max(&self, rows: usize, (payload, rest): (usize, usize)) -> usize {
        match self {
            Source::Element(_) | Source::Message(Field::Key) => payload,
            Source::Payload(_) | Source::Message(Field::Payload | Field::Json) => rows * payload,
            Source::Message(
                Field::Sequence | Field::Time | Field::Qos | Field::Retain | Field::Index,
            ) => 0,
            Source::Message(_) | Source::Level(_) | Source::UserProperty(_) => rows * rest,
            Source::Constant(json) => rows * json.len(),
            Source::Time(source, _) | Source::Formatted(source, _) => {
                source.bytes_max(rows, (payload, rest))
            }
            Source::Else(first, second) => [first, second]
                .iter()
                .map(|it| it.bytes_max(rows, (payload, rest)))
                .sum(),
        }
    }
}

/// A message, and the element whose row is being made.
pub(super) struct Scope<'a> {
    message: Message<'a>,
    /// The payload as JSON, once a source has needed it.
    payload: Option<&'a str>,
    mended: &'a OnceCell<Option<Vec<u8>>>,
    /// The payload's fields so far, so that no element searches the whole payload again.
    fields: Vec<(&'a Pointer, Cell<'a>)>,
    element: Option<(usize, Element<'a>)>,
}

/// The key of a member, still in quotes, and the value.
type Element<'a> = (Option<&'a str>, &'a str);

impl<'a> Scope<'a> {
    pub fn value(&mut self, source: &'a Source) -> Result<Cell<'a>, String> {
        let topic = self.message.publication.topic;
        let text = |text: Option<&'a str>| text.map_or(Cell::Null, |text| Cell::Text(text.into()));
        Ok(match source {
            Source::Message(field) => self.of_message(*field)?,
            Source::Level(level) => {
                let skipped = usize::try_from(level.unsigned_abs() - 1).unwrap_or(usize::MAX);
                text(if *level > 0 {
                    topic.split('/').nth(skipped)
                } else {
                    topic.rsplit('/').nth(skipped)
                })
            }
            Source::UserProperty(wanted) => {
                let mut pairs = self.properties()?.user_properties().iter();
                text(
                    pairs
                        .find(|(name, _)| *name == wanted.as_str())
                        .map(|(_, value)| value),
                )
            }
            Source::Payload(pointer) => self.of_payload(pointer)?,
            Source::Element(pointer) => Cell::of_json(
                self.element
                    .and_then(|(_, (_, json))| pointer.find(json))
                    .unwrap_or("null"),
            )?,
            Source::Constant(json) => Cell::of_json(json)?,
            Source::Time(source, unit) => {
                let value = self.value(source)?;
                value.as_unix_time(Some(*unit)).map_or(value, Cell::Time)
            }
            Source::Formatted(source, format) => match self.value(source)? {
                value @ (Cell::Null | Cell::Time(_)) => value,
                value => Cell::Time(format.read(value.as_str().unwrap_or_default())?),
            },
            Source::Else(first, second) => match self.value(first)? {
                Cell::Null => self.value(second)?,
                value => value,
            },
        })
    }

    fn payload(&mut self) -> Result<&'a str, String> {
        if let Some(payload) = self.payload {
            return Ok(payload);
        }
        let payload = json::value_of(self.message.publication.payload, self.mended);
        Ok(*self
            .payload
            .insert(payload.map_err(|error| format!("the payload is not JSON: {error}"))?))
    }

    fn of_payload(&mut self, pointer: &'a Pointer) -> Result<Cell<'a>, String> {
        if let Some((_, value)) = self
            .fields
            .iter()
            .find(|(known, _)| std::ptr::eq(*known, pointer))
        {
            return Ok(value.clone());
        }
        let value = Cell::of_json(pointer.find(self.payload()?).unwrap_or("null"))?;
        if self.element.is_some() {
            self.fields.push((pointer, value.clone()));
        }
        Ok(value)
    }

    /// An object is one element, unless a column takes the key of each member.
    fn elements(&mut self, each: &Pointer, mapping: &Mapping) -> Result<Vec<Element<'a>>, String> {
        let found = each
            .find(self.payload()?)
            .filter(|json| json.starts_with(['[', '{']));
        let found = found
            .ok_or_else(|| format!("the payload has no array at {:?}, and no object", each.text))?;
        if found.starts_with('{') && !mapping.has_column_for(Field::Key) {
            return Ok(vec![(None, found)]);
        }
        let mut elements = Vec::new();
        json::for_each_child(found, |key, element| {
            if elements.len() <= ELEMENTS_MAX {
                elements.push((key, element));
            }
        });
        if elements.len() > ELEMENTS_MAX {
            return Err(format!(
                "the array at {:?} has more than {ELEMENTS_MAX} elements",
                each.text
            ));
        }
        Ok(elements)
    }

    fn properties(&self) -> Result<PublishProperties<'a>, String> {
        let properties = PublishProperties::parse(self.message.publication.properties);
        properties.map_err(|error| format!("the message's properties are damaged: {error}"))
    }

    fn of_message(&self, field: Field) -> Result<Cell<'a>, String> {
        let (message, publication) = (&self.message, &self.message.publication);
        Ok(match field {
            Field::Sequence => Cell::Integer(message.sequence.cast_signed()),
            Field::Time => Cell::Time(message.at_ms.cast_signed().saturating_mul(1000)),
            Field::Topic => Cell::Text(publication.topic.into()),
            Field::ClientId => Cell::of_name(publication.publisher),
            Field::Username => Cell::of_name(message.user),
            Field::Qos => Cell::Integer(publication.qos.number().into()),
            Field::Retain => Cell::Bool(publication.retain),
            Field::Payload => Cell::Bytes(publication.payload),
            Field::Json => match json::value_of(publication.payload, self.mended) {
                Ok(json) if json::fits_jsonb(json) => Cell::Json(json.into()),
                _ => Cell::Null,
            },
            Field::UserProperties if publication.properties.is_empty() => Cell::Null,
            Field::UserProperties => user_properties(&self.properties()?),
            Field::Origin => Cell::Text(message.origin.into()),
            Field::Id => Cell::Text(message.id().into()),
            Field::Index => self
                .element
                .map_or(Cell::Null, |(index, _)| Cell::Integer(index as i64)),
            Field::Key => match self.element {
                Some((_, (Some(key), _))) => Cell::of_json(key)?,
                _ => self.of_message(Field::Index)?,
            },
            Field::ContentType | Field::ResponseTopic | Field::CorrelationData => {
                let found = self.properties()?.properties().iter().find_map(|property| {
                    match (field, property) {
                        (Field::ContentType, Property::ContentType(text))
                        | (Field::ResponseTopic, Property::ResponseTopic(text)) => {
                            Some(Cell::Text(text.into()))
                        }
                        (Field::CorrelationData, Property::CorrelationData(bytes)) => {
                            Some(Cell::Bytes(bytes))
                        }
                        _ => None,
                    }
                });
                found.unwrap_or(Cell::Null)
            }
        })
    }
}

/// An object. A name that repeats has an array of its values.
fn user_properties(properties: &PublishProperties<'_>) -> Cell<'static> {
    let mut object = Map::new();
    for (name, value) in properties.user_properties().iter() {
        match object.entry(name).or_insert(Value::Null) {
            place @ Value::Null => *place = value.into(),
            Value::Array(values) => values.push(value.into()),
            place => *place = Value::Array(vec![place.take(), value.into()]),
        }
    }
    if object.is_empty() {
        Cell::Null
    } else {
        Cell::Json(Value::Object(object).to_string().into())
    }
}
