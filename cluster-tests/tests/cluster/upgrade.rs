//! Compatibility with released versions: their data directories and backups open without loss, and their clusters can
//! be upgraded node by node. The input of the last release is still accepted.
//!
//! `tests/released` holds their data, and the lists of that interface.

mod api;
mod backlogs;
mod broadcasts;
mod commands;
mod directories;
mod everyday;
mod features;
mod import;
pub(crate) mod long;
mod reference;
mod settings;
