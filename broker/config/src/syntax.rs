//! Explains TOML syntax errors to people who do not know the grammar. No message repeats a value, because it may be a
//! secret.

/// The parser's message for a duplicate key or table.
const DUPLICATE: &str = "duplicate key";
const TYPOGRAPHIC_QUOTES: [char; 6] = ['“', '”', '„', '‘', '’', '«'];

/// Explains an error of the parser at this byte of the text.
pub fn explain(text: &str, offset: usize, message: &str) -> String {
    let before = text.get(..offset).unwrap_or(text);
    let start = before.rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[start..].lines().next().unwrap_or_default();
    if message == DUPLICATE {
        return duplicate(&text[..start], line);
    }
    let cause = pasting_mistake(line).or_else(|| match line.split_once('=') {
        Some((key, value)) => wrong_value(key.trim(), value.trim(), message),
        None => no_value(line.trim()),
    });
    cause.unwrap_or_else(|| message.to_owned())
}

/// Explains a duplicate table, or a duplicate key within its table.
fn duplicate(before: &str, line: &str) -> String {
    let name = name(line);
    let is_table = name.starts_with('[');
    let same = |(_, earlier): &(usize, &str)| self::name(earlier) == name;
    let mut earlier = before.lines().enumerate().collect::<Vec<_>>();
    earlier.reverse();
    let own_table =
        |(_, earlier): &(usize, &str)| is_table || !earlier.trim_start().starts_with('[');
    let first = earlier.into_iter().take_while(own_table).find(same);
    let first = first.map_or(String::new(), |(index, _)| {
        format!("; the first time is line {}", index + 1)
    });
    match is_table {
        true => format!("{name} is given twice{first}. Put its settings under one of them"),
        false => format!("{name:?} is given twice{first}. Remove one of them"),
    }
}

/// The name that a line defines: `[mqtt]` for a table header, `max_qos` for a setting.
fn name(line: &str) -> &str {
    let line = line.trim();
    match line.find(']') {
        Some(end) if line.starts_with('[') => &line[..=end],
        _ => line.split('=').next().unwrap_or_default().trim(),
    }
}

/// Detects the quotes and spaces that word processors and web pages substitute for ASCII ones, and the fences around
/// an example.
pub fn pasting_mistake(line: &str) -> Option<String> {
    if ["```", "~~~"]
        .iter()
        .any(|fence| line.trim_start().starts_with(fence))
    {
        return Some("the line is a fence of Markdown: delete it".to_owned());
    }
    let foreign = |c: char| c.is_whitespace() && !c.is_ascii();
    if line.contains(TYPOGRAPHIC_QUOTES) {
        return Some("the line has typographic quotes: write \" instead".to_owned());
    }
    let blank = line.chars().find(|c| foreign(*c) || *c == '\u{200B}')?;
    let code = u32::from(blank);
    Some(format!(
        "the line has a blank that is not a space (U+{code:04X}): write a space instead"
    ))
}

fn wrong_value(key: &str, value: &str, message: &str) -> Option<String> {
    let first = value.chars().next();
    let word = value.split('#').next().unwrap_or_default().trim();
    let is_list = value.starts_with(['[', '{']);
    if first.is_none_or(|c| c == '#') {
        return Some(format!("{key:?} has no value after the \"=\""));
    }
    if word.eq_ignore_ascii_case("true") || word.eq_ignore_ascii_case("false") {
        return Some(format!("write {}, in small letters", word.to_lowercase()));
    }
    match first {
        Some('"') if message.contains("escape") => {
            Some("a backslash in double quotes is written twice: \\\\".to_owned())
        }
        Some(quote @ ('"' | '\'')) if value.matches(quote).count() == 1 => {
            Some(format!("the closing {quote} is missing"))
        }
        Some('"' | '\'') => None,
        _ if is_list || key.contains(['"', '[', ' ', ':']) => None,
        _ => Some(format!("the value needs quotes: {key} = \"...\"")),
    }
}

/// Explains a line without `=`.
fn no_value(line: &str) -> Option<String> {
    if line.starts_with('[') && !line.contains(']') {
        return Some("the closing ] is missing".to_owned());
    }
    let is_name = |name: &str| {
        let known = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        !name.is_empty() && name.chars().all(known)
    };
    let name = line.split([':', ' ', '\t']).next().unwrap_or_default();
    is_name(name).then(|| format!("a setting is written with \"=\": {name} = VALUE"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_usual_mistakes_are_explained() {
        for (line, message, expected) in [
            ("addr = “0.0.0.0:1883”", "", "typographic quotes"),
            ("\u{A0}max_qos = 1", "", "U+00A0"),
            ("addr = 0.0.0.0:1883", "", "addr = \"...\""),
            ("allow_anonymous = False", "", "write false"),
            ("max_qos: 1", "", "max_qos = VALUE"),
            ("max_qos", "", "max_qos = VALUE"),
            ("max_qos = # 1", "", "no value"),
            ("data_dir = \"/var/lib", "", "closing \" is missing"),
            ("data_dir = \"C:\\data\"", "missing escaped value", "twice"),
            ("[mqtt", "", "closing ] is missing"),
            ("a = [1, 2", "as it was", "as it was"),
        ] {
            let told = explain(line, 0, message);
            assert!(told.contains(expected), "{line}: {told}");
        }
    }

    #[test]
    fn a_value_is_never_repeated() {
        for line in [
            "bearer_token = s3cret",
            "bearer_token = \"s3cret",
            "bearer_token: s3cret",
            "bearer_token = “s3cret”",
        ] {
            let told = explain(line, 0, "invalid");
            assert!(!told.contains("s3cret"), "{told}");
        }
    }

    #[test]
    fn a_duplicate_name_is_reported_with_its_first_line() {
        let text = "[http]\naddr = 1\n[mqtt]\n addr = 1\naddr = 2\n[ http ]\n[http]\n";
        let at = |place: &str| text.rfind(place).expect("in the text");
        let told = explain(text, at("addr = 2"), DUPLICATE);
        assert!(
            told.starts_with("\"addr\" is given twice; the first time is line 4"),
            "{told}"
        );
        let told = explain(text, at("http]"), DUPLICATE);
        assert!(
            told.starts_with("[http] is given twice; the first time is line 1"),
            "{told}"
        );
    }
}
