//! Plugins that pass on events of clients, sessions and messages.
//!
//! | module | concern |
//! | --- | --- |
//! | `web_hook` | `rmqtt-web-hook` |
//! | `sys_topic` | `rmqtt-sys-topic` |
//! | `event_json` | the JSON of an event |

mod event_json;
pub(super) mod sys_topic;
pub(super) mod web_hook;
