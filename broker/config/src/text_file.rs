//! Reads the text files that people write: settings, files of plugins, secrets and lists.
//!
//! Each error is a phrase that follows the name of the file.

use encoding_rs::{Encoding, UTF_8};
use std::{fs::File, io::Read, path::Path};

/// All bytes of a file or of standard input, as they are.
///
/// # Errors
/// They cannot be read, or are more than `bytes_max`.
pub fn raw(input: std::io::Result<impl Read>, bytes_max: u64) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let read = input.and_then(|it| it.take(bytes_max + 1).read_to_end(&mut bytes));
    match read.map_err(|error| format!("cannot be read: {error}"))? as u64 > bytes_max {
        true => Err(format!("has more than {bytes_max} bytes")),
        false => Ok(bytes),
    }
}

/// The bytes of a text without its byte order mark, for a file whose lines need not all be UTF-8.
///
/// # Errors
/// As [`raw`], or the file is in UTF-16.
pub fn bytes(path: &Path, bytes_max: u64) -> Result<Vec<u8>, String> {
    let mut bytes = raw(File::open(path), bytes_max)?;
    let (encoding, mark_bytes) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
    if encoding != UTF_8 {
        return Err("is UTF-16, as some editors of Windows write it: save it as UTF-8".to_owned());
    }
    bytes.drain(..mark_bytes);
    Ok(bytes)
}

/// The text of a file, as [`Text::decode`] reads it.
///
/// # Errors
/// As [`raw`] and [`Text::checked`].
pub fn read(path: &Path, bytes_max: u64) -> Result<String, String> {
    Text::decode(&raw(File::open(path), bytes_max)?).checked()
}

/// A decoded text. Its reader must check each line that it uses, so that no name or password changes unnoticed.
pub struct Text {
    /// Has no byte order mark, and U+FFFD in the place of invalid bytes.
    pub content: String,
    encoding: &'static Encoding,
    has_invalid_bytes: bool,
}

impl Text {
    /// Decodes UTF-8, or UTF-16 if a byte order mark says so.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Text {
        let (content, encoding, has_invalid_bytes) = UTF_8.decode(bytes);
        Text {
            content: content.into_owned(),
            encoding,
            has_invalid_bytes,
        }
    }

    /// Checks these lines of the content, each with its number.
    ///
    /// # Errors
    /// One of them had invalid bytes.
    pub fn check<'t>(
        &self,
        mut lines: impl Iterator<Item = (usize, &'t str)>,
    ) -> Result<(), String> {
        if self.has_invalid_bytes
            && let Some((number, _)) =
                lines.find(|(_, line)| line.contains(char::REPLACEMENT_CHARACTER))
        {
            let name = self.encoding.name();
            return Err(format!(
                "is not {name} (in line {number}): save it as UTF-8"
            ));
        }
        Ok(())
    }

    /// The content, after a check of all lines.
    ///
    /// # Errors
    /// As [`Text::check`].
    pub fn checked(self) -> Result<String, String> {
        self.check((1..).zip(self.content.lines()))?;
        Ok(self.content)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_gives_its_text_or_the_cause() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let of = |content: &[u8]| {
            std::fs::write(&file, content).unwrap();
            read(file.path(), 6).unwrap_or_else(|why| why)
        };
        assert_eq!(of("\u{feff}ä\n".as_bytes()), "ä\n");
        assert!(of(b"1234567").contains("more than 6 bytes"));
        assert_eq!(of("\u{fffd}".as_bytes()), "\u{fffd}");
        assert_eq!(of(b"\xff\xfe\xe4\0"), "ä");
        assert_eq!(of(b"\xfe\xff\0\xe4"), "ä");
        assert!(of(b"\xff\xfea").contains("is not UTF-16LE"));
        assert!(of(b"a\r\nb\xe4").contains("is not UTF-8 (in line 2)"));
    }
}
