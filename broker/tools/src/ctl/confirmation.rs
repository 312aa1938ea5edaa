//! Commands that disconnect clients or change the cluster first print their effect. At a terminal they then ask for
//! confirmation.

use super::{
    Failure, Format,
    output::{Page, print, terminal},
    request::Server,
};
use raftmq_mqtt::consent::Consent;
use raftmq_plugins::passwords::prompt;
use serde_json::Value;

/// Whether a command asks before it changes something.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct Yes {
    /// Do not ask for confirmation. Without a terminal there is no question
    #[arg(short, long)]
    yes: bool,
}

impl Yes {
    /// For a change without effect.
    pub(super) const GIVEN: Yes = Yes { yes: true };

    /// Whether the command will prompt. It never does without a terminal.
    pub(super) fn asks(&self) -> bool {
        !self.yes && terminal::is_interactive()
    }
}

/// Whether a change may lose unread messages.
#[derive(Debug, Default, PartialEq, clap::Args)]
pub struct AllowLoss {
    /// Make the change even if it drops or skips messages for which a group, a session, a connector or a bridge waits
    #[arg(long)]
    allow_loss: bool,
}

impl AllowLoss {
    pub(super) fn consent(&self) -> Consent {
        self.allow_loss.into()
    }
}

/// The query parameter that tells the server of a consent.
pub fn parameter(consent: Consent) -> Option<(&'static str, &'static str)> {
    (consent == Consent::Given).then_some(("allow_loss", "true"))
}

/// The expected effect of a change, and the confirmation prompt.
pub struct Forecast {
    pub sentences: Vec<String>,
    pub question: String,
}

/// Prints the server's forecast, and asks for confirmation at a terminal.
///
/// # Errors
/// [`Failure::Declined`]: the user does not agree.
pub fn seek(
    server: &Server,
    answer: &Value,
    forecast: &Forecast,
    consent: &Yes,
) -> Result<(), Failure> {
    let text = Page::of_terminal().sentences(&forecast.sentences);
    server.show(answer, |_| text.clone())?;
    if !consent.asks() {
        return Ok(());
    }
    if server.format() == Format::Json {
        print(&text)?;
    }
    terminal::confirm(&forecast.question)
}

/// Prints a locally computed forecast, and asks for confirmation.
///
/// # Errors
/// [`Failure::Declined`]: the user does not agree.
pub fn ask(forecast: &Forecast) -> Result<(), Failure> {
    print(&Page::of_terminal().sentences(&forecast.sentences))?;
    terminal::confirm(&forecast.question)
}

/// Asks for a password, or reads it from standard input.
pub fn password() -> Result<String, Failure> {
    let password = prompt::password().map_err(|error| Failure::Refused(error.to_string()))?;
    if password.is_empty() {
        return Err(Failure::refused("the password on standard input is empty"));
    }
    Ok(password)
}
