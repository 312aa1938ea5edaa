//! The certificates that this node shows or trusts, for the HTTP API and for `raftmq check`.

use raftmq_api::node::{CertificateRole, CertificateState, TlsCertificate, TlsUsage};
use raftmq_config::Config;
use raftmq_plugin_api::Note;
use raftmq_proto::v1::SkippedPemPart;
use raftmq_tls::{InUse, Role, ServerFiles, Takeover, TlsFiles, Validity};
use std::path::Path;

/// One entry for each listener, port, bridge or plugin that has certificate files.
pub(super) fn usages() -> Vec<TlsUsage> {
    let usages = raftmq_tls::in_use().into_iter().map(|usage| TlsUsage {
        owner: usage.owner,
        certificates: usage.certificates.into_iter().map(certificate).collect(),
        failure: usage
            .failure
            .map(|error| error.to_string())
            .unwrap_or_default(),
    });
    usages.collect()
}

/// The doctor gets at most this many parts from one node.
const SKIPPED_PARTS_MAX: usize = 20;

/// The unused parts of the PEM files, those that may revoke first.
pub(super) fn skipped_parts() -> Vec<SkippedPemPart> {
    let mut parts = raftmq_tls::skipped_parts();
    parts.sort_by_key(|part| !part.may_revoke);
    let parts = parts.into_iter().take(SKIPPED_PARTS_MAX);
    let parts = parts.map(|part| SkippedPemPart {
        file: part.file.display().to_string(),
        line: part.line as u64,
        why: part.why,
        may_revoke: part.may_revoke,
    });
    parts.collect()
}

/// A note for each unused part of the files that the checks have read.
pub(super) fn notes_on_skipped_parts() -> impl Iterator<Item = Note> {
    raftmq_tls::skipped_parts().into_iter().map(|part| {
        if part.may_revoke {
            Note::critical(format!(
                "{part}. The certificates that it revokes are accepted"
            ))
        } else {
            Note::warning(part.to_string())
        }
    })
}

fn certificate(used: InUse) -> TlsCertificate {
    let role = match used.role {
        Role::Server => CertificateRole::Server,
        Role::Client => CertificateRole::Client,
        Role::Authority => CertificateRole::Authority,
    };
    TlsCertificate {
        role: role.into(),
        setting: used.setting,
        fingerprint: used.validity.fingerprint.clone(),
        state: Some(state("", &used.file, used.validity)),
    }
}

/// The dates of a certificate, with the present time of this node.
pub(super) fn state(listener: &str, file: &Path, validity: Validity) -> CertificateState {
    CertificateState {
        file: file.display().to_string(),
        subject: validity.subject,
        not_before_ms: validity.not_before_ms,
        not_after_ms: validity.not_after_ms,
        now_ms: raftmq_telemetry::clock::machine_clock_ms(),
        listener: listener.to_owned(),
    }
}

/// A note for each port whose `sni_certificate` takes names over. Only a listener's is a warning: the second
/// certificate of the HTTP API is meant for the browsers that use such a name.
pub(super) fn takeovers(config: &Config) -> Vec<Note> {
    let of_listeners = config.listeners.iter().filter_map(|(name, own)| {
        let default = TlsFiles::of(own.tls_certificate.as_deref(), own.tls_key.as_deref());
        let sni = TlsFiles::of(own.sni_certificate.as_deref(), own.sni_key.as_deref());
        let takeover = takeover(&format!("listener.{name}"), default?, sni?)?;
        Some(match takeover.changes_authority {
            true => Note::warning(takeover.to_string()),
            false => Note::info(takeover.to_string()),
        })
    });
    let http = &config.http;
    let default = TlsFiles::of(http.tls_certificate.as_deref(), http.tls_key.as_deref());
    let sni = TlsFiles::of(http.sni_certificate.as_deref(), http.sni_key.as_deref());
    let of_http = default
        .zip(sni)
        .and_then(|(default, sni)| takeover("http", default, sni));
    Vec::from_iter(of_listeners.chain(of_http.map(|takeover| Note::info(takeover.to_string()))))
}

/// The checks before this one have reported files that cannot be read.
fn takeover(section: &str, default: TlsFiles, sni: TlsFiles) -> Option<Takeover> {
    let files = ServerFiles {
        default,
        sni: Some(sni),
    };
    files.read(section, &mut Vec::new()).ok()?.takeover(section)
}
