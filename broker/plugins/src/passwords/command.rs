//! `raftmq passwd FILE USER`: sets or deletes the password of one user. The password is never an argument, because
//! other users of the machine can see command lines.

use super::{
    edit::{self, Before},
    file::NAME_BYTES_MAX,
    hash::PasswordHash,
    prompt::{self, PromptError},
};
use std::{io, path::PathBuf};

/// A change of a password file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The file of passwords.
    pub file: PathBuf,
    /// The user's name.
    pub user: String,
    /// The action.
    pub wish: PasswdRequest,
}

/// An action on a user's entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PasswdRequest {
    /// Sets the password: the terminal asks for it, or it is one line of standard input.
    Set,
    /// Deletes the user.
    Delete,
}

/// The reason why the file was not changed.
#[derive(Debug, thiserror::Error)]
pub enum PasswdError {
    /// The file format cannot represent the user name.
    #[error(
        "a user name has 1 to 65535 bytes, no ':', no control characters, and does not begin with '#'"
    )]
    UserName,
    /// The user to delete does not exist.
    #[error("{1} has no user {0:?}")]
    UnknownUser(String, String),
    /// No password was given.
    #[error(transparent)]
    Prompt(#[from] PromptError),
    /// With an empty password, any client that sends none could log in.
    #[error("the password is empty")]
    Empty,
    /// Hashing the password failed.
    #[error("the password could not be hashed: {0}")]
    Hash(String),
    /// The file cannot be read or written.
    #[error("{0}: {1}")]
    Io(String, io::Error),
}

/// Changes the file.
///
/// # Errors
/// [`PasswdError`]; the file is unchanged.
pub fn change(change: &Change) -> Result<(), PasswdError> {
    check(&change.user)?;
    let shown = change.file.display().to_string();
    let failed = |error| PasswdError::Io(shown.clone(), error);
    let hash = match change.wish {
        PasswdRequest::Set => Some(hashed(&prompt::password()?)?),
        PasswdRequest::Delete => None,
    };
    let text = edit::text_or_nothing(&change.file).map_err(failed)?;
    let (text, before) = edit::edited(&text, &change.user, hash.as_deref());
    if change.wish == PasswdRequest::Delete && before == Before::Unknown {
        return Err(PasswdError::UnknownUser(change.user.clone(), shown.clone()));
    }
    edit::replace(&change.file, &text).map_err(failed)
}

fn check(user: &str) -> Result<(), PasswdError> {
    let is_wrong = user.is_empty()
        || user.len() > NAME_BYTES_MAX
        || user.starts_with('#')
        || user.contains(|c: char| c == ':' || c.is_control());
    match is_wrong {
        true => Err(PasswdError::UserName),
        false => Ok(()),
    }
}

fn hashed(password: &str) -> Result<String, PasswdError> {
    if password.is_empty() {
        return Err(PasswdError::Empty);
    }
    let hash = PasswordHash::of(password.as_bytes()).map_err(PasswdError::Hash)?;
    Ok(hash.to_string())
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use super::*;

    #[test]
    fn names_that_the_file_format_cannot_represent_are_refused() {
        let long = "x".repeat(NAME_BYTES_MAX + 1);
        for name in ["", "a:b", "a\nb", "#a", &long] {
            assert!(check(name).is_err(), "{name}");
        }
        for name in ["a", "a b", "ä", "a#b"] {
            assert!(check(name).is_ok(), "{name}");
        }
    }

    #[test]
    fn an_unknown_user_is_not_deleted_and_nothing_is_written() {
        let folder = tempfile::tempdir().expect("a folder");
        let delete = Change {
            file: folder.path().join("passwords"),
            user: "ann".into(),
            wish: PasswdRequest::Delete,
        };
        let refused = change(&delete);
        assert_matches!(refused, Err(PasswdError::UnknownUser(..)));
        assert!(!delete.file.exists());
    }
}
