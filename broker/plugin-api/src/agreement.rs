//! Compares a part of this node's plugin files with those of the other nodes.
//!
//! Files differ during every rollout, and when an operator forgets a node. So a plugin puts a [`Fingerprint`] of each
//! part that can cost data into [`Extensions::fingerprints`](super::Extensions::fingerprints), and asks
//! [`Host::agreement`](super::Host::agreement) before it deletes, skips or sets a limit of the cluster.

use crate::AccessRules;
use sha2::{Digest, Sha256};

/// A hash of settings. The cluster state stores it, so the settings must not contain secrets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint(pub u64);

impl Fingerprint {
    /// The part of `rmqtt-acl`.
    pub const ACCESS_RULES: &str = "access rules";
    /// The part of `rmqtt-message-storage`.
    pub const MESSAGE_STORAGE: &str = "message storage";

    /// Equal settings must give the same text on every node.
    pub fn of(settings: &str) -> Fingerprint {
        let digest = Sha256::digest(settings);
        Fingerprint(digest.first_chunk().copied().map_or(0, u64::from_be_bytes))
    }
}

/// The access rules, in the form in which nodes with different files exchange them.
pub struct RuleText {
    /// This node's rules, without passwords.
    pub text: String,
    /// Reads the text of another node. The result allows at least what that node allows.
    pub parse: fn(&str) -> Option<AccessRules>,
}

/// The latest report of another node about one part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FileReport {
    /// Its files have the part.
    Has(Fingerprint),
    /// Its files lack the part.
    Lacks,
    /// It is up, and has not reported yet.
    Pending,
    /// It is down, and has never reported.
    Absent,
}

/// How this node's version of a part relates to those of the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Agreement {
    /// A majority has the same. Only this permits a step that cannot be undone.
    Majority,
    /// A majority has another version. The node should leave the work to them.
    Minority,
    /// No version has a majority, or this node cannot know yet.
    Split,
    /// The reports that are on their way will decide.
    Pending,
}

impl Agreement {
    /// Counts the votes. `own` is `None` if this node's files lack the part.
    ///
    /// A bridge may be configured on some nodes only. So the nodes that lack a part vote on its removal, but not on its
    /// content.
    pub fn of(own: Option<Fingerprint>, others: impl IntoIterator<Item = FileReport>) -> Agreement {
        let own = own.map_or(FileReport::Lacks, FileReport::Has);
        let has_vote =
            |report: &FileReport| own == FileReport::Lacks || *report != FileReport::Lacks;
        let votes: Vec<_> = others.into_iter().filter(has_vote).chain([own]).collect();
        let wins = |version: &FileReport| {
            votes.iter().filter(|vote| *vote == version).count() > votes.len() / 2
        };
        if wins(&own) {
            Agreement::Majority
        } else if votes
            .iter()
            .any(|vote| matches!(vote, FileReport::Has(_)) && wins(vote))
        {
            Agreement::Minority
        } else if votes.contains(&FileReport::Pending) {
            Agreement::Pending
        } else {
            Agreement::Split
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{FileReport::*, *};

    #[test]
    fn only_equal_reports_make_a_majority() {
        let [old, new, third] = ["old", "new", "third"].map(Fingerprint::of);
        for (own, others, expected) in [
            (Some(new), [Has(new), Has(old)], Agreement::Majority),
            (Some(old), [Has(new), Has(new)], Agreement::Minority),
            (Some(old), [Has(new), Has(third)], Agreement::Split),
            (Some(old), [Has(new), Absent], Agreement::Split),
            (Some(old), [Has(new), Pending], Agreement::Pending),
            (Some(old), [Lacks, Lacks], Agreement::Majority),
            (None, [Has(new), Has(new)], Agreement::Minority),
            (None, [Absent, Absent], Agreement::Split),
            (None, [Has(new), Lacks], Agreement::Majority),
        ] {
            assert_eq!(Agreement::of(own, others), expected, "{own:?} {others:?}");
        }
    }
}
