//! The connectors between the broker RaftMQ and NATS.
