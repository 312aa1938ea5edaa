//! Verification of the server's certificate. It must be issued by a trusted CA and match the requested host. A client
//! on the server's own machine can instead pin the certificate in the server's file, whatever names it has.
//! Clients of the HTTP API cannot turn verification off.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::version::{TLS12, TLS13};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::certificates;
use crate::version_1::{ServerVerifier, verify_tls12_signature, verify_tls13_signature};

const UNKNOWN_ISSUER: &str = "the server cannot be trusted: its certificate comes from an \
    authority that this machine does not know. --ca or RAFTMQ_CA names the file of that \
    authority";
const CLOSED_IN_HANDSHAKE: &str =
    "the server closed the connection during the TLS handshake. Is this the port of the HTTP API?";

/// The TLS configuration and the expected server name.
#[derive(Clone)]
pub struct Trust {
    config: Arc<ClientConfig>,
    server: ServerName<'static>,
}

/// Why the TLS handshake failed.
pub enum Distrust {
    /// The server does not speak TLS.
    NoTls,
    /// Any other reason, as text.
    Failed(String),
}

impl From<io::Error> for Distrust {
    fn from(error: io::Error) -> Self {
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        Self::Failed(match cause {
            Some(Error::InvalidMessage(_)) => return Self::NoTls,
            Some(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                UNKNOWN_ISSUER.to_owned()
            }
            None if error.kind() == io::ErrorKind::UnexpectedEof => CLOSED_IN_HANDSHAKE.to_owned(),
            _ => format!("the server cannot be trusted: {error}"),
        })
    }
}

impl fmt::Debug for Trust {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Trust").field(&self.server).finish()
    }
}

impl Trust {
    /// Trusts the CA certificates of a PEM file, or else the system's trust store.
    ///
    /// # Errors
    /// The host is no valid name, or as [`tls_config`].
    pub fn new(host: &str, authorities: Option<&Path>) -> Result<Self, String> {
        let server = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("'{host}' is no name that a certificate can be for"))?;
        Ok(Self {
            config: Arc::new(tls_config(authorities)?),
            server,
        })
    }

    /// Trusts a server that has the first certificate of a PEM file, and its key.
    pub fn exactly(host: &str, file: &Path) -> Result<Self, String> {
        let server = ServerName::try_from(host.to_owned())
            .map_err(|_| format!("'{host}' is no name that a server can have"))?;
        let chain = certificates(file).map_err(|error| error.to_string())?;
        let certificate = chain.into_iter().next();
        let certificate = certificate.ok_or_else(|| "has no certificate".to_owned())?;
        let provider = Arc::new(aws_lc_rs::default_provider());
        let builder = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13, &TLS12])
            .map_err(|error| error.to_string())?;
        let verifier = Arc::new(Exactly {
            certificate,
            provider,
        });
        let builder = builder
            .dangerous()
            .with_custom_certificate_verifier(verifier);
        let mut config = builder.with_no_client_auth();
        config.alpn_protocols = vec![b"http/1.1".to_vec()];
        Ok(Self {
            config: Arc::new(config),
            server,
        })
    }

    /// Runs the handshake.
    pub async fn encrypt(&self, stream: TcpStream) -> Result<TlsStream<TcpStream>, Distrust> {
        let connector = TlsConnector::from(self.config.clone());
        Ok(connector.connect(self.server.clone(), stream).await?)
    }
}

/// Configures HTTP/1.1 over TLS 1.2 or 1.3. Trusts the CA certificates of a PEM file, or else the system's trust store.
///
/// # Errors
/// The file is unreadable or has no certificate, or the system's trust store is empty.
pub fn tls_config(authorities: Option<&Path>) -> Result<ClientConfig, String> {
    let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| error.to_string())?;
    let builder = match authorities {
        Some(file) => {
            let roots = only(certificates(file).map_err(|error| error.to_string())?)
                .map_err(|why| format!("{}: {why}", file.display()))?;
            let verifier = Arc::new(ServerVerifier::new(roots));
            builder
                .dangerous()
                .with_custom_certificate_verifier(verifier)
        }
        // Public CAs issue no certificates of version 1.
        None => builder.with_root_certificates(of_this_machine()?),
    };
    let mut config = builder.with_no_client_auth();
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(config)
}

/// Accepts every server with a certificate from the CAs of this PEM file, whatever host it names. For bridges to
/// brokers with a private CA.
///
/// # Errors
/// As [`tls_config`].
pub fn accept_any_name(config: &mut ClientConfig, authorities: &Path) -> Result<(), String> {
    let roots = only(certificates(authorities).map_err(|error| error.to_string())?)?;
    let verifier = Arc::new(ServerVerifier::for_any_name(roots));
    config.dangerous().set_certificate_verifier(verifier);
    Ok(())
}

fn only(certificates: Vec<CertificateDer<'static>>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates {
        roots
            .add(certificate)
            .map_err(|error| format!("a certificate cannot be used: {error}"))?;
    }
    Ok(roots)
}

/// Loads the system's trust store. Skips certificates that rustls cannot parse.
fn of_this_machine() -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
    match roots.is_empty() {
        true => Err("this machine trusts no certificates; name a file: --ca FILE".to_owned()),
        false => Ok(roots),
    }
}

/// Pins one certificate. The handshake signature proves that the server has the key.
#[derive(Debug)]
struct Exactly {
    certificate: CertificateDer<'static>,
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for Exactly {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match *end_entity == self.certificate {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(CertificateError::ApplicationVerificationFailure.into()),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls12_signature(message, certificate, signed, algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let algorithms = &self.provider.signature_verification_algorithms;
        verify_tls13_signature(message, certificate, signed, algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider
            .signature_verification_algorithms
            .supported_schemes()
    }
}
