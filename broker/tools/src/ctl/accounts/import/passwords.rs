//! Generates passwords, and writes them out before the cluster gets their hashes, so that no interruption loses one.
//!
//! A file is only appended to. Its passwords are used again, so a user has one line however often the import is run.

use super::{
    super::print_secret,
    sheet::{needs_guard, unguarded},
};
use crate::{
    backup::folder_of,
    ctl::{Failure, Format, output},
};
use encoding_rs::UTF_8;
use raftmq_plugin_api::secret;
use rustix::fs::{FlockOperation, flock};
use serde_json::json;
use std::{
    collections::HashMap,
    fs::{self, File, Permissions},
    io::{self, Read, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt},
    path::{Path, PathBuf},
};

const HEADER: &str = "name,password\n";
const PRIVATE: u32 = 0o600;

pub enum Passwords {
    File {
        path: PathBuf,
        file: File,
        /// The passwords of earlier runs, by user name.
        earlier: HashMap<String, String>,
    },
    /// Standard output. In JSON, the passwords are the first field of the answer.
    Printed { format: Format, has_begun: bool },
}

fn failure(path: &Path, error: &io::Error) -> Failure {
    Failure::refused(&format!("{}: {error}", path.display()))
}

impl Passwords {
    pub fn printed(format: Format) -> Passwords {
        Passwords::Printed {
            format,
            has_begun: false,
        }
    }

    /// Creates or continues a file. Excel needs a byte order mark if not `is_ascii`.
    pub fn open(path: &Path, is_ascii: bool) -> Result<Passwords, Failure> {
        Self::try_open(path, is_ascii).map_err(|error| failure(path, &error))
    }

    fn try_open(path: &Path, is_ascii: bool) -> io::Result<Passwords> {
        if fs::metadata(path).is_ok_and(|found| !found.is_file()) {
            return Err(io::Error::other("not a regular file"));
        }
        let mut options = File::options();
        let mut file = options
            .read(true)
            .append(true)
            .create(true)
            .mode(PRIVATE)
            .open(path)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive).map_err(|error| {
            io::Error::other(format!(
                "cannot be locked; does another import write it? {error}"
            ))
        })?;
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        // The last line can end within a character. `earlier` skips that line.
        let (text, _) = UTF_8.decode_with_bom_removal(&bytes);
        let start = match text.lines().next() {
            None if is_ascii => HEADER.to_owned(),
            None => format!("\u{feff}{HEADER}"),
            Some(first) if first != HEADER.trim_end() => {
                return Err(io::Error::other(
                    "the file exists, and is not one of generated passwords. Name another",
                ));
            }
            // A full disk or a crash can cut the last line off.
            Some(_) if text.ends_with('\n') => String::new(),
            Some(_) if text.matches('"').count() % 2 == 1 => "\"\n".to_owned(),
            Some(_) => "\n".to_owned(),
        };
        file.set_permissions(Permissions::from_mode(PRIVATE))?;
        file.write_all(start.as_bytes())?;
        // A folder that the user may write but not list cannot be flushed.
        if let Ok(folder) = File::open(folder_of(path)) {
            folder.sync_all()?;
        }
        Ok(Passwords::File {
            path: path.to_owned(),
            file,
            earlier: earlier(&text)?,
        })
    }

    /// Returns the hashes of passwords for these users, once the passwords are safe.
    pub fn generate(&mut self, names: &[&str]) -> Result<Vec<String>, Failure> {
        let (mut hashes, mut fresh) = (Vec::with_capacity(names.len()), Vec::new());
        for name in names {
            let known = match self {
                Passwords::File { earlier, .. } => earlier.get(*name),
                Passwords::Printed { .. } => None,
            };
            let password = known.cloned().unwrap_or_else(secret::generate);
            hashes.push(secret::hash(&password));
            if known.is_none() {
                fresh.push((*name, password));
            }
        }
        if !fresh.is_empty() {
            self.write(&fresh)?;
        }
        Ok(hashes)
    }

    fn write(&mut self, fresh: &[(&str, String)]) -> Result<(), Failure> {
        match self {
            Passwords::File { path, file, .. } => {
                let written = csv(fresh)
                    .and_then(|lines| file.write_all(&lines))
                    .and_then(|()| file.sync_data());
                written.map_err(|error| failure(path, &error))
            }
            Passwords::Printed { format, has_begun } => {
                let start = match (*format, std::mem::replace(has_begun, true)) {
                    (Format::Text, false) => HEADER,
                    (Format::Text, true) => "",
                    (Format::Json, false) => "{\"passwords\":[",
                    (Format::Json, true) => ",",
                };
                let rest = match *format {
                    Format::Text => String::from_utf8_lossy(&csv(fresh)?).into_owned(),
                    Format::Json => {
                        let objects = fresh.iter().map(|(name, password)| {
                            json!({"name": name, "password": password}).to_string()
                        });
                        output::json(&objects.collect::<Vec<_>>().join(","))
                    }
                };
                print_secret(&format!("{start}{rest}"))
            }
        }
    }

    /// Whether standard output has passwords.
    pub fn has_printed(&self) -> bool {
        matches!(
            self,
            Passwords::Printed {
                has_begun: true,
                ..
            }
        )
    }
}

/// A line that was cut off has a shorter password, which no user has got.
fn earlier(text: &str) -> io::Result<HashMap<String, String>> {
    let length = secret::generate().len();
    let mut passwords = HashMap::new();
    for record in csv::ReaderBuilder::new()
        .flexible(true)
        .from_reader(text.as_bytes())
        .records()
    {
        let record = record?;
        if let (Some(name), Some(password)) = (
            record.get(0),
            record.get(1).filter(|text| text.len() == length),
        ) {
            passwords.insert(unguarded(name).to_owned(), password.to_owned());
        }
    }
    Ok(passwords)
}

fn csv(users: &[(&str, String)]) -> io::Result<Vec<u8>> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    for (name, password) in users {
        match needs_guard(name) {
            true => writer.write_record([format!("'{name}").as_str(), password.as_str()])?,
            false => writer.write_record([*name, password.as_str()])?,
        }
    }
    writer.into_inner().map_err(csv::IntoInnerError::into_error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_run_uses_the_whole_passwords_of_the_first() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("out.csv");
        let names = ["=1+1", "a,\"b", "last"];
        let run = || {
            Passwords::open(&path, true)
                .expect("a file")
                .generate(&names)
                .expect("hashes")
        };
        let first = run();
        let text = fs::read_to_string(&path).expect("a file");
        assert!(text.starts_with("name,password\n'=1+1,"), "{text}");
        assert_eq!(
            fs::metadata(&path).expect("a file").permissions().mode() & 0o777,
            PRIVATE
        );

        fs::write(&path, &text[..text.len() - 5]).expect("a file");
        let second = run();
        assert_eq!(first[..2], second[..2]);
        assert_ne!(first[2], second[2]);
        assert_eq!(run(), second);
        assert_eq!(
            fs::read_to_string(&path).expect("a file").lines().count(),
            5
        );
    }

    #[test]
    fn another_file_is_left_alone() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        fs::write(file.path(), "notes\n").expect("a file");
        assert!(Passwords::open(file.path(), true).is_err());
        assert_eq!(fs::read_to_string(file.path()).expect("a file"), "notes\n");
    }
}
