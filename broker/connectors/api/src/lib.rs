//! The contract between the connectors of the broker RaftMQ and their targets.
