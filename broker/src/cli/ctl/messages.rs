//! The arguments of commands about messages and events: `explain`, `publish`, `tail`, `trace` and `top`.

use std::net::IpAddr;
use std::time::Duration;

use clap::Args;

use super::{DetailArgs, given, nodes::node, text};
use raftmq_telemetry::event::EventName;
use raftmq_tools::ctl::{Command, Frames, Publication, Watch};

#[derive(Args)]
pub(super) struct ExplainArgs {
    /// Topic name
    topic: String,
    /// Assume that the message is published at this node
    #[arg(long, value_name = "NODE", value_parser = node)]
    from_node: Option<u64>,
    /// Assume this QoS
    #[arg(long, value_name = "QOS", value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: Option<u8>,
    /// Assume that this client publishes
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Assume this user name, if the client is not connected
    #[arg(long, value_name = "NAME")]
    username: Option<String>,
    /// Assume this IP address, if the client is not connected
    #[arg(long, value_name = "IP")]
    ip: Option<IpAddr>,
    /// Print at most this many subscribers
    #[arg(long, value_name = "ROWS")]
    limit: Option<u32>,
    #[command(flatten)]
    detail: DetailArgs,
}

impl ExplainArgs {
    pub(super) fn command(self) -> Command {
        let parameters = given([
            ("topic", Some(self.topic)),
            ("from_node", text(self.from_node)),
            ("qos", text(self.qos)),
            ("clientid", self.client),
            ("username", self.username),
            ("ip", text(self.ip)),
            ("_limit", text(self.limit)),
        ]);
        Command::Explain(parameters, self.detail.detail())
    }
}

#[derive(Args)]
pub(super) struct PublishArgs {
    /// Topic name
    topic: String,
    /// Payload as text; "-" reads it from standard input
    payload: String,
    /// QoS: 0, 1 or 2
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=2))]
    qos: u8,
    /// Keep the message as the retained message of the topic
    #[arg(long)]
    retain: bool,
    /// Client identifier of the publisher, as subscribers' access rules and logs see it
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
}

impl PublishArgs {
    pub(super) fn command(self) -> Command {
        Command::Publish(Publication {
            topic: self.topic,
            payload: self.payload,
            qos: self.qos,
            retain: self.retain,
            client_id: self.client,
        })
    }
}

fn event_help() -> String {
    let kinds = EventName::ALL.map(EventName::as_str).join(", ");
    format!("Only events of these kinds, with commas between them: {kinds}")
}

#[derive(Args)]
pub(super) struct TailArgs {
    /// Only events of this client
    #[arg(long, value_name = "CLIENTID")]
    client: Option<String>,
    /// Only events with a topic that matches this filter
    #[arg(long, value_name = "FILTER")]
    topic: Option<String>,
    #[arg(long, value_name = "KINDS", help = event_help())]
    event: Option<String>,
    /// Only events of this node
    #[arg(long, value_name = "NODE", value_parser = node)]
    node: Option<u64>,
}

impl TailArgs {
    pub(super) fn command(self) -> Command {
        Command::Tail(given([
            ("clientid", self.client),
            ("topic", self.topic),
            ("event", self.event),
            ("node", text(self.node)),
        ]))
    }
}

#[derive(Args)]
pub(super) struct TraceArgs {
    /// This client, on whichever node it connects
    #[arg(long, value_name = "CLIENTID", required_unless_present = "topic")]
    client: Option<String>,
    /// The messages whose topic matches this filter
    #[arg(long, value_name = "FILTER")]
    topic: Option<String>,
    /// End after this time, 1 to 3600
    #[arg(long, value_name = "SECONDS", default_value_t = 300,
          value_parser = clap::value_parser!(u64).range(1..=3600))]
    seconds: u64,
}

impl TraceArgs {
    pub(super) fn command(self) -> Command {
        Command::Trace(given([
            ("clientid", self.client),
            ("topic", self.topic),
            ("seconds", text(Some(self.seconds))),
        ]))
    }
}

#[derive(Args)]
pub(super) struct TopArgs {
    /// Print the rates once and end
    #[arg(long)]
    once: bool,
    /// Seconds over which rates are measured, 1 to 3600
    #[arg(long, value_name = "SECONDS", default_value_t = 2,
          value_parser = clap::value_parser!(u64).range(1..=3600))]
    interval: u64,
}

impl TopArgs {
    pub(super) fn command(self) -> Command {
        Command::Top(Watch {
            interval: Duration::from_secs(self.interval),
            frames: match self.once {
                true => Frames::One,
                false => Frames::UntilEnd,
            },
        })
    }
}
