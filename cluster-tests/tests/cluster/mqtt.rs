//! MQTT on a healthy cluster: routing, retained messages, wills, extensions, and the rules of the standards.

mod bad_packets;
mod before_suback;
mod conformance;
mod delayed;
mod fence;
pub(crate) mod jobs;
mod large_messages;
mod limited_subscriptions;
mod protocol_rules;
mod publish;
mod publisher_properties;
mod retained;
mod retained_searches;
mod share_groups;
mod shared_cluster;
mod subscriptions;
mod version_5;
mod wills;

mod timed {
    mod large_values;
}
