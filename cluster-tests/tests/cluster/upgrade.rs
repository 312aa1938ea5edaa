//! Compatibility with released versions: their data directories and backups open without loss, their input is still
//! accepted, and their clusters can be upgraded node by node.
//!
//! `tests/released` holds their data and the lists of their interfaces.

mod api;
mod broadcasts;
mod commands;
mod directories;
mod everyday;
mod features;
mod import;
pub(crate) mod long;
mod reference;
mod settings;
