//! TLS 1.2 and 1.3 as all parts of a node need it: certificates and keys from PEM files (RFC 7468), and the
//! verification of peers. [`Authorities`] decides whom to trust, and [`Followed`] loads changed files. [`Tls`] is the
//! identity of the HTTP server.

mod authorities;
mod certificate;
mod client;
mod contents;
mod files;
mod followed;
mod forms;
mod pem;
mod revocations;
mod skipped;
mod sni;
mod trust;
mod verifiers;
mod version_1;

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::pki_types::CertificateDer;
use rustls::version::{TLS12, TLS13};
use tokio_rustls::TlsAcceptor;

pub use authorities::{Authorities, Side};
pub use certificate::{Validity, is_issued_by};
pub use client::{
    Setting, client_certificate, client_config, tls_config, unverified_client_config,
};
pub use files::{TlsError, TlsFiles, certificates};
pub use followed::{Followed, InUse, Loaded, Role, Usage, follow_files, in_use};
pub use skipped::{SkippedPart, note_only_first_section, skipped_parts};
pub use sni::{ServerCertificates, ServerFiles, Takeover};
pub use trust::{Distrust, Trust};
pub use verifiers::{ClientVerifier, ServerNames};

/// The TLS configuration for new connections. A reload does not affect open connections.
pub struct Tls {
    files: TlsFiles,
    identity: Arc<Followed<Identity>>,
}

/// A certificate and its key, checked to match but not yet in use.
pub struct TlsIdentity(Arc<Loaded<Identity>>);

struct Identity {
    config: Arc<ServerConfig>,
    certificates: Arc<ServerCertificates>,
}

impl Tls {
    /// Reads and checks the files.
    ///
    /// # Errors
    /// [`TlsError`]: which file, and what is wrong with it.
    pub fn open(files: impl Into<ServerFiles>) -> Result<Self, TlsError> {
        let all: ServerFiles = files.into();
        let files = all.default.clone();
        let identity = Followed::open("the HTTP API", all.paths(), move |used| {
            identity(&all, used)
        })?;
        Ok(Self { files, identity })
    }

    /// Reads and checks the files again; changes nothing.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn read_again(&self) -> Result<TlsIdentity, TlsError> {
        self.identity.read_again().map(TlsIdentity)
    }

    /// Uses this identity for new connections.
    pub fn put_in_force(&self, read: &TlsIdentity) {
        self.identity.put_in_force(read.0.clone());
    }

    /// The paths of the certificate and the key.
    pub fn files(&self) -> &TlsFiles {
        &self.files
    }

    /// The validity period and the subject of the current certificate.
    pub fn validity(&self) -> Validity {
        self.identity.current().certificates.validity()
    }

    /// The certificate in force for clients that ask for no name, and a future that ends at the next reload.
    pub fn watch_certificate(&self) -> (CertificateDer<'static>, impl Future<Output = ()> + use<>) {
        let mut changes = self.identity.changes();
        let certificate = changes
            .borrow_and_update()
            .certificates
            .default_certificate();
        (certificate, async move {
            let _ = changes.changed().await;
        })
    }

    /// The acceptor for the next connection.
    pub fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.identity.current().config.clone())
    }
}

fn identity(files: &ServerFiles, used: &mut Vec<InUse>) -> Result<Identity, TlsError> {
    let certificates = Arc::new(files.read("http", used)?);
    let file = &files.default.certificate;
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| TlsError::new(file, error.to_string()))?
        .with_no_client_auth()
        .with_cert_resolver(certificates.clone());
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let config = Arc::new(config);
    Ok(Identity {
        config,
        certificates,
    })
}

#[cfg(test)]
mod tests;
