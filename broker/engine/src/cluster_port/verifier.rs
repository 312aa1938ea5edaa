//! Decides whether a certificate is that of a node: the cluster's CA has signed it, and it has one of the nodes' names.
//!
//! The name keeps out devices and servers that have certificates from the same CA. The peer's address plays no part,
//! because it may change, and all nodes may share one certificate.

use raftmq_tls::{TlsError, certificates};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{
        WebPkiSupportedAlgorithms, aws_lc_rs, verify_tls12_signature, verify_tls13_signature,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::{
        ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};
use std::{path::Path, sync::Arc};

/// The DNS name that marks the certificate of a node, unless `rpc.tls_names` says otherwise.
pub const NODE_NAME: &str = "raftmq-node";

/// Verifies a peer, whichever side has opened the connection.
#[derive(Debug)]
pub struct NodeVerifier {
    roots: Arc<RootCertStore>,
    client_chains: Arc<dyn ClientCertVerifier>,
    names: Vec<String>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl NodeVerifier {
    /// Trusts the CAs in the file `ca`, for certificates with one of `names`.
    pub fn new(ca: &Path, names: Vec<String>) -> Result<NodeVerifier, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in certificates(ca)? {
            let added = roots.add(certificate);
            added.map_err(|error| {
                TlsError::new(ca, format!("a certificate in it cannot be used: {error}"))
            })?;
        }
        let (roots, provider) = (Arc::new(roots), Arc::new(aws_lc_rs::default_provider()));
        let algorithms = provider.signature_verification_algorithms;
        let client_chains = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider)
            .build()
            .map_err(|error| TlsError::new(ca, error.to_string()))?;
        Ok(NodeVerifier {
            roots,
            client_chains,
            names,
            algorithms,
        })
    }

    /// Checks a chain as the other nodes will: as that of a client and of a server.
    pub fn check_own(&self, chain: &[CertificateDer<'_>]) -> Result<(), Error> {
        let (own, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
        self.verify_client_cert(own, intermediates, UnixTime::now())?;
        self.verify_server(own, intermediates, UnixTime::now())
    }

    fn verify_server(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let leaf = ParsedCertificate::try_from(end_entity)?;
        verify_server_cert_signed_by_trust_anchor(
            &leaf,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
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
        let verified = self
            .client_chains
            .verify_client_cert(end_entity, intermediates, now)?;
        self.verify_name(&ParsedCertificate::try_from(end_entity)?)?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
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
        self.verify_server(end_entity, intermediates, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
