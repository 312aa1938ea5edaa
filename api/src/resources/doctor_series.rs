//! The doctor's findings for Prometheus, as of this node's latest round.

use std::collections::BTreeMap;

use raftmq_api_types::Severity;

use super::exposition::Exposition;
use crate::api::Api;

pub(super) fn tell_findings(exposition: &mut Exposition, api: &Api) {
    let (findings, node) = (api.findings(), ("node", api.own_id().to_string()));
    for (severity, word) in [
        (Severity::Critical, "critical"),
        (Severity::Warning, "warning"),
        (Severity::Notice, "notice"),
    ] {
        let count = findings.iter().filter(|f| f.severity == severity).count();
        let labels = vec![node.clone(), ("severity", word.to_owned())];
        let help = "Findings of the doctor about the whole cluster, as this node sees it.";
        exposition.gauge("raftmq_doctor_findings", help, labels, count as f64);
    }
    // One series always exists, so that a healthy node has the metric, too.
    let mut critical = BTreeMap::from([("no_quorum", 0.0)]);
    for finding in findings
        .iter()
        .filter(|finding| finding.severity == Severity::Critical)
    {
        *critical.entry(finding.code).or_default() += 1.0;
    }
    for (code, count) in critical {
        let labels = vec![node.clone(), ("code", code.to_owned())];
        let help = "Critical findings of the doctor, by code.";
        exposition.gauge("raftmq_doctor_critical_findings", help, labels, count);
    }
    for code in [
        "clients_refused",
        "subscriptions_refused",
        "clients_disconnected",
        "takeover_storm",
    ] {
        let warnings = findings
            .iter()
            .filter(|f| f.code == code && f.severity == Severity::Warning);
        let labels = vec![node.clone(), ("code", code.to_owned())];
        let help = "Warnings of the doctor about clients that are refused or disconnected.";
        exposition.gauge(
            "raftmq_doctor_client_findings",
            help,
            labels,
            warnings.count() as f64,
        );
    }
    let count = findings.iter().filter(|f| f.concerns_access()).count();
    let help = "Critical findings of the doctor about logins, access rules and tokens.";
    exposition.gauge(
        "raftmq_doctor_access_findings",
        help,
        vec![node],
        count as f64,
    );
}
