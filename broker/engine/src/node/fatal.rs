//! Ends the process when one of its threads or tasks is lost.
//!
//! Nothing restarts a single task, and the state that it shared may be half changed. A node that went on would stay
//! ready while some of its clients get no answer. The cluster survives the end of a process, and the service manager
//! starts it again.

use raftmq_telemetry::log_limit::LogLimit;
use std::{
    backtrace::{Backtrace, BacktraceStatus},
    cell::Cell,
    fmt::Display,
    io::Write,
    panic::PanicHookInfo,
    sync::mpsc,
    time::{Duration, Instant},
};
use tokio::sync::watch;

/// The exit status of any node that fails while it runs. The systemd unit restarts after every failure but status 2.
const EXIT_STATUS: i32 = 1;
/// The time for the last log line. Writing it blocks if the reader of standard error has stopped reading.
const LOG_TIMEOUT: Duration = Duration::from_secs(2);
/// The time for finding the names of a backtrace's functions. A busy machine may need longer, and then logs the panic
/// without them.
const BACKTRACE_TIMEOUT: Duration = Duration::from_secs(2);

thread_local! {
    static SURVIVES_PANICS: Cell<bool> = const { Cell::new(false) };
}

/// A panic on the calling thread is only logged. For threads that run the client libraries of other servers, and change
/// no state of the node but through its mailboxes and proposals.
pub fn survive_panics() {
    SURVIVES_PANICS.set(true);
}

/// From now on a panic on any other thread ends the process. The hook runs before the stack unwinds, so a runtime that
/// catches the panics of its tasks cannot hide one.
pub fn end_at_panic() {
    std::panic::set_hook(Box::new(|panic| {
        if SURVIVES_PANICS.get() {
            log_survived(panic);
        } else if !raftmq_store::is_panic_handled() {
            end_after_panic(panic);
        }
    }));
}

/// Leaves out the message, in which a library may quote a password.
fn log_survived(panic: &PanicHookInfo<'_>) {
    static LINES: LogLimit = LogLimit::new(1);
    if LINES.admit(Instant::now()).is_some() {
        let location = panic.location().map(ToString::to_string);
        tracing::error!(location, "a task of a connector panicked. The node goes on");
    }
}

fn end_after_panic(panic: &PanicHookInfo<'_>) -> ! {
    let message = panic
        .payload_as_str()
        .unwrap_or("a panic without a message");
    let backtrace = Backtrace::capture();
    let backtrace = match backtrace.status() {
        BacktraceStatus::Captured => format_within(BACKTRACE_TIMEOUT, backtrace),
        _ => None,
    };
    exit_after(panic, || {
        let location = panic.location().map(ToString::to_string);
        tracing::error!(
            panic = message,
            location = location.as_deref().unwrap_or("unknown"),
            thread = std::thread::current().name().unwrap_or("unnamed"),
            backtrace = backtrace.as_deref(),
            "this thread panicked: a bug in raftmq. The node ends; start it again"
        );
    })
}

/// Formats the value on another thread, and gives up after the timeout.
///
/// A second thread sleeps for the timeout, because `recv_timeout` reads the clock. If a failing clock has caused the panic,
/// that would panic again and abort the process without a log line.
#[expect(clippy::disallowed_methods, reason = "the process ends")]
fn format_within(timeout: Duration, value: impl Display + Send + 'static) -> Option<String> {
    let (sender, receiver) = mpsc::channel();
    let timer = sender.clone();
    let give_up = move || {
        std::thread::sleep(timeout);
        timer.send(None)
    };
    let format = move || sender.send(Some(value.to_string()));
    std::thread::Builder::new().spawn(give_up).ok()?;
    std::thread::Builder::new().spawn(format).ok()?;
    receiver.recv().ok()?
}

/// Logs the reason, and ends the process at once.
pub fn end(reason: &str) -> ! {
    exit_after(&reason, || {
        tracing::error!(reason, "this node cannot go on, and ends; start it again");
    })
}

/// `plain` replaces the line of `log` if the log's filter would hide it.
#[expect(clippy::disallowed_methods, reason = "the process ends")]
fn exit_after(plain: &dyn Display, log: impl FnOnce()) -> ! {
    let _ = std::thread::Builder::new().spawn(|| {
        std::thread::sleep(LOG_TIMEOUT);
        std::process::exit(EXIT_STATUS);
    });
    match tracing::enabled!(tracing::Level::ERROR) {
        true => log(),
        false => _ = writeln!(std::io::stderr(), "raftmq: {plain}"),
    }
    std::process::exit(EXIT_STATUS)
}

/// Wraps a task that must run until the node stops. If it returns earlier, the process ends.
pub fn permanent<F: Future<Output = ()>>(
    name: &'static str,
    stopping: &watch::Receiver<bool>,
    task: F,
) -> impl Future<Output = ()> + use<F> {
    let stopping = stopping.clone();
    futures::FutureExt::map(task, move |()| {
        // The channel closes when the start of the node fails.
        if !*stopping.borrow() && stopping.has_changed().is_ok() {
            end(&format!("the task for {name} has ended"));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt;

    /// Its text is known only when the test sends it.
    struct Late(mpsc::Receiver<&'static str>);

    impl Display for Late {
        fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            formatter.write_str(self.0.recv().unwrap_or_default())
        }
    }

    #[test]
    fn a_slow_backtrace_is_left_out_and_a_quick_one_is_kept() {
        let (_sender, receiver) = mpsc::channel();
        let slow = format_within(Duration::from_millis(10), Late(receiver));
        assert_eq!(slow, None);
        let quick = format_within(Duration::from_secs(60), "0: main");
        assert_eq!(quick.as_deref(), Some("0: main"));
    }

    /// The child process of the test below.
    #[test]
    #[ignore = "it ends its process, and is started by another test"]
    fn three_tasks_return() {
        if std::env::var_os("RAFTMQ_TEST_CHILD").is_none() {
            return;
        }
        let (_running, [stopped, early]) = {
            let channels = [true, false].map(watch::Sender::new);
            let receivers = channels.each_ref().map(watch::Sender::subscribe);
            (channels, receivers)
        };
        let not_started = watch::channel(false).1;
        permanent("a stopped node", &stopped, async {}).now_or_never();
        permanent("a failed start", &not_started, async {}).now_or_never();
        permanent("a running node", &early, async {}).now_or_never();
    }

    #[test]
    fn a_permanent_task_that_returns_ends_the_process_unless_the_node_stops() -> std::io::Result<()>
    {
        let mut child = std::process::Command::new(std::env::current_exe()?);
        child.args([
            "--exact",
            "node::fatal::tests::three_tasks_return",
            "--ignored",
        ]);
        let ended = child.env("RAFTMQ_TEST_CHILD", "1").output()?;
        let said = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(said, "raftmq: the task for a running node has ended\n");
        assert_eq!(ended.status.code(), Some(EXIT_STATUS));
        Ok(())
    }
}
