//! Remarks about settings that are still accepted, but no longer mean what their names suggest.

use super::{Config, Durability};

impl Config {
    /// One line for each such setting. The node logs it, and `raftmq check` prints it.
    pub fn remarks(&self) -> Vec<String> {
        let listeners = self.listeners.iter();
        let listeners =
            listeners.map(|(name, listener)| (format!("listener.{name}"), listener.sessions));
        let all = std::iter::once(("mqtt".to_owned(), Some(self.mqtt.sessions))).chain(listeners);
        let in_memory = all.filter(|(_, sessions)| *sessions == Some(Durability::Memory));
        in_memory
            .map(|(table, _)| format!("{table}.sessions = {MEMORY}"))
            .collect()
    }
}

const MEMORY: &str = "\"memory\" only makes acknowledgements earlier: the queues of persistent sessions are \
    replicated and written to disk all the same";
