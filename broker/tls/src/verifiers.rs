//! The verifiers that rustls calls in a handshake. [`Authorities`] checks the chain; the names are checked here.

use std::sync::Arc;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::WebPkiSupportedAlgorithms;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::{NameConstraints, SubjectAltName};

use crate::version_1::{verify_common_name, verify_tls12_signature, verify_tls13_signature};
use crate::{Authorities, Followed, Side};

/// The most bytes of CA names that a client is sent. With more, it gets none, and so may show any certificate.
const HINT_BYTES_MAX: usize = 16 << 10;

/// Verifies the certificates of clients.
#[derive(Debug)]
pub struct ClientVerifier {
    authorities: Authorities,
    digest: Vec<u8>,
    hints: Vec<DistinguishedName>,
    is_mandatory: bool,
}

impl ClientVerifier {
    /// Requires a certificate of each client.
    pub fn new(authorities: Authorities) -> Self {
        let mut hints = authorities.subjects();
        if hints.iter().map(|name| name.as_ref().len()).sum::<usize>() > HINT_BYTES_MAX {
            hints = Vec::new();
        }
        Self {
            digest: authorities.digest(),
            authorities,
            hints,
            is_mandatory: true,
        }
    }

    /// Also admits clients without a certificate.
    #[must_use]
    pub fn optional(mut self) -> Self {
        self.is_mandatory = false;
        self
    }

    /// Checks a client's chain outside a full handshake.
    ///
    /// # Errors
    /// The reason to refuse the client now.
    pub fn verify(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (leaf, others) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.authorities
            .verify(leaf, others, Side::Client, UnixTime::now())
    }

    /// Whether a connected client may stay, whose chain an `earlier` verifier has accepted. Checks no signature unless
    /// the trusted certificates have changed.
    pub fn still_admits(&self, chain: &[CertificateDer<'_>], earlier: &Self) -> bool {
        if self.digest == earlier.digest {
            return !chain.iter().any(|der| self.authorities.revokes(der));
        }
        // A list with a bad signature says nothing about this client.
        !matches!(self.verify(chain), Err(Error::InvalidCertificate(_)))
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.authorities
            .verify(end_entity, intermediates, Side::Client, now)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, self.authorities.algorithms())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, self.authorities.algorithms())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.algorithms().supported_schemes()
    }
}

/// Whether a server's certificate has to name its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServerNames {
    /// It has to.
    Checked,
    /// Any name will do. Only for a private CA: anybody gets a certificate for some name from a public one.
    Any,
}

/// Verifies the certificates of servers.
#[derive(Debug)]
pub(crate) struct ServerVerifier {
    pub authorities: Arc<Followed<Authorities>>,
    pub names: ServerNames,
    /// The CAs that the client names to the server, so that a server with several certificates can choose.
    pub hints: Option<Vec<DistinguishedName>>,
}

/// The common name counts only without alternative names (RFC 6125 §6.4.4). It does not count below a CA with name
/// constraints either, because rustls does not apply them to it.
fn verify_name(
    authorities: &Authorities,
    leaf: &CertificateDer<'_>,
    intermediates: &[CertificateDer<'_>],
    server: &ServerName<'_>,
) -> Result<(), Error> {
    let is_unlimited = |der: &CertificateDer<'_>| {
        let parsed = Certificate::from_der(der);
        parsed.is_ok_and(|ca| {
            matches!(
                ca.tbs_certificate().get_extension::<NameConstraints>(),
                Ok(None)
            )
        })
    };
    let chain = std::iter::once(&leaf[..]).chain(intermediates.iter().map(|der| &der[..]));
    if let Ok(parsed) = Certificate::from_der(leaf)
        && matches!(
            parsed.tbs_certificate().get_extension::<SubjectAltName>(),
            Ok(None)
        )
        && intermediates.iter().all(is_unlimited)
        && !authorities.limits_names(chain)
    {
        return Ok(verify_common_name(&parsed, server)?);
    }
    verify_server_name(&ParsedCertificate::try_from(leaf)?, server)
}

impl ServerCertVerifier for ServerVerifier {
    fn root_hint_subjects(&self) -> Option<&[DistinguishedName]> {
        self.hints.as_deref()
    }

    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let authorities = self.authorities.current();
        authorities.verify(end_entity, intermediates, Side::Server, now)?;
        if self.names == ServerNames::Checked {
            verify_name(&authorities, end_entity, intermediates, server)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(
            message,
            certificate,
            signed,
            self.authorities.current().algorithms(),
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(
            message,
            certificate,
            signed,
            self.authorities.current().algorithms(),
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.current().algorithms().supported_schemes()
    }
}

/// Accepts any certificate. The server must still have its key, on which channel binding relies.
#[derive(Debug)]
pub(crate) struct AnyServer(pub WebPkiSupportedAlgorithms);

impl ServerCertVerifier for AnyServer {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.supported_schemes()
    }
}
