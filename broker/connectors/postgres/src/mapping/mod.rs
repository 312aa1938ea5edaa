//! A mapping: which rows a message becomes, and where their values come from.

mod condition;
mod parse;
mod rows;
#[cfg(test)]
mod tests;

use raftmq_connector_api::Definition;

use self::condition::Condition;
use crate::cell::Unit;
use crate::json::Pointer;
use crate::time::Format;

pub(crate) use self::parse::check_operands;

#[derive(Clone, Debug)]
pub(crate) struct Mapping {
    /// The connector has no mapping of its own.
    pub is_default: bool,
    pub columns: Vec<(String, Source)>,
    /// The array of which each element becomes a row, or the object of which each member does.
    each: Option<Pointer>,
    /// These are tested before the array is read, so they can exclude a payload that has none.
    message_conditions: Vec<Condition>,
    element_conditions: Vec<Condition>,
}

/// The place of a value.
#[derive(Clone, Debug)]
pub(crate) enum Source {
    Message(Field),
    /// A level of the topic: 1 is the first, and -1 the last.
    Level(i64),
    UserProperty(String),
    Payload(Pointer),
    Element(Pointer),
    /// The text of a JSON value.
    Constant(String),
    /// A number, read as a Unix time.
    Time(Box<Source>, Unit),
    /// A text, read as a time.
    Formatted(Box<Source>, Format),
    /// The second source counts where the first is NULL.
    Else(Box<Source>, Box<Source>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Field {
    Sequence,
    Time,
    Topic,
    ClientId,
    Username,
    Qos,
    Retain,
    Payload,
    Json,
    UserProperties,
    Origin,
    Id,
    Index,
    Key,
    ContentType,
    ResponseTopic,
    CorrelationData,
}

/// The fields of the default table.
const DEFAULT_FIELDS: [(&str, Field); 11] = [
    ("sequence", Field::Sequence),
    ("time", Field::Time),
    ("topic", Field::Topic),
    ("client_id", Field::ClientId),
    ("username", Field::Username),
    ("qos", Field::Qos),
    ("retain", Field::Retain),
    ("payload", Field::Payload),
    ("json", Field::Json),
    ("user_properties", Field::UserProperties),
    ("origin", Field::Origin),
];

const OTHER_FIELDS: [(&str, Field); 6] = [
    ("id", Field::Id),
    ("index", Field::Index),
    ("key", Field::Key),
    ("content_type", Field::ContentType),
    ("response_topic", Field::ResponseTopic),
    ("correlation_data", Field::CorrelationData),
];

impl Mapping {
    /// The connector's mapping, or the one for the default table.
    pub fn of(definition: &Definition) -> Result<Self, String> {
        if let Some(json) = &definition.mapping {
            return parse::mapping(json);
        }
        Ok(Self {
            is_default: true,
            columns: DEFAULT_FIELDS
                .map(|(name, field)| (name.to_owned(), Source::Message(field)))
                .into(),
            each: None,
            message_conditions: Vec::new(),
            element_conditions: Vec::new(),
        })
    }

    /// Whether a payload that is no JSON leaves only a NULL in its row.
    pub fn keeps_only_json(&self) -> bool {
        !self.is_default && self.has_column_for(Field::Json) && !self.has_column_for(Field::Payload)
    }

    fn has_column_for(&self, field: Field) -> bool {
        let is_it = |source: &Source| matches!(source, Source::Message(it) if *it == field);
        self.columns.iter().any(|(_, source)| source.has(&is_it))
    }
}

impl Source {
    /// Whether it is, or is made of, such a source.
    fn has(&self, is_wanted: &impl Fn(&Source) -> bool) -> bool {
        match self {
            Self::Time(source, _) | Self::Formatted(source, _) => source.has(is_wanted),
            Self::Else(first, second) => first.has(is_wanted) || second.has(is_wanted),
            _ => is_wanted(self),
        }
    }

    fn needs_element(&self) -> bool {
        self.has(&|it| {
            matches!(
                it,
                Self::Element(_) | Self::Message(Field::Index | Field::Key)
            )
        })
    }
}
