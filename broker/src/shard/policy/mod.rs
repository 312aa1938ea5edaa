//! Decides whether a connected client may publish, subscribe or receive.
//!
//! | module | concern |
//! | --- | --- |
//! | `access` | access rules and topic rewriting of the plugins |
//! | `disk_full` | refusals while the disk is nearly full |
//! | `reading` | the topics that a client may receive |

pub(super) mod access;
pub(super) mod disk_full;
mod reading;
