//! The options of both `export` commands.

use raftmq_api::BackupExtent;

/// The parts that a backup leaves out.
#[derive(Debug, PartialEq, clap::Args)]
#[group(multiple = false)]
pub struct ExtentOptions {
    /// Leave out the messages of the streams, and keep only their definitions and positions
    #[arg(long)]
    without_messages: bool,
    /// The default. The manual of 0.6.0 has this option
    #[arg(long, hide = true)]
    with_messages: bool,
}

impl ExtentOptions {
    /// The content of the backup.
    pub fn chosen(&self) -> BackupExtent {
        if self.without_messages {
            BackupExtent::WithoutMessages
        } else {
            BackupExtent::WithMessages
        }
    }
}
