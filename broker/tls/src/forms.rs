//! Identifies a file that is not the expected certificate, key or revocation list, and suggests a command that converts
//! it. Users get such files from OpenSSL and from their CAs. No message quotes the content.

use raftmq_mqtt::text::shell_word;
use std::path::Path;

use rustls::pki_types::PrivateKeyDer;

/// The content that a file should have.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wanted {
    Certificate,
    Key,
    RevocationList,
}

impl Wanted {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Key => "private key",
            Self::RevocationList => "revocation list",
        }
    }

    /// The OpenSSL subcommand for this content, and its output file. That name is unusual, so no file in use is overwritten.
    const fn command(self) -> (&'static str, &'static str) {
        match self {
            Self::Certificate => ("x509", "new-cert.pem"),
            Self::Key => ("pkey", "new-key.pem"),
            Self::RevocationList => ("crl", "new-crl.pem"),
        }
    }
}

const BEGIN: &str = "-----BEGIN ";
/// The first byte of a sequence, with which all files in DER begin (X.690 §8.9).
const SEQUENCE: u8 = 0x30;
/// Version 3 of a PKCS #12 file (RFC 7292 §4), as the first element of its sequence.
const VERSION_3: [u8; 3] = [2, 1, 3];

/// Explains why a file lacks the expected content.
pub(super) fn instead(file: &Path, bytes: &[u8], wanted: Wanted) -> String {
    let name = wanted.name();
    let file = shell_word(&file.display());
    let (program, target) = wanted.command();
    if bytes.trim_ascii().is_empty() {
        return "is empty".to_owned();
    }
    if bytes.first() == Some(&SEQUENCE) {
        return match is_pkcs_12(bytes) {
            true => format!(
                "is a PKCS #12 file with certificate and key: openssl pkcs12 -in {file} -nokeys -out new-cert.pem, and openssl pkcs12 -in {file} -nocerts -nodes -out new-key.pem"
            ),
            false => format!(
                "is DER and not PEM: openssl {program} -inform DER -in {file} -out {target}"
            ),
        };
    }
    let text = String::from_utf8_lossy(bytes);
    let labels = crate::pem::sections(bytes)
        .into_iter()
        .map(|section| section.label);
    let labels = Vec::from_iter(labels.filter(|label| !label.is_empty()));
    let has = |end: &str| labels.iter().any(|label| label.ends_with(end));
    let is_encrypted = has("ENCRYPTED PRIVATE KEY") || text.contains("Proc-Type: 4,ENCRYPTED");
    match wanted {
        Wanted::Key if is_encrypted => format!(
            "the key is encrypted, and a node cannot ask for the password: openssl pkey -in {file} -out {target}"
        ),
        Wanted::Key if has("OPENSSH PRIVATE KEY") => format!(
            "is a key of SSH: ssh-keygen -p -m PKCS8 -f {file} writes it as one that can be used"
        ),
        Wanted::Certificate if has("CERTIFICATE REQUEST") => format!(
            "has a request for a certificate, which an authority has to sign: openssl x509 -req -in {file} -CA ca.pem -CAkey ca.key -extfile names.txt -out {target}"
        ),
        Wanted::Certificate if has("TRUSTED CERTIFICATE") => {
            format!("is in OpenSSL's own format: openssl x509 -in {file} -out {target}")
        }
        Wanted::Certificate if has("PKCS7") => {
            format!("is a PKCS #7 file: openssl pkcs7 -in {file} -print_certs -out {target}")
        }
        Wanted::Key if has("CERTIFICATE") => {
            "has a certificate and no private key: are the files of both exchanged?".to_owned()
        }
        Wanted::Certificate if has("PRIVATE KEY") => {
            "has a private key and no certificate: are the files of both exchanged?".to_owned()
        }
        _ => match labels.first() {
            Some(label) => format!("has no {name}, but '{BEGIN}{label}-----'"),
            None => format!("has no {name} in PEM, which begins with '{BEGIN}'"),
        },
    }
}

fn is_pkcs_12(der: &[u8]) -> bool {
    // The length follows the tag: one byte, or one byte that gives the number of further bytes.
    let length = der.get(1).copied().unwrap_or_default();
    let more = if length & 0x80 == 0 { 0 } else { length & 0x7F };
    let content = der.get(2 + usize::from(more)..).unwrap_or_default();
    content.starts_with(&VERSION_3)
}

/// Encoded object identifiers (X.690 §8.19), or their prefixes, of unsupported key types.
const UNSUPPORTED: [(&[u8], &str); 6] = [
    (&[0x2B, 0x81, 0x04, 0, 0x21], "the curve P-224"),
    (&[0x2B, 0x81, 0x04, 0, 0x0A], "the curve secp256k1"),
    (&[0x2B, 0x24, 3, 3, 2, 8, 1, 1], "a Brainpool curve"),
    (&[0x2B, 0x65, 0x71], "Ed448"),
    (&[0x2A, 0x86, 0x48, 0xCE, 0x38, 4, 1], "DSA"),
    (&[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 0x0A], "RSA-PSS"),
];
const OBJECT_IDENTIFIER: u8 = 6;
/// rsaEncryption (RFC 8017 §A.1).
const RSA: &[u8] = &[0x2A, 0x86, 0x48, 0x86, 0xF7, 0x0D, 1, 1, 1];

/// Why a key that could be read cannot sign.
pub(super) fn why_unsupported(key: &PrivateKeyDer<'_>) -> String {
    let der = key.secret_der();
    // An identifier follows its tag and its length.
    let has = |identifier: &[u8]| {
        let mut parts = der.windows(identifier.len() + 2);
        parts.any(|part| part[0] == OBJECT_IDENTIFIER && part[2..] == *identifier)
    };
    let is_rsa = matches!(key, PrivateKeyDer::Pkcs1(_)) || has(RSA);
    let known = UNSUPPORTED.iter().find(|(identifier, _)| has(identifier));
    let why = match known {
        Some((_, name)) => format!("the key uses {name}, which is not supported"),
        None if is_rsa => "the RSA key is damaged or has not 2048 to 8192 bits".to_owned(),
        None => "the key is damaged or of an unknown kind".to_owned(),
    };
    format!(
        "{why}; make a new key, and a certificate for it: openssl ecparam -name prime256v1 -genkey -noout -out new-key.pem"
    )
}
