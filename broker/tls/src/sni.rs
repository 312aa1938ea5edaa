//! A second certificate for a port, chosen by the name that a client asks for (SNI, RFC 6066 §3).
//!
//! Devices and browsers get the certificate of a public CA under the public name. Tools, health checks and Prometheus
//! keep the cluster's own, and so still work when the public one has expired.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::DistinguishedName;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use crate::certificate::Issued;
use crate::{InUse, Role, TlsError, TlsFiles, Validity};

/// The files of the certificates that a port shows.
#[derive(Debug, Clone)]
pub struct ServerFiles {
    /// `tls_certificate` and `tls_key`.
    pub default: TlsFiles,
    /// `sni_certificate` and `sni_key`.
    pub sni: Option<TlsFiles>,
}

impl From<TlsFiles> for ServerFiles {
    fn from(default: TlsFiles) -> Self {
        Self { default, sni: None }
    }
}

impl ServerFiles {
    /// All files.
    pub fn paths(&self) -> Vec<PathBuf> {
        let pairs = std::iter::once(&self.default).chain(&self.sni);
        pairs.flat_map(TlsFiles::paths).collect()
    }

    /// Reads and checks the files, and lists the certificates in `used`. `section` has their settings, such as `http`.
    ///
    /// # Errors
    /// [`TlsError`]: which file, and what is wrong with it.
    pub fn read(
        &self,
        section: &str,
        used: &mut Vec<InUse>,
    ) -> Result<ServerCertificates, TlsError> {
        let mut read = |files: &TlsFiles, setting: &str| {
            let (chain, key) = files.read()?;
            let validity = Validity::of(&chain, &files.certificate)?;
            let pair = files.paired(chain.clone(), key)?;
            let setting = format!("{section}.{setting}");
            used.push(InUse::new(
                Role::Server,
                &setting,
                &files.certificate,
                validity.clone(),
            ));
            Ok::<_, TlsError>(Candidate {
                chain,
                pair,
                validity,
            })
        };
        let default = read(&self.default, "tls_certificate")?;
        let sni = self
            .sni
            .as_ref()
            .map(|files| read(files, "sni_certificate"));
        Ok(ServerCertificates {
            default,
            sni: sni.transpose()?,
        })
    }
}

/// Chooses the certificate for each handshake.
#[derive(Debug)]
pub struct ServerCertificates {
    default: Candidate,
    sni: Option<Candidate>,
}

impl ServerCertificates {
    /// The validity of the default certificate.
    pub fn validity(&self) -> Validity {
        self.default.validity.clone()
    }

    pub(crate) fn default_certificate(&self) -> CertificateDer<'static> {
        self.default.chain[0].clone()
    }
}

impl ResolvesServerCert for ServerCertificates {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        // A wildcard can cover the names of the machines, too. So the commands name their CA (RFC 8446 §4.2.4).
        let trusted = hello.certificate_authorities().unwrap_or_default();
        let sni = self.sni.as_ref().filter(|sni| {
            hello.server_name().is_some_and(|name| sni.has_name(name))
                && (sni.is_from(trusted) || !self.default.is_from(trusted))
        });
        sni.unwrap_or(&self.default).pair.resolve(hello)
    }
}

#[derive(Debug)]
struct Candidate {
    /// Never empty.
    chain: Vec<CertificateDer<'static>>,
    pair: Arc<SingleCertAndKey>,
    validity: Validity,
}

impl Candidate {
    fn has_name(&self, name: &str) -> bool {
        match (
            ParsedCertificate::try_from(&self.chain[0]),
            ServerName::try_from(name),
        ) {
            (Ok(certificate), Ok(name)) => verify_server_name(&certificate, &name).is_ok(),
            _ => false,
        }
    }

    fn is_from(&self, authorities: &[DistinguishedName]) -> bool {
        self.chain
            .iter()
            .filter_map(|der| Issued::read(der))
            .any(|issued| {
                let issuer = DistinguishedName::in_sequence(issued.issuer);
                authorities
                    .iter()
                    .any(|name| name.as_ref() == issuer.as_ref())
            })
    }
}
