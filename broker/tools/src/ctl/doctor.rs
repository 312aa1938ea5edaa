//! `doctor`: the problems of the cluster, the worst first, each with its remedy.

mod history;

use super::{
    Detail, Failure, Format, Server,
    output::{Colour, Page, count, generic::cell, json_line, nodes, print, shown_ms},
    request::{Verb, json, typed},
};
use raftmq_api_types::{Diagnosis, Finding, Overview, Severity};
use serde_json::Value;
use std::io::{self, IsTerminal};

/// Width of the longest label plus two spaces.
const LABEL_COLUMNS: usize = "CRITICAL".len() + 2;

/// Prints the findings.
///
/// # Errors
/// [`Failure::Critical`], after the findings have been printed: at least one of them is critical.
pub async fn doctor(server: &Server, detail: Detail) -> Result<(), Failure> {
    let answer = json(&server.ask(Verb::Get, "/cluster/doctor").await?)?;
    let diagnosis: Diagnosis<'_> = typed(&answer)?;
    if server.format() == Format::Json {
        print(&json_line(&answer))?;
    } else {
        let state = match diagnosis.healthy {
            true => json(&server.ask(Verb::Get, "/cluster").await?)?,
            false => serde_json::json!({}),
        };
        print(&text(
            &diagnosis,
            &typed(&state)?,
            detail,
            Page::of_terminal(),
        ))?;
        // A script that searches the text would take a past finding for a present one.
        let shows_history = detail.verbose || io::stdout().is_terminal();
        // The exit status depends on the findings alone.
        if shows_history && let Ok(reply) = server.ask(Verb::Get, "/cluster/history").await {
            print(&history::text(
                &typed(&json(&reply)?)?,
                detail,
                Page::of_terminal(),
            ))?;
        }
    }
    match diagnosis.critical as u64 {
        0 => Ok(()),
        number => {
            let findings = count(number, "critical finding", "critical findings");
            Err(Failure::Critical(findings))
        }
    }
}

fn text(diagnosis: &Diagnosis<'_>, cluster: &Overview<'_>, detail: Detail, page: Page) -> String {
    let findings = &diagnosis.findings;
    let mut text = String::new();
    if diagnosis.healthy {
        let state = cluster.service.text.trim_start_matches("In service: ");
        text += &page.paragraph("", &format!("Nothing is wrong: {state}"));
        if !findings.is_empty() {
            text.push('\n');
        }
    }
    for (finding, ids) in merged(findings) {
        let mut finding = finding.clone();
        let message = &finding.message;
        let is_named = |id| message.to_lowercase().contains(&format!("node {id}"));
        if !ids.is_empty() && !ids.iter().all(is_named) {
            finding.message = format!("On {}: {message}", nodes(&ids));
        }
        text += &shown(&finding, detail, page);
    }
    text
}

/// Each finding once, with the nodes that have it.
fn merged<'a>(findings: &'a [Finding<'a>]) -> Vec<(&'a Finding<'a>, Vec<u64>)> {
    let mut merged: Vec<(&Finding<'_>, Vec<u64>)> = Vec::new();
    for finding in findings {
        let said = |it: &'a Finding<'a>| (it.severity, &it.message, &it.fix, &it.evidence);
        let id = finding.node_id;
        match merged
            .iter_mut()
            .find(|(other, _)| said(other) == said(finding))
        {
            Some((_, ids)) => ids.extend(id),
            None => merged.push((finding, Vec::from_iter(id))),
        }
    }
    merged
}

/// Formats a finding: severity, message and remedy.
fn shown(finding: &Finding<'_>, detail: Detail, page: Page) -> String {
    let (severity, colour) = match finding.severity {
        Severity::Critical => ("CRITICAL", Some(Colour::Red)),
        Severity::Warning => ("WARNING", Some(Colour::Yellow)),
        Severity::Notice => ("NOTICE", None),
    };
    let indent = " ".repeat(LABEL_COLUMNS);
    let lead = format!("{severity:LABEL_COLUMNS$}");
    let mut text = page.paragraph(&lead, &message(finding));
    if let Some(colour) = colour {
        text = text.replacen(severity, &page.paint(colour, severity), 1);
    }
    if !finding.fix.is_empty() {
        text += &page.paragraph(&format!("{indent}→ "), &finding.fix);
    }
    if let Some(since) = finding.since_ms.and_then(shown_ms) {
        text += &page.paragraph(&indent, &format!("Since {since}."));
    }
    if detail.verbose {
        let evidence = finding.evidence.iter();
        let evidence = evidence.map(|(name, value)| format!("{name}={}", cell(value)));
        let code = format!("code={}", finding.code);
        let all: Vec<_> = std::iter::once(code).chain(evidence).collect();
        text += &page.paragraph(&indent, &all.join("  "));
    }
    text
}

/// The message, followed by the reason from the evidence unless the message already contains it.
fn message(finding: &Finding<'_>) -> String {
    let message = finding.message.clone();
    match finding.evidence.get("reason").and_then(Value::as_str) {
        Some(reason) if !reason.is_empty() && !message.contains(reason.trim_end_matches('.')) => {
            format!("{} ({reason}).", message.trim_end_matches('.'))
        }
        _ => message,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ctl::request::sample;
    use serde_json::json;

    const SHORT: Detail = Detail { verbose: false };
    const FULL: Detail = Detail { verbose: true };

    fn rendered(diagnosis: &Value, detail: Detail) -> String {
        let state = "In service: 3 of 3 nodes serve, node 1 leads.";
        let cluster = json!({"service": {"available": true, "text": state}});
        text(
            &sample(diagnosis),
            &sample(&cluster),
            detail,
            Page::plain(80),
        )
    }

    #[test]
    fn a_healthy_cluster_is_one_line() {
        let diagnosis = json!({"healthy": true, "critical": 0, "findings": []});
        assert_eq!(
            rendered(&diagnosis, SHORT),
            "Nothing is wrong: 3 of 3 nodes serve, node 1 leads.\n"
        );
    }

    #[test]
    fn a_finding_is_its_message_and_its_remedy() {
        let finding = json!({
            "severity": "critical", "code": "node_unreachable", "node_id": 3,
            "message": "Node 3 does not answer.",
            "evidence": {"reason": "tcp connect error"},
            "fix": "On its machine: systemctl status raftmq says whether it runs, journalctl -u raftmq why it ended.",
        });
        let mut diagnosis = json!({"healthy": false, "critical": 1, "findings": [finding]});
        let expected = "CRITICAL  Node 3 does not answer (tcp connect error).\n\
             \u{20}         → On its machine: systemctl status raftmq says whether it runs,\n\
             \u{20}           journalctl -u raftmq why it ended.\n";
        assert_eq!(rendered(&diagnosis, SHORT), expected);
        let full = rendered(&diagnosis, FULL);
        let evidence = "          code=node_unreachable  reason=tcp connect error\n";
        assert_eq!(full, format!("{expected}{evidence}"));
        diagnosis["findings"][0]["message"] = "Node 3: tcp connect error.".into();
        let text = rendered(&diagnosis, SHORT);
        assert!(
            text.starts_with("CRITICAL  Node 3: tcp connect error.\n"),
            "{text}"
        );
    }

    #[test]
    fn a_finding_of_several_nodes_is_shown_once_with_their_numbers() {
        let finding = |node: u64, message: &str| json!({"severity": "notice", "node_id": node, "message": message});
        let findings = [finding(1, "x."), finding(2, "y."), finding(3, "x.")];
        let text = rendered(&json!({"healthy": false, "findings": findings}), SHORT);
        assert_eq!(
            text,
            "NOTICE    On nodes 1 and 3: x.\nNOTICE    On node 2: y.\n"
        );
    }

    #[test]
    fn notices_follow_the_healthy_summary() {
        let notice = json!({"severity": "notice", "message": "One node.", "fix": "Run three."});
        let diagnosis = json!({"healthy": true, "critical": 0, "findings": [notice]});
        let text = rendered(&diagnosis, SHORT);
        let expected = "leads.\n\nNOTICE    One node.\n          → Run three.\n";
        assert!(text.ends_with(expected), "{text}");
    }

    #[test]
    fn no_line_is_wider_than_the_terminal() {
        let long = "words ".repeat(90);
        let finding = json!({"severity": "warning", "message": long, "fix": long});
        let diagnosis = json!({"healthy": false, "findings": [finding]});
        let text = rendered(&diagnosis, FULL);
        assert!(
            text.lines().all(|line| line.chars().count() <= 80),
            "{text}"
        );
    }
}
