//! Sets up the log: its output, format and filter.
//!
//! The log goes to standard error, one event per line. The process supervisor (systemd, docker, a shell) stores and
//! rotates it. A panic is logged as an event too, so that a log collector sees it in the same format.

mod escaped;
mod live_filter;

use std::io::{self, IsTerminal};
use std::sync::Arc;

use tracing_subscriber::layer::{Layer, SubscriberExt};
use tracing_subscriber::registry::Registry;
use tracing_subscriber::util::SubscriberInitExt;

use escaped::{EscapedFields, JsonLines};
pub(crate) use live_filter::ask;
pub use live_filter::reload;
use raftmq_config::{LogConfig, LogFormat};

/// Why the log could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The filter is invalid. This cannot happen with a validated configuration.
    #[error("log.filter: {0}")]
    Filter(String),
    /// The process has a log already.
    #[error("the log is already started")]
    Started,
}

/// Starts the log of the process. From then on a panic is logged there, and ends the process. Once per process.
///
/// # Errors
///
/// The log is already started, or the filter is invalid.
pub fn start(config: &LogConfig) -> Result<(), StartError> {
    let filter = live_filter::install(config.filter.as_str())?;
    tracing_subscriber::registry()
        .with(
            lines(
                config,
                Arc::new(|| Box::new(io::stderr())),
                colours_wanted(),
            )
            .with_filter(filter),
        )
        .try_init()
        .map_err(|_| StartError::Started)?;
    raftmq_engine::end_at_panic();
    Ok(())
}

type Lines = Box<dyn Layer<Registry> + Send + Sync>;
/// Opens the writer for log lines.
type Output = Arc<dyn Fn() -> Box<dyn io::Write> + Send + Sync>;

fn lines(config: &LogConfig, output: Output, has_colours: bool) -> Lines {
    let layer = tracing_subscriber::fmt::layer().with_ansi(has_colours);
    if config.format == LogFormat::Json {
        let layer = layer.with_writer(move || WithoutTokens(JsonLines(output())));
        let layer = layer.json().flatten_event(true);
        return match config.timestamps {
            true => layer.boxed(),
            false => layer.without_time().boxed(),
        };
    }
    let layer = layer
        .with_writer(move || WithoutTokens(output()))
        .fmt_fields(EscapedFields);
    match config.timestamps {
        true => layer.boxed(),
        false => layer.without_time().boxed(),
    }
}

/// Hides the tokens that clients send as their names. Each write is a whole line.
struct WithoutTokens<W>(W);

impl<W: io::Write> io::Write for WithoutTokens<W> {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let text = String::from_utf8_lossy(line);
        self.0
            .write_all(raftmq_plugin_api::token_name::hidden(&text).as_bytes())?;
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.0.flush()
    }
}

/// Colours are used only on a terminal, and only without `NO_COLOR` (<https://no-color.org>).
fn colours_wanted() -> bool {
    let refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    !refused && std::io::stderr().is_terminal()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_log_format_can_be_built() {
        for format in [LogFormat::Text, LogFormat::Json] {
            for timestamps in [true, false] {
                let config = LogConfig {
                    format,
                    timestamps,
                    ..LogConfig::default()
                };
                let _ = lines(&config, Arc::new(|| Box::new(io::sink())), false);
            }
        }
    }

    #[derive(Clone, Default)]
    struct Written(Arc<parking_lot::Mutex<Vec<u8>>>);

    impl io::Write for Written {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().extend_from_slice(bytes);
            Ok(bytes.len())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Captures the output of `log` in the given format.
    fn written(format: LogFormat, log: impl FnOnce()) -> String {
        let written = Written::default();
        let config = LogConfig {
            format,
            timestamps: false,
            ..LogConfig::default()
        };
        let output = written.clone();
        let lines = lines(&config, Arc::new(move || Box::new(output.clone())), false);
        tracing::subscriber::with_default(tracing_subscriber::registry().with(lines), log);
        let bytes = written.0.lock().clone();
        String::from_utf8(bytes).expect("UTF-8")
    }

    /// Covers each way in which client input can be formatted into a line.
    #[test]
    fn logged_text_cannot_forge_a_line_or_control_a_terminal() {
        let hostile = "x\n2026-01-01 INFO forged\r\x1b[2J\u{9b}1m\u{202e}\u{2028}\x7f";
        for format in [LogFormat::Text, LogFormat::Json] {
            let text = written(format, || {
                tracing::info!(client_id = hostile, "a quoted field");
                tracing::info!(client_id = %hostile, "a displayed field");
                tracing::info!(client_id = ?hostile, "a debugged field");
                tracing::info!("a message with {hostile}");
            });
            let lines: Vec<_> = text.lines().collect();
            assert_eq!(lines.len(), 4, "{text:?}");
            let is_hidden = |c: char| c.is_control() || matches!(c, '\u{2028}'..='\u{202e}');
            for line in lines {
                assert!(!line.contains(is_hidden), "{line:?}");
                assert!(line.contains("forged"), "{line:?}");
            }
        }
    }

    #[test]
    fn a_line_of_text_has_its_message_and_then_its_fields() {
        let line = written(LogFormat::Text, || {
            tracing::info!(client_id = "ann", address = %"10.0.0.9:1", count = 3, "a client was refused");
        });
        let expected = " INFO raftmq::logging::tests: a client was refused client_id=\"ann\" address=10.0.0.9:1 count=3\n";
        assert_eq!(line, expected);
    }
}
