//! The contract between the connectors of the broker RaftMQ and their targets.
//!
//! A [`Target`] knows one kind of server. It opens a [`Sink`] for messages that leave the broker, or a [`Source`] for
//! messages that enter it. The runner owns everything else: batches, retries, time limits, dead letters and metrics. So a
//! target only sorts its errors into the kinds of [`Failure`], and waits or retries only where its protocol needs that.

mod bookmark;
mod carryover;
mod change;
mod definition;
mod failure;
mod hiding;
mod message;
mod preview;
pub mod retry;
pub mod rmqtt;
mod room;
mod secret;
mod target;
mod template;
pub mod tls;

pub use bookmark::{Bookmark, Bookmarks, Break, Commits, Place, Resume, Sighting};
pub use carryover::{Carried, Carryover};
pub use change::ConnectorChange;
pub use definition::{Definition, Direction, WhenFull};
pub use failure::Failure;
pub use hiding::{HIDDEN, exported_url, shown_url};
pub use message::{Incoming, Message, Properties};
pub use preview::{Preview, preview_of};
pub use raftmq_mqtt::budget::{Account, Holding};
pub use raftmq_mqtt::codec::QoS;
pub use raftmq_mqtt::publication::{Origin, Publication};
pub use raftmq_mqtt::stream_filter::write_rfc3339;
pub use room::Room;
pub use secret::{Secret, SecretSource};
pub use target::{
    Batch, Opened, Position, RETRY_SETTING, Rehearsal, Setting, Setup, Sink, Skips, Source, Target,
};
pub use template::Template;
