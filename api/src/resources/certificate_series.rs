//! The series for Prometheus about certificates. The configuration bounds their labels.

use super::exposition::{Exposition, Labels};
use crate::node::TlsUsage;

pub(super) fn tell_certificates(exposition: &mut Exposition, node: &Labels, usages: &[TlsUsage]) {
    for usage in usages {
        let mut labels = node.clone();
        labels.push(("owner", usage.owner.clone()));
        for certificate in &usage.certificates {
            let Some(state) = &certificate.state else {
                continue;
            };
            let mut labels = labels.clone();
            labels.push(("setting", certificate.setting.clone()));
            labels.push(("file", state.file.clone()));
            exposition.gauge(
                "raftmq_certificate_lifetime_seconds",
                "The whole validity period of a certificate in use.",
                labels.clone(),
                (state.not_after_ms.saturating_sub(state.not_before_ms) / 1_000) as f64,
            );
            let help = "When a certificate in use expires, seconds since 1970; of several CAs in a file, the first.";
            let seconds = (state.not_after_ms / 1_000) as f64;
            exposition.gauge(
                "raftmq_certificate_expiry_time_seconds",
                help,
                labels,
                seconds,
            );
        }
        let help = "Whether changed certificate files cannot be used, so that the old ones stay (1) or not (0).";
        let has_failed = f64::from(u8::from(!usage.failure.is_empty()));
        exposition.gauge("raftmq_certificate_reload_failed", help, labels, has_failed);
    }
}
