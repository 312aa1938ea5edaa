//! Writes each batch and its position in one transaction.

use futures::future::BoxFuture;
use raftmq_connector_api::{Batch, Failure, Message, Opened, Rehearsal, Setup, Sink};

use crate::catalog::{Table, changed_rows};
use crate::connection::Connection;
use crate::failure::{is_duplicate, of_rows};
use crate::options::{OnConflict, Options};
use crate::plan::Plan;
use crate::position::{Claim, Positions, check_epoch};
use crate::transfer::{self, send};

struct TableSink {
    connection: Connection,
    options: Options,
    plan: Plan,
    claim: Claim,
    skipped: u64,
    /// The sequence number of a dead letter, and for each of its rows whether a later message has replaced it.
    replaced: Option<(u64, Vec<bool>)>,
}

pub(crate) async fn open(setup: &Setup) -> Result<Opened, Failure> {
    let options = Options::of(&setup.definition).map_err(Failure::Misconfigured)?;
    let connection = Connection::open(&options.address, setup, &setup.id).await?;
    let client = &connection.client;
    let found = Table::find(client, &options.table).await?;
    let positions = Positions::find(client, &options, found.as_ref()).await?;
    if positions.exists {
        // A runner that has been replaced must not end the transactions of its successor.
        check_epoch(
            client,
            &positions.name,
            &setup.id,
            setup.epoch.cast_signed(),
        )
        .await?;
    }
    let former_tables = positions.former_tables(client, setup).await?;
    connection.end_earlier_transactions().await;

    connection.begin().await?;
    let plan = Plan::prepare(&connection, &options, found).await?;
    let mut claim = positions.claim(&connection, setup, &setup.id).await?;
    for former in &former_tables {
        claim.move_from(&connection, former).await?;
    }
    connection.run("commit the takeover", "COMMIT").await?;
    Ok(Opened {
        position: claim.position,
        sink: Box::new(TableSink {
            connection,
            options,
            plan,
            claim,
            skipped: 0,
            replaced: None,
        }),
    })
}

impl Sink for TableSink {
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            loop {
                let written = self.commit(batch).await;
                if !written.as_ref().is_err_and(Failure::is_of_message) {
                    return written;
                }
                self.connection.roll_back().await?;
                // A message is not to blame if it was encoded for columns that have changed since.
                if !self.renew_plan().await? {
                    return written;
                }
            }
        })
    }

    fn check_position(&mut self) -> BoxFuture<'_, Result<(), Failure>> {
        Box::pin(self.claim.verify(&self.connection.client))
    }

    fn is_transactional(&self) -> bool {
        true
    }

    fn rehearse<'a>(
        &'a mut self,
        message: Message<'a>,
        question: Rehearsal,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            if question != Rehearsal::Probe {
                // An operator may have changed the table for the letter.
                self.renew_plan().await?;
            }
            let way = match (question, self.options.on_conflict) {
                (Rehearsal::Retry | Rehearsal::LateRetry, way) => way,
                // After a rewind there may be no new message.
                (Rehearsal::Probe, way) if message.sequence < self.claim.reached => {
                    way.for_repeats()
                }
                // A skipped row fires no trigger and meets no foreign key.
                (Rehearsal::Probe, OnConflict::Skip) => OnConflict::DeadLetter,
                (Rehearsal::Probe, way) => way,
            };
            self.connection.begin().await?;
            let rehearsed = if question == Rehearsal::LateRetry
                && self.plan.table.may_fill_columns
                && !self.replaces_values()
            {
                self.rehearse_pure_insert(&message).await
            } else {
                transfer::rehearse(&self.connection.client, &self.plan, &message, way).await
            };
            if rehearsed
                .as_ref()
                .is_err_and(|failure| !failure.is_of_message())
            {
                return rehearsed.map(drop);
            }
            self.connection.roll_back().await?;
            let reason = "the message has no row".to_owned();
            (rehearsed? || question != Rehearsal::Probe)
                .then_some(())
                .ok_or(Failure::Unfit { index: 0, reason })
        })
    }

    fn is_duplicate(&self, reason: &str) -> bool {
        is_duplicate(reason)
    }

    fn replaces_values(&self) -> bool {
        self.options.on_conflict == OnConflict::Update
    }

    fn omit_replaced<'a>(
        &'a mut self,
        letter: Message<'a>,
        later: &'a [Message<'a>],
    ) -> BoxFuture<'a, Result<bool, Failure>> {
        Box::pin(async move {
            let mut rows =
                transfer::replaced_rows(&self.connection.client, &self.plan, &letter, later)
                    .await?;
            let known = self
                .replaced
                .take()
                .filter(|(sequence, _)| *sequence == letter.sequence);
            for (row, was_replaced) in rows.iter_mut().zip(known.unwrap_or_default().1) {
                *row |= was_replaced;
            }
            let is_none_left = !rows.contains(&false);
            self.replaced = Some((letter.sequence, rows));
            Ok(is_none_left)
        })
    }

    fn memory_for(&self, messages: &[Message<'_>]) -> usize {
        transfer::memory_for(&self.plan, messages)
    }

    fn keeps_buffers(&self) -> bool {
        true
    }

    fn skipped(&self) -> u64 {
        self.skipped
    }
}

impl TableSink {
    /// Like [`transfer::rehearse`], but fails if a trigger or rule changes stored rows, such as a table of latest values.
    async fn rehearse_pure_insert(&self, message: &Message<'_>) -> Result<bool, Failure> {
        let client = &self.connection.client;
        let before = changed_rows(client).await?;
        let has_row =
            transfer::rehearse(client, &self.plan, message, self.options.on_conflict).await?;
        if changed_rows(client).await? != before {
            let reason = "a trigger or rule may replace a newer value".to_owned();
            return Err(Failure::Unfit { index: 0, reason });
        }
        Ok(has_row)
    }

    async fn commit(&mut self, batch: Batch<'_>) -> Result<(), Failure> {
        let client = &self.connection.client;
        self.connection.begin().await?;
        self.claim.write(client, batch.position).await?;
        let (may_exist, new) = batch.messages.split_at(self.skipping_conflicts(&batch));
        let way = self.options.on_conflict;
        self.skipped = 0;
        if let Some((sequence, replaced)) = &self.replaced
            && let [letter] = may_exist
            && letter.sequence == *sequence
        {
            transfer::update_others(client, &self.plan, letter, replaced).await?;
        } else if !may_exist.is_empty() {
            self.skipped += send(client, &self.plan, may_exist, 0, way.for_repeats()).await?;
        }
        if !new.is_empty() {
            self.skipped += send(client, &self.plan, new, may_exist.len(), way).await?;
        }
        if !batch.messages.is_empty() {
            // The rows have locked the table, so the answer holds until the commit.
            self.plan.table.check_unchanged(client).await?;
        }
        // Deferred constraints fail here.
        client
            .batch_execute("COMMIT")
            .await
            .map_err(|error| of_rows(&error))?;
        self.claim.committed(batch.position);
        Ok(())
    }

    /// The number of the batch's first messages whose rows the table may have.
    fn skipping_conflicts(&self, batch: &Batch<'_>) -> usize {
        if self.options.on_conflict != OnConflict::DeadLetter {
            return batch.messages.len();
        }
        // Dead letters also have old numbers, but they do not move `next`. Their conflicts must stay visible.
        let (stored, new) = (self.claim.position, batch.position);
        let is_resent = stored
            .is_some_and(|stored| (stored.generation, stored.next) == (new.generation, new.next));
        if is_resent {
            return 0;
        }
        batch
            .messages
            .partition_point(|message| message.sequence < self.claim.reached)
    }

    /// Returns whether the table has changed.
    async fn renew_plan(&mut self) -> Result<bool, Failure> {
        let name = &self.plan.table.name;
        let table = Table::find(&self.connection.client, name).await?;
        let table = table
            .ok_or_else(|| Failure::Misconfigured(format!("the table {name} has been dropped")))?;
        if table == self.plan.table {
            return Ok(false);
        }
        self.plan = Plan::new(table, &self.options).map_err(Failure::Misconfigured)?;
        Ok(true)
    }
}
