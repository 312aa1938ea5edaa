//! Loads, unloads and reloads plugins, and reads their files.
//!
//! | module | concern |
//! | --- | --- |
//! | `registry` | all plugins of a node; load, unload and reload |
//! | `entry` | one plugin with its settings and state |
//! | `startup` | which plugins are active at the start |
//! | `commands` | load and unload commands, kept across restarts |
//! | `overlay` | environment variables that override a file |
//! | `unused_files` | files that no plugin reads |
//! | `built_in` | plugins of RMQTT that are always part of a node |
//! | `http_client` | the HTTP client of logins and web hooks |
//! | `examples` | tests of the example files |
//! | `rmqtt_files` | tests with the settings of RMQTT |

pub(super) mod built_in;
pub(super) mod commands;
mod entry;
#[cfg(test)]
mod examples;
pub(super) mod http_client;
mod overlay;
pub(super) mod registry;
#[cfg(test)]
mod rmqtt_files;
pub(super) mod startup;
mod unused_files;
