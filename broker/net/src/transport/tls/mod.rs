//! TLS 1.2 and 1.3 for MQTT clients: a listener's configuration, which follows its files.
//!
//! A connection keeps the configuration of its handshake. Session resumption tickets (RFC 8446 §4.6.1, RFC 5077) are
//! valid on this node until the files change.

mod client;
mod handshake;
mod hello;
mod records;
mod refusal;
mod subject;

use raftmq_config::{ClientCertificates, ListenerConfig, TlsVersion, TransportKind};
use raftmq_tls::{
    Authorities, ClientVerifier, Followed, InUse, Loaded, Role, ServerFiles, TlsError, TlsFiles,
    Validity,
};
use rustls::{
    ServerConfig,
    crypto::aws_lc_rs::{self, Ticketer},
    pki_types::CertificateDer,
    server::{NoServerSessionStorage, ProducesTickets},
    version::{TLS12, TLS13},
};
use std::sync::Arc;
use tokio::sync::watch;

pub use client::{Named, named};
pub use handshake::{Admission, Shaken, handshake};
pub(super) use records::Records;
pub use refusal::{certificate_in_words, refused_certificate, refused_own_certificate};

/// The reloadable TLS configuration of a listener.
pub struct TlsSource {
    files: TlsFiles,
    in_force: Arc<Followed<InForce>>,
}

/// A listener's configuration, made from one version of its files.
pub struct InForce {
    /// The configuration for handshakes.
    pub config: Arc<ServerConfig>,
    verifier: Option<Arc<ClientVerifier>>,
    validity: Validity,
}

/// The verifier that last accepted the certificate of a connected client.
pub struct Voucher(Arc<ClientVerifier>);

impl TlsSource {
    /// Reads and checks a listener's TLS files. Returns `None` if it has none.
    ///
    /// # Errors
    /// [`TlsError`]: which file, and what is wrong with it.
    pub fn open(
        name: &str,
        listener: &ListenerConfig,
        alpn: &[&str],
    ) -> Result<Option<TlsSource>, TlsError> {
        let (Some(certificate), Some(key)) = (&listener.tls_certificate, &listener.tls_key) else {
            return Ok(None);
        };
        let files = TlsFiles {
            certificate: certificate.clone(),
            key: key.clone(),
        };
        let all = ServerFiles {
            default: files.clone(),
            sni: TlsFiles::of(
                listener.sni_certificate.as_deref(),
                listener.sni_key.as_deref(),
            ),
        };
        let mut paths = all.paths();
        paths.extend(
            [&listener.client_ca, &listener.client_crl]
                .into_iter()
                .flatten()
                .cloned(),
        );
        let recipe = Recipe {
            name: name.to_owned(),
            files: all,
            listener: listener.clone(),
            alpn: alpn.iter().map(|name| name.as_bytes().to_vec()).collect(),
        };
        let in_force = Followed::open(&format!("listener {name}"), paths, move |used| {
            recipe.read(used)
        })?;
        Ok(Some(TlsSource { files, in_force }))
    }

    /// The configuration for new handshakes.
    pub fn current(&self) -> Arc<Loaded<InForce>> {
        self.in_force.current()
    }

    /// Announces each later configuration.
    pub fn changes(&self) -> watch::Receiver<Arc<Loaded<InForce>>> {
        self.in_force.changes()
    }

    /// The paths of the certificate and the key.
    pub fn files(&self) -> &TlsFiles {
        &self.files
    }

    /// The validity period and subject of the current certificate.
    pub fn validity(&self) -> Validity {
        self.current().validity.clone()
    }
}

impl InForce {
    /// Checks the certificate of a client, if it has one.
    ///
    /// # Errors
    /// The reason to refuse the client.
    pub fn verify(&self, chain: Option<&[CertificateDer<'_>]>) -> Result<(), rustls::Error> {
        match (&self.verifier, chain) {
            (Some(verifier), Some(chain)) => verifier.verify(chain),
            _ => Ok(()),
        }
    }

    /// The voucher for a client that this configuration has accepted. `None` if the listener asks for no certificates.
    pub fn voucher(&self) -> Option<Voucher> {
        self.verifier.clone().map(Voucher)
    }

    /// Whether the voucher is of this configuration.
    pub fn has_issued(&self, voucher: &Voucher) -> bool {
        self.verifier
            .as_ref()
            .is_none_or(|own| Arc::ptr_eq(own, &voucher.0))
    }

    /// Renews the voucher of a connected client. Returns `false` if its certificate is revoked or no longer trusted.
    pub fn renew(&self, voucher: &mut Voucher, chain: &[CertificateDer<'_>]) -> bool {
        let Some(own) = &self.verifier else {
            return true;
        };
        let is_admitted = own.still_admits(chain, &voucher.0);
        if is_admitted {
            voucher.0 = own.clone();
        }
        is_admitted
    }
}

/// The settings from which a listener's configuration is made.
struct Recipe {
    name: String,
    files: ServerFiles,
    listener: ListenerConfig,
    alpn: Vec<Vec<u8>>,
}

impl Recipe {
    fn read(&self, used: &mut Vec<InUse>) -> Result<InForce, TlsError> {
        let (listener, file) = (&self.listener, &self.files.default.certificate);
        let section = format!("listener.{}", self.name);
        let certificates = self.files.read(&section, used)?;
        // A renewal can add a name, and nobody runs `raftmq check` for a renewal.
        let takeover = certificates.takeover(&section);
        if let Some(takeover) = takeover.filter(|takeover| takeover.changes_authority) {
            tracing::warn!("{takeover}");
        }
        let validity = certificates.validity();
        let own_fault = |error: rustls::Error| TlsError::new(file, error.to_string());
        let versions = match listener.tls_min_version {
            TlsVersion::V1_2 => vec![&TLS13, &TLS12],
            TlsVersion::V1_3 => vec![&TLS13],
        };
        let builder = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_protocol_versions(&versions)
            .map_err(own_fault)?;
        let verifier = self.verifier(used)?.map(Arc::new);
        let builder = match verifier.clone() {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_no_client_auth(),
        };
        let mut config = builder.with_cert_resolver(Arc::new(certificates));
        config.alpn_protocols = self.alpn.clone();
        config.ticketer = Ticketer::new().map_err(own_fault)?;
        // rustls gives each ticket a nonce of 32 bytes, and wolfSSL has room for 8.
        if listener.transport != TransportKind::Quic && !listener.tls13_tickets {
            config.send_tls13_tickets = 0;
        }
        let record_size = listener.tls_max_record_size;
        config.max_fragment_size = record_size.map(|size| fragment_size(size.get()));
        // quinn runs the handshake of QUIC, and offers no way from a resumption back to a full handshake.
        if listener.transport == TransportKind::Quic && verifier.is_some() {
            refuse_resumption(&mut config);
        }
        Ok(InForce {
            config: Arc::new(config),
            verifier,
            validity,
        })
    }

    /// The verifier of client certificates, or `None` if the listener requests none.
    fn verifier(&self, used: &mut Vec<InUse>) -> Result<Option<ClientVerifier>, TlsError> {
        let Some(ca) = &self.listener.client_ca else {
            return Ok(None);
        };
        let mut authorities = Authorities::read(ca)?;
        if let Some(lists) = &self.listener.client_crl {
            authorities = authorities.with_revocations(lists)?;
        }
        let setting = format!("listener.{}.client_ca", self.name);
        let first = authorities.first_to_expire();
        used.extend(first.map(|first| InUse::new(Role::Authority, &setting, ca, first)));
        let verifier = ClientVerifier::new(authorities);
        Ok(Some(match self.listener.client_certificates {
            ClientCertificates::Optional => verifier.optional(),
            ClientCertificates::Required | ClientCertificates::Off => verifier,
        }))
    }
}

/// rustls counts the 5 bytes of a record's header, too.
fn fragment_size(data_bytes: usize) -> usize {
    data_bytes + 5
}

fn refuse_resumption(config: &mut ServerConfig) {
    config.ticketer = Arc::new(NoTickets);
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
}

#[derive(Debug)]
struct NoTickets;

impl ProducesTickets for NoTickets {
    fn enabled(&self) -> bool {
        false
    }

    fn lifetime(&self) -> u32 {
        0
    }

    fn encrypt(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn decrypt(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }
}
