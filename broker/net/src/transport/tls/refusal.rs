//! Says in words why a client's certificate or handshake was refused, and what mends it.
//!
//! quinn passes on only the text of an error of rustls. So the table goes by that text, for TCP too, and a test holds each
//! entry against the library's own error.

use raftmq_mqtt::text::{Keep, shortened};
use rustls::{AlertDescription, Error, PeerIncompatible};
use std::io;

/// Some errors list every supported algorithm, byte by byte.
const UNKNOWN_BYTES_MAX: usize = 80;

/// Parts of the library's texts, and our words for them. The first match counts.
const REASONS: [(&[&str], &str); 14] = [
    (
        &["revocation list"],
        "client_crl has a list in the name of its CA, but that CA has not signed it. Make the list again with the CA's key",
    ),
    (
        &["sent no certificates"],
        "it has sent none. Give it one from a CA in client_ca, with a key of P-256, P-384, P-521, Ed25519 or RSA. \
         A client keeps back a certificate whose key is of another kind, such as RSA-PSS",
    ),
    (
        &["UnknownIssuer"],
        "it is not in client_ca, and no CA in client_ca has signed it. Add its CA to that file, or let the device send its \
         intermediate CA, too. For a certificate of X.509 version 1, an intermediate CA has to be in the file",
    ),
    (
        &["Expired", "certificate expired"],
        "it has expired, or one of its CAs has. Issue a new one",
    ),
    (
        &["NotValidYet", "certificate not valid yet"],
        "it is not valid yet, or one of its CAs is not. Check the clocks of the node and of the CA's machine",
    ),
    (
        &["Revoked"],
        "client_crl names it, or one of its CAs. Issue a new one",
    ),
    (
        &["CaUsedAsEndEntity"],
        "it is marked as a CA (CA:TRUE), so its owner could sign the name of any other device. \
         Issue it again, with OpenSSL by: -addext basicConstraints=critical,CA:FALSE",
    ),
    (
        &["EndEntityUsedAsCa", "PathLenConstraintViolated"],
        "its issuer may not sign it, by the issuer's basicConstraints. Issue it with a CA that has CA:TRUE, within each pathlen",
    ),
    (
        &["CriticalExtension"],
        "it or its intermediate CA has a critical extension that the node cannot check, such as certificatePolicies. \
         Issue that certificate again without the mark critical, or put it into client_ca",
    ),
    (
        &["UnsupportedSignatureAlgorithm"],
        "it or its intermediate CA is signed in a way that the node cannot check, such as SHA-1, or RSA-PSS with a long salt. \
         Sign it again with SHA-256, and for RSA-PSS with: -sigopt rsa_pss_saltlen:digest",
    ),
    (
        &["InvalidPurpose", "extended key usage"],
        "its extended key usage, or that of its CA, lacks clientAuth. \
         Issue it again, with OpenSSL by: -addext extendedKeyUsage=clientAuth",
    ),
    (
        &["BadSignature"],
        "a signature is wrong: another CA of the same name has issued it, the device has the wrong key, or an RSA key has \
         fewer than 2048 bits. Check it with: openssl verify -CAfile CLIENT_CA CERTIFICATE",
    ),
    (
        &["NameConstraintViolation"],
        "it has a name that its CA may not sign, by the CA's nameConstraints. Issue it with a permitted name",
    ),
    (
        &["BadEncoding", "Malformed", "ExtensionValueInvalid"],
        "it breaks the rules of X.509, for example by a repeated extension. Issue it again with OpenSSL",
    ),
];

/// The reason and the remedy for a refused certificate, from the text of an error of rustls.
pub fn certificate_in_words(error: &str) -> String {
    let is_named = |marks: &[&str]| marks.iter().any(|mark| error.contains(mark));
    if let Some((_, words)) = REASONS.iter().find(|(marks, _)| is_named(marks)) {
        return (*words).to_owned();
    }
    let error = shortened(error, Keep::Bytes(UNKNOWN_BYTES_MAX), "...");
    format!(
        "it fails a rare check ({error}). Issue it again as in docs/tasks/device-certificate.md"
    )
}

/// The reason why the client's certificate was refused, if that ended the handshake.
pub fn refused_certificate(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<Error>()?;
    let is_of_certificate = matches!(
        error,
        Error::InvalidCertificate(_)
            | Error::InvalidCertRevocationList(_)
            | Error::NoCertificatesPresented
    );
    is_of_certificate.then(|| certificate_in_words(&error.to_string()))
}

/// The reason why a client cannot use the listener's certificate, if that ended the handshake.
pub fn refused_own_certificate(error: &io::Error) -> Option<&'static str> {
    match error.get_ref()?.downcast_ref::<Error>()? {
        Error::PeerIncompatible(PeerIncompatible::NoSignatureSchemesInCommon) => Some(
            "the client cannot use the kind of key in tls_certificate. Small devices need P-256, also for the CA: \
             see docs/reference/certificates.md#move-to-a-new-ca",
        ),
        Error::AlertReceived(AlertDescription::UnknownCA) => Some(
            "the client does not trust the CA of tls_certificate. Give it that CA's certificate",
        ),
        Error::AlertReceived(
            AlertDescription::BadCertificate
            | AlertDescription::UnsupportedCertificate
            | AlertDescription::CertificateUnknown
            | AlertDescription::CertificateExpired,
        ) => Some(
            "the client refuses tls_certificate. Check the name to which it connects, its CA, its clock and its curves",
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rustls::{CertRevocationListError, CertificateError, OtherError, pki_types::UnixTime};
    use std::sync::Arc;

    fn words(error: impl Into<Error>) -> String {
        let error = io::Error::new(io::ErrorKind::InvalidData, error.into());
        refused_certificate(&error).expect("a refusal")
    }

    fn other(error: webpki::Error) -> CertificateError {
        CertificateError::Other(OtherError(Arc::new(error)))
    }

    #[test]
    fn each_error_of_the_library_finds_its_own_words() {
        let time = UnixTime::since_unix_epoch(std::time::Duration::ZERO);
        let unsupported = CertificateError::UnsupportedSignatureAlgorithmContext {
            signature_algorithm_id: vec![1; 500],
            supported_algorithms: Vec::new(),
        };
        let found = [
            words(CertRevocationListError::BadSignature),
            words(Error::NoCertificatesPresented),
            words(CertificateError::UnknownIssuer),
            words(CertificateError::ExpiredContext {
                time,
                not_after: time,
            }),
            words(CertificateError::NotValidYetContext {
                time,
                not_before: time,
            }),
            words(CertificateError::Revoked),
            words(other(webpki::Error::CaUsedAsEndEntity)),
            words(other(webpki::Error::EndEntityUsedAsCa)),
            words(other(webpki::Error::UnsupportedCriticalExtension)),
            words(unsupported),
            words(CertificateError::InvalidPurpose),
            words(CertificateError::BadSignature),
            words(other(webpki::Error::NameConstraintViolation)),
            words(CertificateError::BadEncoding),
        ];
        assert_eq!(found, REASONS.map(|(_, words)| words));
    }

    #[test]
    fn an_unknown_error_stays_short_and_has_a_remedy() {
        let text = certificate_in_words(&"x".repeat(2_000));
        assert!(
            text.len() < 200 && text.contains("Issue it again"),
            "{text}"
        );
    }
}
