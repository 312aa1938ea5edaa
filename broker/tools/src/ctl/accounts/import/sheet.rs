//! The rows of a CSV file, whichever separator a spreadsheet has chosen.

use csv::{ReaderBuilder, StringRecord};

/// In the order of preference. A cell of a file with semicolons often has commas.
const SEPARATORS: [u8; 4] = *b"\t;,|";
/// The rows that decide on separator and header.
pub const SAMPLE_ROWS: usize = 50;

pub struct Row {
    pub line: usize,
    pub cells: StringRecord,
}

#[derive(Clone, Copy)]
pub struct Sheet<'t> {
    text: &'t str,
    separator: u8,
    /// Lines before `text`.
    skipped: usize,
}

impl<'t> Sheet<'t> {
    /// `rating` says how well a row fits the expected columns. The separator with the best row wins, then the one that
    /// splits the most rows.
    pub fn new(text: &'t str, rating: impl Fn(&Row) -> usize) -> Self {
        let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
        if let [b's' | b'S', b'e' | b'E', b'p' | b'P', b'=', separator, ..] =
            first.trim_start_matches('"').as_bytes()
            && separator.is_ascii()
        {
            return Sheet {
                text: rest,
                separator: *separator,
                skipped: 1,
            };
        }
        let with = |separator| Sheet {
            text,
            separator,
            skipped: 0,
        };
        let fit = |sheet: &Sheet<'_>| {
            let rows: Vec<_> = sheet.rows().take(SAMPLE_ROWS).flatten().collect();
            let split = rows.iter().filter(|row| row.cells.len() > 1).count();
            (rows.iter().map(&rating).max(), split)
        };
        let best = SEPARATORS.into_iter().rev().map(with).max_by_key(fit);
        best.unwrap_or(with(b','))
    }

    /// The rows that have content and are not comments.
    pub fn rows(self) -> impl Iterator<Item = Result<Row, csv::Error>> + use<'t> {
        let mut builder = ReaderBuilder::new();
        builder
            .has_headers(false)
            .flexible(true)
            .delimiter(self.separator);
        let records = builder.from_reader(self.text.as_bytes()).into_records();
        let rows = records.map(move |cells| -> Result<Row, csv::Error> {
            let cells = cells?;
            // The position is before the empty lines that the reader has skipped.
            let (byte, line) = cells
                .position()
                .map_or((0, 1), |at| (at.byte() as usize, at.line() as usize));
            let rest = self.text.as_bytes().get(byte..).unwrap_or_default();
            let line = self.skipped + line + rest.iter().take_while(|byte| **byte == b'\n').count();
            Ok(Row { line, cells })
        });
        rows.filter(|row| match row {
            Ok(row) => row
                .filled()
                .next()
                .is_some_and(|(at, cell)| at > 0 || !is_comment(cell)),
            Err(_) => true,
        })
    }
}

/// Also the fence around a list that was copied from Markdown.
///
/// `#` alone heads a column of row numbers, and `#N/A` is an error of the spreadsheet.
fn is_comment(cell: &str) -> bool {
    cell.starts_with("# ") || cell.starts_with("```")
}

impl Row {
    /// The cells that are not empty, with their positions.
    pub fn filled(&self) -> impl Iterator<Item = (usize, &str)> {
        self.cells
            .iter()
            .map(value)
            .enumerate()
            .filter(|(_, cell)| !cell.is_empty())
    }
}

/// A cell without the spaces around it, and without the marks that keep it text in a spreadsheet.
pub fn value(cell: &str) -> &str {
    let cell =
        cell.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\u{feff}' | '\u{200b}'));
    let quoted = cell.strip_prefix("=\"").or_else(|| cell.strip_prefix('"'));
    match quoted.and_then(|rest| rest.strip_suffix('"')) {
        Some(text) => text,
        None => unguarded(cell),
    }
}

/// Whether a spreadsheet would take the text for a formula, or drop its first character.
pub fn needs_guard(text: &str) -> bool {
    text.starts_with(['=', '+', '-', '@', '\''])
}

/// The text without the apostrophe that guards it.
pub fn unguarded(cell: &str) -> &str {
    cell.strip_prefix('\'')
        .filter(|text| needs_guard(text))
        .unwrap_or(cell)
}
