//! Redrawing in place. Keys arrive unbuffered and the cursor is hidden. The terminal is restored however the command
//! ends.

use rustix::termios::{LocalModes, OptionalActions, Termios, isatty, tcgetattr, tcsetattr};
use std::io::{self, Read, Write};
use tokio::sync::oneshot;

const HIDE_CURSOR: &str = "\x1b[?25l";
const SHOW_CURSOR: &str = "\x1b[?25h";
/// Moves to the upper left corner. To avoid flicker, each line is cleared as it is written, and the rest at the end.
const HOME: &str = "\x1b[H";
const CLEAR_LINE: &str = "\x1b[K\n";
const CLEAR_REST: &str = "\x1b[J";
const CLEAR_ALL: &str = "\x1b[2J";

/// The output on which frames are drawn.
pub struct Screen {
    /// If `false`, frames are appended instead of redrawn.
    is_terminal: bool,
    /// The input mode to restore. `None` if standard input is not a terminal.
    before: Option<Termios>,
}

impl Screen {
    /// Prepares the terminal, if there is one.
    pub fn take() -> Screen {
        let is_terminal = isatty(io::stdout());
        let before = keys_one_by_one();
        if is_terminal {
            write(&format!("{HIDE_CURSOR}{CLEAR_ALL}")).ok();
        }
        Screen {
            is_terminal,
            before,
        }
    }

    /// Draws a frame over the previous one.
    pub fn draw(&self, frame: &str) -> io::Result<()> {
        match self.is_terminal {
            true => write(&format!(
                "{HOME}{}{CLEAR_REST}",
                frame.replace('\n', CLEAR_LINE)
            )),
            false => write(frame),
        }
    }

    /// Resolves when `q` is pressed; never when there is no keyboard.
    pub async fn quit_pressed(&self) {
        let (pressed, seen) = oneshot::channel();
        let is_watched = self.before.is_some()
            && std::thread::Builder::new()
                .name("keys".to_owned())
                .spawn(move || wait_for_q(pressed))
                .is_ok();
        if !is_watched || seen.await.is_err() {
            std::future::pending::<()>().await;
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        if let Some(before) = &self.before {
            let _ = tcsetattr(io::stdin(), OptionalActions::Now, before);
        }
        if self.is_terminal {
            write(SHOW_CURSOR).ok();
        }
    }
}

/// Turns off line buffering and echo, and returns the previous mode. Ctrl-C still sends SIGINT.
fn keys_one_by_one() -> Option<Termios> {
    let before = tcgetattr(io::stdin()).ok()?;
    let mut mode = before.clone();
    mode.local_modes
        .remove(LocalModes::ICANON | LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Now, &mode).ok()?;
    Some(before)
}

fn wait_for_q(pressed: oneshot::Sender<()>) {
    let mut key = [0];
    while let Ok(1) = io::stdin().lock().read(&mut key) {
        if key == *b"q" {
            let _ = pressed.send(());
            return;
        }
    }
}

fn write(text: &str) -> io::Result<()> {
    let mut stdout = io::stdout().lock();
    stdout.write_all(text.as_bytes())?;
    stdout.flush()
}
