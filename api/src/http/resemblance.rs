//! Tells a misnamed parameter or field from a surplus one. A request would succeed without the misnamed one, and do
//! something else than its sender has meant.

use schemars::generate::SchemaSettings;
use schemars::{Schema, SchemaGenerator};
use serde_json::Value;

/// Generates the schema of a type.
pub(crate) type Shape = fn(&mut SchemaGenerator) -> Schema;

/// A shorter known name is a part of too many others.
const KNOWN_PART_MIN: usize = 3;
/// The same for an unknown name that is the start of a known one, such as `user` of `username`.
const UNKNOWN_PART_MIN: usize = 4;
/// Shorter words often differ in one letter without a mistake.
const TYPO_LETTERS_MIN: usize = 5;

fn letters(name: &str) -> String {
    name.replace(['_', '-'], "").to_lowercase()
}

/// Whether the names differ only in case, separators, one letter, or a part in front or behind.
pub(super) fn resembles(unknown: &str, known: &str) -> bool {
    let unknown = letters(unknown);
    let known = letters(known);
    let is_longer =
        known.len() >= KNOWN_PART_MIN && (unknown.starts_with(&known) || unknown.ends_with(&known));
    let is_shorter = unknown.len() >= UNKNOWN_PART_MIN && known.starts_with(&unknown);
    let has_typo = known.len() >= TYPO_LETTERS_MIN
        && unknown.len() <= known.len() + 1
        && strsim::osa_distance(&unknown, &known) == 1;
    unknown == known || is_longer || is_shorter || has_typo
}

/// The JSON of an endpoint.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Shapes {
    pub(crate) body: Shape,
    pub(crate) answer: Option<Shape>,
}

impl Shapes {
    /// The first of the ignored fields that resembles an absent known one, and that one. A path has dots between its steps.
    /// A field of the answer is none of them, because programs read an object, change it, and send it back.
    pub(super) fn misnamed<'p>(
        self,
        paths: &'p [String],
        body: &[u8],
    ) -> Option<(&'p str, String)> {
        let of_body = schema_of(self.body);
        let of_answer = self.answer.map(schema_of).unwrap_or_default();
        for path in paths {
            let steps = Vec::from_iter(path.split('.'));
            let (name, parents) = steps.split_last()?;
            if fields_at(&of_answer, parents).contains(name) {
                continue;
            }
            for known in fields_at(&of_body, parents) {
                if resembles(name, known) && !has_field(body, parents, known) {
                    return Some((path, known.to_owned()));
                }
            }
        }
        None
    }
}

fn schema_of(shape: Shape) -> Value {
    let settings = SchemaSettings::default().with(|settings| settings.inline_subschemas = true);
    shape(&mut settings.into_generator()).to_value()
}

/// The names of the fields of the object at these steps.
fn fields_at<'s>(schema: &'s Value, steps: &[&str]) -> Vec<&'s str> {
    let mut fields = Vec::new();
    for combination in ["allOf", "anyOf", "oneOf"] {
        for part in schema[combination].as_array().into_iter().flatten() {
            fields.extend(fields_at(part, steps));
        }
    }
    match steps.split_first() {
        None => {
            let properties = schema["properties"].as_object().into_iter().flatten();
            fields.extend(properties.map(|(name, _)| name.as_str()));
        }
        Some((_, rest)) if schema["items"].is_object() => {
            fields.extend(fields_at(&schema["items"], rest));
        }
        Some((step, rest)) => fields.extend(fields_at(&schema["properties"][step], rest)),
    }
    fields
}

/// Builds no tree of the body, which could take many times its size.
fn has_field(body: &[u8], parents: &[&str], name: &str) -> bool {
    use serde_json::value::RawValue;
    use std::collections::BTreeMap;

    let mut text = body;
    for step in parents.iter().chain([&name]) {
        let child = match serde_json::from_slice::<BTreeMap<String, &RawValue>>(text) {
            Ok(fields) => fields.get(*step).copied(),
            Err(_) => {
                let items: Vec<&RawValue> = serde_json::from_slice(text).unwrap_or_default();
                let index = step.parse::<usize>().ok();
                index.and_then(|index| items.get(index).copied())
            }
        };
        let Some(child) = child else {
            return false;
        };
        text = child.get().as_bytes();
    }
    true
}

#[cfg(test)]
mod tests {
    use super::*;
    use schemars::JsonSchema;

    #[test]
    fn a_name_resembles_another_by_case_separators_a_part_or_a_letter() {
        for (unknown, known) in [
            ("client_id", "clientid"),
            ("QoS", "qos"),
            ("limit", "_limit"),
            ("retained", "retain"),
            ("payload_encoding", "encoding"),
            ("user", "username"),
            ("topci", "topic"),
        ] {
            assert!(resembles(unknown, known), "{unknown}");
        }
        for (unknown, known) in [
            ("token", "to"),
            ("id", "clientid"),
            ("form", "from"),
            ("_", "qos"),
        ] {
            assert!(!resembles(unknown, known), "{unknown}");
        }
    }

    #[derive(JsonSchema)]
    #[allow(dead_code, reason = "only its schema is used")]
    struct User {
        password: Option<String>,
        friends: Option<Vec<Friend>>,
    }

    #[derive(JsonSchema)]
    #[allow(dead_code, reason = "only its schema is used")]
    struct Friend {
        name: String,
        has_password: bool,
    }

    #[test]
    fn a_field_is_misnamed_at_any_depth_unless_the_known_one_is_there_or_the_answer_has_it() {
        let shapes = Shapes {
            body: |generator| generator.subschema_for::<User>(),
            answer: Some(|generator| generator.subschema_for::<Friend>()),
        };
        let meant = |path: &str, body: &str| {
            let paths = [path.to_owned()];
            shapes
                .misnamed(&paths, body.as_bytes())
                .map(|(_, known)| known)
        };
        assert_eq!(meant("Password", "{}").as_deref(), Some("password"));
        assert_eq!(meant("Password", r#"{"password":null}"#), None);
        assert_eq!(meant("has_password", "{}"), None);
        let friends = r#"{"friends":[{"name":"a"},{}]}"#;
        assert_eq!(meant("friends.0.Name", friends), None);
        assert_eq!(meant("friends.1.Name", friends).as_deref(), Some("name"));
    }
}
