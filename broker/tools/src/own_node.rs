//! How `raftmq health` and `raftmq ctl` find the node of their machine or container.
//!
//! The settings describe the node's next start. They may have been edited since its last one, or have a mistake. So a
//! running node notes its address and its certificate in its data directory, and the commands prefer these.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use raftmq_config::{HttpConfig, Problems, Sources, installed};
use rustix::fs::{FlockOperation, flock};
use std::{
    fs::{self, File},
    io::{self, Write},
    net::SocketAddr,
    path::{Path, PathBuf},
};

/// A line with `http.addr`, and with TLS the certificate in PEM. The file counts only while its node holds a lock on it.
const FILE: &str = "http-api";
/// The data directory of the packages, the image and `raftmq init`.
const INSTALLED_DATA_DIR: &str = "/var/lib/raftmq";
const DATA_DIR_VARIABLE: &str = "RAFTMQ_NODE_DATA_DIR";
const HTTP_PREFIX: &str = "RAFTMQ_HTTP_";

/// The note of a running node. It is void once this value or the process has ended.
pub struct Announcement {
    _locked: File,
}

impl Announcement {
    /// Replaces the note in `data_dir`. `certificate` is in DER.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write(
        data_dir: &Path,
        address: SocketAddr,
        certificate: Option<&[u8]>,
    ) -> io::Result<Self> {
        let path = data_dir.join(FILE);
        let temporary = path.with_extension("new");
        let mut file = File::create(&temporary)?;
        flock(&file, FlockOperation::NonBlockingLockExclusive)?;
        writeln!(file, "{address}")?;
        if let Some(der) = certificate {
            let encoded = BASE64_STANDARD.encode(der);
            writeln!(
                file,
                "-----BEGIN CERTIFICATE-----\n{encoded}\n-----END CERTIFICATE-----"
            )?;
        }
        fs::rename(temporary, path)?;
        Ok(Self { _locked: file })
    }
}

/// The address and the certificate file of the node that runs in `data_dir`.
fn announced(data_dir: &Path) -> Option<(SocketAddr, Option<PathBuf>)> {
    let path = data_dir.join(FILE);
    let file = File::open(&path).ok()?;
    if flock(&file, FlockOperation::NonBlockingLockShared) != Err(rustix::io::Errno::WOULDBLOCK) {
        return None;
    }
    let text = io::read_to_string(file).ok()?;
    let (address, certificate) = text.split_once('\n')?;
    Some((
        address.parse().ok()?,
        (!certificate.is_empty()).then_some(path),
    ))
}

/// The way to the node.
pub struct OwnNode {
    /// Its address, certificate and token.
    pub http: HttpConfig,
    /// The mistakes of a configuration file that had to be left out.
    pub problems: Option<Problems>,
    is_announced: bool,
}

impl OwnNode {
    /// The settings, unless they are only a guess. A health check must not take another node's answer.
    ///
    /// # Errors
    /// The configuration has mistakes, and no running node has left a note.
    pub fn certain(self) -> Result<HttpConfig, Problems> {
        self.problems
            .filter(|_| !self.is_announced)
            .map_or(Ok(self.http), Err)
    }
}

/// Finds the node that the settings describe.
///
/// # Errors
/// The mistakes in a flag, in a variable for HTTP, or in a file that the command line names.
pub fn find(sources: Sources) -> Result<OwnNode, Problems> {
    let is_named = sources.file.is_some();
    let (mut sources, _) = installed::completed(sources);
    let is_installed = !is_named && sources.file.is_some();
    let (mut config, problems) = match raftmq_config::read(&sources) {
        Ok(config) => (config, None),
        Err(problems) if is_named => return Err(problems),
        Err(problems) => {
            sources.file = None;
            let variables = &mut sources.environment;
            variables.retain(|(name, _)| {
                name == DATA_DIR_VARIABLE || name.to_string_lossy().starts_with(HTTP_PREFIX)
            });
            if is_installed && variables.iter().all(|(name, _)| name != DATA_DIR_VARIABLE) {
                variables.push((DATA_DIR_VARIABLE.into(), INSTALLED_DATA_DIR.into()));
            }
            (raftmq_config::read(&sources)?, Some(problems))
        }
    };
    // Another address can mean another node, and a command must not go to the wrong one.
    let lacks_address = problems.is_some() && config.http.addr == HttpConfig::default().addr;
    let note = announced(&config.node.data_dir)
        .filter(|(address, _)| lacks_address || *address == config.http.addr);
    let is_announced = note.is_some();
    if let Some((address, certificate)) = note {
        config.http.addr = address;
        config.http.tls_certificate = certificate;
    }
    Ok(OwnNode {
        http: config.http,
        problems,
        is_announced,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_note_counts_only_for_its_address_and_while_its_node_runs() {
        let folder = tempfile::tempdir().unwrap();
        let uses_tls = |address: &str| {
            let environment = vec![
                (DATA_DIR_VARIABLE.into(), folder.path().into()),
                ("RAFTMQ_HTTP_ADDR".into(), address.into()),
            ];
            let OwnNode { http, .. } = find(Sources {
                environment,
                ..Sources::default()
            })
            .unwrap();
            http.tls_certificate.is_some()
        };
        let note = Announcement::write(folder.path(), "127.0.0.1:7".parse().unwrap(), Some(b"der"))
            .unwrap();
        assert!(uses_tls("127.0.0.1:7"));
        assert!(!uses_tls("127.0.0.1:8"));
        drop(note);
        assert!(!uses_tls("127.0.0.1:7"));
    }
}
