//! The accounts of this node's cluster, for the HTTP API and for mosquitto's control topic.

use futures::future::BoxFuture;
use raftmq_accounts::{AccountRefusal, Accounts, ChangeError, Directory};
use raftmq_api::BackupFile;
use raftmq_engine::Engine;
use raftmq_proto::v1::{self, account_change, backup_item::Kind};
use raftmq_proto::versions::{WITH_NARROWING_ROLES, needed_for_account};
use raftmq_store::table::accounts::has_narrowed_grants;
use raftmq_store::{ProposeError, table::Outcome};
use raftmq_tools::backup::file::Decoder;
use std::{
    io::{self, BufReader},
    sync::Arc,
};

/// An item of a backup may take this fraction of the memory, as in an import.
const ITEM_SHARE: u64 = 4;

/// The accounts in the table of this engine.
pub(crate) fn directory(engine: &Arc<Engine>) -> Arc<dyn Directory> {
    Arc::new(TableDirectory(engine.clone()))
}

struct TableDirectory(Arc<Engine>);

impl TableDirectory {
    fn serves(&self) -> Result<(), ChangeError> {
        if self.0.lease.is_held() {
            return Ok(());
        }
        match self.0.store.health() {
            health if health.state.is_current() => Ok(()),
            health => Err(ChangeError::Unavailable(format!(
                "this node does not serve: {health}"
            ))),
        }
    }

    async fn propose(&self, mut change: v1::ChangeAccounts) -> Result<(), ChangeError> {
        if self.0.store.uses_protocol(WITH_NARROWING_ROLES) {
            change.changes.iter_mut().for_each(state_narrowing);
        }
        let raised = use_protocol_for(&self.0, &change.changes).await;
        raised.map_err(ChangeError::OlderMembers)?;
        let audit = change.audit.clone().unwrap_or_default();
        let is_only_entry = change.changes.is_empty();
        let kind = Some(v1::op::Kind::ChangeAccounts(change));
        match self.0.proposer.propose(v1::Op { kind }).await {
            Ok(Outcome::AccountsChanged) if is_only_entry => Ok(()),
            Ok(Outcome::AccountsChanged) => {
                let (by, from, action) = (
                    audit.by.as_str(),
                    audit.from.as_str(),
                    audit.action.as_str(),
                );
                tracing::info!(by, from, action, "accounts changed");
                Ok(())
            }
            Ok(Outcome::AccountsRefused { change, refusal }) => {
                Err(ChangeError::Refused { change, refusal })
            }
            Ok(other) => Err(ChangeError::Unavailable(format!(
                "the cluster state answered {other:?}"
            ))),
            Err(ProposeError::TableFull) => Err(ChangeError::TableFull),
            Err(error @ ProposeError::TooLarge { .. }) => Err(ChangeError::Refused {
                change: 0,
                refusal: AccountRefusal::Invalid(error.to_string()),
            }),
            Err(error) => Err(ChangeError::Unavailable(error.to_string())),
        }
    }
}

/// Marks a role as written with narrowing in force, so that the doctor does not name it.
fn state_narrowing(change: &mut v1::AccountChange) {
    if let Some(account_change::Kind::PutRole(role)) = &mut change.kind
        && role.receiving() == v1::Receiving::Unspecified
        && has_narrowed_grants(&role.rules)
    {
        role.set_receiving(v1::Receiving::Narrows);
    }
}

/// Puts the protocol into use that these changes need. The error is a sentence for the user.
pub(crate) async fn use_protocol_for(
    engine: &Engine,
    changes: impl IntoIterator<Item = &v1::AccountChange>,
) -> Result<(), String> {
    let needed = changes.into_iter().map(needed_for_account).max();
    let raised = engine.store.use_protocol(needed.unwrap_or(0)).await;
    raised.map_err(|why| {
        format!(
            "a role has client_id_prefix, narrow_subscriptions or publishes_over_http, but {why}"
        )
    })
}

impl Directory for TableDirectory {
    fn read(&self) -> Result<Accounts, ChangeError> {
        self.serves()?;
        Ok(self.0.store.table().read().accounts().clone())
    }

    fn change(&self, op: v1::ChangeAccounts) -> BoxFuture<'_, Result<(), ChangeError>> {
        Box::pin(self.propose(op))
    }
}

/// Whether a backup file has accounts. An item that is not listed here counts as one, which errs towards refusal.
pub(super) fn are_in_backup(engine: &Engine, file: &mut BackupFile) -> io::Result<bool> {
    file.rewind()?;
    let mut reader = Decoder::open(BufReader::new(file))?;
    reader.item_bytes_max =
        usize::try_from(engine.budget.total_bytes() / ITEM_SHARE).unwrap_or(usize::MAX);
    while let Some(item) = reader.item()? {
        if !matches!(
            item,
            Kind::Retained(_)
                | Kind::Delayed(_)
                | Kind::Ban(_)
                | Kind::Session(_)
                | Kind::Queue(_)
                | Kind::Block(_)
                | Kind::Stream(_)
        ) {
            return Ok(true);
        }
    }
    Ok(false)
}
