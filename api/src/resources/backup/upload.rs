//! Splits the body of an import while it arrives: the backup file goes to a writer, and only the rest stays in memory.

use std::io::{self, Write};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_api_types::Code;

use crate::error::ApiError;

/// The state of the JSON text between two of its bytes.
pub(super) struct Upload<W> {
    /// The JSON text, with an empty string as the value of `file`.
    pub(super) rest: Vec<u8>,
    pub(super) file: W,
    within: Within,
    depth: usize,
    /// Base64 that is not decoded yet. The last group waits, because only that one may have padding.
    encoded: Vec<u8>,
    /// An incomplete escape sequence in the value of `file`.
    escape: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Within {
    Structure,
    Text,
    /// Directly behind a backslash in a `Text`.
    Escape,
    File,
}

fn not_base64() -> ApiError {
    ApiError::new(Code::InvalidBase64, "The file is not base64.")
}

pub(super) fn not_stored(error: io::Error) -> ApiError {
    let message = format!("The backup cannot be stored in the data directory: {error}.");
    ApiError::new(Code::ChangeRefused, message)
}

impl<W: Write> Upload<W> {
    pub(super) fn new(file: W) -> Self {
        Upload {
            rest: Vec::new(),
            file,
            within: Within::Structure,
            depth: 0,
            encoded: Vec::new(),
            escape: Vec::new(),
        }
    }

    pub(super) fn push(&mut self, mut part: &[u8]) -> Result<(), ApiError> {
        while let Some((&byte, behind)) = part.split_first() {
            if self.within != Within::File {
                self.push_to_rest(byte);
            } else if byte == b'\\' || !self.escape.is_empty() {
                self.push_to_escape(byte)?;
            } else if byte == b'"' {
                self.rest.push(byte);
                self.within = Within::Structure;
            } else {
                let end = part.iter().position(|byte| matches!(byte, b'"' | b'\\'));
                let (plain, behind) = part.split_at(end.unwrap_or(part.len()));
                self.encoded.extend_from_slice(plain);
                part = behind;
                continue;
            }
            part = behind;
        }
        let inner_bytes = self.encoded.len().saturating_sub(1) / 4 * 4;
        if self.encoded[..inner_bytes].ends_with(b"=") {
            return Err(not_base64());
        }
        self.decode(inner_bytes)
    }

    /// Ends the file. `parsed` is the value of `file` in `rest`, which is not empty if the key has an escape sequence.
    pub(super) fn finish(mut self, parsed: &str) -> Result<W, ApiError> {
        self.encoded.extend_from_slice(parsed.as_bytes());
        self.decode(self.encoded.len())?;
        Ok(self.file)
    }

    fn decode(&mut self, bytes: usize) -> Result<(), ApiError> {
        let decoded = BASE64_STANDARD.decode(self.encoded.drain(..bytes));
        let decoded = decoded.map_err(|_| not_base64())?;
        self.file.write_all(&decoded).map_err(not_stored)
    }

    fn push_to_rest(&mut self, byte: u8) {
        match (self.within, byte) {
            (Within::Structure, b'"') if self.is_before_file() => self.within = Within::File,
            (Within::Structure, b'"') | (Within::Escape, _) => self.within = Within::Text,
            (Within::Structure, b'{' | b'[') => self.depth += 1,
            (Within::Structure, b'}' | b']') => self.depth = self.depth.saturating_sub(1),
            (Within::Text, b'\\') => self.within = Within::Escape,
            (Within::Text, b'"') => self.within = Within::Structure,
            _ => {}
        }
        self.rest.push(byte);
    }

    fn is_before_file(&self) -> bool {
        let key = self.rest.trim_ascii_end().strip_suffix(b":");
        let before = key.and_then(|key| key.trim_ascii_end().strip_suffix(br#""file""#));
        self.depth == 1 && before.is_some_and(|before| !before.ends_with(b"\\"))
    }

    /// Some JSON libraries write `/`, `+` or `=` as an escape sequence.
    fn push_to_escape(&mut self, byte: u8) -> Result<(), ApiError> {
        self.escape.push(byte);
        let meant = match self.escape[..] {
            [_, b'/'] => Some(b'/'),
            [_, b'u', b'0', b'0', high, low] => {
                let digit = |byte| char::from(byte).to_digit(16);
                (digit(high).zip(digit(low))).map(|(high, low)| (high * 16 + low) as u8)
            }
            [_] | [_, b'u', ..] if self.escape.len() < 6 => return Ok(()),
            _ => None,
        };
        self.escape.clear();
        self.encoded.push(meant.ok_or_else(not_base64)?);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(text: &str, part_bytes: usize) -> Result<(Vec<u8>, String), ApiError> {
        let mut upload = Upload::new(Vec::new());
        for part in text.as_bytes().chunks(part_bytes) {
            upload.push(part)?;
        }
        let rest = String::from_utf8(upload.rest.clone()).unwrap();
        Ok((upload.finish("")?, rest))
    }

    #[test]
    fn the_file_is_found_however_the_body_is_cut_and_escaped() {
        let around = |file: &str| {
            format!(r#"{{"a": {{"file": "x"}}, "b\"file": "\\", "file" : "{file}", "c": "file"}}"#)
        };
        let text = around(r"QUJD\/\u002B8\u003d");
        for part_bytes in 1..=text.len() {
            let expected = (b"ABC\xff\xef".to_vec(), around(""));
            assert_eq!(split(&text, part_bytes), Ok(expected));
        }
    }

    #[test]
    fn a_file_that_is_not_base64_is_refused_however_the_body_is_cut() {
        for file in ["QUJ", "QQ==QUJD", "QU?D", r"QUJD\n", r"QUJ\u0144"] {
            for part_bytes in 1..20 {
                let refused = split(&format!(r#"{{"file":"{file}"}}"#), part_bytes);
                assert_eq!(refused, Err(not_base64()), "{file}");
            }
        }
    }
}
