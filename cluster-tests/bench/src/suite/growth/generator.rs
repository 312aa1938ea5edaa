//! A running `mqload flow --grow`, which measures one step for each line that it is sent.

use std::net::SocketAddr;
use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};

use crate::suite::Failure;

/// Dropping it ends the process.
pub(super) struct Generator {
    _child: Child,
    sizes: ChildStdin,
    figures: BufReader<ChildStdout>,
    faults: ChildStderr,
}

impl Generator {
    /// Starts a generator whose clients connect to `node`, and which reports the usage of `process`.
    pub(super) fn start(
        mqload: &Path,
        arguments: &[String],
        node: SocketAddr,
        process: u32,
    ) -> Result<Self, Failure> {
        let mut child = Command::new(mqload)
            .args(arguments)
            .args(["--brokers", &node.to_string()])
            .args(["--processes", &process.to_string()])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .kill_on_drop(true)
            .spawn()?;
        Ok(Self {
            sizes: child.stdin.take().expect("a pipe"),
            figures: BufReader::new(child.stdout.take().expect("a pipe")),
            faults: child.stderr.take().expect("a pipe"),
            _child: child,
        })
    }

    /// The figures at this size. A fault ends the generator, and so is an error.
    pub(super) async fn step(&mut self, size: usize) -> Result<Value, Failure> {
        let sent = self.sizes.write_all(format!("{size}\n").as_bytes()).await;
        let mut text = String::new();
        if sent.is_ok() && self.figures.read_line(&mut text).await? > 0 {
            return Ok(serde_json::from_str(&text)?);
        }
        self.faults.read_to_string(&mut text).await?;
        Err(format!("the load generator has ended: {}", text.trim_end()).into())
    }
}
