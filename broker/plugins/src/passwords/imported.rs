//! Hashes of other brokers that only users of the table can have. They are verified, but never made.
//!
//! | format | origin |
//! | --- | --- |
//! | `$2a$`, `$2b$`, `$2y$` | bcrypt |
//! | `$digest$<function>$<prefix or suffix>$<salt>$<hash>` | EMQX: one round over salt and password |
//! | `$pbkdf2$<function>$<iterations>$<salt>$<hash>` | EMQX |
//! | `$argon2id$` with a salt of over 48 bytes, which the PHC format does not allow | mosquitto 2.1 |
//!
//! Salts and hashes are in Base64 without padding.

use super::hash::{self, PBKDF2_ITERATION_TIME, PBKDF2_ITERATIONS_MAX, PasswordHash};
use argon2::{Algorithm, Argon2, Params, Version};
use base64::{Engine, engine::general_purpose::STANDARD_NO_PAD};
use md4::Md4;
use md5::Md5;
use pbkdf2::pbkdf2_hmac;
use ripemd::Ripemd160;
use sha1::Sha1;
use sha2::{Digest, Sha224, Sha256, Sha384, Sha512};
use std::{ops::RangeInclusive, time::Duration};
use subtle::ConstantTimeEq;

/// Maximum length of a hash in its text form.
const TEXT_BYTES_MAX: usize = 512;
/// Maximum length of a salt in the PHC string format, in Base64.
const PHC_SALT_CHARACTERS_MAX: usize = 64;
/// The costs of bcrypt. The highest takes two seconds; EMQX's default is 10.
const BCRYPT_COSTS: RangeInclusive<u32> = 4..=15;
/// Estimated time of one of the 2^cost rounds of bcrypt.
const BCRYPT_ROUND_TIME: Duration = Duration::from_micros(60);
/// A shorter result of PBKDF2 would fit too many passwords.
const PBKDF2_RESULT_BYTES_MIN: usize = 8;

/// A hash function, under EMQX's name.
struct Function {
    name: &'static str,
    result_bytes: usize,
    digest: fn(&[u8], &[u8]) -> Vec<u8>,
    pbkdf2: fn(&[u8], &[u8], u32, &mut [u8]),
}

macro_rules! function {
    ($name:literal, $type:ty, $result_bytes:literal) => {
        Function {
            name: $name,
            result_bytes: $result_bytes,
            digest: digest::<$type>,
            pbkdf2: pbkdf2_hmac::<$type>,
        }
    };
}

static FUNCTIONS: [Function; 8] = [
    function!("md4", Md4, 16),
    function!("md5", Md5, 16),
    function!("ripemd160", Ripemd160, 20),
    function!("sha", Sha1, 20),
    function!("sha224", Sha224, 28),
    function!("sha256", Sha256, 32),
    function!("sha384", Sha384, 48),
    function!("sha512", Sha512, 64),
];

fn digest<D: Digest>(first: &[u8], second: &[u8]) -> Vec<u8> {
    let digest = D::new().chain_update(first).chain_update(second);
    digest.finalize().to_vec()
}

/// A parsed hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ImportedHash {
    pub text: Box<str>,
    /// The estimated time of [`Self::is_of`].
    pub cost: Duration,
    method: Method,
    salt: Vec<u8>,
    result: Vec<u8>,
}

/// `function` is an index into [`FUNCTIONS`].
#[derive(Clone, Debug, PartialEq, Eq)]
enum Method {
    Bcrypt,
    SaltFirst { function: usize },
    SaltLast { function: usize },
    Pbkdf2 { function: usize, iterations: u32 },
    Argon2id(Params),
}

impl ImportedHash {
    /// Parses a hash. `None`: it has none of these formats.
    ///
    /// # Errors
    /// A description of the problem, which never contains the hash.
    pub fn parse(text: &str) -> Result<Option<ImportedHash>, String> {
        if text.len() > TEXT_BYTES_MAX {
            return Err(format!("the hash is longer than {TEXT_BYTES_MAX} bytes"));
        }
        let parts: Vec<_> = text.split('$').collect();
        let (salt, result, (method, cost)) = match parts[..] {
            ["", "2a" | "2b" | "2y", ..] => ("", "", bcrypt_method(text)?),
            ["", "digest", function, position, salt, result] => {
                let length = decode(result)?.len();
                (salt, result, digest_method(function, position, length)?)
            }
            ["", "pbkdf2", function, iterations, salt, result] => {
                let length = decode(result)?.len();
                (salt, result, pbkdf2_method(function, iterations, length)?)
            }
            ["", "argon2id", "v=19", params, salt, result]
                if salt.len() > PHC_SALT_CHARACTERS_MAX =>
            {
                (salt, result, argon2_method(params, result)?)
            }
            _ => return Ok(None),
        };
        Ok(Some(ImportedHash {
            text: text.into(),
            cost,
            method,
            salt: decode(salt)?,
            result: decode(result)?,
        }))
    }

    pub fn memory_kib(&self) -> u32 {
        match &self.method {
            Method::Argon2id(params) => params.m_cost(),
            _ => 0,
        }
    }

    /// Verifies a password.
    pub fn is_of(&self, password: &[u8]) -> bool {
        let (salt, mut found) = (self.salt.as_slice(), vec![0; self.result.len()]);
        match &self.method {
            Method::Bcrypt => return bcrypt::verify(password, &self.text).unwrap_or(false),
            Method::SaltFirst { function } => found = (FUNCTIONS[*function].digest)(salt, password),
            Method::SaltLast { function } => found = (FUNCTIONS[*function].digest)(password, salt),
            Method::Pbkdf2 {
                function,
                iterations,
            } => (FUNCTIONS[*function].pbkdf2)(password, salt, *iterations, &mut found),
            Method::Argon2id(params) => {
                let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params.clone());
                if argon2
                    .hash_password_into(password, salt, &mut found)
                    .is_err()
                {
                    return false;
                }
            }
        }
        found.as_slice().ct_eq(&self.result).into()
    }
}

fn decode(text: &str) -> Result<Vec<u8>, String> {
    let decoded = STANDARD_NO_PAD.decode(text);
    decoded.map_err(|_| "a part of the hash is not Base64".to_owned())
}

fn function_named(name: &str) -> Result<usize, String> {
    let found = FUNCTIONS.iter().position(|function| function.name == name);
    found.ok_or_else(|| {
        let names: Vec<_> = FUNCTIONS.iter().map(|function| function.name).collect();
        format!("the hash function is none of {}", names.join(", "))
    })
}

fn bcrypt_method(text: &str) -> Result<(Method, Duration), String> {
    let parts = text.parse::<bcrypt::HashParts>();
    let cost = parts
        .map_err(|_| "the hash is not one of bcrypt")?
        .get_cost();
    if !BCRYPT_COSTS.contains(&cost) {
        let (min, max) = BCRYPT_COSTS.into_inner();
        return Err(format!("the cost of bcrypt is not {min} to {max}"));
    }
    Ok((Method::Bcrypt, BCRYPT_ROUND_TIME * (1 << cost)))
}

fn digest_method(name: &str, position: &str, length: usize) -> Result<(Method, Duration), String> {
    let function = function_named(name)?;
    let expected = FUNCTIONS[function].result_bytes;
    if length != expected {
        return Err(format!(
            "the hash has {length} bytes, but one of {name} has {expected}: is the algorithm right?"
        ));
    }
    match position {
        "prefix" => Ok((Method::SaltFirst { function }, Duration::ZERO)),
        "suffix" => Ok((Method::SaltLast { function }, Duration::ZERO)),
        _ => Err("the position of the salt is neither prefix nor suffix".to_owned()),
    }
}

fn pbkdf2_method(
    name: &str,
    iterations: &str,
    length: usize,
) -> Result<(Method, Duration), String> {
    let function = function_named(name)?;
    let iterations = iterations.parse::<u32>().ok().filter(|count| *count > 0);
    let iterations = iterations.ok_or("PBKDF2 needs a number of iterations")?;
    if length < PBKDF2_RESULT_BYTES_MIN {
        return Err(format!(
            "the hash has less than {PBKDF2_RESULT_BYTES_MIN} bytes"
        ));
    }
    // Each block of the result takes all iterations.
    let blocks = length.div_ceil(FUNCTIONS[function].result_bytes) as u32;
    let work = iterations.saturating_mul(blocks);
    if work > PBKDF2_ITERATIONS_MAX {
        return Err(format!(
            "the hash costs more than {PBKDF2_ITERATIONS_MAX} iterations"
        ));
    }
    let method = Method::Pbkdf2 {
        function,
        iterations,
    };
    Ok((method, PBKDF2_ITERATION_TIME * work))
}

/// Takes parameters and limits from the same hash with a short salt.
fn argon2_method(params: &str, result: &str) -> Result<(Method, Duration), String> {
    let short = hash::argon2id(&format!("$argon2id$v=19${params}$c29tZXNhbHQ${result}"))?;
    let params = Params::try_from(&*short).map_err(|error| error.to_string())?;
    let cost = PasswordHash::Argon2id(short).cost();
    Ok((Method::Argon2id(params), cost))
}
