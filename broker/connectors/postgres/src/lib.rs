//! The connector from the broker RaftMQ to PostgreSQL.
