//! The rules for subjects, and the subject of an outbound message.

use percent_encoding::{AsciiSet, CONTROLS, utf8_percent_encode};
use raftmq_connector_api::{Message, Template};
use std::borrow::Cow;

/// A server ends the connection at a line of 4,096 bytes, which also has the reply subject and two lengths.
const SUBJECT_BYTES_MAX: usize = 3_900;

/// Separators and wildcards. `$` begins the subjects that control the server, and `/` stands for an empty value.
const SPECIAL: &AsciiSet = &CONTROLS
    .add(b' ')
    .add(b'.')
    .add(b'*')
    .add(b'>')
    .add(b'$')
    .add(b'%')
    .add(b'/');

/// Checks a subject that can have wildcards.
pub(crate) fn check(subject: &str) -> Result<(), String> {
    let is_wrong = |token: &str| {
        token.is_empty() || token.contains(|it: char| it.is_whitespace() || it.is_control())
    };
    if subject.len() > SUBJECT_BYTES_MAX {
        Err(format!(
            "the subject has {} bytes, more than {SUBJECT_BYTES_MAX}",
            subject.len()
        ))
    } else if subject.split('.').any(is_wrong)
        || subject.split('.').rev().skip(1).any(|token| token == ">")
    {
        Err("a subject has no spaces and no empty tokens, and only its last token can be >".into())
    } else {
        Ok(())
    }
}

/// Makes one token of any text. Different texts give different tokens.
fn token(text: &str) -> String {
    let mut token = String::from(if text.is_empty() { "/" } else { "" });
    for letter in text.chars() {
        match letter.is_ascii() || letter.is_whitespace() || letter.is_control() {
            true => token.extend(utf8_percent_encode(
                letter.encode_utf8(&mut [0; 4]),
                SPECIAL,
            )),
            false => token.push(letter),
        }
    }
    token
}

/// The setting `subject` of an outbound connector.
pub(crate) struct Subjects {
    template: Template,
    /// A subject with wildcards that matches all of them.
    pub pattern: String,
}

impl Subjects {
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let template = Template::parse(text, Template::OF_MESSAGES)?;
        let sample = template.render(|_| Some("x".into()))?;
        check(&sample).map_err(|mistake| format!("subject is {text:?}: {mistake}"))?;
        if sample.split('.').any(|token| token == "*" || token == ">") {
            return Err(format!(
                "subject is {text:?}: a message cannot go to a wildcard; use ${{topic}}"
            ));
        }
        // The check has shown that the text has neither mark.
        let marked =
            template.render(|name| Some(if name == "topic" { "\n" } else { " " }.into()))?;
        let mut pattern = Vec::new();
        for token in marked.split('.') {
            if token.contains('\n') {
                pattern.push(">");
                break;
            }
            pattern.push(if token.contains(' ') { "*" } else { token });
        }
        Ok(Self {
            template,
            pattern: pattern.join("."),
        })
    }

    /// `${topic}` gives a token for each level, and each other placeholder gives one token.
    pub(crate) fn of(&self, message: &Message<'_>) -> Result<String, String> {
        let levels = Vec::from_iter(message.publication.topic.split('/').map(token));
        let subject = self.template.render(|name| {
            Some(match name {
                "topic" => Cow::Owned(levels.join(".")),
                "client_id" => token(message.publication.publisher).into(),
                "username" => token(message.user).into(),
                _ => {
                    let number: usize = name.strip_prefix("level.")?.parse().ok()?;
                    levels.get(number.checked_sub(1)?)?.into()
                }
            })
        })?;
        check(&subject)?;
        Ok(subject)
    }
}
