//! Reads the secrets of a connector from their files and variables.

use raftmq_config::text_file;
use raftmq_connector_api::{Definition, Failure, Secret, SecretSource};
use std::collections::BTreeMap;

/// Enough for a key with its certificates.
const FILE_BYTES_MAX: u64 = 64 << 10;

/// The values of all secrets. It blocks while it reads files.
///
/// # Errors
/// [`Failure::Misconfigured`] names a secret that is missing or empty on this node.
pub fn resolve(definition: &Definition) -> Result<BTreeMap<String, Secret>, Failure> {
    let resolved = definition
        .secrets
        .iter()
        .map(|(name, source)| match value_of(source) {
            Ok(value) => Ok((name.clone(), value)),
            Err(why) => Err(Failure::Misconfigured(format!("the secret {name:?} {why}"))),
        });
    resolved.collect()
}

fn value_of(source: &SecretSource) -> Result<Secret, String> {
    let (text, place) = match source {
        SecretSource::Value(value) if value.expose().is_empty() => {
            return Err("has no value; set it again".to_owned());
        }
        SecretSource::Value(value) => return Ok(value.clone()),
        SecretSource::File(path) => (read(path), format!("the file {path:?}")),
        // The error of a value that is not UTF-8 would show the value.
        SecretSource::Variable(name) => (
            std::env::var(name).map_err(|_| "it is not set on this node".to_owned()),
            format!("the variable {name:?}"),
        ),
    };
    let text = text.map_err(|why| format!("cannot be read from {place}: {why}"))?;
    match text.trim_end_matches(['\r', '\n']) {
        "" => Err(format!("is empty in {place}")),
        value => Ok(Secret::new(value)),
    }
}

fn read(path: &str) -> Result<String, String> {
    // Opening a pipe could block for ever.
    match std::fs::metadata(path)
        .map_err(|error| error.to_string())?
        .is_file()
    {
        true => text_file::read(path.as_ref(), FILE_BYTES_MAX).map_err(|why| format!("it {why}")),
        false => Err("it is not a regular file".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_works_as_editors_save_it_or_the_cause_is_named() {
        let folder = tempfile::tempdir().unwrap();
        let of_path = |path: &std::path::Path| {
            value_of(&SecretSource::File(path.to_str().unwrap().to_owned()))
        };
        let of = |bytes: &[u8]| {
            let path = folder.path().join("secret");
            std::fs::write(&path, bytes).unwrap();
            of_path(&path)
        };
        assert_eq!(of("\u{feff}a b \r\n".as_bytes()), Ok(Secret::new("a b ")));
        assert!(of(b"\n").unwrap_err().contains("is empty"));
        assert_eq!(of(b"\xff\xfea\0\r\0\n\0"), Ok(Secret::new("a")));
        assert!(of(b"\xe4").unwrap_err().contains("as UTF-8"));
        assert!(of(&vec![b'a'; 70_000]).unwrap_err().contains("more than"));
        assert!(
            of_path(folder.path())
                .unwrap_err()
                .contains("not a regular file")
        );
        let unset = SecretSource::Variable("RAFTMQ_TEST_UNSET".to_owned());
        assert!(value_of(&unset).unwrap_err().contains("not set"));
    }
}
