//! The arguments of commands that read and delete stored messages, or change the subscriptions of a session.

use clap::Args;

use super::ConsentArgs;
use raftmq_tools::ctl::{Command, MemberWish, Stored};

#[derive(Args)]
pub(super) struct QueueArgs {
    /// Client identifier of a persistent session
    #[arg(value_name = "CLIENTID")]
    client_id: String,
    /// Print at most this many messages
    #[arg(long, value_name = "MESSAGES", default_value_t = 20)]
    limit: u32,
    /// Begin behind the message with this number
    #[arg(long, value_name = "NUMBER", default_value_t = 0)]
    after: u64,
}

impl QueueArgs {
    pub(super) fn command(self) -> Command {
        Command::Queue(vec![
            ("clientid", self.client_id),
            ("limit", self.limit.to_string()),
            ("after", self.after.to_string()),
        ])
    }
}

/// The messages to delete.
#[derive(clap::Subcommand)]
pub(super) enum PurgeCommand {
    /// Delete the queued messages of a persistent session; its subscriptions stay
    Queue {
        /// Client identifier
        #[arg(value_name = "CLIENTID")]
        client_id: String,
        #[command(flatten)]
        wish: WishArgs,
    },
    /// Delete the retained messages that match a topic filter
    Retained(FilterArgs),
    /// Delete the delayed messages that match a topic filter
    Delayed(FilterArgs),
}

#[derive(Args)]
pub(super) struct FilterArgs {
    /// Topic filter, such as 'cam/#'
    filter: String,
    #[command(flatten)]
    wish: WishArgs,
}

#[derive(Args)]
pub(super) struct WishArgs {
    /// Only count the messages
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    consent: ConsentArgs,
}

impl PurgeCommand {
    pub(super) fn command(self) -> Command {
        let (stored, wish) = match self {
            Self::Queue { client_id, wish } => (Stored::Queue(client_id), wish),
            Self::Retained(args) => (Stored::Retained(args.filter), args.wish),
            Self::Delayed(args) => (Stored::Delayed(args.filter), args.wish),
        };
        match wish.dry_run {
            true => Command::Purge(stored, MemberWish::Forecast),
            false => Command::Purge(stored, MemberWish::Change(wish.consent.consent())),
        }
    }
}

#[derive(Args)]
pub(super) struct SubscriptionArgs {
    /// Client identifier
    #[arg(value_name = "CLIENTID")]
    client_id: String,
    /// Topic filter, which may begin with $share/GROUP/
    filter: String,
}

impl SubscriptionArgs {
    /// Without a QoS, the command removes the subscription.
    pub(super) fn command(self, qos: Option<u8>) -> Command {
        Command::Subscription {
            client_id: self.client_id,
            filter: self.filter,
            qos,
        }
    }
}
