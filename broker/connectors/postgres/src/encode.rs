//! Writes values in the forms that the types of PostgreSQL read.

use std::fmt::{Display, Write};

use tokio_postgres::types::Type;

use crate::catalog::Column;
use crate::cell::{Cell, timestamp};
use crate::json::for_each_child;
use crate::mapping::{Field, Source};
use crate::time;

/// The signature, no flags, and no extension.
pub(crate) const BINARY_HEADER: &[u8] = b"PGCOPY\n\xff\r\n\0\0\0\0\0\0\0\0\0";
pub(crate) const BINARY_TRAILER: &[u8] = &[0xff, 0xff];

/// PostgreSQL counts from the year 2000.
const EPOCH_UNIX_MICROS: i64 = 946_684_800_000_000;
/// The limit of PostgreSQL.
const ARRAY_DIMENSIONS_MAX: usize = 6;

/// The types that need more than a value's plain text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Integer,
    Number,
    Time,
    /// A time or date without a zone, which the connector writes in UTC.
    PlainTime,
    Json,
    Bytes,
    Other,
}

impl Kind {
    /// `category` is that of `pg_type`.
    pub fn of(builtin: Option<&Type>, category: &str) -> Self {
        match builtin {
            Some(&Type::INT2 | &Type::INT4 | &Type::INT8) => Self::Integer,
            Some(&Type::TIMESTAMPTZ) => Self::Time,
            Some(&Type::TIMESTAMP | &Type::DATE) => Self::PlainTime,
            Some(&Type::JSON | &Type::JSONB) => Self::Json,
            Some(&Type::BYTEA) => Self::Bytes,
            _ if category == "N" => Self::Number,
            _ => Self::Other,
        }
    }
}

/// Appends a value that is not NULL. The server checks whether the type takes it.
pub(crate) fn text(cell: &Cell<'_>, kind: Kind, out: &mut String) -> Result<(), String> {
    match (kind, cell) {
        (Kind::Bytes, Cell::Bytes(bytes)) => hexadecimal(bytes, out),
        (Kind::Bytes, _) => hexadecimal(plain(cell)?.as_bytes(), out),
        (Kind::Json, Cell::Text(_) | Cell::Time(_)) => {
            append(serde_json::Value::String(plain(cell)?), out)
        }
        (Kind::Integer | Kind::Number, Cell::Bool(value)) => append(u8::from(*value), out),
        (Kind::Integer | Kind::Number, Cell::Time(micros)) => append(micros / 1000, out),
        (Kind::Integer, _) if let Some(whole) = whole_number(cell) => append(whole, out),
        (Kind::Time | Kind::PlainTime, _) if let Some(micros) = time::of(cell)? => {
            append(timestamp(micros)?, out)
        }
        (Kind::PlainTime, _) if cell.as_str().is_some_and(time::has_zone) => {
            return Err(
                "the column would drop the time zone of the text; name its format in the mapping"
                    .into(),
            );
        }
        (_, Cell::Bool(value)) => append(value, out),
        (_, Cell::Integer(number)) => append(number, out),
        (_, Cell::Time(micros)) => append(timestamp(*micros)?, out),
        _ => out.push_str(
            cell.as_str()
                .ok_or("the bytes are not UTF-8; only a column of type bytea takes them")?,
        ),
    }
    Ok(())
}

fn plain(cell: &Cell<'_>) -> Result<String, String> {
    let mut out = String::new();
    text(cell, Kind::Other, &mut out).map(|()| out)
}

fn append(value: impl Display, out: &mut String) {
    // Writing to a string cannot fail.
    let _ = write!(out, "{value}");
}

/// Many encoders write the integer 21 as `21.0`, or 1000000 as `1e6`.
fn whole_number(cell: &Cell<'_>) -> Option<i128> {
    let (number, exact) = cell.as_number()?;
    let is_exact = number.fract() == 0.0 && number.abs() < 2_f64.powi(53);
    exact.or(is_exact.then_some(number as i128))
}

pub(crate) fn hexadecimal(bytes: &[u8], out: &mut String) {
    let digit = |half: u8| char::from(b"0123456789abcdef"[usize::from(half)]);
    out.push_str("\\x");
    out.extend(
        bytes
            .iter()
            .flat_map(|byte| [digit(byte >> 4), digit(byte & 15)]),
    );
}

/// Each element is written as it would be for a column of its type.
pub(crate) fn array(
    json: &str,
    kind: Kind,
    dimension: usize,
    out: &mut String,
) -> Result<(), String> {
    if dimension > ARRAY_DIMENSIONS_MAX {
        return Err(format!(
            "an array has at most {ARRAY_DIMENSIONS_MAX} dimensions"
        ));
    }
    let (mut written, mut separator) = (Ok(()), "");
    out.push('{');
    for_each_child(json, |_, element| {
        if written.is_ok() {
            out.push_str(std::mem::replace(&mut separator, ","));
            written = array_element(element, kind, dimension, out);
        }
    });
    out.push('}');
    written
}

fn array_element(json: &str, kind: Kind, dimension: usize, out: &mut String) -> Result<(), String> {
    match Cell::of_json(json)? {
        Cell::Null => out.push_str("NULL"),
        Cell::Json(_) if json.starts_with('[') => array(json, kind, dimension + 1, out)?,
        cell => {
            let mut value = String::new();
            text(&cell, kind, &mut value)?;
            let escaped = value.replace('\\', "\\\\").replace('"', "\\\"");
            append(format_args!("\"{escaped}\""), out);
        }
    }
    Ok(())
}

/// Appends a field in the text format of `COPY`.
pub(crate) fn copy_field(text: Option<&str>, out: &mut Vec<u8>) {
    let Some(text) = text else {
        return out.extend_from_slice(b"\\N");
    };
    for byte in text.bytes() {
        match byte {
            b'\\' => out.extend_from_slice(b"\\\\"),
            b'\t' => out.extend_from_slice(b"\\t"),
            b'\n' => out.extend_from_slice(b"\\n"),
            b'\r' => out.extend_from_slice(b"\\r"),
            _ => out.push(byte),
        }
    }
}

/// Whether [`binary_row`] can write all values of a source to this column.
pub(crate) fn has_binary_form(source: &Source, column: &Column) -> bool {
    let natural = match source {
        Source::Message(Field::Sequence | Field::Index) => Type::INT8,
        Source::Message(Field::Qos) => Type::INT2,
        Source::Message(Field::Time) => Type::TIMESTAMPTZ,
        Source::Message(Field::Retain) => Type::BOOL,
        Source::Message(Field::Payload | Field::CorrelationData) => Type::BYTEA,
        Source::Message(Field::Json | Field::UserProperties) => Type::JSONB,
        Source::Message(
            Field::Topic | Field::ClientId | Field::Username | Field::Origin | Field::Id,
        )
        | Source::Level(_)
        | Source::UserProperty(_) => Type::TEXT,
        _ => return false,
    };
    column.builtin == Some(natural)
}

/// Appends a row in the binary format of `COPY`.
pub(crate) fn binary_row(
    cells: &[Cell<'_>],
    columns: &[Column],
    out: &mut Vec<u8>,
) -> Result<(), String> {
    // A table has at most 1,600 columns.
    out.extend_from_slice(&(cells.len() as i16).to_be_bytes());
    for (cell, column) in cells.iter().zip(columns) {
        match cell {
            Cell::Null => out.extend_from_slice(&(-1_i32).to_be_bytes()),
            Cell::Bool(value) => binary_field(&[], &[u8::from(*value)], out)?,
            Cell::Integer(qos) if column.builtin == Some(Type::INT2) => {
                binary_field(&[], &(*qos as i16).to_be_bytes(), out)?;
            }
            Cell::Integer(number) => binary_field(&[], &number.to_be_bytes(), out)?,
            Cell::Time(micros) => {
                binary_field(&[], &(micros - EPOCH_UNIX_MICROS).to_be_bytes(), out)?
            }
            Cell::Number(text) => binary_field(&[], text.as_bytes(), out)?,
            Cell::Text(text) => binary_field(&[], text.as_bytes(), out)?,
            Cell::Bytes(bytes) => binary_field(&[], bytes, out)?,
            // The first byte is the version of the format.
            Cell::Json(json) => binary_field(&[1], json.as_bytes(), out)?,
        }
    }
    Ok(())
}

fn binary_field(prefix: &[u8], value: &[u8], out: &mut Vec<u8>) -> Result<(), String> {
    let length =
        i32::try_from(prefix.len() + value.len()).map_err(|_| "a value has more than 2 GiB")?;
    out.extend_from_slice(&length.to_be_bytes());
    out.extend_from_slice(prefix);
    out.extend_from_slice(value);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_json_value_is_written_for_the_type_of_its_column() {
        for (json, kind, expected) in [
            ("1798135200", Kind::Time, "2026-12-24T18:00:00Z"),
            ("1798135200.25", Kind::Time, "2026-12-24T18:00:00.25Z"),
            ("\"1798135200001\"", Kind::Time, "2026-12-24T18:00:00.001Z"),
            (
                "1798135200000001999",
                Kind::Time,
                "2026-12-24T18:00:00.000001Z",
            ),
            (
                "\"2026-12-24T19:00:00+01:00\"",
                Kind::Time,
                "2026-12-24T18:00:00Z",
            ),
            ("21.0", Kind::Integer, "21"),
            ("21.5", Kind::Integer, "21.5"),
            ("9007199254740993", Kind::Integer, "9007199254740993"),
            ("true", Kind::Number, "1"),
            (r#""a\"b""#, Kind::Json, r#""a\"b""#),
            (r#""a\"b""#, Kind::Other, r#"a"b"#),
            (r#""ab""#, Kind::Bytes, r"\x6162"),
        ] {
            let mut out = String::new();
            text(&Cell::of_json(json).unwrap(), kind, &mut out).unwrap();
            assert_eq!(out, expected);
        }
        assert!(text(&Cell::Number("1e300"), Kind::Time, &mut String::new()).is_err());
    }

    #[test]
    fn an_element_is_written_like_a_value_of_its_type() {
        for (json, kind, expected) in [
            (
                r#"[[1, null], ["a\"", "NULL"]]"#,
                Kind::Other,
                r#"{{"1",NULL},{"a\"","NULL"}}"#,
            ),
            ("[21.0, true]", Kind::Integer, r#"{"21","1"}"#),
            (
                "[1798135200]",
                Kind::PlainTime,
                r#"{"2026-12-24T18:00:00Z"}"#,
            ),
            (r#"["a"]"#, Kind::Json, r#"{"\"a\""}"#),
        ] {
            let mut out = String::new();
            array(json, kind, 1, &mut out).unwrap();
            assert_eq!(out, expected);
        }
    }
}
