//! The server side of SCRAM-SHA-256 (RFC 5802, RFC 7677). The client proves that it knows a password, which is neither
//! transmitted nor stored on the server. The server proves that it has the client's verifier.
//!
//! The module is pure: messages in, messages out. The caller supplies the server's nonce and the users. Channel binding
//! (RFC 5802 §6) is not supported.
//!
//! - [`Verifier`]: the data that a server stores instead of a password.
//! - [`ServerExchange`]: one exchange of four messages.
//! - [`Users`]: user names with their verifiers.

mod messages;
mod server;
mod users;
mod verifier;

pub use server::{Failure, ServerExchange};
pub use users::{Users, prepared};
pub use verifier::{ITERATIONS_DEFAULT, Verifier};

/// The name of the mechanism (RFC 7677 §1).
pub const NAME: &str = "SCRAM-SHA-256";
