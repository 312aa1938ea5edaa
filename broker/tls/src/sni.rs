//! A second certificate for a port, chosen by the name that a client asks for (SNI, RFC 6066 §3).
//!
//! Devices and browsers get the certificate of a public CA under the public name. Tools, health checks and Prometheus
//! keep the cluster's own, and so still work when the public one has expired.

use std::collections::BTreeSet;
use std::fmt;
use std::path::PathBuf;
use std::sync::Arc;

use rustls::DistinguishedName;
use rustls::client::verify_server_name;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::server::{ClientHello, ParsedCertificate, ResolvesServerCert};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use x509_cert::Certificate;
use x509_cert::der::Decode;
use x509_cert::ext::pkix::{SubjectAltName, name::GeneralName};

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

    /// The names for which the second certificate replaces the default one, if there are any. `section` has their
    /// settings, such as `listener.tls`.
    pub fn takeover(&self, section: &str) -> Option<Takeover> {
        let (default, sni) = (&self.default, self.sni.as_ref()?);
        let (own_names, sni_names) = (default.dns_names(), sni.dns_names());
        let is_shared = |name: &&String| {
            (own_names.contains(*name) || default.is_accepted_for(name))
                && (sni_names.contains(*name) || sni.has_name(name))
        };
        let common_name = default.common_name().filter(|_| own_names.is_empty());
        let candidates = own_names.iter().chain(&sni_names).chain(&common_name);
        let names = BTreeSet::from_iter(candidates.filter(is_shared).cloned());
        let authority = &default.validity.authority;
        (!names.is_empty()).then(|| Takeover {
            section: section.to_owned(),
            names,
            changes_authority: authority.is_none() || *authority != sni.validity.authority,
        })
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

/// The names that both certificates of a port have. A client that asks for one gets `sni_certificate`.
#[derive(Debug)]
pub struct Takeover {
    section: String,
    names: BTreeSet<String>,
    /// Whether the certificates have different CAs, so that a client can trust one and not the other.
    pub changes_authority: bool,
}

impl fmt::Display for Takeover {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = Vec::from_iter(self.names.iter().map(String::as_str)).join(", ");
        let section = &self.section;
        write!(
            f,
            "{section}.sni_certificate takes over {names} from {section}.tls_certificate"
        )?;
        if self.changes_authority {
            f.write_str(
                ". A client that connects by such a name, and trusts only the CA of tls_certificate, fails with \
                 \"unknown CA\". Give those clients the new CA or another name first",
            )?;
        }
        Ok(())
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

    /// Whether a client accepts the certificate for a name. The common name counts only without alternative names.
    fn is_accepted_for(&self, name: &str) -> bool {
        self.has_name(name)
            || (self.dns_names().is_empty() && self.common_name().as_deref() == Some(name))
    }

    /// The alternative names of the type DNS in lower case, wildcards included. No client asks for an IP address.
    fn dns_names(&self) -> Vec<String> {
        let certificate = Certificate::from_der(&self.chain[0]).ok();
        let extension = certificate.and_then(|certificate| {
            certificate
                .tbs_certificate()
                .get_extension::<SubjectAltName>()
                .ok()?
        });
        let names = extension.into_iter().flat_map(|(_, names)| names.0);
        Vec::from_iter(names.filter_map(|name| match name {
            GeneralName::DnsName(name) => Some(name.as_str().to_ascii_lowercase()),
            _ => None,
        }))
    }

    /// The common name in lower case, if it can be a host name.
    fn common_name(&self) -> Option<String> {
        let mut attributes = self.validity.subject.split(',');
        let name = attributes.find_map(|attribute| attribute.strip_prefix("CN="))?;
        let is_host = matches!(ServerName::try_from(name), Ok(ServerName::DnsName(_)));
        is_host.then(|| name.to_ascii_lowercase())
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

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair};

    use super::*;

    /// The takeover between two self-signed certificates. The default one has the common name `old.example.org`.
    fn takeover(default: &str, sni: &str) -> Option<String> {
        let folder = tempfile::tempdir().unwrap();
        let write = |file: &str, names: &str| {
            let key = KeyPair::generate().unwrap();
            let names = Vec::from_iter(names.split_whitespace().map(str::to_owned));
            let mut params = CertificateParams::new(names).unwrap();
            params
                .distinguished_name
                .push(DnType::CommonName, format!("{file}.example.org"));
            let files = TlsFiles {
                certificate: folder.path().join(file),
                key: folder.path().join(file).with_extension("key"),
            };
            std::fs::write(&files.certificate, params.self_signed(&key).unwrap().pem()).unwrap();
            std::fs::write(&files.key, key.serialize_pem()).unwrap();
            files
        };
        let files = ServerFiles {
            default: write("old", default),
            sni: Some(write("new", sni)),
        };
        let takeover = files
            .read("http", &mut Vec::new())
            .unwrap()
            .takeover("http")?;
        assert!(takeover.changes_authority);
        Some(Vec::from_iter(takeover.names).join(" "))
    }

    #[test]
    fn each_name_that_both_certificates_have_is_taken_over() {
        for (default, sni, expected) in [
            (
                "a.org b.org localhost",
                "B.org a.org c.org",
                Some("a.org b.org"),
            ),
            (
                "a.example.org a.b.example.org",
                "*.example.org",
                Some("a.example.org"),
            ),
            (
                "*.example.org",
                "a.example.org example.org",
                Some("a.example.org"),
            ),
            ("*.example.org", "*.example.org", Some("*.example.org")),
            ("", "*.example.org", Some("old.example.org")),
            ("a.org", "old.example.org", None),
            ("a.org 10.0.0.1", "b.org 10.0.0.1", None),
        ] {
            assert_eq!(
                takeover(default, sni).as_deref(),
                expected,
                "{default} and {sni}"
            );
        }
    }
}
