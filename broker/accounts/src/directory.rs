//! Reads and changes the accounts of a cluster.

use futures::future::BoxFuture;
use raftmq_proto::v1;
use raftmq_state::table::accounts::{AccountRefusal, Accounts};
use raftmq_telemetry::clock::wall_clock_ms;

/// How often [`update`] proposes. In each round one writer of an object wins, so this many can write it at once.
const ROUNDS_MAX: usize = 64;

/// The accounts of a cluster, as one node sees them.
pub trait Directory: Send + Sync {
    /// The accounts, with every change that has returned on any node.
    ///
    /// # Errors
    /// The node does not serve.
    fn read(&self) -> Result<Accounts, ChangeError>;

    /// Applies all changes or none. Returns after the fence, so the changes then hold on every node that serves.
    fn change(&self, op: v1::ChangeAccounts) -> BoxFuture<'_, Result<(), ChangeError>>;
}

/// Why the accounts were not read or changed.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum ChangeError {
    /// The table has refused a change, and so has applied none.
    #[error("{}", explanation(.refusal))]
    Refused {
        /// The index of the change.
        change: usize,
        /// The reason.
        refusal: AccountRefusal,
    },
    /// The table has reached its limit of memory.
    #[error("the cluster state is full")]
    TableFull,
    /// Some members could not apply the change. The text is a sentence for the user.
    #[error("{0}")]
    OlderMembers(String),
    /// The node does not serve, or the cluster has not answered in time. A change may still take effect.
    #[error("{0}")]
    Unavailable(String),
}

fn explanation(refusal: &AccountRefusal) -> String {
    match refusal {
        AccountRefusal::Invalid(reason) => reason.clone(),
        AccountRefusal::Exists => "the name exists already".to_owned(),
        AccountRefusal::NotFound => "the name does not exist".to_owned(),
        AccountRefusal::VersionDiffers => "another change came first; try again".to_owned(),
        AccountRefusal::UnknownRole(name) => format!("the role {name:?} does not exist"),
        AccountRefusal::UnknownGroup(name) => format!("the group {name:?} does not exist"),
        AccountRefusal::IsAnonymousGroup => "the anonymous group cannot be removed".to_owned(),
        AccountRefusal::TooMany => "the cluster has as many of these as it can hold".to_owned(),
    }
}

/// The origin of a change, for the audit trail.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Author {
    /// The token or MQTT user.
    pub by: String,
    /// Its IP address.
    pub from: String,
}

/// Reads the accounts, and proposes the changes that `edit` returns with the `action` for the audit trail. Starts again
/// if the `if_version` of a change is out of date. Without changes it proposes nothing, and so waits for no fence.
///
/// # Errors
/// That of `edit` or of the directory.
pub async fn update<E: From<ChangeError>>(
    directory: &dyn Directory,
    author: &Author,
    mut edit: impl FnMut(&Accounts) -> Result<(Vec<v1::AccountChange>, String), E>,
) -> Result<(), E> {
    let mut round = 1;
    loop {
        // The copy of the accounts ends here. Otherwise the table would have to copy each part that it changes.
        let (changes, action) = edit(&directory.read()?)?;
        if changes.is_empty() {
            return Ok(());
        }
        let audit = Some(v1::AuditEntry {
            number: 0,
            at_ms: wall_clock_ms(),
            by: author.by.clone(),
            from: author.from.clone(),
            action,
        });
        match directory
            .change(v1::ChangeAccounts { changes, audit })
            .await
        {
            Err(ChangeError::Refused {
                refusal: AccountRefusal::VersionDiffers,
                ..
            }) if round < ROUNDS_MAX => round += 1,
            result => return result.map_err(E::from),
        }
    }
}
