//! The configuration of a TLS client. Its trusted certificates and its own certificate follow their files, so the next
//! connection uses renewed ones.

use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::ServerCertVerifier;
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::aws_lc_rs;
use rustls::sign::SingleCertAndKey;
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, SignatureScheme};

use crate::verifiers::{AnyServer, ServerNames, ServerVerifier};
use crate::{Authorities, Followed, InUse, Role, TlsError, TlsFiles, Validity};

/// A file with more certificates is a collection of public CAs. Some of those have always expired, so none is reported.
const OWN_AUTHORITIES_MAX: usize = 20;

/// A user of TLS, and one of its settings, as the log and the doctor name them.
#[derive(Debug, Clone, Copy)]
pub struct Setting<'a> {
    /// See [`Usage::owner`](crate::Usage).
    pub owner: &'a str,
    /// The setting that names the file.
    pub name: &'static str,
}

/// Configures HTTP/1.1 over TLS 1.2 or 1.3 for a command of the program.
///
/// # Errors
/// As [`client_config`].
pub fn tls_config(authorities: Option<&Path>) -> Result<ClientConfig, String> {
    let (owner, name) = ("the command", "--ca");
    let mut verifier = server_verifier(Setting { owner, name }, authorities, ServerNames::Checked)?;
    let subjects = authorities.map(|_| verifier.authorities.current().subjects());
    verifier.hints =
        subjects.filter(|subjects| (1..=OWN_AUTHORITIES_MAX).contains(&subjects.len()));
    verified_by(Arc::new(verifier))
}

/// Configures HTTP/1.1 over TLS 1.2 or 1.3. Trusts the certificates of a PEM file, or else the system's trust store.
///
/// # Errors
/// The file is unreadable or has no certificate, or the system's trust store is empty.
pub fn client_config(
    setting: Setting<'_>,
    authorities: Option<&Path>,
    names: ServerNames,
) -> Result<ClientConfig, String> {
    verified_by(Arc::new(server_verifier(setting, authorities, names)?))
}

fn server_verifier(
    setting: Setting<'_>,
    authorities: Option<&Path>,
    names: ServerNames,
) -> Result<ServerVerifier, String> {
    let (file, name) = (authorities.map(Path::to_owned), setting.name);
    let files = file.iter().cloned().collect();
    let followed = Followed::open(setting.owner, files, move |used| {
        let Some(file) = &file else {
            let none = || TlsError::new(Path::new(""), "this machine trusts no certificates");
            return Authorities::of_this_machine().ok_or_else(none);
        };
        let read = Authorities::read(file)?;
        let first = read
            .first_to_expire()
            .filter(|_| read.count() <= OWN_AUTHORITIES_MAX);
        used.extend(first.map(|first| InUse::new(Role::Authority, name, file, first)));
        Ok(read)
    });
    let authorities = followed.map_err(|error| match authorities {
        Some(_) => error.to_string(),
        None => format!("{}; name a file with {name}", error.why),
    })?;
    Ok(ServerVerifier {
        authorities,
        names,
        hints: None,
    })
}

/// Like [`client_config`], but encrypts without knowing who the server is, as PostgreSQL's `sslmode=require` does.
///
/// # Errors
/// The provider of cryptography lacks TLS 1.2 and 1.3.
pub fn unverified_client_config() -> Result<ClientConfig, String> {
    let algorithms = aws_lc_rs::default_provider().signature_verification_algorithms;
    verified_by(Arc::new(AnyServer(algorithms)))
}

fn verified_by(verifier: Arc<dyn ServerCertVerifier>) -> Result<ClientConfig, String> {
    let mut config = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| error.to_string())?
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    // A resumed session would neither check the server's certificate nor show a renewed one of the client.
    config.resumption = Resumption::disabled();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// The certificate that a client shows, for [`ClientConfig::client_auth_cert_resolver`].
///
/// # Errors
/// The key or the certificate is unusable, or they do not belong together.
pub fn client_certificate(
    setting: Setting<'_>,
    files: TlsFiles,
) -> Result<Arc<dyn ResolvesClientCert>, TlsError> {
    let name = setting.name;
    let followed = Followed::open(setting.owner, files.paths(), move |used| {
        let (chain, key) = files.read()?;
        let validity = Validity::of(&chain, &files.certificate).ok();
        used.extend(validity.map(|own| InUse::new(Role::Client, name, &files.certificate, own)));
        files.paired(chain, key)
    })?;
    Ok(Arc::new(OwnCertificate(followed)))
}

#[derive(Debug)]
struct OwnCertificate(Arc<Followed<Arc<SingleCertAndKey>>>);

impl ResolvesClientCert for OwnCertificate {
    fn resolve(
        &self,
        hints: &[&[u8]],
        schemes: &[SignatureScheme],
    ) -> Option<Arc<rustls::sign::CertifiedKey>> {
        let current = self.0.current();
        let pair: &SingleCertAndKey = &current;
        ResolvesClientCert::resolve(pair, hints, schemes)
    }

    fn has_certs(&self) -> bool {
        true
    }
}
