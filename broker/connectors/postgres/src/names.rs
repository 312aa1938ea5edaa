//! The names of tables and columns. In SQL they are always quoted.

use std::fmt;

/// PostgreSQL would cut a longer name without an error.
const NAME_BYTES_MAX: usize = 63;

/// A table. `Display` gives its quoted form.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TableName {
    pub schema: Option<String>,
    pub name: String,
}

impl TableName {
    pub fn new(schema: Option<String>, name: String) -> Result<Self, String> {
        schema
            .iter()
            .chain([&name])
            .try_for_each(|part| check(part))?;
        Ok(Self { schema, name })
    }

    /// Reads `TABLE` or `SCHEMA.TABLE`. A part needs SQL's double quotes only if it has a dot or begins with a quote.
    pub fn parse(text: &str) -> Result<Self, String> {
        let wrong = || {
            format!(
                "{text:?} is neither TABLE nor SCHEMA.TABLE; put a name with a dot in double quotes"
            )
        };
        match first_part(text.trim()).ok_or_else(wrong)? {
            (name, "") => Self::new(None, name),
            (schema, rest) => match rest.strip_prefix('.').and_then(first_part) {
                Some((name, "")) => Self::new(Some(schema), name),
                _ => Err(wrong()),
            },
        }
    }

    /// The name that SQL makes of this one without quotes.
    pub fn folded(&self) -> Self {
        Self {
            schema: self.schema.as_deref().map(str::to_ascii_lowercase),
            name: self.name.to_ascii_lowercase(),
        }
    }
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(schema) = &self.schema {
            write!(f, "{}.", quoted(schema))?;
        }
        f.write_str(&quoted(&self.name))
    }
}

/// The first part of a name, and the text behind it. `None`: a quote has no end.
fn first_part(text: &str) -> Option<(String, &str)> {
    let Some(mut rest) = text.strip_prefix('"') else {
        let (part, rest) = text.split_at(text.find('.').unwrap_or(text.len()));
        return Some((part.to_owned(), rest));
    };
    let mut part = String::new();
    loop {
        let (piece, behind) = rest.split_once('"')?;
        part.push_str(piece);
        let Some(behind) = behind.strip_prefix('"') else {
            return Some((part, behind));
        };
        part.push('"');
        rest = behind;
    }
}

pub(crate) fn check(name: &str) -> Result<(), String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX || name.contains(char::is_control) {
        return Err(format!(
            "a name has 1 to {NAME_BYTES_MAX} bytes and no control character, unlike {name:?}"
        ));
    }
    Ok(())
}

pub(crate) fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_a_name_is_quoted() {
        for (text, sql) in [
            (" readings\n", r#""readings""#),
            ("plant.Raw data", r#""plant"."Raw data""#),
            (r#""a.b"."c""d""#, r#""a.b"."c""d""#),
            (r#"x"; select 1"#, r#""x""; select 1""#),
        ] {
            assert_eq!(TableName::parse(text).unwrap().to_string(), sql);
        }
        for text in ["", "a.", "a.b.c", "\"a", "\"a\"b", "a\0b", &"x".repeat(64)] {
            assert!(TableName::parse(text).is_err(), "{text}");
        }
    }
}
