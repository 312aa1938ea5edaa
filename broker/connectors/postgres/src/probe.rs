//! Tries all that a connector will do, in a transaction that is rolled back.

use raftmq_connector_api::{Failure, Message, Position, Preview, Setup};
use tokio_postgres::Client;
use tokio_postgres::types::Type;

use crate::catalog::Table;
use crate::cell::Cell;
use crate::connection::Connection;
use crate::failure::cannot;
use crate::mapping::Source;
use crate::names::quoted;
use crate::options::Options;
use crate::plan::Plan;
use crate::position::Positions;
use crate::transfer::{rehearse, send, shown, text_for};

pub(crate) async fn probe(setup: &Setup) -> Result<Vec<String>, Failure> {
    let options = Options::of(&setup.definition).map_err(Failure::Misconfigured)?;
    // An id of its own keeps the probe away from the row and the transactions of a running connector.
    let id = format!("probe {}", setup.definition.name);
    let connection = Connection::open(&options.address, setup, &id).await?;
    let client = &connection.client;
    connection.begin().await?;
    let found = Table::find(client, &options.table).await?;
    let positions = Positions::find(client, &options, found.as_ref()).await?;
    let is_missing = found.is_none();
    let plan = Plan::prepare(&connection, &options, found).await?;
    check_constants(client, &plan).await?;
    for way in [options.on_conflict, options.on_conflict.for_repeats()] {
        let sent = send(client, &plan, &[], 0, way).await;
        sent.map_err(|failure| match failure {
            Failure::BadMessage { reason, .. } => Failure::Misconfigured(reason),
            other => other,
        })?;
    }
    let claim = positions.claim(&connection, setup, &id).await?;
    claim.write(client, Position::default()).await?;

    let mut remarks = Vec::new();
    if is_missing {
        remarks.push(format!(
            "the connector will create the table {}",
            plan.table.name
        ));
    }
    if !positions.exists {
        remarks.push(format!(
            "the connector will create the table {} for its position",
            positions.name
        ));
    }
    remarks.extend(remarks_on_table(&options, &plan));
    remarks.extend(
        remarks_on_server(client)
            .await
            .map_err(|error| cannot("read the server's settings", &error))?,
    );
    if options.address.is_unverified() {
        remarks.push(
            "the server's identity is not verified; add sslmode=verify-full to the URL".into(),
        );
    }
    connection.roll_back().await?;
    Ok(remarks)
}

/// Writes the rows of a sample, and returns them. The end of the connection rolls them back.
pub(crate) async fn dry_run(
    setup: &Setup,
    message: Message<'_>,
) -> Result<Option<Vec<Preview>>, Failure> {
    let options = Options::of(&setup.definition).map_err(Failure::Misconfigured)?;
    let id = format!("probe {}", setup.definition.name);
    let connection = Connection::open(&options.address, setup, &id).await?;
    let client = &connection.client;
    connection.begin().await?;
    let found = Table::find(client, &options.table).await?;
    let plan = Plan::prepare(&connection, &options, found).await?;
    rehearse(client, &plan, &message, options.on_conflict).await?;
    let rows = shown(client, &plan, &message).await?;
    connection.roll_back().await.map(|()| Some(rows))
}

/// A constant that its column refuses would make each message a dead letter.
async fn check_constants(client: &Client, plan: &Plan) -> Result<(), Failure> {
    for ((_, source), column) in plan.mapping.columns.iter().zip(&plan.columns) {
        let Source::Constant(json) = source else {
            continue;
        };
        let mut text = String::new();
        let value = Cell::of_json(json).and_then(|cell| text_for(&cell, column, &mut text));
        let value = value.map_err(Failure::Misconfigured)?;
        let sql = format!("SELECT $1::{} IS NULL", column.cast);
        if let Err(error) = client.query_typed(&sql, &[(&value, Type::TEXT)]).await {
            return Err(cannot(
                &format!("write the constant to the column {}", quoted(&column.name)),
                &error,
            ));
        }
    }
    Ok(())
}

fn remarks_on_table(options: &Options, plan: &Plan) -> Vec<String> {
    let (table, mut remarks) = (&plan.table, Vec::new());
    let name = &table.name;
    let wanted = options
        .mapping
        .columns
        .iter()
        .map(|(column, _)| column.as_str());
    let absent: Vec<&str> = wanted
        .filter(|column| table.column(column).is_none())
        .collect();
    if !absent.is_empty() {
        remarks.push(format!(
            "{name} has no columns for these fields, so they are not stored: {}",
            absent.join(", ")
        ));
    }
    if absent.contains(&"payload") {
        remarks.push(format!(
            "{name} has no column payload, so a message that is no JSON becomes a dead letter"
        ));
    }
    if plan.mapping.keeps_only_json() {
        remarks.push(r#"the mapping stores NULL for a payload that is no JSON; with {"field": ""} it becomes a dead letter"#.to_owned());
    }
    if plan.filled_keys().next().is_none() {
        remarks.push(format!(
            "{name} has no unique key whose columns the connector fills, so a rewind writes its rows a second time"
        ));
    }
    if table.is_unlogged {
        remarks.push(format!(
            "{name} is UNLOGGED, so a crash of the server empties it"
        ));
    }
    remarks
}

async fn remarks_on_server(client: &Client) -> Result<Vec<String>, tokio_postgres::Error> {
    let sql = "SELECT current_setting('fsync'), current_setting('server_encoding')";
    let row = client.query_typed_one(sql, &[]).await?;
    let (fsync, encoding): (&str, &str) = (row.try_get(0)?, row.try_get(1)?);
    let mut remarks = Vec::new();
    if fsync != "on" {
        remarks
            .push("the server has fsync = off, so a power failure can lose committed rows".into());
    }
    if encoding != "UTF8" {
        remarks.push(format!("the database has the encoding {encoding}; other characters make a message a dead letter"));
    }
    Ok(remarks)
}
