//! Builds the list of rules for `rmqtt-acl.toml`.

use crate::{convert::document::Value, ctl::output::printable};
use raftmq_config::quoted;

#[derive(Default)]
pub(super) struct Rules {
    text: String,
    /// The listener for which the next rules hold, or `None` for all.
    pub listener: Option<String>,
}

impl Rules {
    pub fn comment(&mut self, text: &str) {
        self.text += &format!("    # {}\n", printable(text));
    }

    /// `whom` is a condition in TOML, or empty for all clients. `topics` are TOML values. Without any, the rule holds for
    /// every topic.
    pub fn add(&mut self, permission: &str, whom: &str, action: &str, topics: &[String]) {
        let whom = match (&self.listener, whom) {
            (None, "") => quoted("all"),
            (None, _) => format!("{{ {whom} }}"),
            (Some(name), "") => format!("{{ listener = {} }}", quoted(name)),
            (Some(name), _) => format!("{{ listener = {}, {whom} }}", quoted(name)),
        };
        let topics = match topics {
            [] => String::new(),
            _ => format!(", [{}]", topics.join(", ")),
        };
        self.text += &format!("    [\"{permission}\", {whom}, \"{action}\"{topics}],\n");
    }

    pub fn bytes(&self) -> usize {
        self.text.len()
    }

    pub fn finish(self) -> Option<Value> {
        (!self.text.is_empty()).then(|| Value::Toml(format!("[\n{}]", self.text)))
    }
}

pub(crate) fn has_placeholder(filter: &str) -> bool {
    filter.contains("%u") || filter.contains("%c")
}
