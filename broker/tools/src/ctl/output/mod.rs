//! Text on the terminal. Clients choose their identifiers, user names and topics, so all text passes
//! [`printable`] or [`json`] before it is printed: no client can move the cursor of an operator.

pub mod generic;
mod page;
mod printable;
pub mod screen;
pub mod table;
pub mod terminal;
mod time;

pub use page::{Colour, Page};
pub use printable::{json, json_line, name, printable};
pub use time::{shown_ms, shown_rfc3339, shown_time, until};

use super::Failure;
use std::io::Write;

/// Writes to standard output. `println!` would panic when its reader has closed it.
pub fn print(text: &str) -> Result<(), Failure> {
    let mut stdout = std::io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    Ok(stdout.flush()?)
}

/// Writes a warning about an incomplete response to standard error.
pub fn warn(warning: &str) {
    note(&format!("warning: {warning}"));
}

/// Writes a line to standard error.
pub fn note(text: &str) {
    eprintln!("raftmq: {}", printable(text));
}

/// One line for each fact that has a value.
pub fn facts(lines: &[(&str, String)]) -> String {
    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let lines = lines.iter().filter(|(_, value)| !value.is_empty());
    lines
        .map(|(name, value)| format!("{name:width$}  {}\n", printable(value)))
        .collect()
}

/// The cells of a table's row.
macro_rules! cells {
    ($($cell:expr),* $(,)?) => { vec![$($cell.to_string()),*] };
}
pub(crate) use cells;

/// A value that may be absent, as text.
pub fn or_empty(value: Option<impl ToString>) -> String {
    value.map(|it| it.to_string()).unwrap_or_default()
}

/// `1 client`, `2 clients`.
pub fn count(number: u64, one: &str, many: &str) -> String {
    match number {
        1 => format!("1 {one}"),
        number => format!("{number} {many}"),
    }
}

/// `a`, `a and b`, `a, b and c`.
pub fn list<T: ToString>(items: &[T]) -> String {
    let texts: Vec<_> = items.iter().map(ToString::to_string).collect();
    match &*texts {
        [] => String::new(),
        [one] => one.clone(),
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

/// `node 1`, `nodes 1 and 2`.
pub fn nodes<T: ToString>(ids: &[T]) -> String {
    let word = if ids.len() == 1 { "node" } else { "nodes" };
    format!("{word} {}", list(ids))
}
