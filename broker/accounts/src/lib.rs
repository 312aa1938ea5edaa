//! The administration of users, groups and roles: the part that the HTTP API, `raftmq ctl` and mosquitto's control
//! topic share. The accounts themselves are in the table (`raftmq_state::table::accounts`).
//!
//! | module | concern |
//! | --- | --- |
//! | `directory` | reads and changes the accounts of a cluster |
//! | [`dynsec`] | the commands of mosquitto's dynamic security |
//! | `password` | hashes the passwords that people choose |

mod directory;
pub mod dynsec;
mod password;

pub use directory::{Author, ChangeError, Directory, update};
pub use password::{hash_chosen, verify_chosen};
pub use raftmq_state::table::accounts::{AccountRefusal, Accounts};
