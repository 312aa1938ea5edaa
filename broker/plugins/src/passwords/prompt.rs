//! Asking for a new password: it is never taken from the command line, which other users of the machine can see.

use rustix::termios::{LocalModes, OptionalActions, Termios, isatty, tcgetattr, tcsetattr};
use std::io::{self, BufRead, Write};
use std::mem::DropGuard;

/// Maximum length of the input line.
const LINE_BYTES_MAX: u64 = 64 * 1024;

/// The reason why no password was read.
#[derive(Debug, thiserror::Error)]
pub enum PromptError {
    /// The two passwords that were typed differ.
    #[error("the passwords differ")]
    Differ,
    /// Reading standard input failed.
    #[error("standard input: {0}")]
    Io(#[from] io::Error),
}

/// Prompts twice at a terminal. Otherwise reads one line of standard input.
///
/// # Errors
/// [`PromptError`]
pub fn password() -> Result<String, PromptError> {
    if !isatty(io::stdin()) {
        return read_line();
    }
    let _hidden = DropGuard::new(hide_input(), |before| {
        if let Ok(before) = before {
            let _ = tcsetattr(io::stdin(), OptionalActions::Flush, &before);
        }
    });
    let first = asked("Password: ")?;
    match asked("The same again: ")? == first {
        true => Ok(first),
        false => Err(PromptError::Differ),
    }
}

fn asked(question: &str) -> Result<String, PromptError> {
    let mut stderr = io::stderr().lock();
    // Read the answer even if the prompt cannot be written.
    let _ = stderr.write_all(question.as_bytes());
    let answer = read_line();
    let _ = stderr.write_all(b"\n");
    answer
}

fn read_line() -> Result<String, PromptError> {
    first_line(io::stdin().lock())
}

/// The line ends at a newline or at end of file. PowerShell can begin it with a byte order mark.
fn first_line(input: impl BufRead) -> Result<String, PromptError> {
    let mut line = String::new();
    input.take(LINE_BYTES_MAX).read_line(&mut line)?;
    let line = line.trim_prefix('\u{feff}');
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}

/// Turns off the echo of the terminal, and returns its mode before that.
fn hide_input() -> io::Result<Termios> {
    let before = tcgetattr(io::stdin())?;
    let mut mode = before.clone();
    mode.local_modes.remove(LocalModes::ECHO);
    tcsetattr(io::stdin(), OptionalActions::Flush, &mode)?;
    Ok(before)
}

#[cfg(test)]
mod tests {
    use super::first_line;

    #[test]
    fn only_the_first_line_is_the_password() {
        for (input, password) in [
            ("secret\n", "secret"),
            ("secret\r\nmore\n", "secret"),
            ("secret", "secret"),
            ("\u{feff}secret\r\n", "secret"),
            (" spaces stay \n", " spaces stay "),
            ("", ""),
        ] {
            assert_eq!(first_line(input.as_bytes()).expect("text"), password);
        }
        assert!(first_line(&b"\xff\n"[..]).is_err());
    }
}
