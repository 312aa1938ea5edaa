//! The options of both `export` commands.

use raftmq_api::BackupExtent;

/// The parts that a backup leaves out.
#[derive(Debug, PartialEq, clap::Args)]
#[group(multiple = false)]
pub struct ExtentOptions {
    /// Leave out the messages of the streams, and keep only their definitions and positions
    #[arg(long)]
    without_messages: bool,
    /// Keep only the accounts and the bans, and add the audit log
    #[arg(long)]
    only_accounts: bool,
    /// Has no effect, because it is the default
    #[arg(long)]
    with_messages: bool,
}

impl ExtentOptions {
    /// The content of the backup.
    pub fn chosen(&self) -> BackupExtent {
        if self.only_accounts {
            BackupExtent::OnlyAccounts
        } else if self.without_messages {
            BackupExtent::WithoutMessages
        } else {
            BackupExtent::WithMessages
        }
    }
}
