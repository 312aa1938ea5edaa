//! Handles SIGHUP: reloads the files that can change while a node runs.

use super::Node;
use raftmq_api::node::PluginNoticeKind;
use raftmq_mqtt::consent::Consent;
use raftmq_plugins::Command;

impl Node {
    /// Reloads the files of active plugins, the password files that they name, and the certificates. A file that is
    /// invalid, or would lose unread messages, is logged and changes nothing; the other files are still applied.
    pub async fn reload(&self) {
        tracing::info!(
            "SIGHUP: reading the plugins' files and the certificates again; the main configuration needs a restart, except log.filter"
        );
        let plugins = self.plugins.rows().await;
        let changeable = plugins.iter().filter(|row| row.active && !row.immutable);
        let mut refused = 0;
        for plugin in changeable {
            let command = self
                .plugins
                .command(&plugin.name, Command::Reload(Consent::Withheld));
            if let Err(error) = command.await {
                refused += 1;
                let why = error.to_string();
                tracing::warn!(
                    plugin = plugin.name,
                    why,
                    "SIGHUP: the plugin keeps its old settings"
                );
            }
        }
        for notice in self.plugins.notices().await {
            if notice.kind() == PluginNoticeKind::InactiveWithFile {
                tracing::warn!(
                    plugin = notice.plugin,
                    notice.message,
                    "SIGHUP: a plugin's file"
                );
            }
        }
        let _ = tokio::task::spawn_blocking(raftmq_tls::follow_files).await;
        tracing::info!(refused, "SIGHUP: done");
    }
}
