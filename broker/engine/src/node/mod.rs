//! All that the threads of a node share. Nothing here knows a connection.
//!
//! | module | concern |
//! | --- | --- |
//! | `engine` | [`Engine`](engine::Engine), which holds the shared state; the hook for mosquitto's control topic |
//! | `mailbox`, `queue_news` | the ways into a shard, and the mail that it gets |
//! | `link` | publications that go straight to other nodes |
//! | `router` | finds the destinations of a topic in the table, and caches them |
//! | `proposer` | proposes commands to the table |
//! | `events`, `metrics` | client events for listeners; counters and gauges |
//! | `agreement` | keeps a node with other plugin files than the majority's from deleting data |
//! | `common_settings` | the settings for queues and expiry that count where nodes differ |
//! | `account_news` | the changes of accounts that a shard has not applied yet |
//! | `draining`, `entrance`, `disk_watch` | reasons to refuse a client: a drain, the limits on connections, a full disk |
//! | `lockout` | keeps all clients out of a node that cannot protect them |
//! | `moves` | the clients that have moved between nodes |
//! | `strikes` | the connections that a questionable text has ended |
//! | `visit_budget` | how much a thread may do for a shard that it does not run |
//! | `stored` | the messages of the table and the queues, as publications |
//! | `fatal` | ends the process when a thread or task is lost |
//! | `clock`, `ids`, `control_topics` | a turn's clock; numbers and hashes; the topics of mosquitto's dynamic security |
//!
//! # Invariants
//!
//! - A mailbox counts the bytes of a mail until the shard opens it. `receive_mail` asserts that it never counts too few.
//! - `router` never awaits, and reads only memory. `tidy` checks that.
//! - A shard has counters of its own, so the shards do not contend for them.

pub(crate) mod account_news;
pub(crate) mod agreement;
pub(crate) mod clock;
pub(crate) mod common_settings;
pub(crate) mod control_topics;
pub(crate) mod disk_watch;
pub(crate) mod draining;
pub(crate) mod engine;
pub(crate) mod entrance;
pub(crate) mod events;
pub(crate) mod fatal;
pub(crate) mod ids;
pub(crate) mod link;
pub(crate) mod lockout;
pub(crate) mod mailbox;
pub(crate) mod metrics;
mod moves;
pub(crate) mod proposer;
pub(crate) mod queue_news;
pub(crate) mod router;
pub(crate) mod stored;
pub(crate) mod strikes;
pub(crate) mod visit_budget;
