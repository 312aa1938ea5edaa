//! Compatibility with released versions: their data directories and backups open without loss. A cluster of the last
//! release can be upgraded node by node, and its input is still accepted.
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
mod long;
mod majority;
pub(crate) mod program;
mod reference;
mod settings;
