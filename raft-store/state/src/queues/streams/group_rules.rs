//! The settings of a consumer group beside its limit on deliveries: its order, and the deadline of its members.

use std::fmt;
use std::str::FromStr;

use super::super::fields::{Fields, Malformed, put_u32};

/// A member that has acknowledged nothing for this time is hung, unless its group says otherwise.
pub const DEFAULT_DEADLINE_SECONDS: u32 = 30 * 60;
/// The highest level of a topic that a key can name.
const LEVEL_MAX: u32 = 31;

/// The settings of one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GroupRules {
    /// The part of a topic whose jobs keep their order.
    pub order: KeyOrder,
    /// A member loses its jobs when it has acknowledged none for this time; 0: never.
    pub deadline_seconds: u32,
}

impl Default for GroupRules {
    fn default() -> GroupRules {
        GroupRules {
            order: KeyOrder::NONE,
            deadline_seconds: DEFAULT_DEADLINE_SECONDS,
        }
    }
}

impl GroupRules {
    pub(super) fn append_to(self, out: &mut Vec<u8>) {
        put_u32(out, self.order.0);
        put_u32(out, self.deadline_seconds);
    }

    pub(super) fn read(from: &mut Fields<'_>) -> Result<GroupRules, Malformed> {
        Ok(GroupRules {
            order: KeyOrder(from.u32()?),
            deadline_seconds: from.u32()?,
        })
    }
}

/// The levels of a topic that make up the *key* of a job. Bit 0 is the first level. As text: `none`, `topic`, or `2,3`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KeyOrder(pub u32);

/// Stands for all keys with one hash. A group treats them as one key, so it stores no topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Lane(pub(super) u16);

impl Lane {
    /// That of a job whose topic no member has read yet.
    pub(super) const UNKNOWN: Lane = Lane(0);
}

impl KeyOrder {
    /// The group keeps no order.
    pub const NONE: KeyOrder = KeyOrder(0);
    /// The whole topic is the key.
    pub const TOPIC: KeyOrder = KeyOrder(u32::MAX);

    /// The lane of a job with this topic. It must be equal on all nodes and in all versions.
    pub fn lane_of(self, topic: &str) -> Lane {
        let mut hasher = crc32fast::Hasher::new();
        if self == KeyOrder::TOPIC {
            hasher.update(topic.as_bytes());
        } else {
            for (bit, level) in (0..LEVEL_MAX).zip(topic.split('/')) {
                if self.0 >> bit & 1 == 1 {
                    hasher.update(level.as_bytes());
                    hasher.update(b"/");
                }
            }
        }
        Lane(1 + (hasher.finalize() % u32::from(u16::MAX)) as u16)
    }
}

impl FromStr for KeyOrder {
    type Err = String;

    fn from_str(text: &str) -> Result<KeyOrder, String> {
        let bit_of = |level: &str| match level.trim().parse::<u32>() {
            Ok(level @ 1..=LEVEL_MAX) => Ok(1 << (level - 1)),
            _ => Err(format!(
                "an order is none, topic, or levels of the topic from 1 to {LEVEL_MAX}, such as 2 or 2,3"
            )),
        };
        match text.trim() {
            "none" => Ok(KeyOrder::NONE),
            "topic" => Ok(KeyOrder::TOPIC),
            levels => levels.split(',').try_fold(KeyOrder::NONE, |order, level| {
                Ok(KeyOrder(order.0 | bit_of(level)?))
            }),
        }
    }
}

impl fmt::Display for KeyOrder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            KeyOrder::NONE => f.write_str("none"),
            KeyOrder::TOPIC => f.write_str("topic"),
            KeyOrder(bits) => {
                let levels = (1..=LEVEL_MAX).filter(|level| bits >> (level - 1) & 1 == 1);
                f.write_str(&Vec::from_iter(levels.map(|level| level.to_string())).join(","))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_is_written_as_it_is_read() {
        for (typed, written) in [
            ("none", "none"),
            (" topic", "topic"),
            ("3, 1", "1,3"),
            ("31", "31"),
        ] {
            assert_eq!(
                typed.parse::<KeyOrder>().map(|order| order.to_string()),
                Ok(written.to_owned())
            );
        }
        for typed in ["", "0", "32", "1,", "key"] {
            assert!(typed.parse::<KeyOrder>().is_err(), "{typed}");
        }
    }

    #[test]
    fn only_the_chosen_levels_decide_the_lane() {
        let second: KeyOrder = "2".parse().expect("an order");
        assert_eq!(second.lane_of("a/pump/x"), second.lane_of("b/pump"));
        assert_ne!(second.lane_of("a/pump/x"), second.lane_of("a/valve/x"));
        assert_ne!(
            KeyOrder::TOPIC.lane_of("a/pump/x"),
            KeyOrder::TOPIC.lane_of("a/pump/y")
        );
        // The check value of CRC-32 is 0xCBF43926.
        assert_eq!(KeyOrder::TOPIC.lane_of("123456789"), Lane(1 + 0x051B));
    }
}
