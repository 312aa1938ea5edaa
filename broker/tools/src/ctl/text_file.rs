//! The text of a file, with the byte order marks and line ends that editors and spreadsheets write.

use raftmq_config::text_file::{Text, raw};
use std::{fs::File, io, path::Path};

/// Room for a million users in mosquitto's indented JSON.
const FILE_BYTES_MAX: u64 = 512 << 20;

/// The content of a file, or of standard input for `-`.
pub fn bytes(path: &Path) -> Result<Vec<u8>, String> {
    match path == Path::new("-") {
        true => raw(Ok(io::stdin()), FILE_BYTES_MAX),
        false => raw(File::open(path), FILE_BYTES_MAX),
    }
}

/// The text of a file, or of standard input for `-`, with LF as line end.
pub fn read(path: &Path) -> Result<String, String> {
    decode(&bytes(path)?)?.checked()
}

/// The text with LF as line end. The caller checks the lines that it uses.
pub fn decode(bytes: &[u8]) -> Result<Text, String> {
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        return Err("this is a workbook or an archive: save the sheet as CSV".to_owned());
    }
    let mut text = Text::decode(bytes);
    text.content = text.content.replace("\r\n", "\n").replace('\r', "\n");
    if let Some(index) = text.content.lines().position(|line| line.contains('\0')) {
        return Err(format!(
            "has a zero byte in line {}, as in UTF-16 without a byte order mark: save the file as UTF-8",
            index + 1
        ));
    }
    Ok(text)
}
