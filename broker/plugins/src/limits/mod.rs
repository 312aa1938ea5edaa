//! Plugins that only configure the engine: each turns its file into limits or rules.
//!
//! | module | concern |
//! | --- | --- |
//! | `retainer` | `rmqtt-retainer` |
//! | `shared_subscription` | `rmqtt-shared-subscription`; the strategies are in `raftmq_mqtt::share` |
//! | `auto_subscription` | `rmqtt-auto-subscription` |
//! | `topic_rewrite` | `rmqtt-topic-rewrite` |
//! | `message_storage` | `rmqtt-message-storage` |
//! | `p2p_messaging` | `rmqtt-p2p-messaging` |
//! | `sparkplug` | `raftmq-sparkplug` |
//! | `flapping_detect` | `rmqtt-flapping-detect` |

pub(super) mod auto_subscription;
pub(super) mod flapping_detect;
pub(super) mod message_storage;
pub(super) mod p2p_messaging;
pub(super) mod retainer;
pub(super) mod shared_subscription;
pub(super) mod sparkplug;
pub(super) mod topic_rewrite;
