//! Reads the answers of a newer node, for the types that are strict because requests have them, too.

use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{
    Deserialize, Deserializer, Serialize,
    de::{DeserializeOwned, Error},
};
use serde_json::Value;
use std::{borrow::Cow, fmt};

/// A value of an enum in an answer. It is shown as in JSON.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum Word<T> {
    Known(T),
    Other(String),
}

impl<T> Default for Word<T> {
    fn default() -> Self {
        Word::Other(String::new())
    }
}

impl<T: Serialize> fmt::Display for Word<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let word = serde_json::to_value(self).map_err(|_| fmt::Error)?;
        f.write_str(word.as_str().unwrap_or_default())
    }
}

/// A node writes only the known values.
impl<T: JsonSchema> JsonSchema for Word<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        T::schema_name()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}

/// Reads an object, or a list of them, without the fields that its type refuses.
pub(crate) fn known_fields<'de, D: Deserializer<'de>, T: DeserializeOwned>(
    input: D,
) -> Result<T, D::Error> {
    let mut value = Value::deserialize(input)?;
    loop {
        let why = match T::deserialize(&value) {
            Ok(read) => return Ok(read),
            Err(error) => error.to_string(),
        };
        let name = why.strip_prefix("unknown field `");
        let name = name.and_then(|rest| rest.split('`').next());
        let objects = match &mut value {
            Value::Array(list) => &mut list[..],
            one => std::slice::from_mut(one),
        };
        let remove = |it: &mut Value| it.as_object_mut()?.remove(name?);
        if objects.iter_mut().filter_map(remove).count() == 0 {
            return Err(D::Error::custom(why));
        }
    }
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use crate::*;
    use serde::Deserialize;
    use serde_json::json;

    #[test]
    fn an_answer_may_have_new_fields_and_words_but_a_request_may_not() {
        let link = json!({"name": "r", "until": 5});
        let user = json!({"name": "a", "roles": [link, {"name": "s", "x": 1}], "colour": "red"});
        assert_eq!(UserRow::deserialize(&user).unwrap().roles.len(), 2);
        assert!(Link::deserialize(&link).is_err());
        assert!(UserRow::deserialize(&json!({"roles": [{"name": 1}]})).is_err());
        for word in ["read_only", "streams"] {
            let token = TokenRow::deserialize(&json!({"scope": word})).unwrap();
            assert_eq!(token.scope.to_string(), word);
        }
        assert!(Scope::deserialize(&json!("streams")).is_err());
    }

    #[test]
    fn a_row_with_an_error_is_no_answer() {
        let rows = json!([{"node_id": 1}, {"node_id": 2, "error": "gone"}]);
        let rows = Vec::<Row<LogFilter>>::deserialize(&rows).unwrap();
        assert_matches!(rows[..], [Row::Answer(_), Row::Missing(_)]);
    }
}
