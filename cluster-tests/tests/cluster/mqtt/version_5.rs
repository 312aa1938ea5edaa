//! The features that MQTT 5 adds to 3.1.1, tested at the byte level with publisher and subscriber on different nodes.

mod aliases;
mod capabilities;
mod expired_in_flight;
mod lifecycle;
mod queues;
mod scram;
mod wire;
