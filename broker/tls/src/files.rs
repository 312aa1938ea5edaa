//! Reads the PEM files and explains their errors. No message quotes their content: a key that was put into the wrong
//! file must not end up in a log.

use std::fs;
use std::io::Read;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use encoding_rs::{Encoding, UTF_8};
use rustls::InconsistentKeys;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_cert::Certificate;
use x509_cert::der::{Decode, Encode};

use super::contents::{Purpose, take};
use super::forms::{self, Wanted};
use super::version_1::Version1;

/// A larger file cannot be a certificate.
const FILE_BYTES_MAX: u64 = 1 << 20;
/// The limit for files that grow with a fleet: about a million revoked certificates, or 50,000 trusted ones.
const LIST_BYTES_MAX: u64 = 64 << 20;

/// The paths of the certificate and the key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    /// The certificate, followed by its intermediates; PEM.
    pub certificate: PathBuf,
    /// The private key (PKCS #8, PKCS #1 or SEC 1), not encrypted; PEM.
    pub key: PathBuf,
}

/// A file that cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}: {why}", .file.display())]
pub struct TlsError {
    /// The file.
    pub file: PathBuf,
    /// The problem. Never quotes the file's content.
    pub why: String,
}

impl TlsError {
    /// An error about one file.
    pub fn new(file: &Path, why: impl Into<String>) -> Self {
        Self {
            file: file.to_owned(),
            why: why.into(),
        }
    }
}

impl TlsFiles {
    /// The chain, at least one certificate, and the key.
    ///
    /// # Errors
    /// A file is unreadable or has the wrong content.
    pub fn read(&self) -> Result<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>), TlsError> {
        let chain = certificates(&self.certificate)?;
        let bytes = read(&self.key, FILE_BYTES_MAX)?;
        let taken = take(&self.key, &bytes, Purpose::Key);
        let (label, der) = taken.map_err(|error| self.no_key(&bytes, error))?.remove(0);
        Ok((chain, private_key(&label, der)))
    }

    /// Pairs the results of [`read`](Self::read), for a server or a client. The certificate may be of X.509 version 1.
    ///
    /// # Errors
    /// The key or the certificate is unusable, or they do not belong together.
    pub fn paired(
        &self,
        chain: Vec<CertificateDer<'static>>,
        key: PrivateKeyDer<'static>,
    ) -> Result<Arc<SingleCertAndKey>, TlsError> {
        let key = aws_lc_rs::sign::any_supported_type(&key).map_err(|error| self.unfit(&error))?;
        let pair = CertifiedKey::new(chain, key);
        let version_1 = pair.cert.first().and_then(|own| Version1::read(own));
        let matched = match version_1.map(|own| own.public_key) {
            None => pair.keys_match(),
            Some(own) if pair.key.public_key().is_some_and(|key| key[..] == own[..]) => Ok(()),
            Some(_) => Err(InconsistentKeys::KeyMismatch.into()),
        };
        matched.map_err(|error| self.unfit(&error))?;
        Ok(Arc::new(pair.into()))
    }

    fn no_key(&self, bytes: &[u8], error: TlsError) -> TlsError {
        // The header of an encrypted section causes a base64 error.
        if String::from_utf8_lossy(bytes).contains(ENCRYPTED) {
            return TlsError::new(&self.key, forms::instead(&self.key, bytes, Wanted::Key));
        }
        error
    }

    /// Explains why rustls rejects a certificate and a key that were read successfully.
    fn unfit(&self, error: &rustls::Error) -> TlsError {
        let (chain, key) = match self.read() {
            Ok(read) => read,
            // The files have changed meanwhile.
            Err(error) => return error,
        };
        match error {
            rustls::Error::InconsistentKeys(_) => {
                TlsError::new(&self.key, self.other_key(&chain, &key))
            }
            rustls::Error::InvalidCertificate(error) => TlsError::new(
                &self.certificate,
                format!("the certificate cannot be used: {error}"),
            ),
            _ => TlsError::new(&self.key, forms::why_unsupported(&key)),
        }
    }

    /// The key is that of another certificate, which may be further down in the same file.
    fn other_key(&self, chain: &[CertificateDer<'_>], key: &PrivateKeyDer<'static>) -> String {
        let file = self.certificate.display();
        let signer = aws_lc_rs::sign::any_supported_type(key).ok();
        let own = signer.as_ref().and_then(|signer| signer.public_key());
        let is_own = |der: &CertificateDer<'_>| {
            let certificate = Certificate::from_der(der).ok();
            let key =
                certificate.map(|read| read.tbs_certificate().subject_public_key_info().clone());
            let key = key.and_then(|key| key.to_der().ok());
            key.zip(own.as_ref())
                .is_some_and(|(key, own)| key == own.as_ref())
        };
        match chain.iter().position(is_own) {
            Some(place) => format!(
                "this is the key of certificate {} in {file}, which has to be the first there",
                place + 1
            ),
            None => format!("this is not the key of the certificate in {file}"),
        }
    }
}

/// The content decides the form of a key, because some tools write a wrong label.
fn private_key(label: &str, der: Vec<u8>) -> PrivateKeyDer<'static> {
    if let Ok(key) = PrivateKeyDer::try_from(&der[..]) {
        return key.clone_key();
    }
    match label {
        "RSA PRIVATE KEY" => PrivateKeyDer::Pkcs1(der.into()),
        "EC PRIVATE KEY" => PrivateKeyDer::Sec1(der.into()),
        _ => PrivateKeyDer::Pkcs8(der.into()),
    }
}

/// A header field of encrypted sections (RFC 1421 §4.6.1.1).
const ENCRYPTED: &str = "Proc-Type: 4,ENCRYPTED";

/// All certificates of a PEM file, at least one.
///
/// # Errors
/// The file cannot be read, or has none.
pub fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    contents(file, FILE_BYTES_MAX, Purpose::Chain)
}

/// Like [`certificates`], for a file that may hold one for each device.
pub(crate) fn trusted_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    contents(file, LIST_BYTES_MAX, Purpose::Authorities)
}

fn contents<T: From<Vec<u8>>>(
    file: &Path,
    bytes_max: u64,
    purpose: Purpose,
) -> Result<Vec<T>, TlsError> {
    let taken = take(file, &read(file, bytes_max)?, purpose)?;
    Ok(taken.into_iter().map(|(_, der)| der.into()).collect())
}

/// All revocation lists (RFC 5280 §5) of a PEM file, at least one.
///
/// # Errors
/// The file cannot be read, or has none.
pub(crate) fn revocation_lists(
    file: &Path,
) -> Result<Vec<CertificateRevocationListDer<'static>>, TlsError> {
    contents(file, LIST_BYTES_MAX, Purpose::Revocations)
}

/// Reads a whole file within the size limit, without the byte order mark that some editors add. Comments may have
/// any encoding, so the result stays bytes.
fn read(file: &Path, bytes_max: u64) -> Result<Vec<u8>, TlsError> {
    let unreadable = |error: std::io::Error| {
        let advice = match error.kind() {
            std::io::ErrorKind::PermissionDenied => {
                ". The user that runs raftmq must be able to read this file: give it to the group of that user (chgrp), with mode 640"
            }
            _ => "",
        };
        TlsError::new(file, format!("cannot be read: {error}{advice}"))
    };
    let opened = fs::File::open(file).map_err(unreadable)?;
    let mut bytes = Vec::new();
    let mut limited = opened.take(bytes_max + 1);
    limited.read_to_end(&mut bytes).map_err(unreadable)?;
    if bytes.len() as u64 > bytes_max {
        let why = format!("is larger than {bytes_max} bytes");
        return Err(TlsError::new(file, why));
    }
    let (encoding, mark_bytes) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
    if encoding != UTF_8 {
        let why = "is text in UTF-16, as Windows' PowerShell writes it: save it as UTF-8";
        return Err(TlsError::new(file, why));
    }
    bytes.drain(..mark_bytes);
    Ok(bytes)
}

/// The size and the inode of each file, and when its content or its permissions last changed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct FileStamp(Vec<Option<([i64; 4], u64, u64)>>);

impl FileStamp {
    /// The current stamp of these files.
    pub(crate) fn of(files: &[PathBuf]) -> Self {
        let stamp = |file: &PathBuf| {
            let found = fs::metadata(file).ok()?;
            let times = [
                found.mtime(),
                found.mtime_nsec(),
                found.ctime(),
                found.ctime_nsec(),
            ];
            Some((times, found.size(), found.ino()))
        };
        Self(files.iter().map(stamp).collect())
    }
}

impl TlsFiles {
    /// The files of two settings, if both are given.
    pub fn of(certificate: Option<&Path>, key: Option<&Path>) -> Option<Self> {
        Some(Self {
            certificate: certificate?.to_owned(),
            key: key?.to_owned(),
        })
    }

    /// Both files.
    pub fn paths(&self) -> Vec<PathBuf> {
        vec![self.certificate.clone(), self.key.clone()]
    }
}
