//! The exact responses to protocol violations and boundary cases, for each MQTT version.

mod boundaries;
mod malformed;
mod old_versions;
