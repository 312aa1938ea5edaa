//! The user's terminal: width, colours and prompts.

use super::{super::Failure, print};
use rustix::termios::{isatty, tcgetwinsize};
use std::io;
use tokio::io::{Interest, unix::AsyncFd};

/// Width of standard output, or `None` if it is not a terminal.
pub fn columns() -> Option<usize> {
    let size = tcgetwinsize(io::stdout()).ok()?;
    Some(usize::from(size.ws_col)).filter(|columns| *columns > 0)
}

/// Whether standard output shows colours (<https://no-color.org>).
pub fn has_colours() -> bool {
    let is_set = |name: &str| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let is_dumb = std::env::var_os("TERM").is_none_or(|term| term == "dumb");
    isatty(io::stdout()) && !is_set("NO_COLOR") && !is_dumb
}

/// Whether a person can answer a prompt. Scripts that redirect standard input or output are never prompted.
pub fn is_interactive() -> bool {
    isatty(io::stdin()) && isatty(io::stdout())
}

/// Returns when standard output is a pipe whose reader has left. Without it, only the next write would notice.
#[allow(
    deprecated,
    reason = "the successor is unsafe; standard output stays open, as both require"
)]
pub async fn output_closed() {
    // A file cannot be watched, and has no reader that could leave.
    if let Ok(output) = AsyncFd::with_interest(io::stdout(), Interest::ERROR)
        && output.ready(Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Asks a question. Every answer but "y" or "yes" means no.
///
/// # Errors
/// [`Failure::Declined`]: the user does not agree.
pub fn confirm(question: &str) -> Result<(), Failure> {
    print(&format!("{question} [y/N] "))?;
    let mut answer = String::new();
    if io::stdin().read_line(&mut answer)? == 0 {
        // Ctrl-D leaves the cursor on the prompt's line.
        print("\n")?;
    }
    match is_yes(&answer) {
        true => Ok(()),
        false => Err(Failure::Declined),
    }
}

fn is_yes(answer: &str) -> bool {
    let answer = answer.trim();
    answer.eq_ignore_ascii_case("y") || answer.eq_ignore_ascii_case("yes")
}

#[cfg(test)]
mod tests {
    use super::is_yes;

    #[test]
    fn only_y_and_yes_confirm() {
        for answer in ["y\n", "Y\r\n", " yes \n", "YES"] {
            assert!(is_yes(answer), "{answer:?}");
        }
        for answer in ["", "\n", "n\n", "no", "yess", "3\n", "remove"] {
            assert!(!is_yes(answer), "{answer:?}");
        }
    }
}
