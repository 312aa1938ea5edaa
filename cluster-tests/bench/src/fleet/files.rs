//! The files that a broker needs for a fleet: certificates, keys and passwords.

use std::fmt::Write as _;
use std::io::Write as _;
use std::num::NonZeroU32;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use aws_lc_rs::pbkdf2::{PBKDF2_HMAC_SHA512, derive};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{CertificateParams, KeyPair};

use super::{client_id, password};
use crate::Failure;

/// The name in the certificates.
pub(super) const SERVER_NAME: &str = "localhost";
/// The cost of the hashes that `mosquitto_passwd` 2.0 writes.
const ITERATIONS: NonZeroU32 = NonZeroU32::new(101).expect("not zero");

/// The kind of key in a broker's certificate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Certificate {
    /// RSA with 2,048 bits.
    Rsa2048,
    /// ECDSA with P-256.
    P256,
}

/// A folder with the files.
#[derive(Debug, Clone)]
pub struct Files(PathBuf);

impl Files {
    /// Writes a self-signed certificate of each kind, a password file with a user for each device, and the file of
    /// RaftMQ's plugin that reads it.
    ///
    /// # Errors
    /// When a file cannot be written.
    pub fn write(folder: &Path, devices: Range<u64>) -> Result<Self, Failure> {
        let files = Self(std::path::absolute(folder)?);
        std::fs::create_dir_all(files.plugins())?;
        for (kind, algorithm) in [
            (Certificate::Rsa2048, &rcgen::PKCS_RSA_SHA256),
            (Certificate::P256, &rcgen::PKCS_ECDSA_P256_SHA256),
        ] {
            let key = KeyPair::generate_for(algorithm)?;
            let certificate =
                CertificateParams::new([SERVER_NAME.to_owned()])?.self_signed(&key)?;
            write_private(&files.certificate(kind), &certificate.pem())?;
            write_private(&files.key(kind), &key.serialize_pem())?;
        }
        let mut lines = String::new();
        for user in devices.map(client_id) {
            writeln!(lines, "{user}:{}", hashed(&password(&user))?)?;
        }
        write_private(&files.passwords(), &lines)?;
        // A string of JSON is also one of TOML.
        let path = serde_json::to_string(&files.passwords())?;
        let plugin = files.plugins().join("rmqtt-auth-file.toml");
        write_private(&plugin, &format!("password_file = {path}\n"))?;
        Ok(files)
    }

    /// The PEM file of a certificate.
    #[must_use]
    pub fn certificate(&self, kind: Certificate) -> PathBuf {
        self.0.join(match kind {
            Certificate::Rsa2048 => "rsa.pem",
            Certificate::P256 => "p256.pem",
        })
    }

    /// The PEM file of its key.
    #[must_use]
    pub fn key(&self, kind: Certificate) -> PathBuf {
        self.certificate(kind).with_extension("key")
    }

    /// The password file, in mosquitto's format.
    #[must_use]
    pub fn passwords(&self) -> PathBuf {
        self.0.join("passwords")
    }

    /// The value for RaftMQ's `plugins.dir`.
    #[must_use]
    pub fn plugins(&self) -> PathBuf {
        self.0.join("plugins")
    }
}

fn hashed(password: &str) -> Result<String, Failure> {
    let (mut salt, mut hash) = ([0; 12], [0; 64]);
    aws_lc_rs::rand::fill(&mut salt).map_err(|_| "no random numbers")?;
    derive(
        PBKDF2_HMAC_SHA512,
        ITERATIONS,
        &salt,
        password.as_bytes(),
        &mut hash,
    );
    let (salt, hash) = (STANDARD.encode(salt), STANDARD.encode(hash));
    Ok(format!("$7${ITERATIONS}${salt}${hash}"))
}

fn write_private(path: &Path, text: &str) -> Result<(), Failure> {
    let mut options = std::fs::File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    let written = options
        .open(path)
        .and_then(|mut file| file.write_all(text.as_bytes()));
    Ok(written.map_err(|error| format!("{}: {error}", path.display()))?)
}
