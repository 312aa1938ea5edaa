//! Whether a change of settings may lose messages for which a reader waits. Streams, connectors and plugins share this rule.

/// The operator's answer to a loss.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consent {
    /// A change that would lose unread messages is refused.
    #[default]
    Withheld,
    /// The change is made, whatever it loses.
    Given,
}

/// The refusal of a change that has no consent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the change would drop or skip up to {messages} unread {noun}. To allow that, repeat it with --allow-loss \
     (allow_loss=true in the API)",
    noun = if *.messages == 1 { "message" } else { "messages" }
)]
pub struct UnreadLoss {
    /// The messages for which a group, a persistent session, a connector or a bridge waits.
    pub messages: u64,
}

impl From<bool> for Consent {
    fn from(allows_loss: bool) -> Consent {
        if allows_loss {
            Consent::Given
        } else {
            Consent::Withheld
        }
    }
}

impl UnreadLoss {
    /// Judges the forecast of a change that has no consent.
    ///
    /// # Errors
    /// The forecast counts a message.
    pub fn check(messages: u64) -> Result<(), UnreadLoss> {
        if messages == 0 {
            Ok(())
        } else {
            Err(UnreadLoss { messages })
        }
    }
}
