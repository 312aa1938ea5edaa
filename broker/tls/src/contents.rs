//! Takes the certificates, the key or the revocation lists from the sections of a PEM file, and reports the others.
//!
//! Damage to a regular section of the wanted kind is an error: the file may be half written. Any other section that
//! cannot be used is [skipped](crate::skipped), so that it stops no node.

use std::path::Path;

use x509_cert::der::asn1::AnyRef;
use x509_cert::der::{Decode, Reader, SliceReader, Tag, Tagged};

use crate::TlsError;
use crate::forms::{self, Wanted};
use crate::pem::{self, Flaw, Section};
use crate::skipped::{self, LeftOut};

/// The purpose of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    Chain,
    Authorities,
    Key,
    Revocations,
}

impl Purpose {
    fn wanted(self) -> Wanted {
        match self {
            Self::Chain | Self::Authorities => Wanted::Certificate,
            Self::Key => Wanted::Key,
            Self::Revocations => Wanted::RevocationList,
        }
    }
}

/// OpenSSL's own form: a certificate, and then the purposes for which it is trusted.
const TRUSTED_CERTIFICATE: &str = "TRUSTED CERTIFICATE";

fn content_of(label: &str) -> Option<Wanted> {
    match label {
        "CERTIFICATE" | "X509 CERTIFICATE" | "X.509 CERTIFICATE" | TRUSTED_CERTIFICATE => {
            Some(Wanted::Certificate)
        }
        "PRIVATE KEY" | "RSA PRIVATE KEY" | "EC PRIVATE KEY" => Some(Wanted::Key),
        "X509 CRL" | "CRL" => Some(Wanted::RevocationList),
        _ => None,
    }
}

/// The usable sections with their labels, at least one. Of several keys it is the first.
pub(crate) fn take(
    file: &Path,
    bytes: &[u8],
    purpose: Purpose,
) -> Result<Vec<(String, Vec<u8>)>, TlsError> {
    let wanted = purpose.wanted();
    let mut taken = Vec::new();
    let mut left_out = Vec::new();
    let mut first_damage = None;
    for section in pem::sections(bytes) {
        let line = section.line;
        let content = content_of(&section.label);
        let mut leave_out = |why: String, is_for| left_out.push(LeftOut { line, why, is_for });
        // OpenSSL writes these beside a key, which has them too. TLS here has no use for those of Diffie-Hellman.
        if matches!(&*section.label, "EC PARAMETERS" | "DH PARAMETERS") {
            continue;
        }
        if content != Some(wanted) {
            leave_out(why_foreign(&section, wanted), content);
            continue;
        }
        if wanted == Wanted::Key && !taken.is_empty() {
            leave_out("only the first private key is used".to_owned(), None);
            continue;
        }
        match decoded(&section, purpose) {
            Ok(der) => taken.push((section.label, der)),
            Err(Unusable::Limited) => leave_out(LIMITED.to_owned(), None),
            Err(Unusable::Damaged(why)) => {
                let error = TlsError::new(file, format!("{why} (line {line})"));
                if section.is_regular && is_standard(&section.label) {
                    return Err(error);
                }
                first_damage.get_or_insert(error);
                leave_out(why, None);
            }
        }
    }
    if taken.is_empty() {
        let instead = || TlsError::new(file, forms::instead(file, bytes, wanted));
        return Err(first_damage.unwrap_or_else(instead));
    }
    // A running node keeps its lists, or a damaged one would admit the devices that it has refused so far.
    let lost = left_out.iter().find(|part| part.is_for.is_none());
    if let Some(LeftOut { line, why, .. }) = lost
        && wanted == Wanted::RevocationList
        && skipped::was_whole(file, wanted)
    {
        return Err(TlsError::new(file, format!("{why} (line {line})")));
    }
    skipped::record(file, wanted, left_out);
    Ok(taken)
}

fn is_standard(label: &str) -> bool {
    matches!(label, "CERTIFICATE" | "X509 CRL") || label.ends_with("PRIVATE KEY")
}

fn why_foreign(section: &Section, wanted: Wanted) -> String {
    let name = wanted.name();
    match (section.label.as_str(), section.der()) {
        ("", Err(flaw)) => flaw.to_string(),
        ("", Ok(_)) => format!("its label is not that of a {name}"),
        (label, _) => format!("it is no {name}, but '{label}'"),
    }
}

const LIMITED: &str = "OpenSSL trusts this certificate only for some purposes. To trust it here, convert it with openssl x509";

enum Unusable {
    Damaged(String),
    /// A CA with a list of trusted or rejected purposes. Reading it would trust it for all.
    Limited,
}

impl From<Flaw> for Unusable {
    fn from(flaw: Flaw) -> Self {
        Self::Damaged(flaw.to_string())
    }
}

fn decoded(section: &Section, purpose: Purpose) -> Result<Vec<u8>, Unusable> {
    let mut der = section.der()?;
    let malformed = match purpose {
        Purpose::Key => return Ok(der),
        Purpose::Chain | Purpose::Authorities => "a certificate in it is no X.509 certificate",
        Purpose::Revocations => "a list in it is no X.509 revocation list",
    };
    let malformed = || Unusable::Damaged(malformed.to_owned());
    if section.label == TRUSTED_CERTIFICATE {
        let trust = der.split_off(first_length(&der).ok_or_else(malformed)?);
        if purpose == Purpose::Authorities && limits_purposes(&trust) {
            return Err(Unusable::Limited);
        }
    }
    // Both have the signed part, the algorithm and the signature.
    let is_signed = Vec::<AnyRef<'_>>::from_der(&der).is_ok_and(|parts| parts.len() == 3);
    is_signed.then_some(der).ok_or_else(malformed)
}

fn first_length(der: &[u8]) -> Option<usize> {
    Some(SliceReader::new(der).ok()?.tlv_bytes().ok()?.len())
}

/// Whether OpenSSL's additions to a certificate have more than a name and a key identifier.
fn limits_purposes(additions: &[u8]) -> bool {
    let is_name = |field: &AnyRef<'_>| matches!(field.tag(), Tag::Utf8String | Tag::OctetString);
    let fields = Vec::<AnyRef<'_>>::from_der(additions);
    !additions.is_empty() && !fields.is_ok_and(|fields| fields.iter().all(is_name))
}

#[cfg(test)]
mod tests;
