//! Notices of the nodes about their plugins: mistakes in access control, files that RMQTT interprets differently,
//! and failing plugins.

use raftmq_api_types::Severity;
use raftmq_mqtt::text::shell_word;

use super::Evidence;
use super::{Finding, Remedy};
use crate::cluster::evidence::answered;
use crate::http::access::visible;
use crate::node::{PluginNotice, PluginNoticeKind};

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let nodes = answered(&evidence.nodes);
    let findings = nodes.flat_map(|(node, answer)| {
        answer.plugin_notices.iter().filter_map(|notice| {
            Some(finding(notice, &evidence.words(Remedy::ReadLog(node.id)))?.at(node.id))
        })
    });
    findings.collect()
}

/// A newer version may know more kinds.
fn finding(notice: &PluginNotice, log_command: &str) -> Option<Finding> {
    let plugin = &notice.plugin;
    let (severity, code, fix) = match notice.kind() {
        PluginNoticeKind::Unspecified => return None,
        PluginNoticeKind::AccessMistake => {
            return Some(mistake(Severity::Critical, "access_mistake", notice));
        }
        PluginNoticeKind::AccessWarning => {
            return Some(mistake(Severity::Warning, "access_warning", notice));
        }
        PluginNoticeKind::FeatureOff => {
            return Some(mistake(Severity::Warning, "feature_off", notice));
        }
        PluginNoticeKind::DiffersFromRmqtt => (
            Severity::Notice,
            "differs_from_rmqtt",
            format!(
                "Set node.compatibility on every node: \"rmqtt\" for RMQTT's meaning, \"off\" for this one. Or change \
                 {plugin}.toml as the message says."
            ),
        ),
        PluginNoticeKind::Trouble => (
            Severity::Warning,
            "plugin_in_trouble",
            format!(
                "See the log of the node ({log_command}), and the settings in force: raftmq ctl plugin config {plugin}.",
                plugin = shell_word(&plugin)
            ),
        ),
        PluginNoticeKind::InactiveWithFile => (
            Severity::Notice,
            "plugin_inactive",
            format!(
                "Load it: raftmq ctl plugin load {plugin}. If it is not wanted, remove {plugin}.toml.",
                plugin = shell_word(&plugin)
            ),
        ),
    };
    let message = format!(
        "{plugin}: {}.",
        visible(notice.message.trim_end_matches('.'))
    );
    Some(
        Finding::new(severity, code, message)
            .shown_by("plugin", plugin.as_str())
            .fixed_by(fix),
    )
}

/// The node has worded the problem and its remedy, because its log and `raftmq check` show them, too.
fn mistake(severity: Severity, code: &'static str, notice: &PluginNotice) -> Finding {
    let finding = Finding::new(severity, code, format!("{}.", notice.message));
    let finding = match notice.plugin.as_str() {
        "" => finding.shown_by("settings", "plugins"),
        plugin => finding.shown_by("plugin", plugin),
    };
    finding.fixed_by(&notice.fix)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy_with};
    use super::*;

    #[test]
    fn notices_become_findings_of_their_node() {
        let evidence = healthy_with(2, |node| {
            let notice = |kind: PluginNoticeKind, message: &str| PluginNotice {
                kind: kind as i32,
                plugin: "rmqtt-acl".into(),
                message: message.into(),
                ..PluginNotice::default()
            };
            node.plugin_notices = vec![
                notice(PluginNoticeKind::Trouble, "a server does not answer"),
                notice(PluginNoticeKind::DiffersFromRmqtt, "x means y."),
                notice(PluginNoticeKind::InactiveWithFile, "inactive"),
                notice(PluginNoticeKind::Unspecified, "from a newer version"),
            ];
        });
        let findings = findings(&evidence);
        assert_eq!(
            codes(&findings),
            ["plugin_in_trouble", "differs_from_rmqtt", "plugin_inactive"]
        );
        assert_eq!(findings[0].node_id, Some(2));
        assert_eq!(findings[0].message, "rmqtt-acl: a server does not answer.");
        assert_eq!(findings[1].message, "rmqtt-acl: x means y.");
    }
}
