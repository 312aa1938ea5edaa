//! An operator's changes, as the HTTP API asks for them.

use super::{ConnectorError, Connectors};
use raftmq_connector_api::{ConnectorChange, Definition};
use raftmq_mqtt::consent::Consent;
use std::sync::atomic::{AtomicBool, Ordering};

/// The author of a change that no file has made.
const OPERATOR: &str = "";

impl Connectors {
    /// Makes an operator's change. Returns the number of dead letters that it concerns, or for a rewind the sequence
    /// number of the next message.
    ///
    /// # Errors
    /// As the single operations.
    pub async fn make(&self, name: &str, change: ConnectorChange) -> Result<u64, ConnectorError> {
        match change {
            ConnectorChange::Add(definition, start) => {
                self.add(*definition, start, OPERATOR).await?
            }
            ConnectorChange::Replace { old, new, consent } => {
                self.replace(name, &old, &new, consent).await?
            }
            ConnectorChange::Remove => self.remove(name, OPERATOR).await?,
            ConnectorChange::Pause => self.pause(name).await?,
            ConnectorChange::Resume => self.resume(name).await?,
            ConnectorChange::Rewind(start) => return self.rewind(name, start).await,
            ConnectorChange::Resend(numbers) => return self.resend(name, &numbers).await,
            ConnectorChange::Discard(numbers) => return self.discard(name, &numbers).await,
            ConnectorChange::DiscardBefore(end) => return self.discard_before(name, end).await,
        }
        Ok(0)
    }

    async fn replace(
        &self,
        name: &str,
        old: &Definition,
        new: &Definition,
        consent: Consent,
    ) -> Result<(), ConnectorError> {
        let is_overtaken = AtomicBool::new(false);
        let replace = |definition: &mut Definition| match definition == old || definition == new {
            true => definition.clone_from(new),
            false => is_overtaken.store(true, Ordering::Relaxed),
        };
        self.change(name, OPERATOR, consent, replace).await?;
        match is_overtaken.load(Ordering::Relaxed) {
            true => Err(ConnectorError::Conflict(
                "the connector was changed meanwhile; try again".to_owned(),
            )),
            false => Ok(()),
        }
    }
}
