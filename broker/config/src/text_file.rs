//! Reads the text files that people write: settings, files of plugins, secrets and lists.
//!
//! Each error is a phrase that follows the name of the file.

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
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return Err("is UTF-16, as some editors of Windows write it: save it as UTF-8".to_owned());
    }
    while bytes.starts_with("\u{feff}".as_bytes()) {
        bytes.drain(..3);
    }
    Ok(bytes)
}

/// The text without its byte order mark.
///
/// # Errors
/// As [`bytes`], or the file is not UTF-8.
pub fn read(path: &Path, bytes_max: u64) -> Result<String, String> {
    String::from_utf8(bytes(path, bytes_max)?).map_err(|error| {
        let offset = error.utf8_error().valid_up_to();
        format!("is not UTF-8 (at byte {offset}): save it as UTF-8")
    })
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
        assert!(of(b"\xff\xfea\0").contains("UTF-16"));
        assert!(of(b"ab\xe4").contains("at byte 2"));
    }
}
