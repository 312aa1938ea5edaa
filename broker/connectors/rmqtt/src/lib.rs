//! Reads the files of RMQTT's bridges to Kafka and NATS as connectors of the broker RaftMQ.
