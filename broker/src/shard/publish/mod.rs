//! From a PUBLISH to its destinations, and its acknowledgement.
//!
//! | module | concern |
//! | --- | --- |
//! | `routing` | checks a PUBLISH, and passes it to local subscribers, other shards and links |
//! | `packet_id` | tells a new packet identifier from one in flight |
//! | `pending_acks` | PUBACK and PUBREC that wait for links, the queues or the table |
//! | `route` | the cached destinations of a topic |
//! | `pledged_route` | makes the pledge of a retained message before its route is looked up |
//! | `replicate` | the records of a message for persistent sessions, or with QoS 2 from one |
//! | `parked` | QoS 2 records that wait for the table |
//! | `share_group` | chooses the member of a share group |
//! | `retain` | stores retained messages in the table |
//! | `delay` | `$delayed` messages |
//! | `wills` | wills that the table has published |
//! | `read_barrier` | keeps a PUBLISH behind a SUBSCRIBE that reached another shard first |
//! | `forwarded` | messages that other shards and nodes have routed here |

mod delay;
mod forwarded;
mod packet_id;
pub(super) mod parked;
pub(super) mod pending_acks;
mod pledged_route;
pub(super) mod read_barrier;
mod replicate;
pub(super) mod retain;
pub(super) mod route;
pub(super) mod routing;
mod share_group;
mod wills;
