//! Texts with placeholders, such as `plant.${level.2}`.

use crate::Message;
use std::borrow::Cow;

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Placeholder(String),
}

/// A text with placeholders. A value is inserted as it is, and never searched for further placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(Vec<Part>);

impl Template {
    /// The placeholders of [`Template::render_for`]. `level.N` is a level of the topic, from 1.
    pub const OF_MESSAGES: &[&str] = &["topic", "level.N", "client_id", "username"];

    /// Parses a text. A known name that ends with `.N` stands for the numbers from 1.
    ///
    /// # Errors
    /// A placeholder is unknown, or has no end.
    pub fn parse(text: &str, known: &[&str]) -> Result<Self, String> {
        let (mut parts, mut rest) = (Vec::new(), text);
        while let Some((before, behind)) = rest.split_once("${") {
            let (name, behind) = behind
                .split_once('}')
                .ok_or_else(|| format!("{text:?} has a ${{ without }}"))?;
            if !known.iter().any(|known| is_instance(name, known)) {
                let known = known.join("}, ${");
                return Err(format!(
                    "{text:?} has the unknown placeholder {name:?}; known are ${{{known}}}"
                ));
            }
            parts.extend([Part::Text(before.into()), Part::Placeholder(name.into())]);
            rest = behind;
        }
        parts.push(Part::Text(rest.into()));
        Ok(Self(parts))
    }

    /// The text, if it has no placeholder.
    pub fn constant(&self) -> Option<&str> {
        match self.0.as_slice() {
            [Part::Text(text)] => Some(text),
            _ => None,
        }
    }

    /// Fills in the placeholders.
    ///
    /// # Errors
    /// `value` has none for a placeholder.
    pub fn render<'a>(
        &self,
        value: impl Fn(&str) -> Option<Cow<'a, str>>,
    ) -> Result<String, String> {
        let mut rendered = String::new();
        for part in &self.0 {
            match part {
                Part::Text(text) => rendered.push_str(text),
                Part::Placeholder(name) => {
                    let missing = || format!("the message has no value for ${{{name}}}");
                    rendered.push_str(&value(name).ok_or_else(missing)?);
                }
            }
        }
        Ok(rendered)
    }

    /// Fills in [`Template::OF_MESSAGES`]. `escape` makes each value fit its place, such as a subject of NATS.
    ///
    /// # Errors
    /// The topic has too few levels.
    pub fn render_for(
        &self,
        message: &Message<'_>,
        escape: impl Fn(&str) -> Cow<'_, str>,
    ) -> Result<String, String> {
        let topic = message.publication.topic;
        self.render(|name| {
            Some(escape(match name {
                "topic" => topic,
                "client_id" => message.publication.publisher,
                "username" => message.user,
                _ => topic.split('/').nth(number_behind(name, "level.")? - 1)?,
            }))
        })
    }
}

fn is_instance(name: &str, known: &str) -> bool {
    match known.strip_suffix('N') {
        Some(prefix) if prefix.ends_with('.') => number_behind(name, prefix).is_some(),
        _ => name == known,
    }
}

fn number_behind(name: &str, prefix: &str) -> Option<usize> {
    name.strip_prefix(prefix)?
        .parse()
        .ok()
        .filter(|number| *number > 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_not_searched_for_placeholders() {
        let template = Template::parse("a.${topic}.${level.2}", Template::OF_MESSAGES).unwrap();
        assert_eq!(
            template.render(|_| Some("${topic}".into())).unwrap(),
            "a.${topic}.${topic}"
        );
        assert!(template.render(|_| None).unwrap_err().contains("${topic}"));
    }

    #[test]
    fn a_wrong_placeholder_is_named() {
        for (text, named) in [
            ("${level.0}", "level.0"),
            ("${topik}", "topik"),
            ("${topic", "without }"),
        ] {
            assert!(
                Template::parse(text, Template::OF_MESSAGES)
                    .unwrap_err()
                    .contains(named)
            );
        }
    }
}
