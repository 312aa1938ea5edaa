//! The decision of the access rules, as the response shows it.

use raftmq_api_types::Acl;
use raftmq_proto::v1::AclOutcome;

use super::{Answers, publishers_own};
use crate::node::{AclVerdict, ExplainReply};

/// Also used when a node does not answer.
const NOT_CHECKED: &str = "not_checked";

pub(super) fn acl<'a>(verdict: Option<&'a AclVerdict>) -> Acl<'a> {
    let Some(verdict) = verdict else {
        return Acl {
            acl: NOT_CHECKED,
            acl_rule: None,
            acl_source: None,
            acl_role: None,
            acl_why: "its node does not say",
        };
    };
    Acl {
        acl: &verdict.verdict,
        acl_rule: verdict.rule,
        acl_source: Some(&*verdict.source).filter(|source| !source.is_empty()),
        acl_role: Some(&*verdict.role).filter(|role| !role.is_empty()),
        acl_why: &verdict.why,
    }
}

/// Prefers the decision of the node to which the publisher is connected, then that of the node where it would
/// publish.
fn of_publisher<'a>(view: &'a ExplainReply, answers: &'a Answers) -> Option<&'a AclVerdict> {
    publishers_own(answers).unwrap_or(view).publish.as_ref()
}

pub(super) fn publisher_acl<'a>(view: &'a ExplainReply, answers: &'a Answers) -> Acl<'a> {
    acl(of_publisher(view, answers))
}

pub(super) fn denies_publisher(view: &ExplainReply, answers: &Answers) -> bool {
    of_publisher(view, answers).is_some_and(|verdict| match verdict.outcome() {
        // A node of 0.6.0 sends only the word.
        AclOutcome::Unspecified => acl(Some(verdict)).denies(),
        outcome => outcome == AclOutcome::Denied,
    })
}
