//! Simulates a user at a terminal with util-linux's `script`.

use std::io::{Read, Write};
use std::process::{Command, Stdio};

use super::url;
use raftmq_cluster_tests::{Cluster, START, program, within};

/// The end of a confirmation prompt.
const QUESTION: &str = "[y/N] ";

/// Runs `raftmq ctl` at a terminal and types `answer` at the first question. Returns the exit status and everything
/// that the terminal showed, with plain line ends.
pub async fn ctl(cluster: &Cluster, asked: u64, arguments: &str, answer: &str) -> (i32, String) {
    let raftmq = program(&[], &[]).get_program().display().to_string();
    run(
        &format!("{raftmq} ctl {arguments}"),
        &url(cluster, asked),
        answer,
    )
    .await
}

/// Like [`ctl`], for a whole command line. `url` is the value of `RAFTMQ_URL`.
pub async fn run(line: &str, url: &str, answer: &str) -> (i32, String) {
    let mut command = Command::new("script");
    command.args(["--quiet", "--return", "--command", line, "/dev/null"]);
    command.env("RAFTMQ_URL", url).env("NO_COLOR", "1");
    command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("script starts");
    let mut keyboard = child.stdin.take().expect("a pipe");
    let mut screen = child.stdout.take().expect("a pipe");
    let typed = format!("{answer}\n");
    let watching = tokio::task::spawn_blocking(move || {
        let (mut seen, mut has_answered) = (String::new(), false);
        let mut buffer = [0; 4096];
        while let Ok(count @ 1..) = screen.read(&mut buffer) {
            seen += &String::from_utf8_lossy(&buffer[..count]);
            if !has_answered && seen.contains(QUESTION) {
                keyboard.write_all(typed.as_bytes()).expect("a pipe");
                has_answered = true;
            }
        }
        (child.wait().expect("a child to wait for"), seen)
    });
    let (status, seen) = within("the end", START, watching).await.expect("no panic");
    (status.code().expect("a status"), seen.replace("\r\n", "\n"))
}
