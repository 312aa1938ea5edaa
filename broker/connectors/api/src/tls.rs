//! The TLS settings that targets share, and the client configuration that they describe.

use crate::{Definition, Failure, Setting};
use raftmq_tls::{ServerNames, TlsFiles};
use rustls::ClientConfig;
use std::path::Path;

/// The trusted certificates.
pub const CA_FILE: Setting = Setting {
    name: "tls_ca_file",
    is_secret: false,
    help: "a PEM file, on every node, with the certificates to trust; default: those of the system",
};

/// The connector's certificate.
pub const CERT_FILE: Setting = Setting {
    name: "tls_cert_file",
    is_secret: false,
    help: "a PEM file, on every node, with a client certificate; default: none",
};

/// The key of the connector's certificate.
pub const KEY_FILE: Setting = Setting {
    name: "tls_key_file",
    is_secret: false,
    help: "a PEM file, on every node, with the key of the client certificate",
};

/// Whether the definition names a file for TLS.
///
/// # Errors
/// It names a certificate without its key, or a key without its certificate.
pub fn check(definition: &Definition) -> Result<bool, String> {
    let has = |setting: Setting| definition.setting(setting.name).is_some();
    match has(CERT_FILE) == has(KEY_FILE) {
        true => Ok(has(CA_FILE) || has(CERT_FILE)),
        false => Err(format!("set both {} and {}", CERT_FILE.name, KEY_FILE.name)),
    }
}

/// Reads the files. The configuration follows their changes, and offers no application protocol.
///
/// # Errors
/// A file is unusable.
pub fn client_config(definition: &Definition) -> Result<ClientConfig, Failure> {
    let owner = &format!("connector {}", definition.name);
    let named = |Setting { name, .. }| raftmq_tls::Setting { owner, name };
    let path = |setting: Setting| definition.setting(setting.name).map(Path::new);
    let mut config = raftmq_tls::client_config(named(CA_FILE), path(CA_FILE), ServerNames::Checked)
        .map_err(Failure::Misconfigured)?;
    config.alpn_protocols.clear();
    if let (Some(certificate), Some(key)) = (path(CERT_FILE), path(KEY_FILE)) {
        let files = TlsFiles {
            certificate: certificate.into(),
            key: key.into(),
        };
        config.client_auth_cert_resolver = raftmq_tls::client_certificate(named(CERT_FILE), files)
            .map_err(|error| Failure::Misconfigured(error.to_string()))?;
    }
    Ok(config)
}
