//! This node's certificate, key and CAs for the cluster port. A reload applies to new connections only.

use super::{
    link_stream::LINK_PROTOCOL,
    verifier::{NODE_NAME, NodeVerifier, explained},
};
use raftmq_config::{Config, Peer};
use raftmq_tls::{Followed, InUse, Role, TlsError, TlsFiles, Validity};
use rustls::{ClientConfig, ServerConfig, client::Resumption, crypto::aws_lc_rs, version::TLS13};
use std::{io, path::PathBuf, sync::Arc};
use tokio_rustls::{TlsAcceptor, TlsConnector};

/// The reloadable TLS configuration of both ends.
pub struct Credentials {
    pub(super) is_required: bool,
    source: Source,
    loaded: Arc<Followed<Loaded>>,
}

#[derive(Clone)]
struct Source {
    identity: TlsFiles,
    ca: PathBuf,
    names: Vec<String>,
}

struct Loaded {
    acceptor: TlsAcceptor,
    connector: TlsConnector,
    link_connector: TlsConnector,
    validity: Validity,
}

impl Credentials {
    /// Returns `None` if TLS is off.
    pub(super) fn open(config: &Config) -> Result<Option<Credentials>, TlsError> {
        let rpc = config.rpc.clone();
        let (Some(certificate), Some(key), Some(ca)) =
            (rpc.tls_certificate, rpc.tls_key, rpc.tls_ca)
        else {
            return Ok(None);
        };
        let mut names = rpc.tls_names;
        if names.is_empty() {
            let peers = config.cluster.peers.iter().filter_map(Peer::host_and_port);
            names.push(NODE_NAME.to_owned());
            names.extend(peers.map(|(host, _)| host.to_owned()));
            names.dedup();
        }
        let identity = TlsFiles { certificate, key };
        let source = Source {
            identity,
            ca,
            names,
        };
        let (own, mut files) = (source.clone(), source.identity.paths());
        files.push(source.ca.clone());
        Ok(Some(Credentials {
            is_required: rpc.tls_required.unwrap_or(true),
            loaded: Followed::open("TLS between nodes", files, move |used| own.load(used))?,
            source,
        }))
    }

    /// The paths of the certificate and the key.
    pub fn files(&self) -> &TlsFiles {
        &self.source.identity
    }

    /// The validity period and subject of the current certificate.
    pub fn validity(&self) -> Validity {
        self.loaded.current().validity.clone()
    }

    pub(super) fn acceptor(&self) -> TlsAcceptor {
        self.loaded.current().acceptor.clone()
    }

    pub(super) fn connector(&self) -> TlsConnector {
        self.loaded.current().connector.clone()
    }

    pub(super) fn link_connector(&self) -> TlsConnector {
        self.loaded.current().link_connector.clone()
    }

    /// Words a failed handshake for the operator.
    pub(super) fn explain(&self, error: &io::Error) -> String {
        match tls_error(error) {
            Some(error) => explained(error, &self.source.names),
            None => error.to_string(),
        }
    }
}

/// The error of rustls inside the error of a stream.
pub(super) fn tls_error(error: &io::Error) -> Option<&rustls::Error> {
    error.get_ref()?.downcast_ref()
}

impl Source {
    fn load(&self, used: &mut Vec<InUse>) -> Result<Loaded, TlsError> {
        let file = &self.identity.certificate;
        let unfit = |error: rustls::Error| TlsError::new(file, explained(&error, &self.names));
        let (chain, key) = self.identity.read()?;
        let validity = Validity::of(&chain, file)?;
        let pair = self.identity.paired(chain.clone(), key)?;
        let verifier = Arc::new(NodeVerifier::new(&self.ca, self.names.clone())?);
        verifier.check_own(&chain).map_err(unfit)?;
        used.push(InUse::new(
            Role::Server,
            "rpc.tls_certificate",
            file,
            validity.clone(),
        ));
        let first = verifier.authorities.first_to_expire();
        used.extend(first.map(|first| InUse::new(Role::Authority, "rpc.tls_ca", &self.ca, first)));
        let provider = Arc::new(aws_lc_rs::default_provider());
        let mut server = ServerConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(unfit)?
            .with_client_cert_verifier(verifier.clone())
            .with_cert_resolver(pair.clone());
        let mut client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&TLS13])
            .map_err(unfit)?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(pair);
        // A resumed session would skip the check of the certificate.
        server.send_tls13_tickets = 0;
        client.resumption = Resumption::disabled();
        server.alpn_protocols = vec![b"h2".to_vec(), LINK_PROTOCOL.to_vec()];
        let mut link_client = client.clone();
        link_client.alpn_protocols = vec![LINK_PROTOCOL.to_vec()];
        client.alpn_protocols = vec![b"h2".to_vec()];
        Ok(Loaded {
            acceptor: Arc::new(server).into(),
            connector: Arc::new(client).into(),
            link_connector: Arc::new(link_client).into(),
            validity,
        })
    }
}
