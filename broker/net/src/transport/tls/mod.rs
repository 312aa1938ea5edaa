//! TLS 1.2 and 1.3 for MQTT clients: certificates, which are read again when their files change, and the handshake.
//!
//! A connection keeps the configuration of its handshake. Session resumption tickets (RFC 8446 §4.6.1, RFC 5077) are
//! valid on this node until the files change. A resuming client presents no certificate, so a new list of trusted or
//! revoked certificates has to invalidate all tickets.

mod client;
mod subject;

use crate::connection_memory::ConnectionMemory;
use raftmq_config::{ClientCertificates, ListenerConfig, TlsVersion};
use raftmq_tls::{
    ClientVerifier, FileStamp, TlsError, TlsFiles, Validity, certificates, revocation_lists,
};
use rustls::{
    CertificateError, RootCertStore, ServerConfig, ServerConnection,
    crypto::aws_lc_rs::{self, Ticketer},
    server::{WebPkiClientVerifier, danger::ClientCertVerifier},
    version::{TLS12, TLS13},
};
use std::{
    io::{self, ErrorKind, Read},
    path::{Path, PathBuf},
    sync::Arc,
};
use tokio::net::TcpStream;

pub use client::{Named, named};

/// The size of one read during the handshake.
const HANDSHAKE_READ_BYTES: usize = 4 * 1024;

/// The reloadable TLS configuration of a listener.
pub struct TlsSource {
    listener: String,
    files: Files,
    alpn: Vec<Vec<u8>>,
    current: parking_lot::RwLock<InForce>,
    /// The stamp of the files last read, even if they were unusable, so that an error is logged only once.
    looked_at: parking_lot::Mutex<FileStamp>,
}

struct InForce {
    config: Arc<ServerConfig>,
    validity: Validity,
}

struct Files {
    identity: TlsFiles,
    min_version: TlsVersion,
    client_certificates: ClientCertificates,
    client_ca: Option<PathBuf>,
    client_crl: Option<PathBuf>,
}

impl Files {
    fn stamp(&self) -> FileStamp {
        let own: [&Path; 2] = [&self.identity.certificate, &self.identity.key];
        let others = [&self.client_ca, &self.client_crl];
        let others = others.into_iter().flatten().map(PathBuf::as_path);
        FileStamp::of(own.into_iter().chain(others))
    }
}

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
        let files = Files {
            identity: TlsFiles {
                certificate: certificate.clone(),
                key: key.clone(),
            },
            min_version: listener.tls_min_version,
            client_certificates: listener.client_certificates,
            client_ca: listener.client_ca.clone(),
            client_crl: listener.client_crl.clone(),
        };
        let alpn: Vec<_> = alpn.iter().map(|name| name.as_bytes().to_vec()).collect();
        // Take the stamp before reading, so that the next poll sees a concurrent change.
        let looked_at = parking_lot::Mutex::new(files.stamp());
        let current = parking_lot::RwLock::new(read(&files, &alpn)?);
        Ok(Some(TlsSource {
            listener: name.to_owned(),
            files,
            alpn,
            current,
            looked_at,
        }))
    }

    /// The configuration for new handshakes.
    pub fn current(&self) -> Arc<ServerConfig> {
        self.current.read().config.clone()
    }

    /// The paths of the certificate and the key.
    pub fn files(&self) -> &TlsFiles {
        &self.files.identity
    }

    /// The validity period and subject of the current certificate.
    pub fn validity(&self) -> Validity {
        self.current.read().validity.clone()
    }

    /// Reloads the files if they have changed, and returns the new configuration. Files that do not match are usually
    /// still being written, so the old configuration stays until they change again.
    pub fn follow(&self) -> Option<Arc<ServerConfig>> {
        let stamp = self.files.stamp();
        if std::mem::replace(&mut *self.looked_at.lock(), stamp.clone()) == stamp {
            return None;
        }
        match read(&self.files, &self.alpn) {
            Ok(new) => {
                let config = new.config.clone();
                *self.current.write() = new;
                tracing::info!(listener = self.listener, certificate = %self.files.identity.certificate.display(), "the listener uses its new certificate");
                Some(config)
            }
            Err(error) => {
                tracing::warn!(listener = self.listener, %error, "the listener keeps its old certificate: the changed files cannot be used");
                None
            }
        }
    }
}

fn read(files: &Files, alpn: &[Vec<u8>]) -> Result<InForce, TlsError> {
    let (chain, key) = files.identity.read()?;
    let validity = Validity::of(&chain, &files.identity.certificate)?;
    validity.warn_out_of_date(&files.identity.certificate);
    let own_fault =
        |error: rustls::Error| TlsError::new(&files.identity.certificate, error.to_string());
    let versions = match files.min_version {
        TlsVersion::V1_2 => vec![&TLS13, &TLS12],
        TlsVersion::V1_3 => vec![&TLS13],
    };
    let builder = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&versions)
        .map_err(own_fault)?;
    let builder = match verifier(files)? {
        Some(verifier) => builder.with_client_cert_verifier(verifier),
        None => builder.with_no_client_auth(),
    };
    let mut config = builder.with_cert_resolver(files.identity.paired(chain, key)?);
    config.alpn_protocols = alpn.to_vec();
    config.ticketer = Ticketer::new().map_err(own_fault)?;
    let config = Arc::new(config);
    Ok(InForce { config, validity })
}

/// The verifier of client certificates, or `None` if the listener requests none.
fn verifier(files: &Files) -> Result<Option<Arc<dyn ClientCertVerifier>>, TlsError> {
    let Some(ca) = &files.client_ca else {
        return Ok(None);
    };
    let mut roots = RootCertStore::empty();
    for certificate in certificates(ca)? {
        let unfit = |error| format!("a certificate in it cannot prove others: {error}");
        let added = roots.add(certificate);
        added.map_err(|error| TlsError::new(ca, unfit(error)))?;
    }
    let provider = Arc::new(aws_lc_rs::default_provider());
    let roots = Arc::new(roots);
    let lists = files.client_crl.as_deref().map(revocation_lists);
    let lists = lists.transpose()?.unwrap_or_default();
    // Only the listed certificates count as revoked, because other issuers in a chain may have no CRL.
    let mut builder = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider)
        .with_crls(lists.clone())
        .allow_unknown_revocation_status();
    if files.client_certificates == ClientCertificates::Optional {
        builder = builder.allow_unauthenticated();
    }
    let broken = files.client_crl.as_ref().unwrap_or(ca);
    let version_3 = builder
        .build()
        .map_err(|error| TlsError::new(broken, error.to_string()))?;
    match ClientVerifier::new(version_3, roots, &lists) {
        Ok(verifier) => Ok(Some(Arc::new(verifier))),
        Err(why) => Err(TlsError::new(broken, why)),
    }
}

/// The reason why the client's certificate was refused, if that ended the handshake.
pub fn refused_certificate(error: &io::Error) -> Option<String> {
    let error = error.get_ref()?.downcast_ref::<rustls::Error>()?;
    let rustls::Error::InvalidCertificate(why) = error else {
        return None;
    };
    Some(match why {
        CertificateError::UnknownIssuer => "UnknownIssuer: no CA in client_ca has signed it. For a certificate of X.509 version 1, an intermediate CA has to be in that file, too".to_owned(),
        other => other.to_string(),
    })
}

/// Runs the handshake, starting with the `bytes` already received. Also returns any plaintext that followed it.
///
/// # Errors
/// The socket or the TLS negotiation failed.
pub async fn handshake(
    socket: &TcpStream,
    config: Arc<ServerConfig>,
    mut bytes: Vec<u8>,
    memory: &ConnectionMemory,
) -> io::Result<(ServerConnection, Vec<u8>)> {
    let mut tls = ServerConnection::new(config)
        .map_err(|error| io::Error::new(ErrorKind::InvalidInput, error))?;
    tls.set_buffer_limit(None);
    let mut plaintext = Vec::new();
    let (mut received_bytes, mut reserved) = (0, None);
    loop {
        received_bytes += bytes.len();
        if received_bytes > USUAL_HANDSHAKE_BYTES && reserved.is_none() {
            let reserving = memory.reserve(HANDSHAKE_MESSAGE_BYTES_MAX);
            reserved = reserving.await.map_err(io::Error::other)?;
        }
        let fed = feed(&mut tls, &bytes, &mut plaintext);
        // Flush before checking the result, so that an alert reaches the client.
        flush(&mut tls, socket).await?;
        fed?;
        if !tls.is_handshaking() {
            return Ok((tls, plaintext));
        }
        bytes = receive(socket).await?;
    }
}

/// A client that sends more than this in its handshake needs a reservation of memory.
const USUAL_HANDSHAKE_BYTES: usize = 8 << 10;
/// The longest handshake message that rustls collects.
const HANDSHAKE_MESSAGE_BYTES_MAX: usize = 0xFFFF;

fn feed(tls: &mut ServerConnection, mut bytes: &[u8], plaintext: &mut Vec<u8>) -> io::Result<()> {
    while !bytes.is_empty() {
        if tls.read_tls(&mut bytes)? == 0 {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        let state = tls
            .process_new_packets()
            .map_err(|error| io::Error::new(ErrorKind::InvalidData, error))?;
        let at = plaintext.len();
        plaintext.resize(at + state.plaintext_bytes_to_read(), 0);
        tls.reader().read_exact(&mut plaintext[at..])?;
    }
    Ok(())
}

async fn flush(tls: &mut ServerConnection, socket: &TcpStream) -> io::Result<()> {
    loop {
        match super::layered::flush_tls(tls, socket) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => socket.writable().await?,
            result => return result,
        }
    }
}

async fn receive(socket: &TcpStream) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; HANDSHAKE_READ_BYTES];
    loop {
        socket.readable().await?;
        match socket.try_read(&mut bytes) {
            Ok(0) => return Err(ErrorKind::UnexpectedEof.into()),
            Ok(n) => {
                bytes.truncate(n);
                return Ok(bytes);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {}
            Err(error) => return Err(error),
        }
    }
}
