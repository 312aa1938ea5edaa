//! Converts the arguments and answers of queries to the types of `query.proto`, and back.

use raftmq_connector_api::Definition;
use raftmq_mqtt::topic::validate_name;
use raftmq_proto::v1;
use raftmq_telemetry::counters::{Metrics, Sample, Stats};
use tonic::Status;

use crate::node::{
    AdminPublication, ExplainQuestion, HistoryQuery, PluginCommand, Selection, history,
};

/// A value that travels as a `W`. A whole request is encoded without its origin.
pub(super) trait Wire<W>: Sized {
    fn encode(self) -> W;

    /// Checks what a peer has sent.
    fn decode(wire: W) -> Result<Self, Status>;
}

impl<T> Wire<T> for T {
    fn encode(self) -> T {
        self
    }

    fn decode(wire: T) -> Result<Self, Status> {
        Ok(wire)
    }
}

/// A QoS.
impl Wire<u32> for u8 {
    fn encode(self) -> u32 {
        self.into()
    }

    fn decode(qos: u32) -> Result<Self, Status> {
        let valid = u8::try_from(qos).ok().filter(|qos| *qos <= 2);
        valid.ok_or_else(|| Status::invalid_argument("QoS above 2"))
    }
}

impl Wire<Option<Self>> for AdminPublication {
    fn encode(self) -> Option<Self> {
        Some(self)
    }

    fn decode(publication: Option<Self>) -> Result<Self, Status> {
        let publication = publication.unwrap_or_default();
        u8::decode(publication.qos)?;
        Ok(publication)
    }
}

impl Wire<Option<Self>> for Selection {
    fn encode(self) -> Option<Self> {
        Some(self)
    }

    fn decode(selection: Option<Self>) -> Result<Self, Status> {
        selection.ok_or_else(|| Status::invalid_argument("no client is selected"))
    }
}

impl Wire<i32> for PluginCommand {
    fn encode(self) -> i32 {
        i32::from(match self {
            Self::Load => v1::PluginCommand::Load,
            Self::Unload => v1::PluginCommand::Unload,
            Self::Reload => v1::PluginCommand::Reload,
        })
    }

    fn decode(command: i32) -> Result<Self, Status> {
        match v1::PluginCommand::try_from(command) {
            Ok(v1::PluginCommand::Load) => Ok(Self::Load),
            Ok(v1::PluginCommand::Unload) => Ok(Self::Unload),
            Ok(v1::PluginCommand::Reload) => Ok(Self::Reload),
            _ => Err(Status::invalid_argument("this command is not known")),
        }
    }
}

impl Wire<String> for Definition {
    fn encode(self) -> String {
        serde_json::json!(self).to_string()
    }

    fn decode(json: String) -> Result<Self, Status> {
        // The parser's error could quote a secret.
        serde_json::from_str(&json)
            .map_err(|_| Status::invalid_argument("this node cannot read the definition"))
    }
}

impl Wire<v1::HistoryRequest> for HistoryQuery {
    fn encode(self) -> v1::HistoryRequest {
        v1::HistoryRequest {
            origin: None,
            from_ms: self.from_ms,
            window_ms: self.window_ms,
            limit: self.limit,
        }
    }

    fn decode(request: v1::HistoryRequest) -> Result<Self, Status> {
        Ok(Self {
            from_ms: request.from_ms,
            window_ms: request.window_ms,
            limit: request.limit,
        })
    }
}

impl Wire<v1::ExplainRequest> for ExplainQuestion {
    fn encode(self) -> v1::ExplainRequest {
        v1::ExplainRequest {
            origin: None,
            topic: self.topic,
            publisher: self.publisher,
            username: self.username,
            ip_address: self.ip_address.map(|ip| ip.to_string()).unwrap_or_default(),
            limit: self.limit,
            as_routed: self.as_routed,
            addressee: self.addressee,
        }
    }

    fn decode(request: v1::ExplainRequest) -> Result<Self, Status> {
        validate_name(&request.topic)
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        let ip_address = (!request.ip_address.is_empty()).then(|| request.ip_address.parse());
        let wrong = |_| Status::invalid_argument("ip_address is not an IP address");
        Ok(Self {
            topic: request.topic,
            publisher: request.publisher,
            username: request.username,
            ip_address: ip_address.transpose().map_err(wrong)?,
            limit: request.limit.max(1),
            as_routed: request.as_routed,
            addressee: request.addressee,
        })
    }
}

impl Wire<v1::StatsReply> for Stats {
    fn encode(self) -> v1::StatsReply {
        let (count, max) = self.to_named();
        v1::StatsReply { count, max }
    }

    fn decode(reply: v1::StatsReply) -> Result<Self, Status> {
        Ok(Self::from_named(&reply.count, &reply.max))
    }
}

impl Wire<v1::MetricsReply> for Metrics {
    fn encode(self) -> v1::MetricsReply {
        let values = self.to_named();
        v1::MetricsReply { values }
    }

    fn decode(reply: v1::MetricsReply) -> Result<Self, Status> {
        Ok(Self::from_named(&reply.values))
    }
}

impl Wire<v1::HistoryReply> for Vec<Sample> {
    fn encode(self) -> v1::HistoryReply {
        history::encode(self)
    }

    fn decode(reply: v1::HistoryReply) -> Result<Self, Status> {
        Ok(history::decode(&reply))
    }
}

impl Wire<v1::AdminPublishReply> for v1::KeyUse {
    fn encode(self) -> v1::AdminPublishReply {
        v1::AdminPublishReply {
            key_use: self.into(),
        }
    }

    fn decode(reply: v1::AdminPublishReply) -> Result<Self, Status> {
        let known = v1::KeyUse::try_from(reply.key_use);
        known.map_err(|error| Status::internal(error.to_string()))
    }
}

impl Wire<v1::DisconnectReply> for () {
    fn encode(self) -> v1::DisconnectReply {
        v1::DisconnectReply {}
    }

    fn decode(_: v1::DisconnectReply) -> Result<Self, Status> {
        Ok(())
    }
}
