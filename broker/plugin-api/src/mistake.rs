//! Errors in a plugin's file, with their setting and line.
//!
//! The code that checks a value knows its name but not its line. It names the setting, each caller adds the enclosing
//! table, and the line is looked up once at the end.

use super::file;
use toml::de::{DeTable, DeValue};

/// An error in one setting.
#[derive(Debug)]
pub struct Mistake {
    /// The setting's path, innermost key first. A number is a list index.
    path: Vec<String>,
    what: String,
}

impl Mistake {
    /// An error in a present or missing setting. `what` must not quote a value that may be a secret.
    pub fn new(setting: impl ToString, what: impl Into<String>) -> Mistake {
        Mistake {
            path: vec![setting.to_string()],
            what: what.into(),
        }
    }

    /// Adds the enclosing table or list index.
    pub fn within(mut self, outer: impl ToString) -> Mistake {
        self.path.push(outer.to_string());
        self
    }

    /// Formats the error: `line 3: http_auth_req.url: this is not a URL`. A missing setting gets the line of its table.
    pub fn render(&self, text: &str) -> String {
        let root = DeTable::parse(text).map(|root| DeValue::Table(root.into_inner()));
        let mut outer = root.as_ref().ok();
        let (mut place, mut names) = (0, Vec::new());
        for step in self.path.iter().rev() {
            let found = match outer {
                Some(DeValue::Array(list)) => {
                    let value = step.parse().ok().and_then(|at: usize| list.get(at));
                    value.map(|value| (value.span(), value))
                }
                Some(DeValue::Table(table)) => {
                    names.push(&**step);
                    let entry = table.iter().find(|(name, _)| **name.get_ref() == **step);
                    entry.map(|(name, value)| (name.span(), value))
                }
                _ => {
                    names.push(&**step);
                    None
                }
            };
            if let Some((span, _)) = &found {
                place = span.start;
            }
            outer = found.map(|(_, value)| value.get_ref());
        }
        let (line, name) = (file::line_of(text, place), names.join("."));
        format!("line {line}: {name}: {}", self.what)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_of_a_setting_is_found_in_every_toml_notation() {
        let url = || Mistake::new("url", "wrong").within("request");
        let second = || Mistake::new("name", "wrong").within(1).within("rules");
        for (text, mistake, expected) in [
            (
                "a = 1\nrequest.url = 'x'",
                url(),
                "line 2: request.url: wrong",
            ),
            (
                "a = 1\n\n[request]\nb = 2\nurl = 'x'",
                url(),
                "line 5: request.url: wrong",
            ),
            (
                "a = 1\nrequest = { url = 'x' }",
                url(),
                "line 2: request.url: wrong",
            ),
            (
                "a = 1\n[request]\nb = 2",
                url(),
                "line 2: request.url: wrong",
            ),
            ("a = 1\nb = 2", url(), "line 1: request.url: wrong"),
            ("", url(), "line 1: request.url: wrong"),
            (
                "rules = [\n{ name = 'x' },\n{ name = 'y' }]",
                second(),
                "line 3: rules.name: wrong",
            ),
            (
                "[[rules]]\nname = 'x'\n[[rules]]\nname = 'y'",
                second(),
                "line 4: rules.name: wrong",
            ),
        ] {
            assert_eq!(mistake.render(text), expected, "{text}");
        }
    }
}
