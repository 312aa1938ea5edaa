//! Shortens the texts of clients and servers for messages, and quotes them for commands.
//! A cut without a mark is `str::floor_char_boundary`.

/// The most that stays of a text.
#[derive(Clone, Copy)]
pub enum Keep {
    /// Whole characters, within this size.
    Bytes(usize),
    /// This many characters.
    Chars(usize),
}

/// The text, or its start followed by `mark`.
#[must_use]
pub fn shortened(text: &str, keep: Keep, mark: &str) -> String {
    let end = match keep {
        Keep::Bytes(bytes) => text.floor_char_boundary(bytes),
        Keep::Chars(chars) => text.chars().take(chars).map(char::len_utf8).sum(),
    };
    [&text[..end], if end < text.len() { mark } else { "" }].concat()
}

/// An argument of a suggested command, quoted if a shell would not take it as one literal word.
#[must_use]
pub fn shell_word(argument: &(impl std::fmt::Display + ?Sized)) -> String {
    let text = argument.to_string();
    let is_plain = |character: char| character.is_alphanumeric() || "/._-:@+,".contains(character);
    match !text.is_empty() && text.chars().all(is_plain) {
        true => text,
        false => format!("'{}'", text.replace('\'', r"'\''")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_text_that_has_lost_something_gets_the_mark() {
        let keeps = [
            Keep::Bytes(3),
            Keep::Bytes(5),
            Keep::Chars(2),
            Keep::Chars(3),
        ];
        let found = keeps.map(|keep| shortened("äöx", keep, "…"));
        assert_eq!(found, ["ä…", "äöx", "äö…", "äöx"]);
    }
}
