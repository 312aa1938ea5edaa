//! The load generator: one thread with many clients.
//!
//! The generator uses little processor time, so that the broker is the bottleneck even on a small machine. It reads the
//! processor time and the memory of the broker's processes before and after the measured interval.
//!
//! [`run`] connects the clients, and then runs the [`Scenario`]. [`Growth`] repeats a flow at growing sizes.

mod client_costs;
mod clients;
mod growth;
mod options;
mod pace;
mod sender;
mod traffic;

use std::io;

use serde_json::Value;

pub use growth::{Growth, Quantity};
pub use options::{FLAGS, Options, Scenario, USAGE};

/// The result of a run.
#[derive(Debug)]
pub struct Report {
    /// All figures.
    pub figures: Value,
    /// Faults that invalidate the figures: refused clients, lost messages.
    pub faults: Vec<String>,
}

/// Runs a scenario.
///
/// # Errors
/// When the broker cannot be reached or does not answer in time, or one of its processes has ended.
pub fn run(options: &Options) -> io::Result<Report> {
    match options.scenario {
        Scenario::Clients => client_costs::run(options),
        Scenario::Flow | Scenario::Latency => traffic::run(options),
    }
}
