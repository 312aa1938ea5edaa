//! Reading a plugin's file.

use super::ignored_settings::IgnoredSettings;
use raftmq_config::measures::{self, Kilobyte};
use raftmq_config::{hint, pasting_mistake};
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, IntoDeserializer},
};
use std::{io, path::Path};
use toml::de::{DeTable, Deserializer as TomlDeserializer};

/// A larger file cannot be a configuration.
const FILE_BYTES_MAX: u64 = 4 << 20;

/// Reads a file. A missing file counts as empty.
///
/// # Errors
/// The file cannot be read.
pub fn text(path: &Path) -> Result<String, String> {
    let is_missing =
        |found: io::Result<_>| found.is_err_and(|it| it.kind() == io::ErrorKind::NotFound);
    let text = match (
        is_missing(path.metadata()),
        is_missing(path.symlink_metadata()),
    ) {
        (true, true) => Ok(String::new()),
        (true, false) => Err("this is a link to a file that is not there".to_owned()),
        (false, _) => raftmq_config::text_file::read(path, FILE_BYTES_MAX),
    };
    text.map_err(|why| format!("{}: {why}", path.display()))
}

/// Parses TOML into a plugin's settings.
///
/// # Errors
/// The text is invalid. The message gives the line but not the value, which may be a secret.
pub fn parse<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    parse_without(&[], text)
}

/// Like `parse`, but skips the ignored settings.
///
/// # Errors
/// As [`parse`].
pub fn parse_without<T: DeserializeOwned>(
    ignored: &[IgnoredSettings],
    text: &str,
) -> Result<T, String> {
    let render = |error: toml::de::Error| {
        let at = error.span().map_or(0, |span| span.start);
        let message = without_value(error.message());
        let hint = hint_about(&message, ignored);
        format!("line {}: {message}{hint}", line_of(text, at))
    };
    raftmq_config::check_nesting(text).map_err(|deep| format!("line {}: {deep}", deep.line))?;
    let mut root = DeTable::parse(text).map_err(|error| {
        let line = line_of(text, error.span().map_or(0, |span| span.start));
        let cause = text.lines().nth(line - 1).and_then(pasting_mistake);
        cause.map_or_else(|| render(error), |cause| format!("line {line}: {cause}"))
    })?;
    for name in ignored.iter().flat_map(|ignored| ignored.names) {
        root.get_mut().remove(*name);
    }
    T::deserialize(TomlDeserializer::from(root)).map_err(render)
}

/// Suggests the known setting closest to an unknown one. serde's message lists both between backticks.
fn hint_about(message: &str, ignored: &[IgnoredSettings]) -> String {
    let Some(named) = message.strip_prefix("unknown field `") else {
        return String::new();
    };
    let mut names = named.split('`').step_by(2);
    let unknown = names.next().unwrap_or_default();
    let without_effect = ignored
        .iter()
        .flat_map(|ignored| ignored.names.iter().copied());
    hint(unknown, names.chain(without_effect))
}

/// Removes the value from a serde error such as `invalid type: string "x", expected u8`.
pub fn without_value(message: &str) -> String {
    let complains = ["invalid type: ", "invalid value: ", "unknown variant "];
    let found = complains.iter().any(|begin| message.starts_with(begin));
    let value = message.find(['"', '`']).filter(|_| found);
    match (value, message.rfind(", expected ")) {
        (Some(value), Some(rest)) if value < rest => {
            format!("{}{}", message[..value].trim_end(), &message[rest..])
        }
        _ => message.to_owned(),
    }
}

/// The line number of a byte offset, from 1.
pub fn line_of(text: &str, offset: usize) -> usize {
    text.get(..offset).unwrap_or(text).matches('\n').count() + 1
}

/// Parses a duration such as `"10s"`, `"500ms"` or `"1h30m"`. A number alone means seconds, and an empty text is zero.
///
/// # Errors
/// The text is not a duration.
pub fn duration(text: &str) -> Result<std::time::Duration, String> {
    let text = match text.trim() {
        bare if bare.bytes().all(|it| it.is_ascii_digit()) => format!("0{bare}s"),
        text => text.to_lowercase(),
    };
    let why = "this is not a duration; write for example \"10s\", \"5m\" or \"1h30m\"";
    measures::duration(&text).map_err(|_| why.to_owned())
}

/// Parses a size such as `"64KB"`, `"1MiB"` or `"1M512K"`. All units are powers of two. An empty text is zero.
///
/// # Errors
/// The text is not a size.
pub fn bytes(text: &str) -> Result<u64, String> {
    if text.trim().is_empty() {
        return Ok(0);
    }
    let why = "this is not a size; write for example \"64KB\" or \"1M512K\"";
    measures::size(text, Kilobyte::Binary).map_err(|_| why.to_owned())
}

/// Deserializes a case-insensitive keyword.
///
/// # Errors
/// The keyword is unknown.
pub fn word<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<T, D::Error> {
    let text = String::deserialize(deserializer)?.trim().to_lowercase();
    T::deserialize(IntoDeserializer::<D::Error>::into_deserializer(text))
}

/// Deserializes an optional case-insensitive keyword.
///
/// # Errors
/// As [`word`].
pub fn given_word<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Option<T>, D::Error> {
    word(deserializer).map(Some)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[derive(Debug, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Settings {
        #[allow(dead_code, reason = "only whether it can be read is tested")]
        number: u8,
    }

    #[test]
    fn an_error_is_reported_with_its_line() {
        let wrong = parse::<Settings>("number = 1\n\nnumbr = 2\n").expect_err("unknown");
        assert!(wrong.starts_with("line 3: "), "{wrong}");
        let wrong = parse::<Settings>("number = 'x'\n").expect_err("a text");
        assert!(wrong.starts_with("line 1: "), "{wrong}");
    }

    #[test]
    fn the_leftovers_of_a_web_page_are_named() {
        for (text, told) in [
            (
                "\nnumber =\u{A0}1",
                "line 2: the line has a blank that is not a space (U+00A0)",
            ),
            ("a = [\n\u{A0} [1],\n]", "line 2: the line has a blank"),
            (
                "a = \u{201C}b\u{201D}",
                "line 1: the line has typographic quotes",
            ),
            (
                "```toml\nnumber = 1\n```",
                "line 1: the line is a fence of Markdown",
            ),
            (
                "number = 1\n```\n",
                "line 2: the line is a fence of Markdown",
            ),
        ] {
            let wrong = parse::<Settings>(text).expect_err("no TOML");
            assert!(wrong.starts_with(told), "{wrong}");
        }
    }

    #[test]
    fn a_misspelled_setting_gets_a_suggestion() {
        const IGNORED: [IgnoredSettings; 1] = [IgnoredSettings {
            names: &["storage"],
            instead: "",
        }];
        for (text, meant) in [("numbr = 2", "number"), ("storag = 2", "storage")] {
            let wrong = parse_without::<Settings>(&IGNORED, text).expect_err("unknown");
            let hint = format!("; did you mean {meant:?}?");
            assert!(wrong.ends_with(&hint), "{wrong}");
        }
        let wrong = parse::<Settings>("x = 2").expect_err("unknown");
        assert!(!wrong.contains("did you mean"), "{wrong}");
    }

    #[test]
    fn an_error_does_not_quote_a_value_of_the_wrong_type() {
        for value in [
            "\"s3cret, expected s3cret\"",
            "53.3",
            "{ s3cret = 's3cret' }",
        ] {
            let wrong = parse::<Settings>(&format!("number = {value}\n")).expect_err("no number");
            assert!(
                !wrong.contains("s3cret") && !wrong.contains("53"),
                "{wrong}"
            );
            assert!(wrong.ends_with(", expected u8"), "{wrong}");
        }
        let wrong = without_value("unknown variant `s3cret`, expected `a` or `b`");
        assert_eq!(wrong, "unknown variant, expected `a` or `b`");
    }

    #[test]
    fn durations_and_sizes_have_units() {
        assert_eq!(duration("500ms"), Ok(Duration::from_millis(500)));
        assert_eq!(duration("2h"), Ok(Duration::from_secs(7_200)));
        assert_eq!(duration("1h30m"), Ok(Duration::from_secs(5_400)));
        assert_eq!(
            duration("2W 3d 500MS"),
            Ok(Duration::from_millis(1_468_800_500))
        );
        assert_eq!(duration("10"), Ok(Duration::from_secs(10)));
        assert_eq!(duration(""), Ok(Duration::ZERO));
        for wrong in ["soon", "1h30", "h", "1.5", "-1s"] {
            assert!(duration(wrong).is_err(), "{wrong}");
        }
        assert!(duration("99999999999999999999d").is_err());
        assert_eq!(bytes("1MB"), Ok(1 << 20));
        assert_eq!(bytes("512kB"), bytes("512KiB"));
        assert_eq!(bytes("1M512K"), Ok((1 << 20) + (512 << 10)));
        assert_eq!(bytes("1G500M256K1024B"), Ok(1_598_292_992));
        assert_eq!(bytes(""), Ok(0));
        assert_eq!(bytes("10"), Ok(10));
        assert!(bytes("1XB").is_err());
    }

    #[test]
    fn an_absent_file_is_an_empty_one() {
        let dir = tempfile::tempdir().expect("a temporary folder");
        assert_eq!(text(&dir.path().join("none.toml")), Ok(String::new()));
        assert!(text(dir.path()).is_err());
    }
}
