//! Sends requests and retries failed ones.

use super::{
    outbox::{Outbox, Outcome},
    rule_settings::Method,
    rules::Target,
    service::{IDLE_POLL, Service},
    settings::DeliverySettings,
};
use crate::loader::http_client;
use bytes::Bytes;
use reqwest::{Client, RequestBuilder, Url, header::CONTENT_TYPE};
use serde_json::{Map, Value};
use std::{
    fs::{File, OpenOptions, create_dir_all},
    io::{self, Write},
    path::Path,
    sync::Arc,
    time::Duration,
};
use tokio::{sync::Semaphore, time::Instant};

/// The first retry delay. Each later one is `retry_multiplier` times the previous.
const PAUSE_MIN: Duration = Duration::from_millis(500);
/// The longest retry delay.
const PAUSE_MAX: Duration = Duration::from_secs(30);
const IDLE_CONNECTIONS_MAX: usize = 64;
/// How long an idle connection stays open.
const IDLE_TIME_MAX: Duration = Duration::from_secs(30);
/// Up to this much of a response is read and discarded, so that its connection can be reused.
const ANSWER_BYTES_MAX: usize = 64 << 10;

/// The HTTP client and its settings. A reload replaces it.
pub(super) struct Sending {
    pub settings: Arc<DeliverySettings>,
    client: Client,
    turns: Semaphore,
}

impl Sending {
    /// # Errors
    /// The HTTP client cannot be built.
    pub fn new(settings: Arc<DeliverySettings>) -> Result<Sending, String> {
        let builder = http_client::builder(settings.headers.clone(), &settings.trust)
            .timeout(settings.timeout)
            .pool_max_idle_per_host(IDLE_CONNECTIONS_MAX)
            .pool_idle_timeout(IDLE_TIME_MAX);
        let client = raftmq_http_client::build(builder)?;
        Ok(Sending {
            turns: Semaphore::new(settings.requests_max),
            client,
            settings,
        })
    }

    /// Lets no further request begin. The first call waits for those in flight.
    pub async fn close(&self) {
        let was_open = !self.turns.is_closed();
        self.turns.close();
        while was_open && self.turns.available_permits() < self.settings.requests_max {
            tokio::time::sleep(IDLE_POLL).await;
        }
    }

    async fn send(&self, target: &Target, events: &[Bytes]) -> Result<(), String> {
        if target.method == Method::Append {
            return append(&target.url, events).await;
        }
        // The URL may contain secrets.
        let render = |error: reqwest::Error| innermost(&error.without_url());
        let request = self.request(target, events);
        let mut response = request.send().await.map_err(render)?;
        let status = response.status();
        let mut read = 0;
        while let Some(piece) = response.chunk().await.map_err(render)? {
            read += piece.len();
            if read > ANSWER_BYTES_MAX {
                break;
            }
        }
        match status.is_success() {
            true => Ok(()),
            false => Err(format!("it answers {status}")),
        }
    }

    fn request(&self, target: &Target, events: &[Bytes]) -> RequestBuilder {
        let url = &*target.url;
        match (target.method, events) {
            (Method::Get, [event, ..]) => self.client.get(url).query(&parameters(event)),
            (_, [event]) if self.settings.batch_max == 1 => self.posted(url, event.clone()),
            _ => self.posted(url, array(events)),
        }
    }

    fn posted(&self, url: &str, body: Bytes) -> RequestBuilder {
        let request = self.client.post(url).body(body);
        request.header(CONTENT_TYPE, "application/json")
    }
}

/// Appends the events to a file, one per line. A single write keeps lanes from interleaving. A file that was moved away
/// is recreated, with its folder.
async fn append(url: &str, events: &[Bytes]) -> Result<(), String> {
    let path = Url::parse(url).ok().and_then(|url| url.to_file_path().ok());
    let path = path.ok_or("this is not a path on this machine")?;
    let lines = [events.join(&b'\n'), b"\n".to_vec()].concat();
    let written = tokio::task::spawn_blocking(move || {
        open(&path)
            .and_then(|mut file| file.write_all(&lines))
            .map_err(|error| why_not_written(&path, &error))
    });
    written.await.map_err(|error| error.to_string())?
}

fn open(path: &Path) -> io::Result<File> {
    let open = || OpenOptions::new().create(true).append(true).open(path);
    match (open(), path.parent()) {
        (Err(error), Some(folder)) if error.kind() == io::ErrorKind::NotFound => {
            create_dir_all(folder)?;
            open()
        }
        (opened, _) => opened,
    }
}

fn why_not_written(path: &Path, error: &io::Error) -> String {
    let folder = path.parent().unwrap_or(path).display();
    let remedy = match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => {
            format!("; under systemd, ReadWritePaths={folder} in the unit allows it")
        }
        io::ErrorKind::PermissionDenied => {
            format!("; the user that the node runs as has to be able to write to {folder}")
        }
        _ => String::new(),
    };
    format!("{}: {error}{remedy}", path.display())
}

/// The fields of an event as query parameters. Values other than strings are encoded as JSON.
fn parameters(event: &[u8]) -> Vec<(String, String)> {
    let fields: Map<String, Value> = serde_json::from_slice(event).unwrap_or_default();
    let text = |(name, value)| match value {
        Value::String(text) => (name, text),
        other => (name, other.to_string()),
    };
    fields.into_iter().map(text).collect()
}

fn array(events: &[Bytes]) -> Bytes {
    let bytes = events.iter().map(|event| event.len() + 1).sum::<usize>();
    let mut array = Vec::with_capacity(bytes + 1);
    for event in events {
        array.push(if array.is_empty() { b'[' } else { b',' });
        array.extend_from_slice(event);
    }
    array.push(b']');
    array.into()
}

/// A lane's task: sends the queued events in order until the lane is empty.
pub(super) async fn empty_lane(service: Arc<Service>, outbox: Arc<Outbox>, lane: usize) {
    loop {
        let events_max = match outbox.target.method {
            Method::Get => 1,
            Method::Post | Method::Append => service.sending().settings.batch_max,
        };
        let events = outbox.front(lane, events_max);
        if events.is_empty() {
            return;
        }
        deliver(&service, &outbox, lane, &events).await;
    }
}

/// The events leave their lane within the turn of their request, so that a stopping node does not hand them over, too.
async fn deliver(service: &Service, outbox: &Outbox, lane: usize, events: &[Bytes]) {
    let begun = Instant::now();
    let mut pause = PAUSE_MIN;
    loop {
        // Fetched for each attempt, because the settings may have changed.
        let sending = service.sending();
        let Ok(turn) = sending.turns.acquire().await else {
            return std::future::pending().await;
        };
        match sending.send(&outbox.target, events).await {
            Ok(()) => {
                outbox.works();
                return outbox.done(lane, events.len(), Outcome::Sent);
            }
            Err(problem) => outbox.fails(problem),
        }
        if begun.elapsed() + pause > sending.settings.retry_time_max {
            return outbox.done(lane, events.len(), Outcome::GivenUp);
        }
        drop(turn);
        tokio::time::sleep(pause).await;
        pause = longer(pause, sending.settings.retry_multiplier);
    }
}

fn longer(pause: Duration, retry_multiplier: f64) -> Duration {
    pause.mul_f64(retry_multiplier).min(PAUSE_MAX)
}

/// The root cause of an error. The outer layers only say that the request failed.
fn innermost(error: &reqwest::Error) -> String {
    let mut innermost: &dyn std::error::Error = error;
    while let Some(source) = innermost.source() {
        innermost = source;
    }
    innermost.to_string()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_file_gets_a_line_for_each_event() {
        let folder = tempfile::tempdir().expect("a folder");
        let path = folder.path().join("new/of RMQTT/hook log.json");
        let url = Url::from_file_path(&path).expect("a path").to_string();
        let events = ["{\"a\":1}".into(), "{}".into()];
        append(&url, &events).await.expect("written");
        append(&url, &events[1..]).await.expect("written");
        let text = std::fs::read_to_string(&path).expect("a file");
        assert_eq!(text, "{\"a\":1}\n{}\n{}\n");
        let below_a_file = append(&format!("{url}/x"), &events).await;
        let problem = below_a_file.expect_err("no folder");
        assert!(problem.contains("hook log.json/x: "), "{problem}");
    }

    #[test]
    fn retry_delays_grow_up_to_the_maximum() {
        let pauses = std::iter::successors(Some(PAUSE_MIN), |pause| Some(longer(*pause, 2.5)));
        let milliseconds: Vec<_> = pauses.take(7).map(|pause| pause.as_millis()).collect();
        assert_eq!(
            milliseconds,
            [500, 1_250, 3_125, 7_812, 19_531, 30_000, 30_000]
        );
    }

    #[test]
    fn several_events_are_one_array() {
        let events = ["{\"a\":1}".into(), "{}".into()];
        assert_eq!(array(&events), "[{\"a\":1},{}]");
        assert_eq!(array(&events[..1]), "[{\"a\":1}]");
    }

    #[test]
    fn fields_become_parameters() {
        let found = parameters(br#"{"action": "x", "opts": {"qos": 1}, "dup": false, "a": null}"#);
        let expected = [
            ("a", "null"),
            ("action", "x"),
            ("dup", "false"),
            ("opts", "{\"qos\":1}"),
        ];
        let expected = expected.map(|(name, value)| (name.to_owned(), value.to_owned()));
        assert_eq!(found, expected);
    }
}
