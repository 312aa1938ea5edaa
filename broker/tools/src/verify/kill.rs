//! Runs the user's kill command, and finds the moment of the node's death.
//!
//! The command's exit tells neither: `ssh` fails when its host goes down, and a wrong command can succeed. So a client
//! of the node, the witness, decides.

use std::time::{Duration, Instant};

use tokio::process::{Child, Command};
use tokio::time::{sleep, timeout};

use super::client::Client;
use raftmq_config::PASSWORD_VARIABLE;

const PING_INTERVAL: Duration = Duration::from_millis(20);
/// A lost host closes no connection. Its node counts as dead when a PINGREQ has no answer for this long.
const SILENCE: Duration = Duration::from_secs(1);
/// How long the command may run while the node lives. It may have to ask for a password.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the moment of death, and the command, which may still run. The node has `wait` to die after the command.
pub(super) async fn kill(
    command: &str,
    witness: &mut Client<'_>,
    wait: Duration,
) -> Result<(Instant, Child), String> {
    witness.ping().await?;
    let mut child = Command::new("sh")
        .args(["-c", command])
        .env_remove(PASSWORD_VARIABLE)
        // Standard output is for the results alone.
        .stdout(std::io::stderr())
        .spawn()
        .map_err(|error| format!("sh cannot be started for --kill: {error}"))?;
    let died = tokio::select! {
        at = death(witness) => Ok(at),
        ending = outlast(&mut child, wait) => Err(ending),
    };
    match died {
        Ok(at) => Ok((at, child)),
        Err(ending) => Err(witness.problem(&format!(
            "the node still answers, and the command {ending}. --kill must kill the first node of the list"
        ))),
    }
}

async fn death(witness: &mut Client<'_>) -> Instant {
    loop {
        let asked_at = Instant::now();
        if !matches!(timeout(SILENCE, witness.ping()).await, Ok(Ok(()))) {
            return asked_at;
        }
        if witness.listen(PING_INTERVAL, |_| false).await.is_err() {
            return Instant::now();
        }
    }
}

/// Resolves when the command can no longer be expected to work, and describes its end.
async fn outlast(child: &mut Child, wait: Duration) -> String {
    let ended = timeout(COMMAND_TIMEOUT, child.wait()).await;
    match ended {
        Ok(Ok(status)) => {
            sleep(wait + SILENCE).await;
            format!("has ended ({status})")
        }
        Ok(Err(error)) => format!("cannot be awaited ({error})"),
        Err(_) => {
            let _ = child.start_kill();
            format!("has not ended within {COMMAND_TIMEOUT:?}")
        }
    }
}
