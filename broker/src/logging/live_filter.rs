//! The log filter of the running process: the setting `log.filter`, or an operator's override of it.
//!
//! `tracing` caches for each call site whether it is enabled, and a change renews that cache. So a disabled line takes
//! no lock.

use raftmq_config::checked_override;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use raftmq_api::node::{LogChange, LogReply};
use raftmq_telemetry::event::administrator;
use tokio::task::JoinHandle;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::filter::EnvFilter;
use tracing_subscriber::registry::Registry;
use tracing_subscriber::reload::{Handle, Layer};

use super::StartError;
use raftmq_config::{self as config, Sources};

/// The client libraries of the connectors log only if a filter names them. Their lines have no rate limit, and can have
/// payloads and secrets. The runner reports their errors.
const SILENT_LIBRARIES: &str = "async_nats=off,krafka=off,tokio_postgres=off";

/// Global, as the log itself is.
static FILTER: OnceLock<Mutex<LiveFilter>> = OnceLock::new();

struct LiveFilter {
    handle: Handle<EnvFilter, Registry>,
    configured: String,
    in_effect: String,
    expiry: Option<Expiry>,
}

/// The end of a temporary override.
struct Expiry {
    at_ms: u64,
    timer: JoinHandle<()>,
}

/// Makes the filter of the process.
pub(super) fn install(configured: &str) -> Result<Layer<EnvFilter, Registry>, StartError> {
    let (layer, handle) = Layer::new(compile(configured).map_err(StartError::Filter)?);
    let filter = LiveFilter {
        handle,
        configured: configured.to_owned(),
        in_effect: configured.to_owned(),
        expiry: None,
    };
    FILTER
        .set(Mutex::new(filter))
        .map_err(|_| StartError::Started)?;
    Ok(layer)
}

fn installed() -> Result<&'static Mutex<LiveFilter>, String> {
    FILTER
        .get()
        .ok_or_else(|| "this process has no log".to_owned())
}

fn compile(directives: &str) -> Result<EnvFilter, String> {
    let trimmed = Vec::from_iter(directives.split(',').map(str::trim)).join(",");
    // Of two directives for one module the later one wins.
    let directives = format!("{SILENT_LIBRARIES},{trimmed}");
    EnvFilter::try_new(directives).map_err(|error| error.to_string())
}

/// Applies the change, if there is one, and describes the filter. An error changes nothing.
pub(crate) fn ask(change: Option<LogChange>) -> Result<LogReply, String> {
    let shared = installed()?;
    let mut live = shared.lock();
    if let Some(change) = change {
        if change.duration_seconds == Some(0) {
            return Err("duration_seconds is out of range: at least 1".to_owned());
        }
        let directives = match &change.filter {
            Some(typed) => checked_override(typed)?,
            None => live.configured.clone(),
        };
        live.apply(directives, "HTTP API")?;
        live.expiry = change
            .duration_seconds
            .map(|seconds| expiry(shared, seconds.into()));
    }
    Ok(LogReply {
        filter: live.in_effect.clone(),
        configured: live.configured.clone(),
        until_ms: live.expiry.as_ref().map(|expiry| expiry.at_ms),
    })
}

fn expiry(shared: &'static Mutex<LiveFilter>, seconds: u64) -> Expiry {
    let at_ms = raftmq_telemetry::clock::wall_clock_ms() + seconds * 1_000;
    let timer = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(seconds)).await;
        let mut live = shared.lock();
        // A later change may have come while this task waited for the lock.
        if live.expiry.as_ref().is_some_and(|due| due.at_ms == at_ms) {
            let configured = live.configured.clone();
            if let Err(why) = live.apply(configured, "time limit") {
                tracing::warn!(why, "the log keeps its filter");
            }
        }
    });
    Expiry { at_ms, timer }
}

/// Reads `log.filter` again. Only a new value ends an override, so that a reload for a certificate does not end the
/// search for a fault.
pub async fn reload(sources: &Sources) {
    let sources = sources.clone();
    let reloaded = tokio::task::spawn_blocking(move || read_setting(&sources)).await;
    if let Err(why) = reloaded.unwrap_or_else(|error| Err(error.to_string())) {
        tracing::warn!(why, "SIGHUP: the log keeps its filter");
    }
}

fn read_setting(sources: &Sources) -> Result<(), String> {
    let config = config::read(sources).map_err(|problems| problems.to_string())?;
    let configured = config.log.filter.as_str();
    let mut live = installed()?.lock();
    if live.configured != configured {
        live.apply(configured.to_owned(), "SIGHUP")?;
        live.configured = configured.to_owned();
    }
    Ok(())
}

impl LiveFilter {
    /// Puts a filter into effect without a time limit, and logs the change under the more verbose of the two filters.
    fn apply(&mut self, directives: String, cause: &str) -> Result<(), String> {
        let filter = compile(&directives)?;
        let announce = || {
            let by = administrator().map(|address| address.to_string());
            tracing::info!(
                filter = &*directives,
                cause,
                by = by.as_deref(),
                "the log has a new filter"
            );
        };
        let level = filter.max_level_hint();
        let is_quieter = level.is_some_and(|level| level < LevelFilter::current());
        if is_quieter {
            announce();
        }
        self.handle
            .reload(filter)
            .map_err(|error| error.to_string())?;
        if !is_quieter {
            announce();
        }
        self.in_effect = directives;
        if let Some(expiry) = self.expiry.take() {
            expiry.timer.abort();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spaces_around_a_directive_do_not_count() {
        let compiled = |directives| compile(directives).map(|filter| filter.to_string());
        let plain = compiled("warn,raftmq_store=debug");
        assert!(plain.is_ok());
        assert_eq!(compiled(" warn , raftmq_store=debug "), plain);
    }

    #[test]
    fn an_override_consists_of_levels_and_modules() {
        let typed = " WARN, raftmq::link=debug\r\n";
        assert_eq!(
            checked_override(typed).as_deref(),
            Ok("WARN,raftmq::link=debug")
        );
        let long = ["info"; 300].join(",");
        for wrong in ["", "inof", "a\nb=info", "[span{field=a+}]=trace", &*long] {
            assert!(checked_override(wrong).is_err(), "{wrong}");
        }
    }
}
