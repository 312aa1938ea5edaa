//! Prose output, wrapped to the terminal's width, with a few words in colour.

use super::{printable, table::width, terminal};

/// The width used if the terminal's width is unknown.
const COLUMNS_DEFAULT: usize = 80;
/// Longer lines of prose are hard to read.
const COLUMNS_MAX: usize = 120;

/// Width and colour support of the text output.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Page {
    columns: usize,
    has_colours: bool,
}

/// A highlight colour.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Colour {
    /// A failure.
    Red,
    /// A warning.
    Yellow,
    /// All is well.
    Green,
}

impl Colour {
    /// SGR parameters (ECMA-48 §8.3.117).
    fn code(self) -> &'static str {
        match self {
            Self::Red => "1;31",
            Self::Yellow => "33",
            Self::Green => "32",
        }
    }
}

impl Page {
    /// Detects the width and colour support of standard output.
    pub fn of_terminal() -> Page {
        let columns = terminal::columns().unwrap_or(COLUMNS_DEFAULT);
        Page {
            columns: columns.min(COLUMNS_MAX),
            has_colours: terminal::has_colours(),
        }
    }

    /// A page of a certain width without colours.
    #[cfg(test)]
    pub fn plain(columns: usize) -> Page {
        Page {
            columns,
            has_colours: false,
        }
    }

    /// The line width in columns.
    pub fn columns(self) -> usize {
        self.columns
    }

    /// Wraps a paragraph that begins with `lead`, and indents further lines by the width of `lead`. Words are never
    /// split, so commands and paths can be copied.
    pub fn paragraph(self, lead: &str, text: &str) -> String {
        let indent = width(lead);
        let (mut lines, mut column) = (lead.to_owned(), indent);
        for (at, word) in printable(text).split(' ').enumerate() {
            let columns = width(word);
            if at > 0 && column + 1 + columns > self.columns {
                lines.truncate(lines.trim_end().len());
                lines += &format!("\n{}", " ".repeat(indent));
                column = indent;
            } else if at > 0 {
                lines.push(' ');
                column += 1;
            }
            lines += word;
            column += columns;
        }
        lines + "\n"
    }

    /// Sentences, each as a paragraph of its own.
    pub fn sentences(self, sentences: &[String]) -> String {
        let paragraphs = sentences.iter().map(|text| self.paragraph("", text));
        paragraphs.collect()
    }

    /// A word in a colour, if the terminal has colours.
    pub fn paint(self, colour: Colour, text: &str) -> String {
        match self.has_colours {
            true => format!("\x1b[{}m{text}\x1b[0m", colour.code()),
            false => text.to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_paragraph_keeps_to_the_width_and_cuts_no_word() {
        let page = Page::plain(20);
        let text = "on its machine: systemctl status raftmq-broker.service";
        let expected = "  → on its machine:\n    systemctl status\n    raftmq-broker.service\n";
        assert_eq!(page.paragraph("  → ", text), expected);
        assert_eq!(page.paragraph("", "short"), "short\n");
    }

    #[test]
    fn text_of_a_client_stays_on_its_line() {
        let text = Page::plain(80).paragraph("", "client a\nb\x1b[2J");
        assert_eq!(text, "client a\\nb\\u{1b}[2J\n");
    }

    #[test]
    fn colours_are_for_terminals() {
        let page = Page::plain(80);
        assert_eq!(page.paint(Colour::Red, "CRITICAL"), "CRITICAL");
        let page = Page {
            has_colours: true,
            ..page
        };
        assert_eq!(page.paint(Colour::Red, "x"), "\x1b[1;31mx\x1b[0m");
    }
}
