//! `stream list` and `stream show`: the state of streams.

use super::{
    FRESH, STREAMS, copying,
    measures::{percent, shown_age, shown_size},
    path, readers,
};
use crate::ctl::{
    Failure,
    output::{Page, count, facts, shown_rfc3339, table::Table, warn},
    request::{Server, typed},
};
use jiff::Timestamp;
use raftmq_api_types::{StreamList, StreamRow, WhenFull, Word};
use std::collections::BTreeSet;

/// `show` prints this many readers.
const READERS_SHOWN: u32 = 20;

pub async fn get(server: &Server, name: &str) -> Result<StreamRow, Failure> {
    typed(&server.get(&(path(name) + FRESH)).await?)
}

/// The age of the oldest message.
pub fn age_seconds(stream: &StreamRow) -> Option<u64> {
    let oldest: Timestamp = stream.oldest_at.as_ref()?.parse().ok()?;
    Some(u64::try_from(Timestamp::now().duration_since(oldest).as_secs()).unwrap_or(0))
}

/// `3 messages (1.5 KiB)`.
pub fn content(stream: &StreamRow) -> String {
    let messages = count(stream.messages, "message", "messages");
    format!("{messages} ({})", shown_size(stream.bytes))
}

pub fn when_full(stream: &StreamRow) -> &str {
    match &stream.when_full {
        Word::Known(WhenFull::DropOldest) => "drops its oldest messages",
        Word::Known(WhenFull::Refuse) => "refuses new messages",
        Word::Other(other) => other,
    }
}

fn max_age(stream: &StreamRow) -> String {
    match stream.max_age_seconds {
        0 => "none".to_owned(),
        seconds => shown_age(seconds),
    }
}

fn details(stream: &StreamRow) -> String {
    let time = |text: Option<&str>| text.and_then(shown_rfc3339).unwrap_or_default();
    let numbers = match stream.messages {
        0 => String::new(),
        _ => format!(
            ", numbers {} to {}",
            stream.first_sequence, stream.last_sequence
        ),
    };
    let (size, max_size) = (shown_size(stream.bytes), shown_size(stream.max_bytes));
    let age = age_seconds(stream).map_or("-".to_owned(), shown_age);
    let lost = match stream.lost_unread {
        0 => String::new(),
        lost => count(lost, "message", "messages") + ", dropped before a reader had them",
    };
    facts(&[
        ("name", stream.name.clone()),
        ("topics", stream.topics.join(", ")),
        ("messages", format!("{}{numbers}", stream.messages)),
        (
            "size",
            format!(
                "{size} of {max_size} ({} %)",
                percent(stream.bytes, stream.max_bytes)
            ),
        ),
        ("age", format!("{age} (limit: {})", max_age(stream))),
        ("oldest", time(stream.oldest_at.as_deref())),
        ("newest", time(stream.newest_at.as_deref())),
        ("when full", when_full(stream).to_owned()),
        ("lost unread", lost),
        ("created", time(Some(&stream.created_at))),
    ])
}

pub async fn list(server: &Server) -> Result<(), Failure> {
    let answer = server.get(STREAMS).await?;
    let streams = typed::<StreamList>(&answer)?.items;
    // A warning about the sum of all limits comes with each stream.
    let warnings: BTreeSet<_> = streams.iter().flat_map(|stream| &stream.warnings).collect();
    for warning in warnings {
        let concerned = streams
            .iter()
            .filter(|stream| stream.warnings.contains(warning));
        let names: Vec<_> = concerned.map(|stream| &*stream.name).collect();
        warn(&format!("{}: {warning}", names.join(", ")));
    }
    server.show(&answer, |_| table(&streams) + &copies(&streams))
}

fn table(streams: &[StreamRow]) -> String {
    let heading = [
        "name", "messages", "size", "max size", "age", "max age", "readers", "max lag", "topics",
    ];
    let mut table = Table::new(heading).of_names();
    for stream in streams {
        table.row(vec![
            stream.name.clone(),
            stream.messages.to_string(),
            shown_size(stream.bytes),
            shown_size(stream.max_bytes),
            age_seconds(stream).map_or("-".to_owned(), shown_age),
            max_age(stream),
            stream.readers.to_string(),
            stream.lag_max.to_string(),
            stream.topics.join(", "),
        ]);
    }
    table.render()
}

/// A line for each node that copies, behind an empty line.
fn copies(streams: &[StreamRow]) -> String {
    let copies: BTreeSet<_> = streams.iter().flat_map(|stream| &stream.copying).collect();
    let lines: String = copies
        .iter()
        .map(|copy| copying::sentence(copy) + "\n")
        .collect();
    match lines.is_empty() {
        true => lines,
        false => format!("\n{lines}"),
    }
}

pub async fn show(server: &Server, name: &str) -> Result<(), Failure> {
    let mut answer = server.get(&path(name)).await?;
    let stream: StreamRow = typed(&answer)?;
    let (mut listed, readers) = readers::slowest(server, name, Some(READERS_SHOWN)).await?;
    let mut text = details(&stream) + &copies(std::slice::from_ref(&stream));
    if !readers.is_empty() {
        text += &format!("\n{}", readers::table(&readers));
    }
    for warning in &stream.warnings {
        text += &format!("\n{}", Page::of_terminal().paragraph("Warning: ", warning));
    }
    answer["reader_list"] = listed["items"].take();
    server.show(&answer, |_| text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn stream(name: &str) -> StreamRow {
        let answer = json!({
            "name": name, "topics": ["a/\u{1b}[2J"], "max_age_seconds": 0, "max_bytes": 4096, "when_full": "refuse",
            "first_sequence": 5, "last_sequence": 7, "messages": 3, "bytes": 1024, "lost_unread": 4,
            "created_at": "2026-12-24T18:00:00Z", "readers": 0, "lag_max": 0, "warnings": [],
            "copying": [{"node_id": 4, "done_bytes": 512, "total_bytes": 2048}],
        });
        typed(&answer).expect("a stream")
    }

    #[test]
    fn a_stream_is_shown_against_its_limits_and_with_its_losses() {
        let text = details(&stream("s"));
        for part in [
            "a/\\u{1b}[2J",
            "3, numbers 5 to 7",
            "1 KiB of 4 KiB (25 %)",
            "limit: none",
            "4 messages, dropped",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
    }

    #[test]
    fn a_copy_is_named_once_for_all_streams() {
        let text = copies(&[stream("a"), stream("b")]);
        assert_eq!(
            text,
            "\nNode 4 is copying the streams: 512 B of 2 KiB (25 %).\n"
        );
    }
}
