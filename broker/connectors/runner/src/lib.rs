//! Runs the connectors of the broker RaftMQ: batches, retries, takeover and dead letters.
