//! Generated passwords and tokens, and their fast hashes.
//!
//! A generated secret has 142 random bits, so nobody can find it by guessing, and its hash needs neither salt nor cost.
//! Never give [`hash`] a password that a person chose.

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use raftmq_access::PasswordMark;
pub use raftmq_access::sha256;
use rand::{RngExt, distr::Alphanumeric};
use subtle::ConstantTimeEq;

/// Characters of a secret.
const SECRET_CHARACTERS: usize = 24;
/// Marks the format of [`hash`].
const PREFIX: &str = "$g$";
/// The part of the SHA-256 digest that a hash keeps. The table holds one hash for each user.
const DIGEST_BYTES: usize = 24;
/// [`DIGEST_BYTES`] in Base64.
const DIGEST_CHARACTERS: usize = DIGEST_BYTES / 3 * 4;

/// A new secret of ASCII letters and digits. It begins with a letter, so that no spreadsheet reads it as a number.
pub fn generate() -> String {
    let characters = rand::rng().sample_iter(Alphanumeric).map(char::from);
    let characters = characters.skip_while(char::is_ascii_digit);
    characters.take(SECRET_CHARACTERS).collect()
}

/// The hash of a generated password, as the table stores it.
pub fn hash(password: &str) -> String {
    let digest = encoded(sha256(password.as_bytes())).map(char::from);
    PREFIX.chars().chain(digest).collect()
}

/// Whether `password` is that of `hash`, in constant time and without allocation. `None`: [`hash`] did not make `hash`.
pub fn verify(hash: &str, password: &[u8]) -> Option<bool> {
    verify_mark(hash, &PasswordMark::new(password))
}

/// As [`verify`], for a password that is hashed already.
pub fn verify_mark(hash: &str, password: &PasswordMark) -> Option<bool> {
    let expected = hash.strip_prefix(PREFIX)?.as_bytes();
    (expected.len() == DIGEST_CHARACTERS).then(|| encoded(password.digest()).ct_eq(expected).into())
}

/// The SHA-256 digest by which the table knows a token of the HTTP API.
pub fn token_hash(token: &str) -> [u8; 32] {
    sha256(token.as_bytes())
}

fn encoded(digest: [u8; 32]) -> [u8; DIGEST_CHARACTERS] {
    let mut encoded = [0; DIGEST_CHARACTERS];
    let written = URL_SAFE_NO_PAD.encode_slice(&digest[..DIGEST_BYTES], &mut encoded);
    written.expect("the buffer has the length of the encoding");
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn secrets_differ_and_need_no_quoting() {
        let secrets: BTreeSet<_> = (0..1_000).map(|_| generate()).collect();
        assert_eq!(secrets.len(), 1_000);
        for secret in secrets {
            assert_eq!(secret.len(), SECRET_CHARACTERS);
            assert!(secret.starts_with(|first: char| first.is_ascii_alphabetic()));
            assert!(secret.bytes().all(|byte| byte.is_ascii_alphanumeric()));
        }
    }

    /// The digest is that of Python's `hashlib.sha256`. Stored hashes depend on it.
    #[test]
    fn a_hash_verifies_only_its_own_password() {
        let hashed = hash("abc");
        assert_eq!(hashed, "$g$ungWv48Bz-pBQUDeXa4iI7ADYaOWF3qc");
        assert_eq!(verify(&hashed, b"abc"), Some(true));
        assert_eq!(verify(&hashed, b"abd"), Some(false));
        assert_eq!(verify(&hashed, b""), Some(false));
        for other in ["", "$g$", &hashed[..20], "$6$c2FsdA==$aGFzaA=="] {
            assert_eq!(verify(other, b"abc"), None);
        }
        assert_eq!(token_hash("abc")[..4], [0xba, 0x78, 0x16, 0xbf]);
    }
}
