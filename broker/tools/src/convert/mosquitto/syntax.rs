//! Reads one line of `mosquitto.conf`. A line that mosquitto refuses is accepted only if it can have one meaning alone.

use super::directives::{self, Directive, Effect, Kind};
use crate::convert::{
    report::{Place, Report},
    source,
};
use raftmq_config::hint;
use std::path::{Path, PathBuf};

/// Values with which a directive asks for nothing.
const NEUTRAL: [&str; 4] = ["false", "0", "automatic", "pem"];

/// A known directive with a valid value.
#[derive(Clone)]
pub(super) struct Line {
    pub directive: Directive,
    /// Flags, numbers and choices are in their usual spelling.
    pub value: String,
    pub place: Place,
}

impl Line {
    /// `text` is trimmed, and is no comment.
    pub fn read(text: &str, place: Place, report: &mut Report) -> Option<Line> {
        let (name, rest) = first_word(text);
        let Some(directive) = directives::find(&name.to_ascii_lowercase()) else {
            // The value behind "=" or ":" may be a password.
            let name: String = name
                .chars()
                .take_while(|c| !"=:".contains(*c))
                .take(64)
                .collect();
            let hint = match directives::find(&name) {
                Some(_) => "; write a space between name and value".to_owned(),
                None => hint(&name, directives::all().map(|known| known.name)),
            };
            report.stop(
                &place,
                format!("{name}: unknown directive, which mosquitto refuses, too{hint}"),
            );
            return None;
        };
        if name.contains(char::is_uppercase) || text[name.len()..].starts_with('\t') {
            report.look(
                &place,
                format!(
                    "{name}: mosquitto needs a lower-case name and a space behind it. The \
                         line is read as if it had them"
                ),
            );
        }
        let mut line = Line {
            directive,
            value: String::new(),
            place,
        };
        let value = line
            .parse(rest, report)
            .map_err(|why| format!("{name}: {why}"));
        line.value = report.or_stop(&line.place, value)?;
        // The reader of a bridge's topic drops the comment.
        let used = match line.directive.kind {
            Kind::Verbatim => without_comment(&line.value),
            _ => &line.value,
        };
        if line.directive.effect == Effect::Converted && used.contains(char::REPLACEMENT_CHARACTER)
        {
            line.stop(report, "the value is not UTF-8. Save the file as UTF-8");
        }
        line.report_effect(report);
        Some(line)
    }

    pub fn look(&self, report: &mut Report, text: &str) {
        report.look(&self.place, format!("{}: {text}", self.directive.name));
    }

    pub fn stop(&self, report: &mut Report, text: &str) {
        report.stop(&self.place, format!("{}: {text}", self.directive.name));
    }

    pub fn note(&self, report: &mut Report, text: &str) {
        report.note(&self.place, format!("{}: {text}", self.directive.name));
    }

    /// The file or directory that the line names; see [`source::locate`].
    pub fn locate(&self, main: &Path, report: &mut Report) -> Option<PathBuf> {
        source::locate(main, &self.value, &self.place, report)
    }

    /// The path and the text of the file that the line names.
    pub fn read_file(&self, main: &Path, report: &mut Report) -> Option<(PathBuf, String)> {
        let path = self.locate(main, report)?;
        let text = report.or_stop(&self.place, source::text(&path))?;
        Some((path, text))
    }

    fn report_effect(&self, report: &mut Report) {
        let is_neutral =
            self.directive.kind != Kind::Text && NEUTRAL.contains(&self.value.as_str());
        match self.directive.effect {
            Effect::Outdated => self.look(
                report,
                "outdated, and refused by mosquitto 2. It is left out",
            ),
            Effect::Note(text) => self.note(report, text),
            Effect::Look(text) if !is_neutral => self.look(report, text),
            Effect::Stop(text) if !is_neutral => self.stop(report, text),
            Effect::Converted | Effect::Look(_) | Effect::Stop(_) => {}
        }
    }

    fn parse(&self, rest: &str, report: &mut Report) -> Result<String, String> {
        let (word, _) = first_word(rest);
        match self.directive.kind {
            _ if word.is_empty() => {
                Err("the value is missing, which mosquitto refuses, too".into())
            }
            _ if word == "=" => {
                Err("mosquitto has no \"=\" between name and value: remove it".into())
            }
            Kind::Flag if word == "1" || word == "0" => Ok((word == "1").to_string()),
            Kind::Flag => self.choice(word, "true false", report),
            Kind::Choice(words) => self.choice(word, words, report),
            Kind::Number(max) => self.number(word, max, report),
            Kind::Words => Ok(without_comment(rest).to_owned()),
            Kind::File => Ok(self.path(rest, report).to_owned()),
            Kind::Text
                if self.directive.effect == Effect::Converted && without_comment(rest) != rest =>
            {
                self.look(
                    report,
                    "the \"#\" and the text behind it belong to the value, as in mosquitto",
                );
                Ok(rest.to_owned())
            }
            Kind::Text | Kind::Verbatim => Ok(rest.to_owned()),
        }
    }

    fn choice(&self, word: &str, words: &str, report: &mut Report) -> Result<String, String> {
        let Some(known) = words
            .split(' ')
            .find(|known| known.eq_ignore_ascii_case(word))
        else {
            return Err(format!(
                "mosquitto refuses {word:?}, too. The values are: {words}"
            ));
        };
        if known != word {
            self.look(
                report,
                &format!("mosquitto refuses {word:?}. It is read as {known:?}"),
            );
        }
        Ok(known.to_owned())
    }

    fn number(&self, word: &str, max: u64, report: &mut Report) -> Result<String, String> {
        let unsigned = word.trim_prefix(['-', '+']);
        let digits: String = unsigned.chars().take_while(char::is_ascii_digit).collect();
        if digits.is_empty() {
            return Err(format!("{word:?} is not a number"));
        }
        if digits != unsigned {
            self.look(
                report,
                &format!("{word:?} counts as {digits}, as in mosquitto"),
            );
        }
        let number = match word.starts_with('-') {
            true => 0,
            false => digits.parse::<u64>().unwrap_or(u64::MAX),
        };
        if number > max {
            self.look(
                report,
                &format!("{word} is too large. The largest value is used: {max}"),
            );
        }
        Ok(number.min(max).to_string())
    }

    fn path<'t>(&self, rest: &'t str, report: &mut Report) -> &'t str {
        let meant = without_comment(rest).trim_matches(['"', '\'']);
        if meant == rest || Path::new(rest).exists() {
            return rest;
        }
        self.look(
            report,
            "mosquitto takes quotes and comments as part of the path. They are left out here",
        );
        meant
    }
}

/// The first word of a trimmed text, and the rest.
pub(crate) fn first_word(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once([' ', '\t']).unwrap_or((text, ""));
    (word, rest.trim_ascii_start())
}

/// The text before the first `#` that follows a blank.
pub(crate) fn without_comment(text: &str) -> &str {
    let end = [" #", "\t#"]
        .into_iter()
        .filter_map(|mark| text.find(mark))
        .min();
    text[..end.unwrap_or(text.len())].trim_ascii_end()
}

/// The trimmed lines that are neither empty nor comments, with their numbers.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    (1_usize..)
        .zip(text.lines().map(str::trim_ascii))
        .filter(|(_, line)| !line.is_empty() && !line.starts_with('#'))
}
