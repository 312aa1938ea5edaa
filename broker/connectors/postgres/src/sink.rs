//! Writes each batch and its position in one transaction.

use futures::future::BoxFuture;
use raftmq_connector_api::{Batch, Failure, Opened, Setup, Sink};

use crate::catalog::Table;
use crate::connection::Connection;
use crate::failure::of_rows;
use crate::options::{OnConflict, Options};
use crate::plan::Plan;
use crate::position::{Claim, Positions, check_epoch};
use crate::transfer::send;

struct TableSink {
    connection: Connection,
    options: Options,
    plan: Plan,
    claim: Claim,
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
    connection.end_earlier_transactions().await;

    connection.begin().await?;
    let plan = Plan::prepare(&connection, &options, found).await?;
    let claim = positions.claim(&connection, setup, &setup.id).await?;
    connection.run("commit the takeover", "COMMIT").await?;
    Ok(Opened {
        position: claim.position,
        sink: Box::new(TableSink {
            connection,
            options,
            plan,
            claim,
        }),
    })
}

impl Sink for TableSink {
    fn write<'a>(&'a mut self, batch: Batch<'a>) -> BoxFuture<'a, Result<(), Failure>> {
        Box::pin(async move {
            loop {
                let written = self.commit(batch).await;
                if !matches!(written, Err(Failure::BadMessage { .. })) {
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
}

impl TableSink {
    async fn commit(&mut self, batch: Batch<'_>) -> Result<(), Failure> {
        let client = &self.connection.client;
        self.connection.begin().await?;
        self.claim.write(client, batch.position).await?;
        let (may_exist, new) = batch.messages.split_at(self.skipping_conflicts(&batch));
        if !may_exist.is_empty() {
            send(client, &self.plan, may_exist, 0, OnConflict::Skip).await?;
        }
        if !new.is_empty() {
            send(
                client,
                &self.plan,
                new,
                may_exist.len(),
                OnConflict::DeadLetter,
            )
            .await?;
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

    /// The number of the batch's first messages whose rows are skipped if the table has them.
    fn skipping_conflicts(&self, batch: &Batch<'_>) -> usize {
        if self.options.on_conflict == OnConflict::Skip {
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
        self.plan =
            Plan::new(table, self.options.mapping.clone()).map_err(Failure::Misconfigured)?;
        Ok(true)
    }
}
