//! Loads, unloads and reloads plugins, and reads their files.
//!
//! | module | concern |
//! | --- | --- |
//! | `registry` | all plugins of a node; load, unload and reload |
//! | `entry` | one plugin with its settings and state |
//! | `startup` | which plugins are active at the start |
//! | `counterparts` | the names of RMQTT's plugins, and what each means here |
//! | `commands` | load and unload commands, kept across restarts |
//! | `overlay` | environment variables that override a file |
//! | `mistakes` | configurations that start, but leave the broker open |
//! | `open_topics` | warnings about topics that a server or a token leaves open |
//! | `ways_in` | notes and findings about clients that need no login |
//! | `unused_files` | files that no plugin reads |
//! | `built_in` | plugins of RMQTT that are always part of a node |
//! | `http_client` | the HTTP client of logins and web hooks |

pub(super) mod built_in;
pub(super) mod commands;
pub(super) mod counterparts;
mod entry;
pub(super) mod http_client;
mod mistakes;
mod open_topics;
mod overlay;
pub(super) mod registry;
pub(super) mod startup;
mod unused_files;
mod ways_in;
