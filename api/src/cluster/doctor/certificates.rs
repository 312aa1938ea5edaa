//! Certificates that expire soon, have expired, or are not valid yet, and files or parts of them that a node cannot use.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use raftmq_api_types::Severity;
use raftmq_config::measures::rounded_time;
use raftmq_proto::v1::SkippedPemPart;

use super::Evidence;
use super::{Finding, Remedy, naming};
use crate::cluster::evidence::answered;
use crate::node::{CertificateRole, CertificateState, TlsCertificate, TlsUsage};

const DAY_MS: u64 = 86_400_000;
/// Manual renewal takes some days.
const DAYS_WARNING: u64 = 30;
/// This close to expiry, renewal is probably broken.
const DAYS_CRITICAL: u64 = 7;
/// The warning takes at most this share of the lifetime. certbot and cert-manager renew while a third or more is left.
const PERCENT_WARNING: u64 = 25;
/// The critical finding takes at most this share: 14 hours of a certificate of 6 days.
const PERCENT_CRITICAL: u64 = 10;

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let mut own = Vec::new();
    for (node, answer) in answered(&evidence.nodes) {
        let of_servers = answer
            .http_certificate
            .iter()
            .chain(&answer.listener_certificates);
        let of_servers = of_servers.map(|certificate| (certificate, owner(node.id, certificate)));
        let of_node = answer
            .rpc_certificate
            .iter()
            .map(|certificate| (certificate, node_itself(node.id)));
        for (certificate, owner) in of_servers.chain(of_node) {
            own.extend(judged(owner, certificate).map(|finding| finding.at(node.id)));
        }
    }
    let mut found = joined(own, evidence);
    for (node, answer) in answered(&evidence.nodes) {
        let skipped = answer.skipped_pem_parts.iter();
        found.extend(skipped.map(|part| skipped_part(node.id, part).at(node.id)));
        for usage in &answer.tls_usages {
            let others = usage
                .certificates
                .iter()
                .filter_map(|other| judged_other(node.id, usage, other));
            found.extend(
                others
                    .chain(failed_reload(node.id, usage))
                    .map(|finding| finding.at(node.id)),
            );
        }
    }
    found
}

/// Certificates are mostly made together, and so end together. Equal findings about them become one.
fn joined(findings: Vec<Finding>, evidence: &Evidence) -> Vec<Finding> {
    let mut groups = BTreeMap::<_, Vec<Finding>>::new();
    for finding in findings {
        groups
            .entry((finding.severity, finding.code))
            .or_default()
            .push(finding);
    }
    let mut all = Vec::new();
    for group in groups.into_values() {
        let mut first = group[0].clone();
        let files = BTreeSet::from_iter(
            group
                .iter()
                .filter_map(|finding| finding.evidence.get("file")?.as_str()),
        );
        let files = Vec::from_iter(files.into_iter().map(str::to_owned));
        if group.len() > 1 {
            let nodes = BTreeSet::from_iter(group.iter().filter_map(|finding| finding.node_id));
            if nodes.len() > 1 {
                first.node_id = None;
            }
            first.message += &format!(
                " The same holds for {} certificates in all, on {}: {}.",
                group.len(),
                naming::nodes(&Vec::from_iter(nodes)),
                naming::list(&files)
            );
            first = first
                .shown_by("certificates", group.len())
                .shown_by("files", files);
        }
        if first.code != "certificate_not_yet_valid" {
            first.fix = evidence.words(Remedy::RenewCertificates(&first.fix));
        }
        all.push(first);
    }
    all
}

/// Judges a certificate that the node trusts, or shows as a client or by SNI. The others have fields of their own.
fn judged_other(node: u64, usage: &TlsUsage, certificate: &TlsCertificate) -> Option<Finding> {
    let (state, owner, setting) = (
        certificate.state.as_ref()?,
        &usage.owner,
        &certificate.setting,
    );
    let trusted = format!("A certificate that {owner} trusts on node {node}");
    let is_between_nodes = setting == "rpc.tls_ca";
    let (whose, refuse) = match certificate.role() {
        CertificateRole::Server if setting.ends_with(".sni_certificate") => (
            format!("The SNI certificate of {owner} on node {node}"),
            "clients that ask for its names refuse to connect",
        ),
        CertificateRole::Server | CertificateRole::Unspecified => return None,
        CertificateRole::Client => (
            format!("The certificate of {owner} on node {node}"),
            "the server refuses it",
        ),
        CertificateRole::Authority if is_between_nodes => {
            (trusted, "the nodes still accept what it has signed")
        }
        CertificateRole::Authority => (trusted, "peers that depend on it are refused"),
    };
    let owner = Owner {
        whose,
        refuse,
        certificate: setting.clone(),
        key: "its key".to_owned(),
    };
    let mut finding = judged(owner, state)?;
    if is_between_nodes {
        finding.severity = Severity::Warning;
    }
    Some(match certificate.role() {
        CertificateRole::Authority => finding.fixed_by(format!(
            "Add its successor to {} ({setting}), renew the certificates that depend on it, and then remove it \
             from that file. Each change is in force within seconds, without a restart.",
            state.file
        )),
        _ => finding,
    })
}

fn skipped_part(node: u64, part: &SkippedPemPart) -> Finding {
    let SkippedPemPart {
        file, line, why, ..
    } = part;
    let mut message = format!("Node {node} skips the part of {file} from line {line} on: {why}.");
    let mut severity = Severity::Warning;
    if part.may_revoke {
        severity = Severity::Critical;
        message.push_str(" The certificates that it revokes are accepted.");
    }
    let fix =
        "Correct or remove that part, or move it to the file of its setting, such as client_crl.";
    Finding::new(severity, "pem_part_skipped", message)
        .shown_by("file", file.as_str())
        .fixed_by(fix)
}

fn failed_reload(node: u64, usage: &TlsUsage) -> Option<Finding> {
    if usage.failure.is_empty() {
        return None;
    }
    let mut roles = usage.certificates.iter().map(TlsCertificate::role);
    let (severity, effect) = match roles.any(|role| role == CertificateRole::Authority) {
        true => (
            Severity::Critical,
            "It still trusts and revokes by the old files",
        ),
        false => (Severity::Warning, "It still shows the old certificate"),
    };
    let message = format!(
        "On node {node}, {} cannot use its changed certificate files. {effect}, and could not start with the new ones.",
        usage.owner
    );
    let finding = Finding::new(severity, "certificate_reload_failed", message);
    let fix = format!(
        "Correct the file; the node tries again every few seconds. {}",
        usage.failure
    );
    Some(
        finding
            .shown_by("error", usage.failure.as_str())
            .fixed_by(fix),
    )
}

/// Text for a finding: the certificate's owner, the clients that verify it, and the settings that name its files.
struct Owner {
    whose: String,
    refuse: &'static str,
    certificate: String,
    key: String,
}

fn owner(node: u64, certificate: &CertificateState) -> Owner {
    match certificate.listener.as_str() {
        "" => Owner {
            whose: format!("The certificate of the HTTP API of node {node}"),
            refuse: "HTTP clients that verify it refuse to connect",
            certificate: "http.tls_certificate".to_owned(),
            key: "http.tls_key".to_owned(),
        },
        name => Owner {
            whose: format!("The certificate of listener {name} of node {node}"),
            refuse: "MQTT clients that check it do not connect there",
            certificate: format!("listener.{name}.tls_certificate"),
            key: format!("listener.{name}.tls_key"),
        },
    }
}

fn node_itself(node: u64) -> Owner {
    Owner {
        whose: format!("The certificate of node {node} for TLS between nodes"),
        refuse: "the other nodes refuse new connections with it",
        certificate: "rpc.tls_certificate".to_owned(),
        key: "rpc.tls_key".to_owned(),
    }
}

/// Checks the validity period against the clock of the certificate's own node.
fn judged(owner: Owner, certificate: &CertificateState) -> Option<Finding> {
    let CertificateState {
        not_before_ms,
        not_after_ms,
        now_ms,
        ..
    } = *certificate;
    let Owner { whose, refuse, .. } = &owner;
    if now_ms > not_after_ms {
        let age = rounded_time(Duration::from_millis(now_ms - not_after_ms));
        let message = format!("{whose} expired {age} ago; {refuse}.");
        let finding = Finding::new(Severity::Critical, "certificate_expired", message);
        return Some(shown(finding, certificate, &owner));
    }
    if now_ms < not_before_ms {
        let message = format!("{whose} is not valid yet, by the clock of its node.");
        let finding = Finding::new(Severity::Critical, "certificate_not_yet_valid", message);
        let fix = format!(
            "Compare the clock of the node's machine (timedatectl) with the begin of \
             the certificate; if the clock is right, put a certificate that is valid \
             into {} and its key beside it.",
            certificate.file
        );
        return Some(shown(finding, certificate, &owner).fixed_by(fix));
    }
    let left_ms = not_after_ms - now_ms;
    let lifetime_ms = not_after_ms - not_before_ms;
    let is_within =
        |days: u64, percent: u64| left_ms < (days * DAY_MS).min(lifetime_ms / 100 * percent);
    let severity = if is_within(DAYS_CRITICAL, PERCENT_CRITICAL) {
        Severity::Critical
    } else if is_within(DAYS_WARNING, PERCENT_WARNING) {
        Severity::Warning
    } else {
        return None;
    };
    let left = rounded_time(Duration::from_millis(left_ms));
    let message = format!("{whose} expires in {left}.");
    Some(shown(
        Finding::new(severity, "certificate_expires", message),
        certificate,
        &owner,
    ))
}

fn shown(finding: Finding, certificate: &CertificateState, owner: &Owner) -> Finding {
    let time = |ms: u64| crate::time::local(ms);
    let fix = format!(
        "Renew the certificate and write it and its key over {} ({}) and the \
         file of {}: it is in force within seconds, without a restart. Does the \
         program that renews it still run?",
        certificate.file, owner.certificate, owner.key
    );
    let finding = match certificate.listener.as_str() {
        "" => finding,
        name => finding.shown_by("listener", name),
    };
    finding
        .shown_by("file", certificate.file.as_str())
        .shown_by("subject", certificate.subject.as_str())
        .shown_by("not_before", time(certificate.not_before_ms))
        .shown_by("not_after", time(certificate.not_after_ms))
        .fixed_by(fix)
}

#[cfg(test)]
mod tests {
    use super::super::testing::healthy_with;
    use super::*;

    const HOUR_MS: u64 = 3_600_000;

    #[test]
    fn certificates_that_expire_together_are_one_finding_with_the_command_of_the_platform() {
        let expired = |file: &str| CertificateState {
            file: file.into(),
            not_after_ms: DAY_MS,
            now_ms: 2 * DAY_MS,
            ..CertificateState::default()
        };
        let mut evidence = super::super::testing::healthy();
        for node in &mut evidence.nodes {
            let answer = node.answer.as_mut().unwrap();
            answer.http_certificate = Some(expired("/config/server.crt"));
            answer.rpc_certificate = Some(expired("/config/node.crt"));
        }
        evidence.platform = raftmq_telemetry::platform::Platform::Compose;
        let [finding] = &findings(&evidence)[..] else {
            panic!("not one finding");
        };
        assert!(
            finding
                .message
                .contains("6 certificates in all, on nodes 1, 2 and 3")
        );
        assert!(finding.fix.contains("./cluster.sh renew") && !finding.fix.contains("/config/"));
    }

    /// The findings for a certificate that expires in `days`; negative if it has expired.
    fn ending_in(days: i64) -> Vec<(Severity, &'static str, Option<u64>)> {
        let now_ms = 20_000 * DAY_MS;
        let found = findings(&healthy_with(2, |node| {
            node.http_certificate = Some(CertificateState {
                file: "/etc/raftmq/cert.pem".into(),
                subject: "CN=m2".into(),
                not_before_ms: now_ms - 365 * DAY_MS,
                not_after_ms: now_ms.saturating_add_signed(days * 86_400_000),
                now_ms,
                listener: String::new(),
            });
        }));
        for finding in &found {
            assert!(finding.fix.contains("/etc/raftmq/cert.pem"), "{finding:?}");
            assert_eq!(finding.evidence["subject"], "CN=m2");
        }
        let found = found.into_iter();
        found.map(|f| (f.severity, f.code, f.node_id)).collect()
    }

    #[test]
    fn an_upcoming_expiry_is_reported_in_time() {
        let warning = (Severity::Warning, "certificate_expires", Some(2));
        let critical = (Severity::Critical, "certificate_expires", Some(2));
        assert_eq!(ending_in(30), []);
        assert_eq!(ending_in(29), [warning]);
        assert_eq!(ending_in(7), [warning]);
        assert_eq!(ending_in(6), [critical]);
        assert_eq!(ending_in(0), [critical]);
    }

    #[test]
    fn a_short_lived_certificate_is_reported_only_when_its_renewal_is_overdue() {
        for (lifetime_days, hours_left, expected) in [
            (6, 6 * 24, None),
            (6, 2 * 24, None),
            (6, 35, Some(Severity::Warning)),
            (6, 14, Some(Severity::Critical)),
            (45, 14 * 24, None),
            (45, 11 * 24, Some(Severity::Warning)),
            (45, 4 * 24, Some(Severity::Critical)),
            (90, 29 * 24, None),
            (90, 22 * 24, Some(Severity::Warning)),
        ] {
            let state = CertificateState {
                not_before_ms: DAY_MS,
                not_after_ms: (1 + lifetime_days) * DAY_MS,
                now_ms: (1 + lifetime_days) * DAY_MS - hours_left * HOUR_MS,
                ..Default::default()
            };
            let severity = judged(node_itself(1), &state).map(|finding| finding.severity);
            assert_eq!(
                severity, expected,
                "{hours_left} hours of {lifetime_days} days"
            );
        }
    }

    #[test]
    fn an_expired_certificate_is_critical() {
        let expired = (Severity::Critical, "certificate_expired", Some(2));
        assert_eq!(ending_in(-1), [expired]);
    }

    #[test]
    fn a_certificate_that_is_not_valid_yet_is_critical() {
        let found = findings(&healthy_with(1, |node| {
            node.http_certificate = Some(CertificateState {
                not_before_ms: 2,
                not_after_ms: 100 * DAY_MS,
                now_ms: 1,
                ..Default::default()
            });
        }));
        assert_eq!(found[0].code, "certificate_not_yet_valid");
        assert_eq!(found[0].severity, Severity::Critical);
    }

    /// The other listener's certificate is fine and is not reported.
    #[test]
    fn a_listeners_certificate_is_watched_and_named() {
        let now_ms = 20_000 * DAY_MS;
        let of = |listener: &str, days: u64| CertificateState {
            file: format!("/etc/raftmq/{listener}.pem"),
            not_after_ms: now_ms + days * DAY_MS,
            now_ms,
            listener: listener.to_owned(),
            ..Default::default()
        };
        let found = findings(&healthy_with(3, |node| {
            node.listener_certificates = vec![of("tls", 6), of("web", 31)];
        }));
        let [finding] = &found[..] else {
            panic!("{found:?}");
        };
        assert_eq!(
            (finding.severity, finding.code, finding.node_id),
            (Severity::Critical, "certificate_expires", Some(3))
        );
        assert!(finding.message.contains("listener tls"), "{finding:?}");
        assert!(finding.fix.contains("listener.tls.tls_key"), "{finding:?}");
        assert_eq!(finding.evidence["listener"], "tls");
    }

    #[test]
    fn a_skipped_part_is_named_by_its_line_and_is_critical_if_it_may_revoke() {
        for (may_revoke, severity) in [(false, Severity::Warning), (true, Severity::Critical)] {
            let found = findings(&healthy_with(2, |node| {
                node.skipped_pem_parts = vec![SkippedPemPart {
                    file: "ca.pem".to_owned(),
                    line: 12,
                    why: "it is binary".to_owned(),
                    may_revoke,
                }];
            }));
            let [finding] = &found[..] else {
                panic!("{found:?}");
            };
            assert_eq!(
                (finding.severity, finding.code),
                (severity, "pem_part_skipped")
            );
            assert!(
                finding.message.contains("ca.pem from line 12"),
                "{finding:?}"
            );
        }
    }

    #[test]
    fn trusted_and_client_certificates_and_failed_reloads_are_reported_once() {
        let expired = |role: CertificateRole, setting: &str| TlsCertificate {
            role: role.into(),
            setting: setting.to_owned(),
            fingerprint: String::new(),
            state: Some(CertificateState {
                now_ms: DAY_MS,
                ..Default::default()
            }),
        };
        let found = findings(&healthy_with(2, |node| {
            node.tls_usages = vec![TlsUsage {
                owner: "listener tls".to_owned(),
                certificates: vec![
                    expired(CertificateRole::Server, "listener.tls.tls_certificate"),
                    expired(CertificateRole::Client, "client_cert"),
                    expired(CertificateRole::Authority, "listener.tls.client_ca"),
                    expired(CertificateRole::Authority, "rpc.tls_ca"),
                ],
                failure: "crl.pem: is empty".to_owned(),
            }];
        }));
        let expected = [
            (Severity::Critical, "certificate_expired", "client_cert"),
            (
                Severity::Critical,
                "certificate_expired",
                "listener.tls.client_ca",
            ),
            (Severity::Warning, "certificate_expired", "rpc.tls_ca"),
            (
                Severity::Critical,
                "certificate_reload_failed",
                "crl.pem: is empty",
            ),
        ];
        assert_eq!(found.len(), expected.len(), "{found:?}");
        for (finding, (severity, code, fix)) in found.iter().zip(expected) {
            assert_eq!(
                (finding.severity, finding.code, finding.node_id),
                (severity, code, Some(2))
            );
            assert!(finding.fix.contains(fix), "{finding:?}");
        }
    }

    #[test]
    fn without_tls_there_is_nothing_to_find() {
        assert_eq!(findings(&healthy_with(2, |_| {})), []);
    }
}
