//! The details of a certificate (X.509, RFC 5280) that an operator needs.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use aws_lc_rs::digest::{SHA256, digest};
use rustls::pki_types::CertificateDer;
use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Tag, Tagged};
use x509_cert::ext::pkix::AuthorityKeyIdentifier;
use x509_cert::{Certificate, TbsCertificate};

use super::TlsError;

/// The validity period and the subject of a certificate.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Validity {
    /// Start of validity, in Unix milliseconds.
    pub not_before_ms: u64,
    /// End of validity, in Unix milliseconds.
    pub not_after_ms: u64,
    /// The subject's distinguished name (RFC 4514); may be empty.
    pub subject: String,
    /// SHA-256 of the certificate, as `openssl x509 -fingerprint -sha256` prints it.
    pub fingerprint: String,
    /// The name and key identifier of the CA that a client must trust. `None`: the certificate is self-signed.
    pub authority: Option<String>,
}

impl Validity {
    /// The validity of a chain, which ends as soon as one of its certificates expires.
    ///
    /// # Errors
    /// The chain is empty or has an invalid certificate. The error names `file`.
    pub fn of(chain: &[CertificateDer<'_>], file: &Path) -> Result<Self, TlsError> {
        let read = |der: &CertificateDer<'_>| {
            let certificate = Certificate::from_der(der)
                .map_err(|_| TlsError::new(file, "a certificate in it is no X.509 certificate"))?;
            Ok(Self::of_one(&certificate, der))
        };
        let all: Vec<Self> = chain.iter().map(read).collect::<Result<_, _>>()?;
        let mut all = all.into_iter();
        let none = || TlsError::new(file, "has no certificate");
        let mut validity = all.next().ok_or_else(none)?;
        for other in all {
            validity.authority = other.authority.or(validity.authority);
            validity.not_before_ms = validity.not_before_ms.max(other.not_before_ms);
            validity.not_after_ms = validity.not_after_ms.min(other.not_after_ms);
        }
        Ok(validity)
    }

    /// Logs a warning if the certificate is not valid now. It is still shown, because some peers do not check the
    /// dates.
    pub(crate) fn warn_out_of_date(&self, file: &Path) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now_ms = now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
        let why = match now_ms {
            early if early < self.not_before_ms => {
                "is not valid yet: is this machine's clock right?"
            }
            late if late > self.not_after_ms => "has expired",
            _ => return,
        };
        tracing::warn!(certificate = %file.display(), subject = self.subject, "the certificate {why}");
    }

    pub(crate) fn of_one(certificate: &Certificate, der: &[u8]) -> Self {
        let certificate = certificate.tbs_certificate();
        let ms = |time: x509_cert::time::Time| {
            u64::try_from(time.to_unix_duration().as_millis()).unwrap_or(u64::MAX)
        };
        let hash = digest(&SHA256, der);
        let pairs: Vec<_> = hash
            .as_ref()
            .iter()
            .map(|byte| format!("{byte:02X}"))
            .collect();
        Self {
            not_before_ms: ms(certificate.validity().not_before),
            not_after_ms: ms(certificate.validity().not_after),
            subject: certificate.subject().to_string(),
            authority: authority(certificate),
            fingerprint: pairs.join(":"),
        }
    }
}

/// The issuer. A new CA often has the name of the old one, so the start of its key identifier follows.
fn authority(certificate: &TbsCertificate) -> Option<String> {
    let issuer = Some(certificate.issuer()).filter(|issuer| *issuer != certificate.subject())?;
    let extension = certificate
        .get_extension::<AuthorityKeyIdentifier>()
        .ok()
        .flatten();
    let key = extension.and_then(|(_, key)| key.key_identifier?.as_bytes().first_chunk().copied());
    Some(match key {
        Some(key) => format!("{issuer} (key {:08X})", u32::from_be_bytes(key)),
        None => issuer.to_string(),
    })
}

/// Whether the first certificate of a file names a certificate in `authorities` as its issuer. Checks neither dates nor
/// signatures. `None` if a file has no certificate.
pub fn is_issued_by(certificate: &Path, authorities: &Path) -> Option<bool> {
    let chain = crate::certificates(certificate).ok()?;
    let issuer = Issued::read(chain.first()?)?.issuer;
    let authorities = crate::certificates(authorities).ok()?;
    Some(
        authorities
            .iter()
            .filter_map(|der| Issued::read(der))
            .any(|ca| ca.subject == issuer),
    )
}

/// The fields that link a certificate of any version to its CA and its revocation lists, as the CA wrote them.
#[derive(Clone, Copy)]
pub(crate) struct Issued<'der> {
    pub serial: &'der [u8],
    pub issuer: &'der [u8],
    pub subject: &'der [u8],
}

impl<'der> Issued<'der> {
    /// Returns `None` for a malformed certificate.
    pub(crate) fn read(der: &'der [u8]) -> Option<Self> {
        let parts = Vec::<AnyRef<'der>>::from_der(der).ok()?;
        let fields = parts.first()?.decode_as::<Vec<AnyRef<'der>>>().ok()?;
        // RFC 5280 §4.1: from version 2 on, the version comes before the serial number.
        let start = usize::from(fields.first()?.tag() != Tag::Integer);
        let [serial, _algorithm, issuer, _validity, subject, ..] = fields[start..] else {
            return None;
        };
        Some(Self {
            serial: serial.value(),
            issuer: issuer.value(),
            subject: subject.value(),
        })
    }
}
