//! The certificates of a node, as `/cluster` shows them.

use raftmq_api_types::CertificateRow;

use crate::node::TlsUsage;

pub(crate) fn rows(usages: &[TlsUsage]) -> Vec<CertificateRow<'_>> {
    let mut rows = Vec::new();
    for usage in usages {
        rows.extend(usage.certificates.iter().filter_map(|certificate| {
            let state = certificate.state.as_ref()?;
            Some(CertificateRow {
                owner: &usage.owner,
                setting: &certificate.setting,
                file: &state.file,
                subject: &state.subject,
                fingerprint: &certificate.fingerprint,
                not_before_ms: state.not_before_ms,
                not_after_ms: state.not_after_ms,
            })
        }));
    }
    rows
}
