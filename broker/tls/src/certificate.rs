//! The details of a certificate (X.509, RFC 5280) that an operator needs.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::pki_types::CertificateDer;
use x509_cert::Certificate;
use x509_cert::der::Decode;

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
            Ok(validity(&certificate))
        };
        let all: Vec<Self> = chain.iter().map(read).collect::<Result<_, _>>()?;
        let mut all = all.into_iter();
        let none = || TlsError::new(file, "has no certificate");
        let mut validity = all.next().ok_or_else(none)?;
        for other in all {
            validity.not_before_ms = validity.not_before_ms.max(other.not_before_ms);
            validity.not_after_ms = validity.not_after_ms.min(other.not_after_ms);
        }
        Ok(validity)
    }

    /// Logs a warning if the certificate is not valid now. It is still served, because some clients do not check the
    /// dates.
    pub fn warn_out_of_date(&self, file: &Path) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH);
        let now_ms = now.map_or(0, |now| u64::try_from(now.as_millis()).unwrap_or(u64::MAX));
        let why = match now_ms {
            early if early < self.not_before_ms => {
                "is not valid yet: is this machine's clock right?"
            }
            late if late > self.not_after_ms => "has expired",
            _ => return,
        };
        tracing::warn!(certificate = %file.display(), "the certificate {why}; clients refuse it");
    }
}

fn validity(certificate: &Certificate) -> Validity {
    let certificate = certificate.tbs_certificate();
    let ms = |time: x509_cert::time::Time| {
        u64::try_from(time.to_unix_duration().as_millis()).unwrap_or(u64::MAX)
    };
    Validity {
        not_before_ms: ms(certificate.validity().not_before),
        not_after_ms: ms(certificate.validity().not_after),
        subject: certificate.subject().to_string(),
    }
}
