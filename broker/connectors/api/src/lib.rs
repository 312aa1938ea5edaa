//! The contract between the connectors of the broker RaftMQ and their targets.
//!
//! A [`Target`] knows one kind of server. It opens a [`Sink`] for messages that leave the broker, or a [`Source`] for
//! messages that enter it. The runner owns everything else: batches, retries, time limits, dead letters and metrics. So a
//! target never retries, sleeps or sets a time limit. It only sorts its errors into the kinds of [`Failure`].

mod definition;
mod failure;
mod message;
pub mod rmqtt;
mod secret;
mod target;
mod template;
pub mod tls;

pub use definition::{Definition, Direction, WhenFull};
pub use failure::Failure;
pub use message::{Incoming, Message, Properties};
pub use raftmq_mqtt::codec::QoS;
pub use raftmq_mqtt::publication::{Origin, Publication};
pub use secret::{Secret, SecretSource};
pub use target::{Batch, Opened, Position, Setting, Setup, Sink, Source, Target};
pub use template::Template;
