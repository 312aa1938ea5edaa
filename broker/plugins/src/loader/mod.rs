//! Loads, unloads and reloads plugins, and reads their files.
//!
//! | module | concern |
//! | --- | --- |
//! | `registry` | all plugins of a node; load, unload and reload; the exchange of these commands with the table |
//! | `entry` | one plugin with its settings and state |
//! | `startup` | which plugins are active at the start |
//! | `counterparts` | the names of RMQTT's plugins, and what each means here |
//! | `commands` | load and unload commands, kept across restarts |
//! | `overlay` | environment variables that override a file |
//! | `mistakes` | configurations that start, but leave the broker open |
//! | `protection` | whether a node lacks access rules or logins that it should have |
//! | `unused_files` | files that no plugin reads |
//! | `built_in` | plugins of RMQTT that are always part of a node |
//! | `http_client` | the HTTP client of logins and web hooks |

pub(super) mod built_in;
pub(super) mod commands;
pub(super) mod counterparts;
mod entry;
pub(super) mod http_client;
mod mistakes;
mod overlay;
pub(super) mod protection;
pub(super) mod registry;
pub(super) mod startup;
mod unused_files;
