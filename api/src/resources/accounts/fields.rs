//! The kinds of fields that the bodies of users, groups and roles share.

use std::collections::BTreeMap;

use raftmq_api_types::{LINK_PRIORITY, Link};
use raftmq_proto::v1::AccountLink;
use schemars::JsonSchema;
use serde::de::{DeserializeOwned, Error};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::{Map, Value};

/// Declares the body that creates an object, and the body that changes one. `flatten` cannot do that, because it
/// accepts unknown fields.
macro_rules! bodies {
    (
        $new:ident, $change:ident,
        { $($(#[$about:meta])* $field:ident: $kind:ty,)* },
        { $($(#[$step_about:meta])* $step:ident: $step_kind:ty,)* }
    ) => {
        #[derive(serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub(super) struct $new {
            /// Unique among objects of its kind. It cannot be changed.
            #[schemars(length(min = 1))]
            name: String,
            $($(#[$about])* $field: Option<$kind>,)*
        }

        /// Fields that are left out keep their values.
        #[derive(serde::Serialize, serde::Deserialize, schemars::JsonSchema)]
        #[serde(deny_unknown_fields)]
        pub(super) struct $change {
            // Otherwise the schema would name `null` as the default, which clears some fields.
            $($(#[$about])* #[serde(skip_serializing_if = "Option::is_none")] $field: Option<$kind>,)*
            $($(#[$step_about])* $step: Option<$step_kind>,)*
        }

        impl From<$new> for (String, $change) {
            fn from(new: $new) -> Self {
                (new.name, $change { $($field: new.$field,)* $($step: None,)* })
            }
        }
    };
}
pub(super) use bodies;

/// Reads a field that `null` clears, like an empty text or 0.
pub(super) fn clearable<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    Ok(Some(Option::deserialize(deserializer)?.unwrap_or_default()))
}

/// Reads a field whose own fields are all optional. The derived code would also take an array, by position.
pub(super) fn only_object<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    let fields = Option::<Map<String, Value>>::deserialize(deserializer)?;
    let object = fields.map(|fields| T::deserialize(Value::Object(fields)));
    object.transpose().map_err(D::Error::custom)
}

/// `None` for an empty text or 0.
pub(super) fn if_set<T: Default + PartialEq>(value: T) -> Option<T> {
    Some(value).filter(|value| *value != T::default())
}

/// Replaces `target` if the request has given a value.
pub(super) fn assign<T: Clone>(target: &mut T, given: &Option<T>) {
    if let Some(value) = given {
        target.clone_from(value);
    }
}

// A password or its hash. Neither an error nor the audit trail repeats it.
#[derive(JsonSchema)]
#[schemars(inline)]
pub(super) struct Secret(pub(super) String);

impl Serialize for Secret {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str("(hidden)")
    }
}

impl<'de> Deserialize<'de> for Secret {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(text) => Ok(Secret(text)),
            _ => Err(D::Error::custom("a password or hash must be a string")),
        }
    }
}

pub(super) fn shown(links: Vec<AccountLink>) -> Vec<Link> {
    let link = |AccountLink { name, priority }| Link { name, priority };
    links.into_iter().map(link).collect()
}

/// A link, or just the name for the priority -1.
#[derive(Serialize, JsonSchema)]
#[serde(untagged)]
#[schemars(rename = "AccountLinkOrName")]
pub(super) enum GivenLink {
    Name(String),
    Link(Link),
}

/// The derived code would not name a misspelt field.
impl<'de> Deserialize<'de> for GivenLink {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        match Value::deserialize(deserializer)? {
            Value::String(name) => Ok(GivenLink::Name(name)),
            link @ Value::Object(_) => Link::deserialize(link)
                .map(GivenLink::Link)
                .map_err(D::Error::custom),
            _ => Err(D::Error::custom(
                "a link is a name, or an object with name and priority",
            )),
        }
    }
}

/// The three ways in which a request edits a list of links, in the order in which they apply.
pub(super) struct LinkEdits<'a> {
    pub(super) all: &'a Option<Vec<GivenLink>>,
    pub(super) remove: &'a Option<Vec<String>>,
    pub(super) add: &'a Option<Vec<GivenLink>>,
}

impl LinkEdits<'_> {
    /// Refuses to remove a link that is absent: with a misspelt name, the caller would believe a right withdrawn.
    pub(super) fn apply(&self, links: &mut Vec<AccountLink>, kind: &str) -> Result<(), String> {
        let entry = |given: &GivenLink| match given {
            GivenLink::Name(name) => (name.clone(), LINK_PRIORITY),
            GivenLink::Link(link) => (link.name.clone(), link.priority),
        };
        let mut by_name: BTreeMap<_, _> = match self.all {
            Some(all) => all.iter().map(entry).collect(),
            None => links
                .drain(..)
                .map(|link| (link.name, link.priority))
                .collect(),
        };
        for name in self.remove.iter().flatten() {
            by_name
                .remove(name)
                .ok_or_else(|| format!("there is no link to the {kind} {name:?} to remove"))?;
        }
        by_name.extend(self.add.iter().flatten().map(entry));
        *links = by_name
            .into_iter()
            .map(|(name, priority)| AccountLink { name, priority })
            .collect();
        links.sort_by_key(|link| std::cmp::Reverse(link.priority));
        Ok(())
    }
}
