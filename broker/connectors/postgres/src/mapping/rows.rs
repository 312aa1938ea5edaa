//! Applies a mapping to a message.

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
        let mut scope = Scope {
            message: *message,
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
            .map(|each| scope.elements(each))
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
}

/// A message, and the element whose row is being made.
pub(super) struct Scope<'a> {
    message: Message<'a>,
    /// The payload as JSON, once a source has needed it.
    payload: Option<&'a str>,
    /// The payload's fields so far, so that no element searches the whole payload again.
    fields: Vec<(&'a Pointer, Cell<'a>)>,
    element: Option<(usize, &'a str)>,
}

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
                    .and_then(|(_, json)| pointer.find(json))
                    .unwrap_or("null"),
            )?,
            Source::Constant(json) => Cell::of_json(json)?,
            Source::Time(source, unit) => {
                let value = self.value(source)?;
                value.as_unix_time(Some(*unit)).map_or(value, Cell::Time)
            }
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
        let payload = json::value_of(self.message.publication.payload);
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

    fn elements(&mut self, each: &Pointer) -> Result<Vec<&'a str>, String> {
        let array = each
            .find(self.payload()?)
            .filter(|json| json.starts_with('['));
        let array = array.ok_or_else(|| format!("the payload has no array at {:?}", each.text))?;
        let mut elements = Vec::new();
        json::for_each_child(array, |_, element| {
            if elements.len() <= ELEMENTS_MAX {
                elements.push(element);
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
            Field::Json => match json::value_of(publication.payload) {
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
