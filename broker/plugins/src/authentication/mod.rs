//! Plugins that authenticate and authorize clients.
//!
//! | module | concern |
//! | --- | --- |
//! | `acl` | `rmqtt-acl` |
//! | `password_file` | `rmqtt-auth-file` |
//! | `http` | `rmqtt-auth-http` |
//! | `jwt` | `rmqtt-auth-jwt` |
//! | `scram` | `raftmq-auth-scram` |
//! | `granted_rules` | access rules that come with a login |

pub(super) mod acl;
mod granted_rules;
pub(super) mod http;
pub(super) mod jwt;
pub(super) mod password_file;
pub(super) mod scram;
