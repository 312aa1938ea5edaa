//! Compatibility with released versions: their data directories open without loss, and their input is still accepted.
//! `tests/released` holds their data and the lists of their interfaces.

mod api;
mod commands;
mod directories;
mod import;
mod reference;
mod settings;
