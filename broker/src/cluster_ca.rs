//! `raftmq cluster-ca`: makes a CA for one cluster, and the certificate that its nodes share.
//!
//! The files have the names of a Kubernetes TLS secret.

mod lifetime;

use lifetime::valid_for;
pub(crate) use lifetime::{Lifetime, apple_note};
use raftmq_config::text_file::Text;
use raftmq_engine::{NODE_NAME, NodeVerifier};
use raftmq_tls::{TlsError, is_issued_by};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, SanType,
};
use std::{
    fs::{self, OpenOptions},
    io::{self, Write},
    net::Ipv4Addr,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

/// The CA outlasts every certificate that it signs.
const CA_DAYS: u32 = 36_500;
pub(crate) const PUBLIC_MODE: u32 = 0o644;
pub(crate) const SECRET_MODE: u32 = 0o600;

const CA_CERTIFICATE: &str = "ca.crt";
const CA_KEY: &str = "ca.key";
const CERTIFICATE: &str = "tls.crt";
const KEY: &str = "tls.key";

const AFTER_CREATION: &str = "\
Copy ca.crt, tls.crt and tls.key to every node. Keep ca.key elsewhere: only --renew needs it.
With the copies in /etc/raftmq/cluster, the settings are:

[rpc]
tls_ca = \"/etc/raftmq/cluster/ca.crt\"
tls_certificate = \"/etc/raftmq/cluster/tls.crt\"
tls_key = \"/etc/raftmq/cluster/tls.key\"

If the cluster runs already, add tls_required = false and restart one node after the other.
Then remove that line, and restart them in the same way again.";

const AFTER_RENEWAL: &str = "Copy tls.crt and tls.key to every node. The nodes load them within seconds, without a restart.";

/// The arguments of the command.
#[derive(Debug, clap::Args)]
pub struct Request {
    /// Directory for ca.crt, ca.key, tls.crt and tls.key. A missing one is created
    #[arg(long, value_name = "DIR")]
    out: PathBuf,
    #[command(flatten)]
    lifetime: Lifetime,
    /// Keep the CA in the directory, and replace tls.crt and tls.key
    #[arg(long)]
    renew: bool,
}

/// The reason why the command has failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A file cannot be read, used or written.
    #[error(transparent)]
    File(#[from] TlsError),
    /// The library cannot make a key or a certificate.
    #[error("no certificate can be made: {0}")]
    Signing(#[from] rcgen::Error),
}

/// Writes the files, and returns the instructions for the operator.
///
/// # Errors
/// A file exists already, or cannot be written. With `--renew`: the directory has no CA made by this command.
pub fn run(request: &Request) -> Result<String, Failure> {
    let Request {
        out,
        lifetime,
        renew,
    } = request;
    let days = lifetime.days_for(&out.join(CERTIFICATE));
    let (authority, instructions) = match renew {
        true => (Authority::open(out)?, AFTER_RENEWAL),
        false => (Authority::create(out)?, AFTER_CREATION),
    };
    let signed = authority.sign_for_nodes(days)?;
    write(&out.join(KEY), &signed.key, SECRET_MODE)?;
    write(&out.join(CERTIFICATE), &signed.certificate, PUBLIC_MODE)?;
    Ok(format!(
        "The files are in {out:?}. Days until tls.crt expires: {days}.\n{instructions}\n"
    ))
}

/// The CA of a cluster.
pub(crate) struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// The file of its certificate.
    pub certificate: PathBuf,
}

/// A certificate and its new key, in PEM.
pub(crate) struct Signed {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    /// Makes a CA, and writes its two files into `folder`.
    pub fn create(folder: &Path) -> Result<Authority, Failure> {
        Ok(Authority::with(create_ca(folder)?, folder))
    }

    /// Reads the CA that [`Authority::create`] has made.
    pub fn open(folder: &Path) -> Result<Authority, Failure> {
        Ok(Authority::with(read_ca_key(&folder.join(CA_KEY))?, folder))
    }

    fn with(key: KeyPair, folder: &Path) -> Authority {
        Authority {
            issuer: Issuer::new(ca_params(&key), key),
            certificate: folder.join(CA_CERTIFICATE),
        }
    }

    /// Whether the file has a certificate of another CA. A renewal must not overwrite it, or its key.
    pub fn is_foreign(&self, certificate: &Path) -> bool {
        is_issued_by(certificate, &self.certificate) == Some(false)
    }

    /// Whether devices that know only P-256 can verify its signatures. A CA of 0.6.0 may have P-384.
    pub fn suits_small_devices(&self) -> bool {
        self.issuer.key().algorithm() == &PKCS_ECDSA_P256_SHA256
    }

    /// The certificate for TLS between nodes. Fails if the CA's two files do not belong together.
    pub fn sign_for_nodes(&self, days: u32) -> Result<Signed, Failure> {
        let names = vec![NODE_NAME.to_owned()];
        let usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let (certificate, signed) = self.sign(names.clone(), usages, days)?;
        let verifier = NodeVerifier::new(&self.certificate, names)?;
        let checked = verifier.check_own(std::slice::from_ref(certificate.der()));
        checked.map_err(|_| {
            TlsError::new(
                &self.certificate,
                "is not the CA that `raftmq cluster-ca` has made with ca.key",
            )
        })?;
        Ok(signed)
    }

    /// A certificate for listeners and the HTTP API. Without `clientAuth` it does not admit its holder as a node.
    pub fn sign_for_server(&self, names: Vec<String>, days: u32) -> Result<Signed, Failure> {
        Ok(self
            .sign(names, vec![ExtendedKeyUsagePurpose::ServerAuth], days)?
            .1)
    }

    fn sign(
        &self,
        names: Vec<String>,
        usages: Vec<ExtendedKeyUsagePurpose>,
        days: u32,
    ) -> Result<(Certificate, Signed), rcgen::Error> {
        let common_name = names.first().cloned().unwrap_or_default();
        let mut params = valid_for(CertificateParams::new(names.clone())?, days);
        // mbedTLS 2 and BearSSL compare an address only with the DNS names. One of IPv6 would be a malformed name.
        for address in names.iter().filter(|name| name.parse::<Ipv4Addr>().is_ok()) {
            let as_name = SanType::DnsName(address.as_str().try_into()?);
            params.subject_alt_names.push(as_name);
        }
        params
            .distinguished_name
            .push(DnType::CommonName, common_name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = usages;
        params.use_authority_key_identifier_extension = true;
        // The clients of a CA of 0.6.0 may know only its curve.
        let key = if self.issuer.key().algorithm() == &PKCS_ECDSA_P384_SHA384 {
            KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384)?
        } else {
            new_key()?
        };
        let certificate = params.signed_by(&key, &self.issuer)?;
        let signed = Signed {
            certificate: certificate.pem(),
            key: key.serialize_pem(),
        };
        Ok((certificate, signed))
    }
}

/// P-256 with SHA-256 is the only ECDSA in many builds of mbedTLS and BearSSL. The library's default is P-384.
fn new_key() -> Result<KeyPair, rcgen::Error> {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)
}

fn create_ca(folder: &Path) -> Result<KeyPair, Failure> {
    let files = [CA_KEY, CA_CERTIFICATE, CERTIFICATE, KEY].map(|name| folder.join(name));
    if let Some(file) = files.iter().find(|file| file.symlink_metadata().is_ok()) {
        let why = "exists already: --renew makes a new certificate with the same CA, and a new CA needs another directory";
        return Err(TlsError::new(file, why).into());
    }
    fs::create_dir_all(folder).map_err(|error| unwritable(folder, &error))?;
    let key = new_key()?;
    let certificate = ca_params(&key).self_signed(&key)?;
    write(&folder.join(CA_KEY), &key.serialize_pem(), SECRET_MODE)?;
    write(
        &folder.join(CA_CERTIFICATE),
        &certificate.pem(),
        PUBLIC_MODE,
    )?;
    Ok(key)
}

fn read_ca_key(file: &Path) -> Result<KeyPair, TlsError> {
    let bytes =
        fs::read(file).map_err(|error| TlsError::new(file, format!("cannot be read: {error}")))?;
    // A comment may have any encoding.
    KeyPair::from_pem(&Text::decode(&bytes).content)
        .map_err(|_| TlsError::new(file, "has no unencrypted private key in PEM"))
}

/// The name follows from the key, so that clusters differ in it and a renewal needs only the key.
pub(crate) fn ca_params(key: &KeyPair) -> CertificateParams {
    let name = format!(
        "RaftMQ cluster CA {:08x}",
        crc32fast::hash(key.public_key_raw())
    );
    let mut params = valid_for(CertificateParams::default(), CA_DAYS);
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign];
    params
}

/// Tells the operator why a renewal has left out a certificate of another CA.
pub(crate) fn foreign_note(certificate: &Path) -> String {
    format!(
        "warning: {certificate:?} is from another CA, and was not renewed. Tools that trust ca.crt refuse it: move it and \
         its key to the settings sni_certificate and sni_key, and renew again."
    )
}

/// An existing file keeps its owner and mode, so that a node can still read it.
pub(crate) fn write(file: &Path, text: &str, mode: u32) -> Result<(), TlsError> {
    let opened = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(file);
    let written = opened.and_then(|mut opened| opened.write_all(text.as_bytes()));
    written.map_err(|error| unwritable(file, &error))
}

pub(crate) fn unwritable(path: &Path, error: &io::Error) -> TlsError {
    TlsError::new(path, format!("cannot be written: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    fn creation(folder: &Path) -> Request {
        Request {
            out: folder.to_owned(),
            lifetime: Lifetime::default(),
            renew: false,
        }
    }

    fn renewal(folder: &Path) -> Request {
        Request {
            renew: true,
            ..creation(folder)
        }
    }

    fn contents(folder: &Path) -> [Vec<u8>; 4] {
        [CA_CERTIFICATE, CA_KEY, CERTIFICATE, KEY].map(|name| fs::read(folder.join(name)).unwrap())
    }

    #[test]
    fn keys_are_private_and_nothing_is_overwritten() {
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("new/one");
        run(&creation(&folder)).unwrap();
        for key in [CA_KEY, KEY] {
            assert_eq!(folder.join(key).metadata().unwrap().mode() & 0o077, 0);
        }
        let before = contents(&folder);
        let error = run(&creation(&folder)).unwrap_err().to_string();
        assert!(error.contains("--renew"), "{error}");
        assert_eq!(contents(&folder), before);
    }

    #[test]
    fn only_a_certificate_of_another_ca_is_foreign() {
        let folder = tempfile::tempdir().unwrap();
        let [own, other] = ["own", "other"].map(|name| folder.path().join(name));
        run(&creation(&own)).unwrap();
        run(&creation(&other)).unwrap();
        let authority = Authority::open(&own).unwrap();
        assert!(authority.is_foreign(&other.join(CERTIFICATE)));
        assert!(!authority.is_foreign(&own.join(CERTIFICATE)));
        assert!(!authority.is_foreign(&own.join("missing.crt")));
    }

    #[test]
    fn a_renewal_keeps_the_ca_and_needs_its_key() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        assert!(run(&renewal(folder)).is_err());
        run(&creation(folder)).unwrap();
        let before = contents(folder);
        run(&renewal(folder)).unwrap();
        let after = contents(folder);
        assert_eq!(after[..2], before[..2]);
        assert!(after[2] != before[2] && after[3] != before[3]);
        fs::copy(folder.join(KEY), folder.join(CA_KEY)).unwrap();
        let error = run(&renewal(folder)).unwrap_err().to_string();
        assert!(error.contains("is not the CA"), "{error}");
        assert_eq!(contents(folder)[2..], after[2..]);
    }
}
