//! Aligned columns. A column of numbers is aligned to the right.

use super::printable;
use raftmq_mqtt::text::{Keep, shortened};

/// Spaces between two columns.
const GAP: &str = "  ";

/// A table with a heading.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Table {
    heading: Vec<String>,
    rows: Vec<Vec<String>>,
    /// Maximum column width. A longer cell shifts only the rest of its own row.
    width_max: usize,
    /// Maximum line width. The last column is truncated to fit.
    line_max: usize,
}

/// Wide enough for names chosen by people. A few libraries generate names of 100 characters and more.
const NAMES_WIDTH_MAX: usize = 32;

impl Table {
    /// A table without rows.
    pub fn new<H: Into<String>>(heading: impl IntoIterator<Item = H>) -> Table {
        Table {
            heading: heading.into_iter().map(Into::into).collect(),
            rows: Vec::new(),
            width_max: usize::MAX,
            line_max: usize::MAX,
        }
    }

    /// Limits lines to `columns` characters. Cells of the last column are truncated to fit.
    pub fn within(self, columns: usize) -> Table {
        Table {
            line_max: columns,
            ..self
        }
    }

    /// Limits the column width, so that one long client-chosen name does not widen every row.
    pub fn of_names(self) -> Table {
        Table {
            width_max: NAMES_WIDTH_MAX,
            ..self
        }
    }

    /// Adds a row, which has as many cells as there are columns.
    pub fn row(&mut self, cells: Vec<String>) {
        debug_assert_eq!(cells.len(), self.heading.len());
        let cells = cells.iter().map(|cell| printable(cell)).collect();
        self.rows.push(cells);
    }

    /// Whether there are no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The table as text, one line for each row and one for the heading.
    pub fn render(&self) -> String {
        let columns: Vec<_> = (0..self.heading.len()).map(|at| self.column(at)).collect();
        let mut text = String::new();
        let heading = self
            .heading
            .iter()
            .map(|name| name.to_uppercase())
            .collect::<Vec<_>>();
        for cells in std::iter::once(&heading).chain(&self.rows) {
            let line: Vec<_> = cells
                .iter()
                .zip(&columns)
                .map(|(cell, c)| c.pad(cell))
                .collect();
            text += cut(line.join(GAP).trim_end(), self.line_max).as_str();
            text.push('\n');
        }
        text
    }

    fn column(&self, at: usize) -> Column {
        let cells = || self.rows.iter().filter_map(|row| row.get(at));
        let widths = cells().map(|cell| width(cell));
        let longest = widths.max().unwrap_or(0).min(self.width_max);
        Column {
            width: longest.max(width(&self.heading[at])),
            is_number: !self.is_empty() && cells().all(|cell| is_number(cell)),
        }
    }
}

struct Column {
    width: usize,
    is_number: bool,
}

impl Column {
    fn pad(&self, cell: &str) -> String {
        let spaces = " ".repeat(self.width.saturating_sub(width(cell)));
        match self.is_number {
            true => spaces + cell,
            false => cell.to_owned() + &spaces,
        }
    }
}

/// The number of characters in `text`.
pub fn width(text: &str) -> usize {
    text.chars().count()
}

fn cut(line: &str, columns: usize) -> String {
    match width(line) > columns {
        true => shortened(line, Keep::Chars(columns.saturating_sub(1)), "…"),
        false => line.to_owned(),
    }
}

fn is_number(cell: &str) -> bool {
    cell.is_empty() || cell == "-" || cell.parse::<f64>().is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(heading: &[&str], rows: &[&[&str]]) -> String {
        let mut table = Table::new(heading.iter().copied());
        for row in rows {
            table.row(row.iter().map(|cell| (*cell).to_owned()).collect());
        }
        table.render()
    }

    #[test]
    fn columns_fit_their_longest_cell_and_numbers_are_right_aligned() {
        let text = table(&["topic", "n"], &[&["a/b/c", "9"], &["ä", "1000"]]);
        assert_eq!(text, "TOPIC     N\na/b/c     9\nä      1000\n");
    }

    #[test]
    fn a_long_name_shifts_only_its_own_row() {
        let mut table = Table::new(["name", "n"]).of_names();
        let long = "x".repeat(110);
        for name in ["a", &long] {
            table.row(vec![name.to_owned(), "1".to_owned()]);
        }
        let text = table.render();
        let lengths: Vec<_> = text.lines().map(str::len).collect();
        assert_eq!(lengths, [35, 35, 113], "{text}");
    }

    #[test]
    fn no_line_ends_with_spaces() {
        assert_eq!(table(&["a", "b"], &[&["xyz", ""]]), "A    B\nxyz\n");
    }

    #[test]
    fn an_empty_table_prints_its_heading() {
        assert_eq!(table(&["a", "bc"], &[]), "A  BC\n");
    }

    #[test]
    fn a_line_that_is_too_long_is_cut() {
        let mut table = Table::new(["node", "name"]).within(10);
        table.row(vec!["1".to_owned(), "raftmq-1:5363".to_owned()]);
        assert_eq!(table.render(), "NODE  NAME\n   1  raf…\n");
    }

    #[test]
    fn a_client_cannot_write_to_the_terminal() {
        let text = table(&["id"], &[&["a\x1b[2J\nb"]]);
        assert_eq!(text, "ID\na\\u{1b}[2J\\nb\n");
    }
}
