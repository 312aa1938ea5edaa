//! The certificates that this node shows or trusts, for the HTTP API.

use raftmq_api::node::{CertificateRole, CertificateState, TlsCertificate, TlsUsage};
use raftmq_tls::{InUse, Role, Validity};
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
