//! `GET /streams/{name}/messages`: one page of messages. Its size and the effort to find it are bounded.

use axum::extract::State;
use axum::response::Response;
use raftmq_api_types::StreamPage;
use raftmq_mqtt::stream_filter::Start;
use serde_json::value::RawValue;

use super::cursor::{self, Cursor, Login, Selection};
use super::{freshen, place};
use crate::api::Api;
use crate::endpoints::Endpoints;
use crate::openapi::{Operation, query};
use crate::time;
use crate::{
    error::ApiError,
    http::{parameters::Parameters, segment::Segment},
    reply,
};

/// A page takes no further message once its JSON has this size.
const PAGE_BYTES_MAX: usize = 4 << 20;
/// A request examines no further message after this many.
const SCANNED_MESSAGES_MAX: usize = 100_000;
/// The same for their stored bytes.
const SCANNED_BYTES_MAX: usize = 32 << 20;

const DETAIL: &str = "Pass `next` as `from` until `at_end` is true. A page ends at 4 MiB, and after 100,000 examined \
    messages or 32 MiB of them. So with a filter, a page can be empty although the stream goes on.";
const UNTIL: &str = "The last message, in the forms of `from`. The end of the stream if left out.";

pub(super) fn endpoints(endpoints: Endpoints) -> Endpoints {
    let paging = Operation::json::<StreamPage>(
        "get_stream_messages",
        "Return a page of the messages of a stream",
    );
    let paging = cursor::reading(paging.detail(DETAIL), "earliest")
        .query([query::text("until", UNTIL), query::limit("limit")])
        .consistent();
    endpoints.get("/streams/{name}/messages", read, paging)
}

/// The amounts that a page may still take.
struct Room {
    items: usize,
    bytes: usize,
    scanned_messages: usize,
    scanned_bytes: usize,
}

impl Room {
    fn is_used_up(&self) -> bool {
        [
            self.items,
            self.bytes,
            self.scanned_messages,
            self.scanned_bytes,
        ]
        .contains(&0)
    }

    fn spend(&mut self, stored_bytes: usize, item: Option<&RawValue>) {
        self.scanned_messages -= 1;
        self.scanned_bytes = self.scanned_bytes.saturating_sub(stored_bytes);
        if let Some(item) = item {
            self.items -= 1;
            self.bytes = self.bytes.saturating_sub(item.get().len());
        }
    }
}

async fn read(
    State(api): State<Api>,
    Segment(name): Segment,
    parameters: Parameters,
    login: Login,
) -> Result<Response, ApiError> {
    let start = cursor::start(&parameters)?;
    let selection = Selection::new(&name, &parameters, login)?;
    let until = parameters
        .text("until")
        .map(|text| place("until", &text))
        .transpose()?;
    let room = Room {
        items: parameters.bounded("limit")? as usize,
        // The answer is a second copy of the items.
        bytes: (api.config().message_page_bytes() / 2).clamp(1, PAGE_BYTES_MAX),
        scanned_messages: SCANNED_MESSAGES_MAX,
        scanned_bytes: SCANNED_BYTES_MAX,
    };
    freshen(&api, parameters.consistency()?).await?;
    let cursor = Cursor::open(api, selection, start.unwrap_or(Start::Earliest)).await?;
    let end = match until {
        Some(until) => behind(&cursor, until).await?,
        None => u64::MAX,
    };
    Ok(reply::json(&fill(cursor, end, room).await?))
}

/// The number behind the last message that `until` includes.
async fn behind(cursor: &Cursor, until: Start) -> Result<u64, ApiError> {
    let resolve = |start| cursor.streams().resolve(cursor.stream, start);
    let last_ms = match until.in_stream(resolve(Start::Latest).await?) {
        Start::Sequence(last) => return Ok(last.saturating_add(1)),
        Start::Earliest => return Ok(resolve(until).await? + 1),
        Start::Latest => return Ok(resolve(until).await?),
        Start::UnixMs(at_ms) => at_ms,
        Start::AgoMs(age_ms) => time::now_ms().saturating_sub(age_ms),
    };
    Ok(resolve(Start::UnixMs(last_ms.saturating_add(1))).await?)
}

async fn fill(mut cursor: Cursor, end: u64, mut room: Room) -> Result<StreamPage, ApiError> {
    let mut page = StreamPage::default();
    while !page.at_end && cursor.next < end && !room.is_used_up() {
        let batch = match cursor.read().await {
            Ok(batch) if batch.gap == 0 || page.items.is_empty() => batch,
            Err(error) if page.items.is_empty() => return Err(error),
            // The next page begins at the gap or at the fault, and reports it.
            _ => break,
        };
        let rights = cursor.selection.rights()?;
        let gap = batch.gap.min(end - cursor.next);
        (page.gap, cursor.next) = (page.gap + gap, cursor.next + gap);
        for entry in batch
            .entries
            .iter()
            .take_while(|entry| entry.sequence < end)
        {
            let item = cursor.select(entry, rights.as_deref())?;
            room.spend(entry.frame.len(), item.as_deref());
            page.items.extend(item);
            cursor.next = entry.sequence + 1;
            if room.is_used_up() {
                break;
            }
        }
        page.at_end = batch.at_end && cursor.next >= batch.next;
    }
    page.at_end |= cursor.next >= end;
    page.next = cursor.next;
    Ok(page)
}
