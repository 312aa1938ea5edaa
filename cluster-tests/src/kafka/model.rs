//! A model of one Kafka broker, for the events that librdkafka's mock lacks. `kafka_model.py` has its orders.

use std::io::Write;
use std::net::SocketAddr;
use std::process::Command;
use std::sync::atomic::{AtomicU64, Ordering};

use serde_json::Value;

use super::Logged;
use crate::prerequisites::needed_program;

/// The process of the model. Killed when dropped.
pub struct ModelKafka {
    process: Logged,
    lines: AtomicU64,
}

impl ModelKafka {
    /// Listens on this port and the next. Returns `None` and skips the test if Python is not installed.
    pub async fn start(address: SocketAddr) -> Option<Self> {
        let mut command = Command::new(needed_program("python3")?);
        command.args([
            "-B",
            concat!(env!("CARGO_MANIFEST_DIR"), "/src/kafka/kafka_model.py"),
        ]);
        let process =
            Logged::start(command.args([address.ip().to_string(), address.port().to_string()]));
        process.behind("listening").await;
        Some(Self {
            process,
            lines: AtomicU64::new(0),
        })
    }

    /// Executes an array of orders with no request in between. Returns the result of the last one.
    ///
    /// # Panics
    /// When the model fails.
    pub async fn run(&self, orders: Value) -> Value {
        let line = self.lines.fetch_add(1, Ordering::Relaxed);
        let mut input = self.process.child.stdin.as_ref().expect("a pipe");
        writeln!(input, "{orders}").expect("the model runs");
        let result = self.process.behind(&format!("done {line}:")).await;
        serde_json::from_str(&result).expect("JSON")
    }
}
