//! The connector's row in the table of positions. Its epoch supersedes earlier runners.

use raftmq_connector_api::{Definition, Failure, Position, Setup};
use tokio_postgres::error::SqlState;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error, Row};

use crate::catalog::Table;
use crate::connection::Connection;
use crate::failure::cannot;
use crate::names::TableName;
use crate::options::Options;

const DEFAULT_TABLE: &str = "raftmq_positions";

/// docs/reference/connectors-postgresql.md repeats the columns, for a user who may not create tables.
const COLUMNS: &str = "id text PRIMARY KEY, name text NOT NULL, epoch bigint NOT NULL, generation bigint, \
    next bigint, next_dead_letter bigint, reached bigint NOT NULL DEFAULT 0, updated timestamptz";

/// The column `generation` has the fingerprint above these bits. The user may lack the right to add a column.
const GENERATION_BITS: u32 = 32;

/// The table of positions.
pub(crate) struct Positions {
    pub name: TableName,
    pub exists: bool,
}

/// The row, as this runner has last read or written it.
pub(crate) struct Claim {
    table: TableName,
    id: String,
    epoch: i64,
    /// `None` before the first batch.
    pub position: Option<Position>,
    /// The highest `next` so far. A rewind does not lower it.
    pub reached: u64,
}

impl Positions {
    /// `rows` is the table for the rows, if it exists.
    pub async fn find(
        client: &Client,
        options: &Options,
        rows: Option<&Table>,
    ) -> Result<Self, Failure> {
        let name = match &options.position_table {
            Some(name) => name.clone(),
            None => TableName {
                schema: schema_of(client, rows.map_or(&options.table, |rows| &rows.name)).await?,
                name: DEFAULT_TABLE.into(),
            },
        };
        Ok(match Table::find(client, &name).await? {
            Some(table) => Self {
                name: table.name,
                exists: true,
            },
            None => Self {
                name,
                exists: false,
            },
        })
    }

    /// The other tables that have had the connector's position, as far as they exist and the user may see them.
    pub async fn former_tables(
        &self,
        client: &Client,
        setup: &Setup,
    ) -> Result<Vec<TableName>, Failure> {
        let mut tables = Vec::new();
        for settings in &setup.former_settings {
            let definition = Definition {
                settings: settings.clone(),
                ..setup.definition.clone()
            };
            let finding = async {
                let options = Options::of(&definition).map_err(Failure::Misconfigured)?;
                let rows = Table::find(client, &options.table).await?;
                Positions::find(client, &options, rows.as_ref()).await
            };
            match finding.await {
                Ok(former) if former.exists && former.name != self.name => tables.push(former.name),
                Ok(_) | Err(Failure::Misconfigured(_)) => {}
                Err(failure) => return Err(failure),
            }
        }
        Ok(tables)
    }

    /// Raises the row's epoch in the open transaction. The row's lock makes it wait for a commit that is on its way.
    pub async fn claim(
        &self,
        connection: &Connection,
        setup: &Setup,
        id: &str,
    ) -> Result<Claim, Failure> {
        let (table, epoch) = (&self.name, setup.epoch.cast_signed());
        if !self.exists {
            connection.create(table, COLUMNS).await?;
        }
        let sql = format!(
            "INSERT INTO {table} AS stored (id, name, epoch, reached) VALUES ($1, $2, $3, $4) \
             ON CONFLICT (id) DO UPDATE SET epoch = $3 WHERE stored.epoch <= $3 \
             RETURNING generation, next, next_dead_letter, reached"
        );
        let failed = |error: Error| match cannot(&format!("write the position to {table}"), &error)
        {
            Failure::Misconfigured(text)
                if error.code() == Some(&SqlState::INSUFFICIENT_PRIVILEGE) =>
            {
                Failure::Misconfigured(format!(
                    "{text}; grant SELECT, INSERT and UPDATE, or set position_table"
                ))
            }
            failure => failure,
        };
        // A table that has lost this row may still have rows of earlier messages.
        let (name, reached) = (&setup.definition.name, setup.next.cast_signed());
        let row = connection
            .client
            .query_typed_opt(
                &sql,
                &[
                    (&id, Type::TEXT),
                    (name, Type::TEXT),
                    (&epoch, Type::INT8),
                    (&reached, Type::INT8),
                ],
            )
            .await;
        let (position, reached) =
            read(&row.map_err(failed)?.ok_or(Failure::Superseded)?).map_err(failed)?;
        Ok(Claim {
            table: table.clone(),
            id: id.into(),
            epoch,
            position,
            reached,
        })
    }
}

impl Claim {
    /// Writes the position in the open transaction, if the row is unchanged.
    pub async fn write(&self, client: &Client, new: Position) -> Result<(), Failure> {
        let table = &self.table;
        let sql = format!(
            "UPDATE {table} SET generation = $3[1], next = $3[2], next_dead_letter = $3[3], \
             reached = greatest(reached, $3[2]), updated = now() \
             WHERE id = $1 AND epoch = $2 AND (next IS NULL AND $4 IS NULL \
             OR generation = $4[1] AND next = $4[2] AND next_dead_letter = $4[3])"
        );
        let numbers = |at: Position| {
            let generation = u64::from(at.fingerprint) << GENERATION_BITS | at.generation;
            [generation, at.next, at.next_dead_letter]
                .map(u64::cast_signed)
                .to_vec()
        };
        let (new, old) = (numbers(new), self.position.map(numbers));
        let updated = client
            .execute_typed(
                &sql,
                &[
                    (&self.id, Type::TEXT),
                    (&self.epoch, Type::INT8),
                    (&new, Type::INT8_ARRAY),
                    (&old, Type::INT8_ARRAY),
                ],
            )
            .await;
        if updated.map_err(|error| cannot(&format!("write the position to {table}"), &error))? == 1
        {
            return Ok(());
        }
        Err(self.changed(client).await)
    }

    /// Takes the position out of a former table, in the open transaction. If it stayed there, a return to that table would
    /// look like a database that has lost its latest commits, and their messages would be written again.
    pub async fn move_from(
        &mut self,
        connection: &Connection,
        former: &TableName,
    ) -> Result<(), Failure> {
        let client = &connection.client;
        let action = format!("move the position from {former}");
        connection.run(&action, "SAVEPOINT former").await?;
        let sql = format!(
            "UPDATE {former} AS stored SET generation = NULL, next = NULL, next_dead_letter = NULL, epoch = $2 \
             FROM (SELECT * FROM {former} WHERE id = $1 AND epoch <= $2 FOR UPDATE) AS earlier \
             WHERE stored.id = earlier.id \
             RETURNING earlier.generation, earlier.next, earlier.next_dead_letter, earlier.reached"
        );
        let row = client
            .query_typed_opt(&sql, &[(&self.id, Type::TEXT), (&self.epoch, Type::INT8)])
            .await;
        let found = row.and_then(|row| row.as_ref().map(read).transpose());
        let (position, reached) = match found.map_err(|error| cannot(&action, &error)) {
            Ok(Some((Some(position), reached))) => (position, reached),
            Ok(_) => return Ok(()),
            // A table that the user may not write is the usual reason for the change.
            Err(Failure::Misconfigured(_)) => {
                return connection.run(&action, "ROLLBACK TO former").await;
            }
            Err(failure) => return Err(failure),
        };
        let place = |at: Position| (at.generation, at.next, at.next_dead_letter);
        if self.position.map(place) >= Some(place(position)) {
            return Ok(());
        }
        // The column `reached` keeps the highest `next` that was written.
        for next in [reached, position.next] {
            let step = Position { next, ..position };
            self.write(client, step).await?;
            self.committed(step);
        }
        Ok(())
    }

    /// Fails unless the row is unchanged, on a server that takes writes. A pooler can hide a failover.
    pub async fn verify(&self, client: &Client) -> Result<(), Failure> {
        let table = &self.table;
        let sql = format!(
            "SELECT generation, next, next_dead_letter, reached FROM {table} \
             WHERE id = $1 AND epoch = $2 AND NOT pg_is_in_recovery()"
        );
        let row = client
            .query_typed_opt(&sql, &[(&self.id, Type::TEXT), (&self.epoch, Type::INT8)])
            .await;
        let found = row.and_then(|row| row.as_ref().map(read).transpose());
        match found.map_err(|error| cannot(&format!("read the position from {table}"), &error))? {
            Some((position, _)) if position == self.position => Ok(()),
            _ => Err(self.changed(client).await),
        }
    }

    async fn changed(&self, client: &Client) -> Failure {
        let table = &self.table;
        let superseded = check_epoch(client, table, &self.id, self.epoch).await.err();
        superseded.unwrap_or_else(|| {
            Failure::Unavailable(format!(
                "another connection or a failover has changed the position in {table}"
            ))
        })
    }

    /// Takes note of a written position, after its commit.
    pub fn committed(&mut self, position: Position) {
        self.position = Some(position);
        self.reached = self.reached.max(position.next);
    }
}

/// Fails with [`Failure::Superseded`] if the row has a higher epoch. Waits for no lock on the row.
pub(crate) async fn check_epoch(
    client: &Client,
    table: &TableName,
    id: &str,
    epoch: i64,
) -> Result<(), Failure> {
    let sql = format!("SELECT 1 FROM {table} WHERE id = $1 AND epoch > $2");
    match client
        .query_typed_opt(&sql, &[(&id, Type::TEXT), (&epoch, Type::INT8)])
        .await
    {
        Ok(None) => Ok(()),
        Ok(Some(_)) => Err(Failure::Superseded),
        Err(error) => Err(cannot(&format!("read the position from {table}"), &error)),
    }
}

/// The schema in which a table is, or will be created. A search of the whole path could find other positions before
/// that creation than after it.
async fn schema_of(client: &Client, table: &TableName) -> Result<Option<String>, Failure> {
    let sql = "SELECT coalesce($1, current_schema()::text)";
    let row = client
        .query_typed_one(sql, &[(&table.schema, Type::TEXT)])
        .await;
    row.and_then(|row| row.try_get(0))
        .map_err(|error| cannot("read the search path", &error))
}

fn read(row: &Row) -> Result<(Option<Position>, u64), Error> {
    let number = |index: usize| {
        row.try_get::<_, Option<i64>>(index)
            .map(|number| number.map(i64::cast_unsigned))
    };
    let position = match (number(0)?, number(1)?, number(2)?) {
        (Some(generation), Some(next), Some(next_dead_letter)) => Some(Position {
            generation: generation % (1 << GENERATION_BITS),
            next,
            next_dead_letter,
            fingerprint: (generation >> GENERATION_BITS) as u32,
        }),
        _ => None,
    };
    Ok((position, number(3)?.unwrap_or(0)))
}
