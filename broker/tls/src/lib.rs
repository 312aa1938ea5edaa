//! TLS 1.2 and 1.3 as all parts of a node need it: certificates and keys from PEM files (RFC 7468), and the
//! verification of peers. [`Tls`] is the identity of the HTTP server. A reload does not affect open connections.

mod certificate;
mod files;
mod forms;
mod trust;
mod version_1;

use std::sync::{Arc, Mutex, PoisonError, RwLock};
use std::time::Duration;

use rustls::ServerConfig;
use rustls::crypto::aws_lc_rs;
use rustls::version::{TLS12, TLS13};
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;

pub use certificate::Validity;
pub use files::{FileStamp, TlsError, TlsFiles, certificates, revocation_lists};
pub use trust::{Distrust, Trust, accept_any_name, tls_config};
pub use version_1::ClientVerifier;

/// Polling interval for changes to the files.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// The TLS configuration for new connections.
pub struct Tls {
    files: TlsFiles,
    current: RwLock<Arc<Identity>>,
    /// The stamp of the files last read, even if they were invalid, so that an error is logged only once.
    looked_at: Mutex<FileStamp>,
}

/// A certificate and its key, checked to match but not yet in use.
pub struct TlsIdentity {
    stamp: FileStamp,
    identity: Arc<Identity>,
}

struct Identity {
    config: Arc<ServerConfig>,
    validity: Validity,
}

impl Tls {
    /// Reads and checks the files.
    ///
    /// # Errors
    /// [`TlsError`]: which file, and what is wrong with it.
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        let read = identity(&files)?;
        Ok(Self {
            files,
            current: RwLock::new(read.identity),
            looked_at: Mutex::new(read.stamp),
        })
    }

    /// Reads and checks the files again; changes nothing.
    ///
    /// # Errors
    /// As [`open`](Self::open).
    pub fn read_again(&self) -> Result<TlsIdentity, TlsError> {
        identity(&self.files)
    }

    /// Uses this identity for new connections.
    pub fn put_in_force(&self, read: &TlsIdentity) {
        let current = self.current.write();
        *current.unwrap_or_else(PoisonError::into_inner) = read.identity.clone();
        self.looked_at(read.stamp.clone());
    }

    /// The paths of the certificate and the key.
    pub fn files(&self) -> &TlsFiles {
        &self.files
    }

    /// The validity period and the subject of the current certificate.
    pub fn validity(&self) -> Validity {
        self.current().validity.clone()
    }

    /// The acceptor for the next connection.
    pub fn acceptor(&self) -> TlsAcceptor {
        TlsAcceptor::from(self.current().config.clone())
    }

    fn current(&self) -> Arc<Identity> {
        let current = self.current.read();
        current.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Stores the stamp and returns whether it differs from the previous one.
    fn looked_at(&self, stamp: FileStamp) -> bool {
        let looked_at = self.looked_at.lock();
        let mut looked_at = looked_at.unwrap_or_else(PoisonError::into_inner);
        std::mem::replace(&mut *looked_at, stamp.clone()) != stamp
    }

    /// Reloads the files if they have changed. A mismatch between certificate and key usually means that they are still
    /// being written, so the current pair stays in use until the files change again.
    fn follow(&self) {
        let stamp = self.files.stamp();
        if !self.looked_at(stamp) {
            return;
        }
        match self.read_again() {
            Ok(read) => {
                self.put_in_force(&read);
                let valid_until = read.identity.validity.not_after_ms / 1_000;
                tracing::info!(certificate = %self.files.certificate.display(), valid_until, "HTTP: the new certificate is in force");
            }
            Err(error) => {
                tracing::warn!(%error, "HTTP: the changed certificate cannot be used; the old one stays");
            }
        }
    }
}

fn identity(files: &TlsFiles) -> Result<TlsIdentity, TlsError> {
    // Take the stamp before reading, so that the next poll detects a change in between.
    let stamp = files.stamp();
    let (chain, key) = files.read()?;
    let validity = Validity::of(&chain, &files.certificate)?;
    validity.warn_out_of_date(&files.certificate);
    let mut config = ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_protocol_versions(&[&TLS13, &TLS12])
        .map_err(|error| TlsError::new(&files.certificate, error.to_string()))?
        .with_no_client_auth()
        .with_cert_resolver(files.paired(chain, key)?);
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    let config = Arc::new(config);
    Ok(TlsIdentity {
        stamp,
        identity: Arc::new(Identity { config, validity }),
    })
}

/// Polls the files until the server stops.
pub async fn follow_files(tls: Arc<Tls>, mut stopped: watch::Receiver<bool>) {
    loop {
        let stop = stopped.wait_for(|stopped| *stopped);
        if tokio::time::timeout(LOOK_INTERVAL, stop).await.is_ok() {
            return;
        }
        let tls = tls.clone();
        let _ = tokio::task::spawn_blocking(move || tls.follow()).await;
    }
}

#[cfg(test)]
mod tests;
