//! Pairs a mapping with the columns of a table, and makes the statements that write its rows.

use raftmq_connector_api::Failure;

use crate::catalog::{Column, Key, Table};
use crate::connection::Connection;
use crate::encode::{Kind, has_binary_form};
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
    /// The key whose rows `on_conflict=update` replaces, as indexes into `columns`.
    updated_key: Vec<usize>,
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
            .and_then(|table| Self::new(table, options));
        plan.map_err(Failure::Misconfigured)
    }

    pub fn new(table: Table, options: &Options) -> Result<Self, String> {
        let (name, mut mapping) = (&table.name, options.mapping.clone());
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
        let mut plan = Self {
            table,
            mapping,
            columns,
            is_binary,
            updated_key: Vec::new(),
        };
        if options.on_conflict == OnConflict::Update {
            plan.updated_key = plan.key_for_updates()?;
        }
        Ok(plan)
    }

    /// Whether the key of this name gets its values from a sequence, and not from the messages.
    pub fn is_serial_key(&self, name: &str) -> bool {
        self.table
            .keys
            .iter()
            .any(|key| key.name == name && key.has_sequence)
            && self.filled_keys().all(|key| key.name != name)
    }

    /// The keys that recognise a row which comes again. One with a column such as `id serial` does not.
    pub fn filled_keys(&self) -> impl Iterator<Item = &Key> {
        let is_filled = |name: &String| self.columns.iter().any(|it| it.name == *name);
        self.table
            .keys
            .iter()
            .filter(move |key| key.columns.iter().all(is_filled))
    }

    fn key_for_updates(&self) -> Result<Vec<usize>, String> {
        let keys = Vec::from_iter(self.filled_keys().filter(|key| key.is_plain));
        let Some(key) = keys.first().filter(|key| key.is_primary || keys.len() == 1) else {
            return Err(format!(
                "on_conflict=update needs a primary key of {}, or exactly one unique key, whose columns all get a \
                 value; it must not be deferrable, partial or of expressions",
                self.table.name
            ));
        };
        let is_of_key = |index: &usize| key.columns.contains(&self.columns[*index].name);
        Ok((0..self.columns.len()).filter(is_of_key).collect())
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
        let value = |index: usize| format!("c{index}::{}", self.columns[index].cast);
        let values = join((0..self.columns.len()).map(value));
        let (table, names, given) = (&self.table.name, list(&self.columns), self.given());
        let head = format!("INSERT INTO {table} ({names}) OVERRIDING SYSTEM VALUE");
        match on_conflict {
            OnConflict::DeadLetter => format!("{head} SELECT {values} FROM {given}"),
            OnConflict::Skip => {
                format!("{head} SELECT {values} FROM {given} ON CONFLICT DO NOTHING")
            }
            // One statement cannot change a row twice, so only the last values of each key take part.
            OnConflict::Update => {
                let name = |index: usize| quoted(&self.columns[index].name);
                let key = || self.updated_key.iter().copied();
                let (key_values, key_names) = (join(key().map(value)), join(key().map(name)));
                let others = (0..self.columns.len()).filter(|it| !self.updated_key.contains(it));
                let action = match join(others.map(name).map(|it| format!("{it} = excluded.{it}")))
                {
                    changes if changes.is_empty() => "NOTHING".to_owned(),
                    changes => format!("UPDATE SET {changes}"),
                };
                format!(
                    "{head} SELECT DISTINCT ON ({key_values}) {values} FROM {given} ORDER BY {key_values}, place DESC \
                     ON CONFLICT ({key_names}) DO {action}"
                )
            }
        }
    }

    /// Takes the same arrays, and returns each row as a JSON object with the values that its columns would have.
    pub fn showing_statement(&self) -> String {
        let values = self.columns.iter().enumerate().map(|(index, column)| {
            let (value, name) = (
                format!("c{index}::{}", column.declared),
                quoted(&column.name),
            );
            match (column.kind, column.is_array) {
                (Kind::Bytes, false) => format!("encode({value}, 'escape') AS {name}"),
                _ => format!("{value} AS {name}"),
            }
        });
        let (values, given) = (join(values), self.given());
        format!(
            "SELECT to_jsonb(shown.*)::text FROM (SELECT {values} FROM {given} ORDER BY place) AS shown"
        )
    }

    /// Takes the same arrays, and returns for each of the first `count` rows whether one of the others has its key.
    pub fn replaced_statement(&self, count: usize) -> String {
        let value = |index: &usize| format!("c{index}::{}", self.columns[*index].declared);
        let key = join(self.updated_key.iter().map(value));
        format!(
            "SELECT latest > {count} FROM (SELECT place, max(place) OVER (PARTITION BY {key}) AS latest FROM {}) \
             AS keyed WHERE place <= {count} ORDER BY place",
            self.given()
        )
    }

    fn given(&self) -> String {
        let indexes = || 0..self.columns.len();
        let parameters = join(indexes().map(|index| format!("${}", index + 1)));
        let names = join(indexes().map(|index| format!("c{index}")));
        format!("unnest({parameters}) WITH ORDINALITY AS given ({names}, place)")
    }
}

fn join(texts: impl Iterator<Item = String>) -> String {
    Vec::from_iter(texts).join(", ")
}

fn list(columns: &[Column]) -> String {
    join(columns.iter().map(|column| quoted(&column.name)))
}
