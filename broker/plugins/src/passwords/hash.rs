//! One password and its hash.
//!
//! New hashes are Argon2id with the parameters that RFC 9106 and OWASP consider enough for a server (19 MiB, two
//! passes). mosquitto's formats are also accepted: `$7$<iterations>$<salt>$<hash>`, which is PBKDF2 with HMAC-SHA-512,
//! and `$6$<salt>$<hash>` of versions 1.x, which is one round of SHA-512. The cost parameters come from the file, so
//! they are limited: one line must not be able to stall the node.

use super::{imported::ImportedHash, room};
use argon2::{
    Argon2, Params,
    password_hash::{PasswordHasher, PasswordVerifier, phc},
};
use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA512, verify};
use base64::{Engine, engine::general_purpose::STANDARD};
use sha2::{Digest, Sha512};
use std::{num::NonZeroU32, time::Duration};
use subtle::ConstantTimeEq;

/// Maximum memory of one Argon2 verification.
const ARGON2_MEMORY_KIB_MAX: u32 = 256 * 1024;
/// Maximum number of Argon2 passes.
const ARGON2_PASSES_MAX: u32 = 32;
/// Maximum number of PBKDF2 iterations. mosquitto's default is 1,000, and OWASP asks for 210,000.
pub(super) const PBKDF2_ITERATIONS_MAX: u32 = 5_000_000;
/// Length of a SHA-512 digest.
const SHA512_BYTES: usize = 64;
/// Length of the result in the Argon2 hashes of `raftmq passwd`.
const ARGON2_RESULT_BYTES: usize = 32;
/// Estimated time of one Argon2 pass over one KiB: the default hash, with 38,912 of them, takes 38 ms.
const ARGON2_KIB_TIME: Duration = Duration::from_micros(1);
/// Estimated time of one PBKDF2 iteration, which is two blocks of SHA-512.
pub(super) const PBKDF2_ITERATION_TIME: Duration = Duration::from_nanos(500);
/// Estimated time of a check apart from its hash.
const CHECK_TIME: Duration = Duration::from_micros(20);

/// A hashed password.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum PasswordHash {
    /// `$argon2id$...`, in the PHC string format.
    Argon2id(Box<phc::PasswordHash>),
    /// `$7$...`
    Pbkdf2Sha512 {
        iterations: u32,
        salt: Box<[u8]>,
        hash: Box<[u8]>,
    },
    /// `$6$...`, the SHA-512 of password and salt.
    SaltedSha512 { salt: Box<[u8]>, hash: Box<[u8]> },
    /// Only from [`Self::parse_any`].
    Imported(Box<ImportedHash>),
}

impl PasswordHash {
    /// Hashes a password with a new salt, at the default cost.
    ///
    /// # Errors
    /// The system's random number generator failed.
    pub fn of(password: &[u8]) -> Result<PasswordHash, String> {
        let hashing = || Argon2::default().hash_password(password);
        let hashed =
            room::within(Params::DEFAULT_M_COST, hashing).ok_or("there is no memory for a hash")?;
        let hashed = hashed.map_err(|error| error.to_string())?;
        Ok(PasswordHash::Argon2id(Box::new(hashed)))
    }

    /// Parses a hash of a password file.
    ///
    /// # Errors
    /// A description of the problem, which never contains the hash.
    pub fn parse(text: &str) -> Result<PasswordHash, String> {
        if text.starts_with("$argon2id$") {
            return argon2id(text).map(PasswordHash::Argon2id);
        }
        if let Some(rest) = text.strip_prefix("$7$") {
            return pbkdf2_sha512(rest);
        }
        match text.strip_prefix("$6$") {
            Some(rest) => salted_sha512(rest),
            None => Err(
                "the hash is neither Argon2id ($argon2id$) nor one of mosquitto's ($7$, $6$); set the password anew with \
                 raftmq passwd"
                    .to_owned(),
            ),
        }
    }

    /// Parses a hash of the table, which can also be an imported one.
    ///
    /// # Errors
    /// As for [`Self::parse`].
    pub fn parse_any(text: &str) -> Result<PasswordHash, String> {
        if let Some(hash) = ImportedHash::parse(text)? {
            return Ok(PasswordHash::Imported(Box::new(hash)));
        }
        let mut own = ["$argon2id$", "$7$", "$6$"].into_iter();
        if !own.any(|prefix| text.starts_with(prefix)) {
            let known = "Argon2id ($argon2id$), bcrypt ($2b$) or one of mosquitto's ($7$, $6$)";
            return Err(format!("the hash is not {known}"));
        }
        PasswordHash::parse(text)
    }

    /// The estimated time of [`Self::is_of`] on one processor.
    pub fn cost(&self) -> Duration {
        let hashing = match self {
            PasswordHash::Argon2id(hash) => {
                let params = Params::try_from(&**hash).unwrap_or_default();
                ARGON2_KIB_TIME * params.m_cost() * params.t_cost()
            }
            PasswordHash::Pbkdf2Sha512 { iterations, .. } => PBKDF2_ITERATION_TIME * *iterations,
            PasswordHash::SaltedSha512 { .. } => Duration::ZERO,
            PasswordHash::Imported(hash) => hash.cost,
        };
        CHECK_TIME + hashing
    }

    /// The memory of [`Self::is_of`].
    pub fn memory_kib(&self) -> u32 {
        match self {
            PasswordHash::Argon2id(hash) => Params::try_from(&**hash).unwrap_or_default().m_cost(),
            PasswordHash::Imported(hash) => hash.memory_kib(),
            PasswordHash::Pbkdf2Sha512 { .. } | PasswordHash::SaltedSha512 { .. } => 0,
        }
    }

    /// Whether this may be only the beginning of a hash. An Argon2 result can have any length.
    pub fn is_short(&self) -> bool {
        let PasswordHash::Argon2id(hash) = self else {
            return false;
        };
        let result = hash.hash.as_ref();
        result.is_some_and(|result| result.len() < ARGON2_RESULT_BYTES)
    }

    /// Verifies a password. Slow by design: from milliseconds to a second. A hash that does not fit the memory has none.
    pub fn is_of(&self, password: &[u8]) -> bool {
        match self.memory_kib() {
            0 => self.matches(password),
            kib => room::within(kib, || self.matches(password)).unwrap_or(false),
        }
    }

    fn matches(&self, password: &[u8]) -> bool {
        match self {
            PasswordHash::Argon2id(hash) => {
                Argon2::default().verify_password(password, &**hash).is_ok()
            }
            PasswordHash::Pbkdf2Sha512 {
                iterations,
                salt,
                hash,
            } => NonZeroU32::new(*iterations).is_some_and(|iterations| {
                verify(PBKDF2_HMAC_SHA512, iterations, salt, password, hash).is_ok()
            }),
            PasswordHash::SaltedSha512 { salt, hash } => {
                let found = Sha512::new().chain_update(password).chain_update(salt);
                let found: [u8; SHA512_BYTES] = found.finalize().into();
                found.ct_eq(hash).into()
            }
            PasswordHash::Imported(hash) => hash.is_of(password),
        }
    }
}

impl std::fmt::Display for PasswordHash {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            PasswordHash::Argon2id(hash) => hash.fmt(f),
            PasswordHash::Pbkdf2Sha512 {
                iterations,
                salt,
                hash,
            } => {
                let (salt, hash) = (STANDARD.encode(salt), STANDARD.encode(hash));
                write!(f, "$7${iterations}${salt}${hash}")
            }
            PasswordHash::SaltedSha512 { salt, hash } => {
                let (salt, hash) = (STANDARD.encode(salt), STANDARD.encode(hash));
                write!(f, "$6${salt}${hash}")
            }
            PasswordHash::Imported(hash) => f.write_str(&hash.text),
        }
    }
}

pub(super) fn argon2id(text: &str) -> Result<Box<phc::PasswordHash>, String> {
    let wrong = |error: &dyn std::fmt::Display| format!("the hash cannot be read: {error}");
    let parsed = phc::PasswordHash::new(text).map_err(|error| wrong(&error))?;
    let params = Params::try_from(&parsed).map_err(|error| wrong(&error))?;
    if parsed.salt.is_none() || parsed.hash.is_none() {
        return Err("the hash has no salt, or no result".to_owned());
    }
    if params.m_cost() > ARGON2_MEMORY_KIB_MAX || params.t_cost() > ARGON2_PASSES_MAX {
        return Err(format!(
            "the hash costs more than {ARGON2_MEMORY_KIB_MAX} KiB or {ARGON2_PASSES_MAX} passes"
        ));
    }
    Ok(Box::new(parsed))
}

fn pbkdf2_sha512(rest: &str) -> Result<PasswordHash, String> {
    let wrong = || "the hash is not $7$<iterations>$<salt>$<hash>".to_owned();
    let mut parts = rest.split('$');
    let (Some(iterations), Some(salt), Some(hash), None) =
        (parts.next(), parts.next(), parts.next(), parts.next())
    else {
        return Err(wrong());
    };
    let iterations = iterations.parse().map_err(|_| wrong())?;
    let salt = STANDARD.decode(salt).map_err(|_| wrong())?;
    let hash = STANDARD.decode(hash).map_err(|_| wrong())?;
    if iterations == 0 || hash.len() != SHA512_BYTES {
        return Err(wrong());
    }
    if iterations > PBKDF2_ITERATIONS_MAX {
        return Err(format!(
            "the hash costs more than {PBKDF2_ITERATIONS_MAX} iterations"
        ));
    }
    Ok(PasswordHash::Pbkdf2Sha512 {
        iterations,
        salt: salt.into(),
        hash: hash.into(),
    })
}

fn salted_sha512(rest: &str) -> Result<PasswordHash, String> {
    let wrong = || "the hash is not $6$<salt>$<hash>".to_owned();
    let (salt, hash) = rest.split_once('$').ok_or_else(wrong)?;
    let salt = STANDARD.decode(salt).map_err(|_| wrong())?;
    let hash = STANDARD.decode(hash).map_err(|_| wrong())?;
    if salt.is_empty() || hash.len() != SHA512_BYTES {
        return Err(wrong());
    }
    Ok(PasswordHash::SaltedSha512 {
        salt: salt.into(),
        hash: hash.into(),
    })
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// The hash of "secret", made by `mosquitto_passwd -H sha512`.
    pub const SALTED: &str = "$6$tDroSFausOi8VWsx$8Dt7uu3Riamu2ST8Yrss6tzVl+aJssx2GFvCIMEKu7MmzZsdMBE9sjXYYWFOy4ne5MXh+hKuLatkKI8MaPvKyA==";

    /// A hash that costs next to nothing, in mosquitto's form.
    pub fn cheap(password: &str) -> String {
        let salt = b"a salt";
        let mut hash = [0; SHA512_BYTES];
        pbkdf2::pbkdf2_hmac::<Sha512>(password.as_bytes(), salt, 10, &mut hash);
        PasswordHash::Pbkdf2Sha512 {
            iterations: 10,
            salt: salt.to_vec().into(),
            hash: hash.to_vec().into(),
        }
        .to_string()
    }

    #[test]
    fn a_new_hash_verifies_only_its_own_password() {
        let hash = PasswordHash::of(b"secret").expect("a hash");
        let text = hash.to_string();
        assert!(
            text.starts_with("$argon2id$v=19$m=19456,t=2,p=1$"),
            "{text}"
        );
        let read = PasswordHash::parse(&text).expect("our own");
        assert!(read.is_of(b"secret") && !read.is_of(b"Secret") && !read.is_of(b""));
        let another = PasswordHash::of(b"secret").expect("a hash").to_string();
        assert_ne!(another, text, "each has a salt of its own");
    }

    /// Computed independently, with Python's `hashlib.pbkdf2_hmac`.
    #[test]
    fn mosquitto_hashes_are_accepted() {
        let text = MOSQUITTO;
        let hash = PasswordHash::parse(text).expect("one of mosquitto's");
        assert!(hash.is_of(b"pa55word") && !hash.is_of(b"password"));
        assert_eq!(hash.to_string(), text);
        let hash = PasswordHash::parse(SALTED).expect("one of mosquitto 1.x");
        assert!(hash.is_of(b"secret") && !hash.is_of(b"secre") && !hash.is_of(b""));
        assert_eq!(hash.to_string(), SALTED);
    }

    const MOSQUITTO: &str = "$7$101$AQIDBAUGBwgJCgsM$leyf5YjiHPmXd3UqOcOn91VQesnr8GZDLX1bCisTgv1NPj3LdxWFV4a9OC8S08HOJELpnZcbzD714Wr010RUDg==";

    #[test]
    fn malformed_or_too_costly_hashes_are_refused() {
        for wrong in [
            "",
            "secret",
            "$6$c2FsdA==$aGFzaA==",
            "$6$c2FsdA==",
            "$6$$c2FsdA==",
            "$7$101$c2FsdA==",
            "$7$0$c2FsdA==$aGFzaA==",
            "$7$101$c2FsdA==$aGFzaA==",
            "$argon2i$v=19$m=64,t=2,p=1$c29tZXNhbHQ$RdescudvJCsgt3ub+b+dWQ",
            "$argon2id$v=19$m=64,t=2,p=1$c29tZXNhbHQ",
            "$argon2id$v=19$m=4194304,t=2,p=1$c29tZXNhbHQ$RdescudvJCsgt3ub+b+dWQ",
            "$argon2id$v=19$m=64,t=2000,p=1$c29tZXNhbHQ$RdescudvJCsgt3ub+b+dWQ",
        ] {
            assert!(PasswordHash::parse(wrong).is_err(), "{wrong}");
        }
        let dear = cheap("x").replace("$7$10$", "$7$5000001$");
        assert!(PasswordHash::parse(&dear).is_err());
    }
}
