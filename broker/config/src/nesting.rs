//! Limits the depth of a TOML text before it is parsed.
//!
//! The parser limits nested values and the parts of a key, each to 80. Their product overflows the stack of any code that
//! walks or drops the tree.

/// Above each of the parser's own limits, and far above any real file.
const DEPTH_MAX: usize = 128;

/// The text nests tables, lists and dotted keys too deeply.
#[derive(Debug, PartialEq, Eq)]
pub struct TooDeep {
    /// The line on which the limit is passed, from 1.
    pub line: usize,
}

impl std::fmt::Display for TooDeep {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            formatter,
            "tables, lists and dotted keys are nested more than {DEPTH_MAX} deep"
        )
    }
}

/// Checks the depth of each value below its table header. The text need not be valid TOML.
///
/// # Errors
/// [`TooDeep`].
pub fn check_nesting(text: &str) -> Result<(), TooDeep> {
    // The depth inside each open bracket.
    let mut open = Vec::new();
    let mut depth = 0;
    let mut rest = text.as_bytes();
    while let Some((byte, after)) = rest.split_first() {
        rest = match byte {
            b'"' | b'\'' => after_string(rest),
            b'#' => &after[after.iter().take_while(|byte| **byte != b'\n').count()..],
            _ => after,
        };
        match byte {
            b'.' => depth += 1,
            b'[' | b'{' => {
                depth += 1;
                open.push(depth);
            }
            b']' | b'}' => _ = open.pop(),
            b',' => depth = open.last().copied().unwrap_or(0),
            b'\n' if open.is_empty() => depth = 0,
            _ => {}
        }
        if depth > DEPTH_MAX {
            let line = text[..text.len() - rest.len()].lines().count();
            return Err(TooDeep { line });
        }
    }
    Ok(())
}

/// The bytes after the string with which `text` begins.
fn after_string(text: &[u8]) -> &[u8] {
    let quote = text[0];
    let is_multiline = text.starts_with(&[quote; 3]);
    let (delimiter, mut rest) = text.split_at(if is_multiline { 3 } else { 1 });
    loop {
        if let Some(after) = rest.strip_prefix(delimiter) {
            // The content of a multi-line string can end with quotes.
            return &after[after
                .iter()
                .take(2)
                .take_while(|byte| is_multiline && **byte == quote)
                .count()..];
        }
        rest = match rest {
            [] => return rest,
            [b'\n', ..] if !is_multiline => return rest,
            [b'\\', b'\\' | b'"', after @ ..] if quote == b'"' => after,
            [_, after @ ..] => after,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_and_brackets_count_together_but_strings_comments_and_neighbours_do_not() {
        let noise = "[{.".repeat(200);
        let flat = [
            format!("# it's {noise}"),
            format!(r#"a = ["\"{noise}", '\', '{noise}']"#),
            format!("a = '''\n'{noise}''''"),
            format!("a = [{}]", "{ b.c = 1.5 },\n".repeat(200)),
            "[[a.b]]\nc.d = 1\n".repeat(200),
        ];
        let deep = format!("{}a = {{", "a.".repeat(70)).repeat(70);
        for text in flat {
            assert_eq!(check_nesting(&text), Ok(()), "{text}");
            let text = format!("{text}\n{deep}");
            assert_eq!(
                check_nesting(&text),
                Err(TooDeep {
                    line: text.lines().count()
                })
            );
        }
    }
}
