//! A running `mqload flow --grow`, which measures one step for each line that it is sent.

use std::path::Path;
use std::process::Stdio;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::process::{Child, ChildStderr, ChildStdin, ChildStdout, Command};

use crate::suite::Failure;
use crate::suite::broker::Running;
use crate::suite::rounds::list;

/// Dropping it ends the process.
pub(super) struct Generator {
    _child: Child,
    sizes: ChildStdin,
    figures: BufReader<ChildStdout>,
    faults: ChildStderr,
}

impl Generator {
    pub(super) fn start(
        mqload: &Path,
        arguments: &[String],
        broker: &Running,
    ) -> Result<Self, Failure> {
        let mut child = Command::new(mqload)
            .args(arguments)
            .args(["--brokers", &list(&broker.mqtt())])
            .args(["--processes", &list(&broker.processes())])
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
