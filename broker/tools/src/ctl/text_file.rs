//! The text of a file, in the encodings and with the line ends that editors and spreadsheets write.

use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};
use raftmq_config::text_file::raw;
use std::{fs::File, io, path::Path};

/// Room for a million users in mosquitto's indented JSON.
const FILE_BYTES_MAX: u64 = 512 << 20;

pub struct Text {
    /// With LF as line end, and without a byte order mark.
    pub content: String,
    /// The first line that shows the file to be in Windows-1252.
    pub first_legacy_line: Option<usize>,
}

/// The content of a file, or of standard input for `-`.
pub fn bytes(path: &Path) -> Result<Vec<u8>, String> {
    match path == Path::new("-") {
        true => raw(Ok(io::stdin()), FILE_BYTES_MAX),
        false => raw(File::open(path), FILE_BYTES_MAX),
    }
}

pub fn decode(bytes: Vec<u8>) -> Result<Text, String> {
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err("this is a workbook or an archive: save the sheet as CSV".to_owned());
    }
    let (encoding, mark) = Encoding::for_bom(&bytes).unwrap_or_else(|| (guess(&bytes), 0));
    let content = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    let content = content.ok_or_else(|| {
        format!(
            "the file is not valid {}: save it as UTF-8",
            encoding.name()
        )
    })?;
    let content = content.replace("\r\n", "\n").replace('\r', "\n");
    if let Some(index) = content.lines().position(|line| line.contains('\0')) {
        return Err(format!(
            "line {} has a zero byte: save the file as text in UTF-8",
            index + 1
        ));
    }
    let legacy =
        (encoding == WINDOWS_1252).then(|| content.lines().position(|line| !line.is_ascii()));
    Ok(Text {
        first_legacy_line: legacy.flatten().map(|index| index + 1),
        content,
    })
}

/// The encoding of a file without a byte order mark.
fn guess(bytes: &[u8]) -> &'static Encoding {
    // In UTF-16, every ASCII character has a zero byte. A stray one is not enough.
    let start = &bytes[..bytes.len().min(1024)];
    let is_wide = start.iter().filter(|byte| **byte == 0).count() * 4 > start.len();
    match start.iter().position(|byte| *byte == 0).filter(|_| is_wide) {
        Some(at) if at % 2 == 0 => UTF_16BE,
        Some(_) => UTF_16LE,
        // A file that is UTF-8 in parts must not be read as anything else.
        None if std::str::from_utf8(bytes).is_ok()
            || bytes.utf8_chunks().any(|part| !part.valid().is_ascii()) =>
        {
            UTF_8
        }
        None => WINDOWS_1252,
    }
}
