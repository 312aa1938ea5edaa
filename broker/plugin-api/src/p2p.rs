//! Topic names that address one client.

use serde::{Deserialize, Serialize};

/// The place of the receiver in a topic name.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum P2pMode {
    /// `p2p/<client>/<topic>`.
    #[default]
    Prefix,
    /// `<topic>/p2p/<client>`.
    Suffix,
    /// Either. The prefix wins.
    Both,
}

impl P2pMode {
    /// The receiver's client identifier, and the topic that it gets. `None`: an ordinary name.
    pub fn split(self, name: &str) -> Option<(&str, &str)> {
        let by_prefix = || name.strip_prefix("p2p/")?.split_once('/');
        // The broker's own topics contain client identifiers, and a client can be called `p2p`.
        let by_suffix = || {
            let (rest, client_id) = name.rsplit_once('/').filter(|_| !name.starts_with('$'))?;
            Some((client_id, rest.strip_suffix("/p2p")?))
        };
        let found = match self {
            P2pMode::Prefix => by_prefix(),
            P2pMode::Suffix => by_suffix(),
            P2pMode::Both => by_prefix().or_else(by_suffix),
        };
        found.filter(|(client_id, topic)| !client_id.is_empty() && !topic.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::P2pMode::*;

    #[test]
    fn only_a_whole_address_in_the_place_of_the_mode_counts() {
        for (mode, name, expected) in [
            (Prefix, "p2p/c/a/b", Some(("c", "a/b"))),
            (Suffix, "a/b/p2p/c", Some(("c", "a/b"))),
            (Both, "a/p2p/c", Some(("c", "a"))),
            (Both, "p2p/c/p2p/d", Some(("c", "p2p/d"))),
            (Prefix, "a/p2p/c", None),
            (Suffix, "p2p/c/a", None),
            (Both, "p2p/c", None),
            (Both, "p2p//a", None),
            (Both, "p2p/c/", None),
            (Both, "/p2p/c", None),
            (Both, "a/xp2p/c", None),
            (Both, "$SYS/clients/p2p/connected", None),
        ] {
            assert_eq!(mode.split(name), expected, "{name}");
        }
    }
}
