//! `sub`: the retained messages of a topic filter, and then the messages that are published on any node.

use super::{
    Failure, Format,
    encoding::query,
    event_source::EventSource,
    habits,
    missing_nodes::reason,
    output::{count, json, json_line, name, note, print, printable, shown_rfc3339, terminal, warn},
    request::{Server, typed},
};
use base64::prelude::{BASE64_STANDARD, Engine as _};
use clap::Args;
use raftmq_api::client::Incoming;
use raftmq_api_types::{FeedState, RetainedPage, RetainedRow, Skipped, WatchEnd, WatchRow};
use serde_json::{Value, json};
use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};
use tokio::time::{sleep, timeout};

/// Payload and properties have at most 256 KiB each, and escapes make JSON six times as long.
const EVENT_BYTES_MAX: usize = 4 << 20;
/// A node writes a comment every 15 s, so a longer silence means a dead connection.
const SILENCE_MAX: Duration = Duration::from_secs(20);
/// The pause before another attempt, and between two warnings about sampling.
const PAUSE: Duration = Duration::from_secs(1);
const RETAINED_PAGE_MESSAGES: &str = "1000";

/// The messages to print.
#[derive(Debug, PartialEq, Args)]
pub struct Sub {
    /// Topic filter, such as 'house/#'
    #[arg(value_name = "FILTER")]
    filter: String,
    /// End after this many messages
    #[arg(short = 'C', long, value_name = "MESSAGES", value_parser = clap::value_parser!(u64).range(1..))]
    count: Option<u64>,
    /// Leave out the retained messages that are there at the start
    #[arg(short = 'R', long)]
    no_retained: bool,
    /// Print publisher, QoS and properties, too, and lay JSON out on several lines
    #[arg(short, long)]
    verbose: bool,
}

/// The progress of the command.
struct Watching {
    wish: Sub,
    server: Server,
    remaining: u64,
    /// Messages that were left out since the last warning.
    skipped: u64,
    warned_at: Option<Instant>,
    /// The nodes whose messages are missing.
    silent: BTreeSet<u64>,
}

impl Sub {
    pub(super) async fn run(self, server: &Server) -> Result<(), Failure> {
        habits::warn_of(&self.filter, habits::Use::Selection);
        let mut watching = Watching {
            remaining: self.count.unwrap_or(u64::MAX),
            wish: self,
            server: server.clone(),
            skipped: 0,
            warned_at: None,
            silent: BTreeSet::new(),
        };
        tokio::select! {
            ended = watching.follow() => ended,
            () = terminal::output_closed() => Ok(()),
        }
    }
}

impl Watching {
    async fn follow(&mut self) -> Result<(), Failure> {
        // In this order, the nodes collect messages while the retained ones are printed.
        let mut incoming = self.open().await?;
        if !self.wish.no_retained {
            self.retained().await?;
        }
        while let Some(why) = self.events(incoming).await? {
            self.warn_of_sampling();
            let why = why.lines().next().unwrap_or_default().trim_end_matches('.');
            warn(&format!(
                "{why}. Trying again; messages are missed meanwhile"
            ));
            incoming = self.reopen().await?;
            note(&format!("watching goes on at {}", self.server.url()));
        }
        self.warn_of_sampling();
        Ok(())
    }

    fn path(&self) -> String {
        format!("/messages{}", query([("topic", &*self.wish.filter)]))
    }

    async fn open(&self) -> Result<Incoming, Failure> {
        self.server.follow(&self.path()).await
    }

    /// Tries all nodes until one answers. Gives up if the caller is refused.
    async fn reopen(&mut self) -> Result<Incoming, Failure> {
        loop {
            sleep(PAUSE).await;
            if let Ok(server) = self.server.choose_again().await {
                self.server = server;
            }
            if let Ok(Ok(incoming)) = timeout(SILENCE_MAX, self.open()).await {
                return Ok(incoming);
            }
            if let Ok(reply) = self.server.try_get("").await
                && matches!(reply.status, 401 | 403)
            {
                return Err(self.server.refusal(&reply));
            }
        }
    }

    async fn retained(&mut self) -> Result<(), Failure> {
        let mut offset = 0;
        loop {
            let from = offset.to_string();
            let parameters = query([
                ("topic_filter", &*self.wish.filter),
                ("offset", &*from),
                ("limit", RETAINED_PAGE_MESSAGES),
            ]);
            let page = self.server.get(&format!("/retains{parameters}")).await?;
            let RetainedPage { items, has_more } = typed(&page)?;
            for item in &items {
                self.take(&as_event(item).to_string())?;
                if self.remaining == 0 {
                    return Ok(());
                }
            }
            if !has_more || items.is_empty() {
                return Ok(());
            }
            offset += items.len();
        }
    }

    /// Prints messages up to the count. Returns the reason if the connection ends first.
    async fn events(&mut self, mut incoming: Incoming) -> Result<Option<String>, Failure> {
        let mut source = EventSource::new(EVENT_BYTES_MAX);
        let mut heard_at = Instant::now();
        while self.remaining > 0 {
            if self.warned_at.is_none_or(|at| at.elapsed() >= PAUSE) {
                self.warn_of_sampling();
            }
            let chunk = match timeout(PAUSE, incoming.chunk()).await {
                Ok(Ok(Some(chunk))) => chunk,
                Err(_) if heard_at.elapsed() < SILENCE_MAX => continue,
                _ => {
                    return Ok(Some(format!(
                        "the connection to {} has ended",
                        self.server.url()
                    )));
                }
            };
            for event in source.feed(&chunk)? {
                let ended = self.take(&event.data)?;
                if ended.is_some() || self.remaining == 0 {
                    return Ok(ended);
                }
            }
            heard_at = Instant::now();
        }
        Ok(None)
    }

    /// Returns the reason if the node ends the watch.
    fn take(&mut self, data: &str) -> Result<Option<String>, Failure> {
        let event: Value =
            serde_json::from_str(data).map_err(|error| Failure::Unreadable(error.to_string()))?;
        let state: FeedState<'_> = typed(&event)?;
        let node = state.node_id;
        match state.event {
            "message" | "retained" => {
                let event: WatchRow<'_> = typed(&event)?;
                self.skipped += event.skipped;
                self.remaining -= 1;
                print(&match self.server.format() {
                    Format::Json => json(data) + "\n",
                    Format::Text if self.wish.verbose => in_full(&event),
                    Format::Text => in_one_line(&event),
                })?;
            }
            "skipped" => self.skipped += typed::<Skipped<'_>>(&event)?.count,
            "unreachable" => {
                self.silent.insert(node);
                let why = reason(state.error.unwrap_or_default());
                warn(&format!("the messages of node {node} are missing: {why}"));
            }
            "listening" if self.silent.remove(&node) => note(&format!("node {node} is back")),
            "ended" => return Ok(Some(typed::<WatchEnd<'_>>(&event)?.message.to_owned())),
            _ => {}
        }
        Ok(None)
    }

    fn warn_of_sampling(&mut self) {
        if self.skipped > 0 {
            let messages = count(std::mem::take(&mut self.skipped), "message", "messages");
            warn(&format!(
                "this is a sample: {messages} left out. A narrower filter shows all"
            ));
            self.warned_at = Some(Instant::now());
        }
    }
}

/// A row of `/retains` in the form of the event `message`.
fn as_event(item: &RetainedRow) -> Value {
    let publish = &item.publish;
    let encoded = &*publish.payload;
    let bytes = BASE64_STANDARD.decode(encoded).unwrap_or_default();
    let (payload, encoding) =
        std::str::from_utf8(&bytes).map_or((encoded, "base64"), |text| (text, "plain"));
    let at = jiff::Timestamp::from_millisecond(publish.create_time as i64);
    json!({
        "event": "retained", "time": format!("{:.3}", at.unwrap_or_default()), "topic": item.topic,
        "qos": publish.qos, "retain": true, "clientid": item.client_id.as_deref().unwrap_or_default(),
        "payload": payload, "encoding": encoding, "payload_len": bytes.len(), "properties": publish.properties,
    })
}

/// `2026-11-25 04:00:00+00:00  house/door  [retained]  open`
fn in_one_line(event: &WatchRow<'_>) -> String {
    format!("{}  {}\n", head(event), shown_payload(event))
}

fn in_full(event: &WatchRow<'_>) -> String {
    let mut text = format!(
        "{}  QoS {}  from {}",
        head(event),
        event.qos,
        name(event.clientid)
    );
    if event.node_id > 0 {
        text += &format!(" on node {}", event.node_id);
    }
    text.push('\n');
    let properties = event.properties.as_ref().map(|it| json!(it));
    if let Some(properties) = properties.filter(|it| *it != json!({})) {
        text += &format!("  properties: {}", json_line(&properties));
    }
    let is_json = event.encoding == "plain"
        && serde_json::from_str::<serde::de::IgnoredAny>(&event.payload).is_ok();
    match is_json {
        true => laid_out(&event.payload)
            .lines()
            .for_each(|line| text += &format!("  {}\n", printable(line))),
        false => text += &format!("  {}\n", shown_payload(event)),
    }
    text
}

fn head(event: &WatchRow<'_>) -> String {
    let at = shown_rfc3339(&event.time).unwrap_or_default();
    let mark = if event.retain { "  [retained]" } else { "" };
    format!("{at}  {}{mark}", printable(event.topic))
}

/// Text with escapes, and other bytes in hexadecimal.
fn shown_payload(event: &WatchRow<'_>) -> String {
    let bytes = match event.encoding {
        "base64" => BASE64_STANDARD.decode(&*event.payload).unwrap_or_default(),
        _ => event.payload.as_bytes().to_vec(),
    };
    let is_text = event.encoding == "plain" && !event.payload.trim_end_matches('\0').contains('\0');
    let shown = match is_text {
        true => printable(&event.payload),
        false => bytes.iter().fold("[hex]".to_owned(), |text, byte| {
            text + &format!(" {byte:02x}")
        }),
    };
    match (bytes.len() as u64) < event.payload_len {
        true => format!("{shown}… [{} bytes in all]", event.payload_len),
        false => shown,
    }
}

/// Indents valid JSON. Parsing and writing it again would reorder keys and round large numbers.
fn laid_out(json: &str) -> String {
    /// Deeper levels get no further indentation, which bounds the output.
    const INDENTS_MAX: usize = 20;
    let new_line = |depth: usize| format!("\n{}", "  ".repeat(depth.min(INDENTS_MAX)));
    let (mut text, mut depth, mut in_string, mut is_escaped) = (String::new(), 0, false, false);
    for character in json.chars() {
        match character {
            _ if in_string => {
                in_string = is_escaped || character != '"';
                is_escaped = !is_escaped && character == '\\';
                text.push(character);
            }
            '{' | '[' => {
                depth += 1;
                text += &format!("{character}{}", new_line(depth));
            }
            '}' | ']' => {
                depth -= 1;
                text.truncate(text.trim_end().len());
                if !text.ends_with(['{', '[']) {
                    text += &new_line(depth);
                }
                text.push(character);
            }
            ',' => text += &format!(",{}", new_line(depth)),
            ':' => text += ": ",
            _ if character.is_whitespace() => {}
            _ => {
                in_string = character == '"';
                text.push(character);
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_is_laid_out_with_its_own_order_numbers_and_strings() {
        let expected = "{\n  \"z\": 12345678901234567890123,\n  \"a\": [\n    \"x\\\",{ \\\\\",\n    {}\n  ]\n}";
        assert_eq!(
            laid_out(r#"{"z":12345678901234567890123, "a":["x\",{ \\",{ }]}"#),
            expected
        );
    }
}
