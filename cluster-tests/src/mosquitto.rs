//! Mosquitto as the remote broker of bridge tests.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::SystemTime;

use rustix::process::{Pid, Signal, kill_process};
use tempfile::TempDir;

use crate::SOON;
use crate::prerequisites::needed_program;
use crate::raw::RawClient;
use crate::wait::eventually;

/// A Mosquitto process that persists sessions in its own folder. Killed when dropped.
pub struct Mosquitto {
    address: SocketAddr,
    folder: TempDir,
    program: PathBuf,
    child: Option<Child>,
}

impl Mosquitto {
    /// Starts Mosquitto and waits until it accepts connections. Returns `None` and skips the test if it is not
    /// installed.
    ///
    /// # Panics
    /// When it does not start, and as [`leave_out`](crate::leave_out).
    pub async fn start(address: SocketAddr) -> Option<Self> {
        Self::start_with(address, "").await
    }

    /// Like `start`, with additional configuration lines, for example for a bridge.
    ///
    /// # Panics
    /// As [`Mosquitto::start`].
    pub async fn start_with(address: SocketAddr, more: &str) -> Option<Self> {
        let program = needed_program("mosquitto")?;
        let folder = tempfile::tempdir().expect("a temporary folder");
        let text = format!(
            "listener {} {}\nallow_anonymous true\nuser root\nmax_queued_messages 0\n\
             persistence true\npersistence_location {}/\n{more}\n",
            address.port(),
            address.ip(),
            folder.path().display()
        );
        std::fs::write(folder.path().join("mosquitto.conf"), text).expect("a file");
        let mut mosquitto = Self {
            address,
            folder,
            program,
            child: None,
        };
        mosquitto.run().await;
        Some(mosquitto)
    }

    /// The listening address.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Starts the process with its persisted state.
    ///
    /// # Panics
    /// When it does not start.
    pub async fn run(&mut self) {
        let child = Command::new(&self.program)
            .arg("-c")
            .arg(self.folder.path().join("mosquitto.conf"))
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
        self.child = Some(child.expect("mosquitto starts"));
        let address = self.address;
        eventually("mosquitto listens", SOON, async || {
            let connected = tokio::net::TcpStream::connect(address).await;
            connected.map(drop).map_err(|error| error.to_string())
        })
        .await;
    }

    /// Makes Mosquitto write its state to disk. It does not do so after each message.
    ///
    /// # Panics
    /// When the state is not written in time.
    pub async fn save(&self) {
        let before = self.saved_at();
        self.signal(Signal::USR1);
        eventually("mosquitto has saved", SOON, async || {
            let saved = self.saved_at();
            (saved > before).then_some(()).ok_or(format!("{saved:?}"))
        })
        .await;
    }

    /// Makes Mosquitto read its ACL file again. Its clients stay connected.
    ///
    /// # Panics
    /// When it does not answer.
    pub async fn reload(&self) {
        // Mosquitto listens before it has its signal handlers, and SIGHUP would end it then.
        RawClient::connect(self.address, 4, "before-reload", true).await;
        self.signal(Signal::HUP);
        // Its one thread handles signals in each turn of its loop, and a new connection takes two turns.
        RawClient::connect(self.address, 4, "after-reload", true).await;
    }

    /// SIGKILL.
    ///
    /// # Panics
    /// When the process cannot be killed.
    pub fn kill9(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("SIGKILL");
            child.wait().expect("the process ends");
        }
    }

    fn signal(&self, signal: Signal) {
        let child = self.child.as_ref().expect("a process");
        let pid = Pid::from_raw(child.id().cast_signed()).expect("a process number");
        kill_process(pid, signal).expect("the signal is sent");
    }

    fn file(&self) -> PathBuf {
        self.folder.path().join("mosquitto.db")
    }

    fn saved_at(&self) -> Option<SystemTime> {
        std::fs::metadata(self.file()).ok()?.modified().ok()
    }
}

impl Drop for Mosquitto {
    fn drop(&mut self) {
        self.kill9();
    }
}
