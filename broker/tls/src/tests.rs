//! Certificate files as operators have them: valid, invalid, and half replaced.

use super::*;
use rcgen::{CertificateParams, KeyPair, date_time_ymd};
use std::path::Path;

/// A certificate for localhost that is valid to the end of a year, and its key; PEM.
fn certificate(last_year: i32) -> (String, String) {
    let key = KeyPair::generate().unwrap();
    let mut params = CertificateParams::new(vec!["localhost".to_owned()]).unwrap();
    params.not_after = date_time_ymd(last_year, 12, 31);
    let certificate = params.self_signed(&key).unwrap();
    (certificate.pem(), key.serialize_pem())
}

fn written(directory: &Path, certificate: &str, key: &str) -> TlsFiles {
    let files = TlsFiles {
        certificate: directory.join("cert.pem"),
        key: directory.join("key.pem"),
    };
    std::fs::write(&files.certificate, certificate).unwrap();
    std::fs::write(&files.key, key).unwrap();
    files
}

/// 31 December, 00:00 UTC.
fn end_of(year: i32) -> u64 {
    let seconds = date_time_ymd(year, 12, 31).unix_timestamp();
    u64::try_from(seconds).unwrap() * 1_000
}

#[test]
fn a_certificate_and_its_key_are_read() {
    let directory = tempfile::tempdir().unwrap();
    let (pem, key) = certificate(2041);
    let tls = Tls::open(written(directory.path(), &pem, &key)).unwrap();
    assert_eq!(tls.validity().not_after_ms, end_of(2041));
    assert!(
        tls.validity().subject.contains("rcgen"),
        "{:?}",
        tls.validity()
    );
}

#[test]
fn a_chain_is_valid_until_its_earliest_expiry() {
    let directory = tempfile::tempdir().unwrap();
    let (pem, key) = certificate(2050);
    let chain = pem + &certificate(2031).0;
    let tls = Tls::open(written(directory.path(), &chain, &key)).unwrap();
    assert_eq!(tls.validity().not_after_ms, end_of(2031));
}

#[test]
fn an_error_names_the_file_and_does_not_quote_its_content() {
    let directory = tempfile::tempdir().unwrap();
    let (pem, key) = certificate(2041);
    let (_, foreign) = certificate(2041);
    let secret = key.lines().nth(1).unwrap();
    let cut = key.replace("-----END", "");
    let no_base64 = format!("-----BEGIN PRIVATE KEY-----\n{secret}!\n-----END PRIVATE KEY-----\n");
    let no_key = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
    let no_x509 = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let wrong = [
        ("", &*key, "cert.pem: is empty"),
        ("x", &*key, "cert.pem: has no certificate in PEM"),
        (
            &*key,
            &*key,
            "cert.pem: has a private key and no certificate",
        ),
        (no_x509, &*key, "cert.pem: a certificate in it is no X.509"),
        (
            &*pem,
            &*pem,
            "key.pem: has a certificate and no private key",
        ),
        (
            &*pem,
            &*cut,
            "key.pem: a section of the PEM file has no end",
        ),
        (
            &*pem,
            &*no_base64,
            "key.pem: a section of the PEM file is not base64",
        ),
        (&*pem, no_key, "key.pem: the key is damaged"),
        (
            &*pem,
            &*foreign,
            "key.pem: this is not the key of the certificate",
        ),
    ];
    for (certificate, key, expected) in wrong {
        let files = written(directory.path(), certificate, key);
        let error = Tls::open(files).err().map(|error| error.to_string());
        let error = error.unwrap_or_default();
        assert!(error.contains(expected), "{expected}: {error}");
        assert!(!error.contains(secret), "{error}");
    }
}

/// A file that OpenSSL has written.
fn of_openssl(name: &str) -> Vec<u8> {
    let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/openssl");
    std::fs::read(Path::new(folder).join(name)).unwrap()
}

fn refused(certificate: &[u8], key: &[u8]) -> String {
    let directory = tempfile::tempdir().unwrap();
    let files = written(directory.path(), "", "");
    std::fs::write(&files.certificate, certificate).unwrap();
    std::fs::write(&files.key, key).unwrap();
    let error = Tls::open(files).err().map(|error| error.to_string());
    error.unwrap_or_default()
}

#[test]
fn a_form_that_openssl_writes_and_a_node_cannot_use_is_named_with_its_remedy() {
    let (certificate, key) = (of_openssl("ca.pem"), of_openssl("key.pem"));
    assert_eq!(refused(&certificate, &key), "", "these can be used");
    assert_eq!(refused(&of_openssl("version-1.pem"), &key), "");
    assert_eq!(refused(&of_openssl("trusted.pem"), &key), "");
    let mislabelled = String::from_utf8_lossy(&key)
        .replace("EC PRIVATE", "PRIVATE")
        .replace(" PRIVATE", " RSA PRIVATE");
    assert_eq!(refused(&certificate, mislabelled.as_bytes()), "");
    for (name, why, remedy) in [
        (
            "request.pem",
            "has a request for a certificate",
            "openssl x509 -req",
        ),
        ("chain.p7b", "PKCS #7", "openssl pkcs7 -in "),
        ("both.p12", "PKCS #12", "openssl pkcs12 -in "),
        ("ca.der", "is DER", "openssl x509 -inform DER"),
        ("public.pem", "has no certificate", "BEGIN PUBLIC KEY"),
    ] {
        let error = refused(&of_openssl(name), &key);
        assert!(error.contains("cert.pem: "), "{name}: {error}");
        assert!(
            error.contains(why) && error.contains(remedy),
            "{name}: {error}"
        );
    }
    for (name, why, remedy) in [
        ("encrypted-sec1.pem", "is encrypted", "openssl pkey -in "),
        ("encrypted-pkcs8.pem", "is encrypted", "openssl pkey -in "),
        ("secp256k1.pem", "the curve secp256k1", "prime256v1"),
        ("ed448.pem", "Ed448", "prime256v1"),
        ("rsa-1024.pem", "has not 2048 to 8192 bits", "prime256v1"),
        ("key.der", "is DER", "openssl pkey -inform DER"),
        ("both.p12", "PKCS #12", "-nocerts"),
        ("public.pem", "has no private key", "BEGIN PUBLIC KEY"),
    ] {
        let error = refused(&certificate, &of_openssl(name));
        assert!(error.contains("key.pem: "), "{name}: {error}");
        assert!(
            error.contains(why) && error.contains(remedy),
            "{name}: {error}"
        );
    }
}

#[test]
fn keys_on_the_curve_p_521_and_with_the_parameters_of_their_curve_can_be_used() {
    for name in ["p-521.pem", "explicit.pem"] {
        let error = refused(&of_openssl("ca.pem"), &of_openssl(name));
        assert!(
            error.contains("this is not the key of the certificate"),
            "the key itself is understood: {error}"
        );
    }
}

#[test]
fn a_byte_order_mark_and_any_comment_are_accepted_and_utf_16_is_reported() {
    let (certificate, key) = (of_openssl("ca.pem"), of_openssl("key.pem"));
    let text = String::from_utf8(certificate.clone()).unwrap();
    let marked = format!("\u{FEFF}{}", text.replace('\n', "\r\n"));
    assert_eq!(refused(marked.as_bytes(), &key), "");
    let commented = |pem: &[u8]| [b"# M\xfcnchen\n", pem].concat();
    assert_eq!(refused(&commented(&certificate), &commented(&key)), "");
    let wide = text.encode_utf16().flat_map(u16::to_le_bytes);
    let wide: Vec<u8> = [0xFF, 0xFE].into_iter().chain(wide).collect();
    assert!(refused(&wide, &key).contains("UTF-16"));
}

#[test]
fn a_chain_in_the_wrong_order_is_distinguished_from_a_wrong_key() {
    let (own, key) = certificate(2041);
    let (issuer, _) = certificate(2041);
    let error = refused((issuer + &own).as_bytes(), key.as_bytes());
    assert!(error.contains("the key of certificate 2 in"), "{error}");
}

#[test]
fn a_file_that_is_not_there_or_far_too_large_is_named() {
    let directory = tempfile::tempdir().unwrap();
    let (pem, key) = certificate(2041);
    let files = written(directory.path(), &pem, &"x".repeat(2 << 20));
    let error = Tls::open(files.clone()).err().unwrap().to_string();
    assert!(error.contains("key.pem: is larger than"), "{error}");
    std::fs::write(&files.key, key).unwrap();
    std::fs::remove_file(&files.certificate).unwrap();
    let error = Tls::open(files).err().unwrap().to_string();
    assert!(error.contains("cert.pem: cannot be read"), "{error}");
}

#[test]
fn changed_files_are_reloaded_and_broken_ones_are_not() {
    let directory = tempfile::tempdir().unwrap();
    let (pem, key) = certificate(2041);
    let tls = Tls::open(written(directory.path(), &pem, &key)).unwrap();
    let (new_pem, new_key) = certificate(2042);
    // The certificate is there already, its key is not.
    written(directory.path(), &new_pem, &key);
    follow_files();
    assert_eq!(tls.validity().not_after_ms, end_of(2041));
    written(directory.path(), &new_pem, &new_key);
    follow_files();
    assert_eq!(tls.validity().not_after_ms, end_of(2042));
}
