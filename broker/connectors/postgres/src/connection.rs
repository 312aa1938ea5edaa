//! A connection and its transactions.
//!
//! No setting, lock or prepared statement outlives a transaction, so a pooler may stand in between.

use raftmq_connector_api::{Failure, Setup};
use tokio::task::JoinHandle;
use tokio_postgres::Client;

use crate::address::Address;
use crate::dialing::dial;
use crate::failure::cannot;
use crate::names::TableName;

/// The first key of the advisory lock that marks a connector's transactions: "RFMQ".
const MARK_CLASS: i32 = 0x5246_4D51;
/// The first key of the advisory lock under which connectors create tables.
const CREATION_CLASS: i32 = MARK_CLASS + 1;

pub(crate) struct Connection {
    pub client: Client,
    driver: JoinHandle<()>,
    /// The second key of the mark. Two connectors with the same key cost each other a retry at worst.
    mark: u32,
    begin: String,
}

impl Connection {
    /// `id` is the connector's, or another one for a probe.
    pub async fn open(address: &Address, setup: &Setup, id: &str) -> Result<Self, Failure> {
        let (client, driver) = dial(address, setup).await?;
        let mark = crc32fast::hash(id.as_bytes()) >> 1;
        let begin = begin_statement(setup, mark);
        Ok(Self {
            client,
            driver,
            mark,
            begin,
        })
    }

    pub async fn begin(&self) -> Result<(), Failure> {
        self.run("begin a transaction", &self.begin).await
    }

    pub async fn roll_back(&self) -> Result<(), Failure> {
        self.run("roll back", "ROLLBACK").await
    }

    /// Runs statements without parameters. `action` completes "cannot".
    pub async fn run(&self, action: &str, sql: &str) -> Result<(), Failure> {
        self.client
            .batch_execute(sql)
            .await
            .map_err(|error| cannot(action, &error))
    }

    /// Creates a table in the open transaction. Without the lock, one of two simultaneous creations would fail.
    pub async fn create(&self, table: &TableName, columns: &str) -> Result<(), Failure> {
        let lock = format!("SELECT pg_advisory_xact_lock({CREATION_CLASS}, 0)");
        let sql = format!("{lock}; CREATE TABLE IF NOT EXISTS {table} ({columns})");
        self.run(&format!("create the table {table}"), &sql).await
    }

    /// Ends the connector's transactions on other connections, outside of a transaction of its own.
    ///
    /// A takeover need not wait for their time limits then. And before version 17, the server has no time limit for a
    /// client that freezes within `COPY`. The check of the epoch does not depend on this call, so an error only costs time.
    pub async fn end_earlier_transactions(&self) {
        let sql = format!(
            "SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory' AND objsubid = 2 \
             AND classid = {MARK_CLASS} AND objid = {} AND pid <> pg_backend_pid() \
             AND database = (SELECT oid FROM pg_database WHERE datname = current_database())",
            self.mark
        );
        if let Err(failure) = self
            .run("end the transaction of an earlier runner", &sql)
            .await
        {
            tracing::debug!(%failure);
        }
    }
}

impl Drop for Connection {
    /// Closes the socket even if the server hangs.
    fn drop(&mut self) {
        self.driver.abort();
    }
}

fn begin_statement(setup: &Setup, mark: u32) -> String {
    let limit_ms = setup.timeout.as_millis().min(i32::MAX as u128);
    // The server gives up on a lock before the runner gives up on the server, so that the error names the cause.
    let lock_ms = limit_ms * 3 / 4;
    format!(
        "BEGIN ISOLATION LEVEL READ COMMITTED; \
         SET LOCAL statement_timeout = {limit_ms}; \
         SET LOCAL idle_in_transaction_session_timeout = {limit_ms}; \
         SET LOCAL lock_timeout = {lock_ms}; \
         SELECT pg_advisory_xact_lock_shared({MARK_CLASS}, {mark}), \
         CASE WHEN current_setting('synchronous_commit') = 'off' \
         THEN set_config('synchronous_commit', 'on', true) END, \
         CASE WHEN current_setting('transaction_timeout', true) IS NOT NULL \
         THEN set_config('transaction_timeout', '{limit_ms}', true) END"
    )
}
