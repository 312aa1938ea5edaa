//! Sends the rows of messages in the open transaction: by `COPY` where it works, else as arrays of parameters.

use std::mem::take;

use bytes::Bytes;
use futures::SinkExt;
use raftmq_connector_api::{Failure, Message};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Error};

use crate::catalog::Column;
use crate::cell::Cell;
use crate::encode::{self, BINARY_HEADER, BINARY_TRAILER};
use crate::failure::of_rows;
use crate::names::quoted;
use crate::options::OnConflict;
use crate::plan::Plan;

/// Small, so that the server works on one piece while the next is encoded.
const COPY_PIECE_BYTES: usize = 32 << 10;
/// Large, because each statement costs a round trip.
const INSERT_BYTES: usize = 1 << 20;

/// `first` is the index of the first message in its batch. Without messages, the call tests the permissions.
pub(crate) async fn send(
    client: &Client,
    plan: &Plan,
    messages: &[Message<'_>],
    first: usize,
    on_conflict: OnConflict,
) -> Result<(), Failure> {
    let sent = if plan.table.takes_copy && on_conflict == OnConflict::DeadLetter {
        copy(client, plan, messages).await
    } else {
        insert(client, plan, messages, on_conflict).await
    };
    sent.map_err(|refusal| match refusal {
        Refusal::Server(error) => of_rows(&error),
        Refusal::Message(index, reason) => Failure::BadMessage {
            index: Some(first + index),
            reason,
        },
    })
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

async fn copy(client: &Client, plan: &Plan, messages: &[Message<'_>]) -> Result<(), Refusal> {
    let statement = plan.copy_statement();
    // An early return drops the pipe, which aborts the statement.
    let mut pipe = Box::pin(client.copy_in::<_, Bytes>(statement.as_str()).await?);
    let (header, trailer) = if plan.is_binary {
        (BINARY_HEADER, BINARY_TRAILER)
    } else {
        (&[][..], &[][..])
    };
    let (mut piece, mut text) = (header.to_vec(), String::new());
    for (index, message) in messages.iter().enumerate() {
        let encoded = plan.mapping.for_each_row(message, |cells| {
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
        if piece.len() >= COPY_PIECE_BYTES {
            pipe.send(take(&mut piece).into()).await?;
            piece.reserve(2 * COPY_PIECE_BYTES);
        }
    }
    piece.extend_from_slice(trailer);
    pipe.send(piece.into()).await?;
    pipe.as_mut().finish().await?;
    Ok(())
}

async fn insert(
    client: &Client,
    plan: &Plan,
    messages: &[Message<'_>],
    on_conflict: OnConflict,
) -> Result<(), Refusal> {
    let statement = plan.insert_statement(on_conflict);
    let mut arrays: Vec<Vec<Option<String>>> = vec![Vec::new(); plan.columns.len()];
    let (mut bytes, mut text) = (0, String::new());
    for (index, message) in messages.iter().enumerate() {
        if bytes >= INSERT_BYTES {
            execute(client, &statement, &arrays).await?;
            arrays.iter_mut().for_each(Vec::clear);
            bytes = 0;
        }
        let encoded = plan.mapping.for_each_row(message, |cells| {
            for ((cell, column), array) in cells.iter().zip(&plan.columns).zip(&mut arrays) {
                array.push(text_for(cell, column, &mut text)?.map(str::to_owned));
                bytes += size_of::<String>() + text.len();
            }
            Ok(())
        });
        encoded.map_err(|reason| Refusal::Message(index, reason))?;
    }
    Ok(execute(client, &statement, &arrays).await?)
}

async fn execute(
    client: &Client,
    statement: &str,
    arrays: &[Vec<Option<String>>],
) -> Result<(), Error> {
    let mut parameters: Vec<(&(dyn ToSql + Sync), Type)> = Vec::new();
    for array in arrays {
        parameters.push((array, Type::TEXT_ARRAY));
    }
    client.execute_typed(statement, &parameters).await.map(drop)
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
    encode::text(cell, column.kind, text)
        .map_err(|why| format!("column {}: {why}", quoted(&column.name)))?;
    Ok(Some(text.as_str()))
}
