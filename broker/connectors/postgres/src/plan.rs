//! Pairs a mapping with the columns of a table, and makes the statements that write its rows.

use raftmq_connector_api::Failure;

use crate::catalog::{Column, Table};
use crate::connection::Connection;
use crate::encode::has_binary_form;
use crate::mapping::Mapping;
use crate::names::quoted;
use crate::options::{OnConflict, Options};

/// The key begins with the time, so that it also serves queries, and partitioning by time. Sequence numbers alone
/// repeat among connectors, and after the import of a backup.
const DEFAULT_COLUMNS: &str = r#"sequence bigint NOT NULL, "time" timestamptz NOT NULL, topic text NOT NULL,
    client_id text, username text, qos smallint NOT NULL, retain boolean NOT NULL, payload bytea NOT NULL,
    "json" jsonb, user_properties jsonb, origin text NOT NULL, PRIMARY KEY ("time", sequence, origin)"#;

pub(crate) struct Plan {
    pub table: Table,
    pub mapping: Mapping,
    /// The table's column for each one of the mapping.
    pub columns: Vec<Column>,
    /// Whether `COPY` uses the binary format, which saves the server the parsing.
    pub is_binary: bool,
}

impl Plan {
    /// Creates the default table in the open transaction, unless a table was `found`.
    pub async fn prepare(
        connection: &Connection,
        options: &Options,
        found: Option<Table>,
    ) -> Result<Self, Failure> {
        let name = &options.table;
        let table = match found {
            None if options.mapping.is_default => {
                connection.create(name, DEFAULT_COLUMNS).await?;
                Table::find(&connection.client, name).await?
            }
            found => found,
        };
        let missing = || {
            format!(
                "the table {name} does not exist; a mapping needs a table that you have created"
            )
        };
        let plan = table
            .ok_or_else(missing)
            .and_then(|table| Self::new(table, options.mapping.clone()));
        plan.map_err(Failure::Misconfigured)
    }

    pub fn new(table: Table, mut mapping: Mapping) -> Result<Self, String> {
        let name = &table.name;
        if mapping.is_default {
            if table.column("payload").or(table.column("json")).is_none() {
                return Err(format!(
                    "the table {name} has no column payload or json; give a mapping for its columns, \
                     or name a table that does not exist yet"
                ));
            }
            mapping
                .columns
                .retain(|(column, _)| table.column(column).is_some());
        }
        let mut columns = Vec::new();
        for (wanted, _) in &mapping.columns {
            columns.push(table.column(wanted).cloned().ok_or_else(|| {
                format!(
                    "the table {name} has no column {}; it has {}",
                    quoted(wanted),
                    list(&table.columns)
                )
            })?);
        }
        let mut unfilled = table
            .columns
            .iter()
            .filter(|column| column.is_required && !columns.contains(column));
        if let Some(column) = unfilled.next().filter(|_| !table.may_fill_columns) {
            return Err(format!(
                "the column {} of {name} is NOT NULL and gets no value; name it in a mapping, or give it a default",
                quoted(&column.name)
            ));
        }
        let mut pairs = mapping.columns.iter().zip(&columns);
        let is_binary = pairs.all(|((_, source), column)| has_binary_form(source, column));
        Ok(Self {
            table,
            mapping,
            columns,
            is_binary,
        })
    }

    pub fn copy_statement(&self) -> String {
        let format = if self.is_binary {
            " (FORMAT binary)"
        } else {
            ""
        };
        format!(
            "COPY {} ({}) FROM STDIN{format}",
            self.table.name,
            list(&self.columns)
        )
    }

    /// Takes one array of texts for each column.
    pub fn insert_statement(&self, on_conflict: OnConflict) -> String {
        let each = |text: &dyn Fn(usize, &Column) -> String| {
            let texts = self
                .columns
                .iter()
                .zip(1..)
                .map(|(column, number)| text(number, column));
            texts.collect::<Vec<_>>().join(", ")
        };
        format!(
            "INSERT INTO {} ({}) OVERRIDING SYSTEM VALUE SELECT {} FROM unnest({}) AS given ({}){}",
            self.table.name,
            list(&self.columns),
            each(&|number, column| format!("c{number}::{}", column.cast)),
            each(&|number, _| format!("${number}")),
            each(&|number, _| format!("c{number}")),
            match on_conflict {
                OnConflict::Skip => " ON CONFLICT DO NOTHING",
                OnConflict::DeadLetter => "",
            }
        )
    }
}

fn list(columns: &[Column]) -> String {
    let names: Vec<String> = columns.iter().map(|column| quoted(&column.name)).collect();
    names.join(", ")
}
