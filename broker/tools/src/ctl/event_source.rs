//! Splits a response into server-sent events (WHATWG HTML §9.2.6). The API writes one `data` line for each event, and
//! writes it last.

use super::Failure;

/// One event.
#[derive(Debug, PartialEq, Eq)]
pub struct Event {
    /// Empty if the event has no `event` line.
    pub name: String,
    pub data: String,
}

/// The part of a response that does not form an event yet.
pub struct EventSource {
    line: Vec<u8>,
    line_bytes_max: usize,
    name: String,
}

impl EventSource {
    pub fn new(line_bytes_max: usize) -> EventSource {
        EventSource {
            line: Vec::new(),
            line_bytes_max,
            name: String::new(),
        }
    }

    /// Takes the next bytes of the response, and returns the events that they complete.
    pub fn feed(&mut self, chunk: &[u8]) -> Result<Vec<Event>, Failure> {
        let mut events = Vec::new();
        for part in chunk.split_inclusive(|byte| *byte == b'\n') {
            if self.line.len() + part.len() > self.line_bytes_max {
                return Err(Failure::Unreadable("an event is too long".to_owned()));
            }
            self.line.extend_from_slice(part);
            if part.ends_with(b"\n") {
                events.extend(self.end_line());
            }
        }
        Ok(events)
    }

    fn end_line(&mut self) -> Option<Event> {
        let line = std::mem::take(&mut self.line);
        let line = String::from_utf8_lossy(&line);
        let (field, value) = line.split_once(':')?;
        if field == "event" {
            value.trim().clone_into(&mut self.name);
        }
        (field == "data").then(|| Event {
            name: std::mem::take(&mut self.name),
            data: value.trim().to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_parsed_wherever_the_stream_is_split() {
        let stream = b": nothing happened\n\nevent: a\ndata: {\"x\":1}\n\nid: 7\ndata: 2\n\n";
        for cut in 0..stream.len() {
            let mut source = EventSource::new(100);
            let mut found = source.feed(&stream[..cut]).expect("short lines");
            found.extend(source.feed(&stream[cut..]).expect("short lines"));
            let found: Vec<_> = found
                .iter()
                .map(|event| (&*event.name, &*event.data))
                .collect();
            assert_eq!(found, [("a", "{\"x\":1}"), ("", "2")], "cut at {cut}");
        }
    }

    #[test]
    fn a_line_without_an_end_is_refused_at_the_limit() {
        let mut source = EventSource::new(10);
        assert!(source.feed(b"data: 1234").is_ok());
        assert!(source.feed(b"5").is_err());
    }
}
