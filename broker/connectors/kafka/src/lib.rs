//! The connectors between the broker RaftMQ and Kafka.
