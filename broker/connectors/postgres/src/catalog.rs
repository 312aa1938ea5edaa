//! A table as the server's catalog describes it.

use raftmq_connector_api::Failure;
use tokio_postgres::types::Type;
use tokio_postgres::{Client, Error, Row};

use crate::encode::Kind;
use crate::failure::cannot;
use crate::names::TableName;

const TABLE: &str = "
    SELECT c.oid, n.nspname::text, c.relname::text,
        c.relkind IN ('r', 'p', 'f') AND NOT c.relhasrules AND NOT row_security_active(c.oid),
        c.relkind = 'v' OR c.relhasrules OR EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal),
        c.relpersistence = 'u'
    FROM pg_class c JOIN pg_namespace n ON n.oid = c.relnamespace
    WHERE c.oid = coalesce(to_regclass($1), to_regclass($2))";

/// Changes with the name or the type of any column.
const SHAPE: &str = "
    SELECT coalesce(string_agg(attname || ':' || atttypid, ',' ORDER BY attnum), '')
    FROM pg_attribute WHERE attrelid = to_regclass($1) AND attnum > 0";

/// Follows each domain to its base type. `e` is that type, or the type of its elements.
const COLUMNS: &str = "
    WITH RECURSIVE columns AS (
        SELECT attnum, attname, atttypid AS type, format_type(atttypid, atttypmod) AS declared,
            attnotnull AND NOT atthasdef AND attidentity = '' AND typdefault IS NULL AS is_required
        FROM pg_attribute JOIN pg_type t ON t.oid = atttypid
        WHERE attrelid = $1 AND attnum > 0 AND NOT attisdropped
        UNION ALL
        SELECT attnum, attname, typbasetype, declared, is_required
        FROM columns JOIN pg_type t ON t.oid = columns.type WHERE typtype = 'd')
    SELECT attname::text, t.oid, format_type(t.oid, -1), e.typcategory::text, is_required, declared, e.oid <> t.oid,
        CASE e.typtype WHEN 'd' THEN e.typbasetype ELSE e.oid END
    FROM columns JOIN pg_type t ON t.oid = columns.type
        JOIN pg_type e ON e.oid = CASE t.typcategory WHEN 'A' THEN t.typelem ELSE t.oid END
    WHERE t.typtype <> 'd' ORDER BY attnum";

/// The primary key comes first.
const KEYS: &str = "
    SELECT array(SELECT attname::text FROM pg_attribute
            WHERE attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1]) ORDER BY attnum),
        indisprimary, indpred IS NULL AND indexprs IS NULL AND indimmediate,
        (SELECT relname::text FROM pg_class WHERE oid = indexrelid),
        EXISTS (SELECT FROM pg_attribute WHERE attrelid = indrelid AND attnum = ANY ((indkey::int2[])[0:indnkeyatts - 1])
            AND pg_get_serial_sequence(indrelid::regclass::text, attname) IS NOT NULL)
    FROM pg_index WHERE indrelid = $1 AND indisunique AND indisvalid ORDER BY indisprimary DESC, indexrelid";

/// Only the difference between two results in one transaction has a meaning.
const CHANGED_ROWS: &str = "
    SELECT sum(pg_stat_get_xact_tuples_updated(oid) + pg_stat_get_xact_tuples_deleted(oid))::int8
    FROM pg_class WHERE relkind = 'r'";

/// A unique key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Key {
    /// Without its expressions.
    pub columns: Vec<String>,
    pub is_primary: bool,
    /// Whether `ON CONFLICT` can name it by its columns.
    pub is_plain: bool,
    pub name: String,
    /// Whether one of its columns is `serial`, or an identity.
    pub has_sequence: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Table {
    /// With its schema.
    pub name: TableName,
    /// `COPY` refuses views and row-level security, and ignores rules.
    pub takes_copy: bool,
    /// A trigger or rule may fill a column that has no value.
    pub may_fill_columns: bool,
    pub is_unlogged: bool,
    pub keys: Vec<Key>,
    pub columns: Vec<Column>,
    shape: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Column {
    pub name: String,
    /// `None`: a type of an extension or of the user.
    pub builtin: Option<Type>,
    /// The type for a cast. It has no length, because a cast would cut a longer value without an error.
    pub cast: String,
    /// The type with its length or precision.
    pub declared: String,
    /// Of its elements, if it is an array.
    pub kind: Kind,
    pub is_array: bool,
    /// NOT NULL, without a default.
    pub is_required: bool,
}

impl Table {
    /// Finds the name as it is written, or else in lower case. Waits for no lock on the table.
    pub async fn find(client: &Client, name: &TableName) -> Result<Option<Self>, Failure> {
        let found = Self::read(client, name).await;
        found.map_err(|error| cannot(&format!("look up the table {name}"), &error))
    }

    async fn read(client: &Client, name: &TableName) -> Result<Option<Self>, Error> {
        let (exact, folded) = (name.to_string(), name.folded().to_string());
        let Some(row) = client
            .query_typed_opt(TABLE, &[(&exact, Type::TEXT), (&folded, Type::TEXT)])
            .await?
        else {
            return Ok(None);
        };
        let oid: u32 = row.try_get(0)?;
        let name = TableName {
            schema: Some(row.try_get(1)?),
            name: row.try_get(2)?,
        };
        // Before the columns, so that a change in between is noticed later.
        let shape = shape_of(client, &name).await?;
        let columns = client.query_typed(COLUMNS, &[(&oid, Type::OID)]).await?;
        let keys = client.query_typed(KEYS, &[(&oid, Type::OID)]).await?;
        let key = |row: &Row| {
            Ok(Key {
                columns: row.try_get(0)?,
                is_primary: row.try_get(1)?,
                is_plain: row.try_get(2)?,
                name: row.try_get(3)?,
                has_sequence: row.try_get(4)?,
            })
        };
        Ok(Some(Self {
            name,
            shape,
            takes_copy: row.try_get(3)?,
            may_fill_columns: row.try_get(4)?,
            is_unlogged: row.try_get(5)?,
            keys: keys.iter().map(key).collect::<Result<_, Error>>()?,
            columns: columns.iter().map(Column::read).collect::<Result<_, _>>()?,
        }))
    }

    /// Fails if a column has changed. A new type may accept the old one's bytes, and read another value from them.
    pub async fn check_unchanged(&self, client: &Client) -> Result<(), Failure> {
        let name = &self.name;
        match shape_of(client, name).await {
            Ok(shape) if shape == self.shape => Ok(()),
            Ok(_) => Err(Failure::Unavailable(format!(
                "the columns of {name} have changed"
            ))),
            Err(error) => Err(cannot(&format!("look up the table {name}"), &error)),
        }
    }

    /// Finds the name as it is written, or else in lower case.
    pub fn column(&self, name: &str) -> Option<&Column> {
        let named = |name: &str| self.columns.iter().find(|column| column.name == name);
        named(name).or_else(|| named(&name.to_ascii_lowercase()))
    }
}

/// A count that grows with each row that the open transaction updates or deletes, in any table.
pub(crate) async fn changed_rows(client: &Client) -> Result<i64, Failure> {
    let found = client.query_typed_one(CHANGED_ROWS, &[]).await;
    found
        .and_then(|row| row.try_get(0))
        .map_err(|error| cannot("count the changed rows", &error))
}

async fn shape_of(client: &Client, name: &TableName) -> Result<String, Error> {
    let name = name.to_string();
    client
        .query_typed_one(SHAPE, &[(&name, Type::TEXT)])
        .await?
        .try_get(0)
}

impl Column {
    fn read(row: &Row) -> Result<Self, Error> {
        let builtin = Type::from_oid(row.try_get(1)?);
        Ok(Self {
            name: row.try_get(0)?,
            cast: row.try_get(2)?,
            declared: row.try_get(5)?,
            kind: Kind::of(Type::from_oid(row.try_get(7)?).as_ref(), row.try_get(3)?),
            is_array: row.try_get(6)?,
            builtin,
            is_required: row.try_get(4)?,
        })
    }
}
