//! The settings of a connector, checked.

use raftmq_connector_api::{Definition, Setting};

use crate::address::Address;
use crate::mapping::Mapping;
use crate::names::TableName;

pub(crate) const SETTINGS: &[Setting] = &[
    Setting {
        name: "table",
        is_secret: false,
        help: "TABLE or SCHEMA.TABLE for the rows. Default: the connector's name",
    },
    Setting {
        name: "position_table",
        is_secret: false,
        help: "The table for the connector's position. Default: raftmq_positions, in the schema of the rows",
    },
    Setting {
        name: "on_conflict",
        is_secret: false,
        help: "For a row that breaks a unique key: dead_letter (default), skip, or update",
    },
    Setting {
        name: "password",
        is_secret: true,
        help: "The password of the URL's user",
    },
    raftmq_connector_api::RETRY_SETTING,
];

/// The reaction to a row that breaks a unique key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum OnConflict {
    DeadLetter,
    Skip,
    Update,
}

impl OnConflict {
    /// The reaction for a message that a rewind repeats.
    pub fn for_repeats(self) -> Self {
        match self {
            Self::DeadLetter | Self::Skip => Self::Skip,
            Self::Update => Self::Update,
        }
    }
}

pub(crate) struct Options {
    pub address: Address,
    pub table: TableName,
    pub position_table: Option<TableName>,
    pub on_conflict: OnConflict,
    pub mapping: Mapping,
}

impl Options {
    pub fn of(definition: &Definition) -> Result<Self, String> {
        let table_in = |setting| {
            let parsed = definition
                .setting(setting)
                .map(TableName::parse)
                .transpose();
            parsed.map_err(|why| format!("the setting {setting}: {why}"))
        };
        let table = match table_in("table")? {
            Some(table) => table,
            None => TableName::new(None, definition.name.clone()).map_err(|why| {
                format!("name a table, because the connector's name is not fit for one: {why}")
            })?,
        };
        let on_conflict = match definition.setting("on_conflict").map(str::trim) {
            None | Some("dead_letter") => OnConflict::DeadLetter,
            Some("skip") => OnConflict::Skip,
            Some("update") => OnConflict::Update,
            Some(other) => {
                return Err(format!(
                    "the setting on_conflict is dead_letter, skip or update, not {other:?}"
                ));
            }
        };
        Ok(Self {
            address: Address::parse(&definition.url)?,
            table,
            position_table: table_in("position_table")?,
            on_conflict,
            mapping: Mapping::of(definition)?,
        })
    }
}
