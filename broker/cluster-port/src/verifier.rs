//! Decides whether a certificate is that of a node: the cluster's CA has signed it, and it has one of the nodes' names.
//!
//! The name keeps out devices and servers that have certificates from the same CA. The peer's address plays no part,
//! because it may change, and all nodes may share one certificate.

use raftmq_tls::{Authorities, Side, TlsError};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    crypto::{verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use std::path::Path;

/// The DNS name that marks the certificate of a node, unless `rpc.tls_names` says otherwise.
pub const NODE_NAME: &str = "raftmq-node";

/// Verifies a peer, whichever side has opened the connection.
#[derive(Debug)]
pub struct NodeVerifier {
    pub(super) authorities: Authorities,
    names: Vec<String>,
}

impl NodeVerifier {
    /// Trusts the CAs in the file `ca`, for certificates with one of `names`.
    pub fn new(ca: &Path, names: Vec<String>) -> Result<NodeVerifier, TlsError> {
        // The expiry of a CA would cut all nodes off from each other at the same moment. The doctor reports it.
        let authorities = Authorities::read(ca)?.with_unchecked_issuers();
        Ok(NodeVerifier { authorities, names })
    }

    /// Checks a chain as the other nodes will: as that of a client and of a server.
    pub fn check_own(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (own, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify(own, intermediates, Side::Client, UnixTime::now())?;
        self.verify(own, intermediates, Side::Server, UnixTime::now())
    }

    fn verify(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        side: Side,
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = ParsedCertificate::try_from(end_entity)?;
        self.authorities
            .verify(end_entity, intermediates, side, now)?;
        self.verify_name(&leaf)
    }

    fn verify_name(&self, leaf: &ParsedCertificate<'_>) -> Result<(), Error> {
        let mut names = self
            .names
            .iter()
            .filter_map(|name| ServerName::try_from(name.as_str()).ok());
        match names.any(|name| verify_server_name(leaf, &name).is_ok()) {
            true => Ok(()),
            false => Err(CertificateError::NotValidForName.into()),
        }
    }
}

/// Words a failed verification or handshake for the operator. `names` are the accepted names.
pub(super) fn explained(error: &Error, names: &[String]) -> String {
    let why = match error {
        Error::InvalidCertificate(why) => why,
        Error::NoCertificatesPresented => return "the peer has sent no certificate".to_owned(),
        Error::InvalidMessage(_) => {
            return "the peer does not speak TLS (see rpc.tls_required)".to_owned();
        }
        Error::AlertReceived(alert) => {
            return format!("the peer refuses this node ({alert:?}); its log says why");
        }
        other => return other.to_string(),
    };
    match why {
        CertificateError::UnknownIssuer | CertificateError::BadSignature => {
            "no CA in rpc.tls_ca has signed the certificate".to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "the certificate has expired".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "the certificate is not valid yet, by this machine's clock".to_owned()
        }
        CertificateError::InvalidPurpose | CertificateError::InvalidPurposeContext { .. } => {
            "the certificate needs both extended key usages, serverAuth and clientAuth".to_owned()
        }
        CertificateError::NotValidForName => format!(
            "the certificate has none of the alternative names {} (rpc.tls_names)",
            names.join(", ")
        ),
        // rustls has no public variants for these errors.
        other if other.to_string().contains("UnsupportedCertVersion") => format!(
            "the certificate is of X.509 version 1 and so has no alternative name: sign it with an -extfile that has the line subjectAltName=DNS:{NODE_NAME}"
        ),
        other if other.to_string().contains("CaUsedAsEndEntity") => {
            "the certificate is that of a CA, not that of a node".to_owned()
        }
        other => other.to_string(),
    }
}

impl ClientCertVerifier for NodeVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(end_entity, intermediates, Side::Client, now)?;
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

impl ServerCertVerifier for NodeVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _server: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(end_entity, intermediates, Side::Server, now)?;
        Ok(ServerCertVerified::assertion())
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
