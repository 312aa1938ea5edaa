//! Files of user names and hashed passwords, one `user:hash` a line, as `raftmq passwd` and mosquitto_passwd
//! write them.
//!
//! | module | concern |
//! | --- | --- |
//! | `hash` | one password and its hash: Argon2id (RFC 9106), or PBKDF2 as mosquitto has it |
//! | `imported` | further hashes that users of the table can have: bcrypt, and those of EMQX |
//! | `emqx` | converting EMQX's hashes |
//! | `checker` | the passwords of the table's users |
//! | `file` | reading a whole file, and finding a user in it |
//! | `watched` | reading a file again when it changes |
//! | `checks` | running password checks: their workers, queue and limits |
//! | `demand` | the order in which checks wait |
//! | `room` | the memory that hashes may take at one time |
//! | `verdicts` | remembered outcomes of checks |
//! | `edit` | changing one line of a file |
//! | `command` | `raftmq passwd` |
//! | `prompt` | asking for a password, also for `raftmq scram` |
//!
//! `file::Passwords::candidate` makes the check of an unknown user take as long as that of a known one; the plugin
//! `rmqtt-auth-file` uses it.

mod checker;
pub(crate) mod checks;
mod command;
mod demand;
mod edit;
mod emqx;
pub(crate) mod file;
pub(crate) mod hash;
mod imported;
pub mod prompt;
mod room;
mod verdicts;
pub(crate) mod watched;

pub use checker::{check_hash, checker, hash_password, is_hash_of};
pub use command::{Change, PasswdError, PasswdRequest, change};
pub use edit::replace as replace_file;
pub use emqx::EmqxHash;
pub use file::Passwords;
pub use room::limit_memory;
