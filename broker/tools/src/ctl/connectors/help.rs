//! The settings of each target, for `raftmq ctl connector add --help` and its manual page.

use clap::Command;
use raftmq_connector_api::{Direction, Setting, Target};
use std::sync::Arc;

/// Adds the lists to the long help.
pub fn with_settings(command: Command, targets: &[Arc<dyn Target>]) -> Command {
    let mut text = command
        .get_after_help()
        .map(ToString::to_string)
        .unwrap_or_default();
    text += "\n\nGive a setting with --set NAME=VALUE. Give a secret with --secret-file or --secret-variable, or store \
        it in the cluster with --set.";
    for target in targets {
        let schemes = target.schemes().join("://, ");
        for (flag, direction) in [("--to", Direction::Out), ("--from", Direction::In)] {
            if let Some(settings) = target.settings(direction) {
                text += &format!("\n\n{flag} {schemes}://");
                if schemes.starts_with("kafka") {
                    text += " (experimental)";
                }
                text.extend(settings.iter().map(line));
            }
        }
    }
    command.after_long_help(text)
}

fn line(setting: &Setting) -> String {
    let name = format!(
        "{}{}",
        setting.name,
        if setting.name.ends_with('.') {
            "NAME"
        } else {
            ""
        }
    );
    format!(
        "\n  {name}\n          {}{}",
        if setting.is_secret { "Secret. " } else { "" },
        setting.help
    )
}
