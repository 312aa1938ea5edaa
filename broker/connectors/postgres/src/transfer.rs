//! Sends the rows of messages in the open transaction: by `COPY` where it works, else as arrays of parameters.

use std::{collections::BTreeMap, mem::take, ops::Range};

use bytes::Bytes;
use futures::SinkExt;
use raftmq_connector_api::{Failure, Message, Preview, preview_of};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error};

use crate::catalog::Column;
use crate::cell::Cell;
use crate::encode::{self, BINARY_HEADER, BINARY_TRAILER, Kind};
use crate::failure::of_rows;
use crate::names::quoted;
use crate::options::OnConflict;
use crate::plan::Plan;

/// Small, so that the server works on one piece while the next is encoded.
const COPY_PIECE_BYTES: usize = 32 << 10;
/// Large, because each statement costs a round trip.
const INSERT_BYTES: usize = 1 << 20;
/// Escapes and hexadecimal digits can double a value, and the library copies it into its request.
const COPIES: usize = 4;

/// The most memory that [`send`] takes. It sends a piece once it is full, but never divides the rows of a message.
pub(crate) fn memory_for(plan: &Plan, messages: &[Message<'_>]) -> usize {
    let sizes = messages.iter().map(|it| plan.mapping.rows_bytes_max(it));
    let (sum, largest) = sizes.fold((0, 0), |(sum, largest), it| (sum + it, it.max(largest)));
    COPIES * sum.min(INSERT_BYTES + largest)
}

/// `first` is the index of the first message in its batch. Without messages, the call tests the permissions. Returns
/// the number of messages without a row.
pub(crate) async fn send(
    client: &Client,
    plan: &Plan,
    messages: &[Message<'_>],
    first: usize,
    on_conflict: OnConflict,
) -> Result<u64, Failure> {
    let sent = if plan.table.takes_copy && on_conflict == OnConflict::DeadLetter {
        copy(client, plan, messages).await
    } else {
        insert(client, plan, messages, on_conflict).await
    };
    sent.map_err(|refusal| match refusal {
        Refusal::Server(error) => match error.as_db_error().and_then(|error| error.constraint()) {
            // Such a message is no duplicate, and with this ending it does not count as one.
            Some(key) if plan.is_serial_key(key) => {
                of_rows(&error).with_text(|text| text + "; advance the key's sequence with setval")
            }
            _ => of_rows(&error),
        },
        Refusal::Message(index, reason) => Failure::Unfit {
            index: first + index,
            reason,
        },
    })
}

/// Sends one message, and checks the deferred constraints without a commit. Returns whether it has a row.
pub(crate) async fn rehearse(
    client: &Client,
    plan: &Plan,
    message: &Message<'_>,
    on_conflict: OnConflict,
) -> Result<bool, Failure> {
    let skipped = send(client, plan, &[*message], 0, on_conflict).await?;
    let checked = client.batch_execute("SET CONSTRAINTS ALL IMMEDIATE").await;
    checked
        .map(|()| skipped == 0)
        .map_err(|error| of_rows(&error))
}

enum Refusal {
    Server(Error),
    Message(usize, String),
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Self {
        Self::Server(error)
    }
}

async fn copy(client: &Client, plan: &Plan, messages: &[Message<'_>]) -> Result<u64, Refusal> {
    let statement = plan.copy_statement();
    // An early return drops the pipe, which aborts the statement.
    let mut pipe = Box::pin(client.copy_in::<_, Bytes>(statement.as_str()).await?);
    let (header, trailer) = if plan.is_binary {
        (BINARY_HEADER, BINARY_TRAILER)
    } else {
        (&[][..], &[][..])
    };
    let (mut piece, mut text) = (header.to_vec(), String::new());
    let mut skipped = 0;
    for (index, message) in messages.iter().enumerate() {
        let mut has_row = false;
        let encoded = plan.mapping.for_each_row(message, |cells| {
            has_row = true;
            if plan.is_binary {
                return encode::binary_row(cells, &plan.columns, &mut piece);
            }
            for (cell, column) in cells.iter().zip(&plan.columns) {
                encode::copy_field(text_for(cell, column, &mut text)?, &mut piece);
                piece.push(b'\t');
            }
            piece.pop();
            piece.push(b'\n');
            Ok(())
        });
        encoded.map_err(|reason| Refusal::Message(index, reason))?;
        skipped += u64::from(!has_row);
        if piece.len() >= COPY_PIECE_BYTES {
            pipe.send(take(&mut piece).into()).await?;
            piece.reserve(2 * COPY_PIECE_BYTES);
        }
    }
    piece.extend_from_slice(trailer);
    pipe.send(piece.into()).await?;
    pipe.as_mut().finish().await?;
    Ok(skipped)
}

async fn insert(
    client: &Client,
    plan: &Plan,
    messages: &[Message<'_>],
    on_conflict: OnConflict,
) -> Result<u64, Refusal> {
    let (mut rows, mut skipped) = (Rows::new(plan), 0);
    for (index, message) in messages.iter().enumerate() {
        if rows.bytes >= INSERT_BYTES {
            rows.insert(client, on_conflict).await?;
            rows = Rows::new(plan);
        }
        let has_row = rows
            .add(message)
            .map_err(|reason| Refusal::Message(index, reason))?;
        skipped += u64::from(!has_row);
    }
    rows.insert(client, on_conflict).await?;
    Ok(skipped)
}

/// For each row of a dead letter, whether one of the later messages has a row with the same key. The server compares the
/// keys, because different texts can be the same value.
pub(crate) async fn replaced_rows(
    client: &Client,
    plan: &Plan,
    letter: &Message<'_>,
    later: &[Message<'_>],
) -> Result<Vec<bool>, Failure> {
    let mut rows = Rows::of(plan, letter)?;
    let count = rows.len();
    for message in later {
        // The message was written under another mapping, or it is a discarded dead letter. Its keys are unknown.
        rows.add(message)
            .map_err(|reason| Failure::Unfit { index: 0, reason })?;
    }
    let statement = plan.replaced_statement(count);
    let found = client
        .query_typed(&statement, &parameters(&rows.part(0..rows.len())))
        .await;
    let flags = found.and_then(|found| found.iter().map(|row| row.try_get(0)).collect());
    flags.map_err(|error| of_rows(&error))
}

/// Writes those rows of a dead letter that are not `replaced`.
pub(crate) async fn update_others(
    client: &Client,
    plan: &Plan,
    letter: &Message<'_>,
    replaced: &[bool],
) -> Result<(), Failure> {
    let mut rows = Rows::of(plan, letter)?;
    for array in &mut rows.arrays {
        let mut flags = replaced.iter();
        array.retain(|_| flags.next() == Some(&false));
    }
    rows.insert(client, OnConflict::Update)
        .await
        .map_err(|error| of_rows(&error))
}

/// The rows of a message that the table has taken, with the values of its columns.
pub(crate) async fn shown(
    client: &Client,
    plan: &Plan,
    message: &Message<'_>,
) -> Result<Vec<Preview>, Failure> {
    let rows = Rows::of(plan, message)?;
    let (statement, arrays) = (plan.showing_statement(), rows.part(0..rows.len()));
    let found = client.query_typed(&statement, &parameters(&arrays)).await;
    let texts = found.and_then(|found| {
        found
            .iter()
            .map(|it| it.try_get(0))
            .collect::<Result<Vec<String>, _>>()
    });
    // The map sorts the columns by name.
    let row = |text: &String| match serde_json::from_str::<BTreeMap<String, Preview>>(text) {
        Ok(columns) => preview_of(&columns),
        Err(_) => preview_of(text),
    };
    let texts = texts.map_err(|error| of_rows(&error))?;
    texts
        .iter()
        .map(row)
        .collect::<Result<_, _>>()
        .map_err(Failure::Unavailable)
}

/// Rows as one array of texts for each column.
struct Rows<'p> {
    plan: &'p Plan,
    arrays: Vec<Vec<Option<String>>>,
    bytes: usize,
}

impl<'p> Rows<'p> {
    fn new(plan: &'p Plan) -> Self {
        let arrays = vec![Vec::new(); plan.columns.len()];
        Self {
            plan,
            arrays,
            bytes: 0,
        }
    }

    fn of(plan: &'p Plan, message: &Message<'_>) -> Result<Self, Failure> {
        let mut rows = Self::new(plan);
        rows.add(message)
            .map_err(|reason| Failure::Unfit { index: 0, reason })?;
        Ok(rows)
    }

    fn len(&self) -> usize {
        self.arrays.first().map_or(0, Vec::len)
    }

    /// Returns whether the message has a row.
    fn add(&mut self, message: &Message<'_>) -> Result<bool, String> {
        let (before, mut text) = (self.len(), String::new());
        self.plan.mapping.for_each_row(message, |cells| {
            for ((cell, column), array) in
                cells.iter().zip(&self.plan.columns).zip(&mut self.arrays)
            {
                array.push(text_for(cell, column, &mut text)?.map(str::to_owned));
                self.bytes += size_of::<String>() + text.len();
            }
            Ok(())
        })?;
        Ok(self.len() > before)
    }

    fn part(&self, rows: Range<usize>) -> Vec<&[Option<String>]> {
        self.arrays
            .iter()
            .map(|array| &array[rows.clone()])
            .collect()
    }

    async fn execute(
        &self,
        client: &Client,
        statement: &str,
        rows: Range<usize>,
    ) -> Result<(), Error> {
        let arrays = self.part(rows);
        client
            .execute_typed(statement, &parameters(&arrays))
            .await
            .map(drop)
    }

    async fn insert(&self, client: &Client, on_conflict: OnConflict) -> Result<(), Error> {
        let statement = self.plan.insert_statement(on_conflict);
        if on_conflict != OnConflict::Skip {
            return self.execute(client, &statement, 0..self.len()).await;
        }
        client.batch_execute("SAVEPOINT skipping").await?;
        match self.execute(client, &statement, 0..self.len()).await {
            // `ON CONFLICT` refuses deferrable keys and rules, and does not reach through the trigger of a view.
            Err(error) if has_code(&error, &["55000", "0A000", "23505"]) => {
                self.skip_singly(client).await
            }
            inserted => inserted,
        }
    }

    async fn skip_singly(&self, client: &Client) -> Result<(), Error> {
        let statement = self.plan.insert_statement(OnConflict::DeadLetter);
        client
            .batch_execute("ROLLBACK TO skipping; SET CONSTRAINTS ALL IMMEDIATE; SAVEPOINT one")
            .await?;
        // Without rows, the statement still tests the permissions.
        for row in 0..self.len().max(1) {
            let next = match self
                .execute(client, &statement, row..self.len().min(row + 1))
                .await
            {
                Err(error) if has_code(&error, &["23505", "23P01"]) => "ROLLBACK TO one",
                inserted => inserted.map(|()| "RELEASE one; SAVEPOINT one")?,
            };
            client.batch_execute(next).await?;
        }
        Ok(())
    }
}

fn has_code(error: &Error, codes: &[&str]) -> bool {
    error
        .code()
        .is_some_and(|code| codes.contains(&code.code()))
}

fn parameters<'a>(arrays: &'a [&'a [Option<String>]]) -> Vec<(&'a (dyn ToSql + Sync), Type)> {
    arrays
        .iter()
        .map(|array| (array as _, Type::TEXT_ARRAY))
        .collect()
}

/// The text that the column's type reads; `None` is NULL.
pub(crate) fn text_for<'t>(
    cell: &Cell<'_>,
    column: &Column,
    text: &'t mut String,
) -> Result<Option<&'t str>, String> {
    text.clear();
    if *cell == Cell::Null {
        return Ok(None);
    }
    let encoded = match cell {
        Cell::Json(json) if column.is_array && json.starts_with('[') => {
            encode::array(json, column.kind, 1, text)
        }
        _ if column.is_array => encode::text(cell, Kind::Other, text),
        _ => encode::text(cell, column.kind, text),
    };
    encoded.map_err(|why| format!("column {}: {why}", quoted(&column.name)))?;
    Ok(Some(text.as_str()))
}
