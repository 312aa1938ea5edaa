//! JSON that people have written: the causes of its mistakes, and the places of its parts.

use serde::de::{Deserialize, Deserializer, MapAccess, Visitor};
use serde_json::value::RawValue;
use std::fmt;

/// A line, from 1, and the mistake in it.
pub type Mistake = (usize, String);

/// Checks the syntax. The mistake quotes nothing, because the text may have passwords.
pub fn parse(text: &str) -> Result<&RawValue, Mistake> {
    let error = match serde_json::from_str(text) {
        Ok(whole) => return Ok(whole),
        Err(_) if text.trim().is_empty() => return Err((0, "the file is empty".to_owned())),
        Err(error) => error,
    };
    // Only the parser of values tells a trailing comma from other mistakes.
    let error = serde_json::from_str::<serde_json::Value>(text)
        .err()
        .unwrap_or(error);
    let line = text.lines().nth(error.line().saturating_sub(1));
    let line = line.unwrap_or_default();
    let rest = line.get(error.column().saturating_sub(1)..).unwrap_or(line);
    let hint = match rest.chars().next() {
        Some('/' | '#') => ". JSON has no comments",
        Some('\'' | '“' | '”' | '„') => ". JSON needs straight double quotes (\")",
        Some('\u{a0}') => ". There is a no-break space",
        Some('`') => ". Delete the fence of Markdown",
        _ => "",
    };
    Err((error.line(), format!("this is not JSON: {error}{hint}")))
}

/// The position of a part in the text from which it was parsed.
pub fn offset_of(part: &RawValue, text: &str) -> usize {
    let range = text.substr_range(part.get());
    range.expect("the part is of this text").start
}

/// A member of an object.
pub struct Member<'t> {
    pub name: String,
    /// The name as it is written, with its quotes.
    pub key: &'t RawValue,
    pub value: &'t RawValue,
}

/// The members of an object in their order, also those with the same name. `None`: it is no object.
pub fn members(object: &RawValue) -> Option<Vec<Member<'_>>> {
    let members = serde_json::from_str::<Members<'_>>(object.get());
    members.ok().map(|it| it.0)
}

struct Members<'t>(Vec<Member<'t>>);

impl<'t> Deserialize<'t> for Members<'t> {
    fn deserialize<D: Deserializer<'t>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(Members(Vec::new()))
    }
}

impl<'t> Visitor<'t> for Members<'t> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'t>>(mut self, mut map: A) -> Result<Self, A::Error> {
        while let Some((key, value)) = map.next_entry::<&RawValue, _>()? {
            let name = serde_json::from_str(key.get()).map_err(serde::de::Error::custom)?;
            self.0.push(Member { name, key, value });
        }
        Ok(self)
    }
}
