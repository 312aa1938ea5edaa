//! The connector from the broker RaftMQ to an HTTP server.
