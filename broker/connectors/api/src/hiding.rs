//! Keeps secrets out of URLs that are shown, and out of the texts of servers, which may quote a request.

use base64::prelude::{BASE64_STANDARD_NO_PAD, Engine as _};
use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use std::collections::HashSet;

/// Stands for a secret.
pub const HIDDEN: &str = "(hidden)";

/// A parameter of a URL with one of these in its name counts as a secret.
const SECRET_PARAMETERS: [&str; 7] = ["pass", "pwd", "token", "secret", "key", "sig", "auth"];
/// Names with such a part whose value is a file, a method or a label. They are in lower case, without `_` and `-`.
const PLAIN_PARAMETERS: &str = "sslkey passfile keyfile requireauth authtype authmethod authsource tokentype \
    author authority assignee design signal keyspace keyword keywords partitionkey primarykey sortkey shardkey \
    passive passthrough compass";
/// Each piece of a secret with this length is hidden. So a quote that is cut or escaped keeps only short remnants.
const PIECE_BYTES: usize = 6;
/// A shorter word of a secret is hidden only if it is the whole secret.
const WORD_BYTES_MIN: usize = 3;

/// The name and value of `name=value`, if the value is a secret.
fn secret_in(pair: &str) -> Option<(&str, &str)> {
    let (name, value) = pair.split_once('=')?;
    let decoded = percent_decode_str(name).decode_utf8_lossy();
    let is_mentioned = |word: &&str| decoded.to_ascii_lowercase().contains(word);
    SECRET_PARAMETERS
        .iter()
        .any(is_mentioned)
        .then_some((name, value))
}

/// A stored URL without its secret parameters. Its password is among the secrets already.
pub fn shown_url(url: &str) -> String {
    without_secrets(url, "")
}

/// Like [`shown_url`], for a backup. A restored connector needs the parameters that only sound like secrets.
pub fn exported_url(url: &str) -> String {
    without_secrets(url, PLAIN_PARAMETERS)
}

fn without_secrets(url: &str, plain_names: &str) -> String {
    let is_plain = |name: &str| {
        let name = name.replace(['_', '-'], "");
        plain_names
            .split(' ')
            .any(|plain| plain.eq_ignore_ascii_case(&name))
    };
    let Some((before, query)) = url.split_once('?') else {
        return url.to_owned();
    };
    let pairs = query.split('&').map(|pair| match secret_in(pair) {
        Some((name, _)) if !is_plain(name) => format!("{name}={HIDDEN}"),
        _ => pair.to_owned(),
    });
    format!("{before}?{}", Vec::from_iter(pairs).join("&"))
}

/// The values that [`shown_url`] hides, as written and decoded.
pub(crate) fn secrets_of_url(url: &str) -> impl Iterator<Item = String> {
    let query = url.split_once('?').map_or("", |(_, query)| query);
    let values = query.split('&').filter_map(secret_in);
    values.flat_map(|(_, it)| [it.into(), percent_decode_str(it).decode_utf8_lossy().into()])
}

/// The ways in which a request or an answer can spell a secret.
fn forms_of(secret: &str) -> impl Iterator<Item = String> {
    let json = serde_json::Value::from(secret).to_string();
    let json = json[1..json.len() - 1].to_owned();
    // Behind a user name, as in the header of HTTP's Basic login, the secret can begin at any byte of a group.
    let in_base64 = (0..3).filter_map(|skipped| secret.as_bytes().get(skipped..));
    let in_base64 = in_base64.map(|it| BASE64_STANDARD_NO_PAD.encode(&it[..it.len() / 3 * 3]));
    let encoded = utf8_percent_encode(secret, NON_ALPHANUMERIC).to_string();
    let plain = [secret.to_owned(), json.replace('/', "\\/"), json, encoded];
    plain.into_iter().chain(in_base64)
}

/// Replaces the secrets in a text: also trimmed, escaped and encoded ones, their pieces, and their single words.
pub(crate) fn hide(text: &str, secrets: &[String]) -> String {
    let secrets = secrets.iter().map(|it| it.trim());
    let forms = Vec::from_iter(secrets.clone().flat_map(forms_of));
    let pieces = forms
        .iter()
        .flat_map(|it| it.as_bytes().windows(PIECE_BYTES));
    let pieces: HashSet<_> = pieces.collect();
    let mut is_secret = vec![false; text.len()];
    for (at, piece) in text.as_bytes().windows(PIECE_BYTES).enumerate() {
        if pieces.contains(piece) {
            is_secret[at..at + PIECE_BYTES].fill(true);
        }
    }
    // A short word is hidden only where it stands alone. Within an ordinary word, that would give it away.
    let words = secrets.clone().flat_map(str::split_whitespace);
    let words = words.filter(|it| it.len() >= WORD_BYTES_MIN).chain(secrets);
    for word in words.filter(|it| (1..PIECE_BYTES).contains(&it.len())) {
        for (at, _) in text.match_indices(word) {
            let (before, after) = (&text[..at], &text[at + word.len()..]);
            if !before.ends_with(char::is_alphanumeric) && !after.starts_with(char::is_alphanumeric)
            {
                is_secret[at..at + word.len()].fill(true);
            }
        }
    }
    let (mut shown, mut was_secret) = (String::new(), false);
    for (at, character) in text.char_indices() {
        let is_secret = is_secret[at..at + character.len_utf8()].contains(&true);
        match (is_secret, std::mem::replace(&mut was_secret, is_secret)) {
            (false, _) => shown.push(character),
            (true, false) => shown.push_str(HIDDEN),
            (true, true) => {}
        }
    }
    shown
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_secret_is_hidden_however_a_server_quotes_it() {
        for (secret, quoted, expected) in [
            (
                "s3cret-file ",
                "bad token 's3cret-file'",
                "bad token '(hidden)'",
            ),
            ("Token abc", "no abc in abcd", "no (hidden) in abcd"),
            (
                "ab/cd/ef",
                r#"{"bad":"ab\/cd\/ef"}"#,
                r#"{"bad":"(hidden)"}"#,
            ),
            ("a+b c&d", "?k=a%2Bb%20c%26d", "?k=(hidden)"),
            (
                "sk-live-0123456789",
                "sk-live-01***456789",
                "(hidden)***(hidden)",
            ),
            (
                "open-sesame",
                "Basic YW5uOm9wZW4tc2VzYW1l",
                "Basic YW5uOm9w(hidden)",
            ),
            ("größenwahn", "für größenw", "für (hidden)"),
            ("x", "x is extra", "(hidden) is extra"),
            (" ", "a b", "a b"),
        ] {
            assert_eq!(hide(quoted, &[secret.to_owned()]), expected);
        }
    }

    #[test]
    fn the_secret_parameters_of_a_url_are_hidden_and_known() {
        let url = "https://ada@h:1/hook?db=a&api_KEY=s%2F3&%74oken=t";
        let shown = "https://ada@h:1/hook?db=a&api_KEY=(hidden)&%74oken=(hidden)";
        assert_eq!(shown_url(url), shown);
        assert!(secrets_of_url(url).eq(["s%2F3", "s/3", "t", "t"]));
    }
}
