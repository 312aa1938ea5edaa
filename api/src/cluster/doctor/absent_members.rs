//! Members of share groups that have left with QoS 2 jobs. No other member may get these [MQTT-4.8.2-5].

use std::cmp::Reverse;

use raftmq_api_types::Severity;

use super::{Evidence, Finding};
use crate::cluster::evidence::answered;
use crate::node::AbsentMember;

/// Maximum number of members reported, worst first.
const NAMED_MAX: usize = 10;

const FIX: &str = "Start a worker with this client identifier and a persistent session: it gets these jobs. \
    Ending the session deletes them, by raftmq ctl kick, by a clean start or by its expiry. They then count as lost \
    (session_ended). With QoS 1, the jobs of an absent member go to the others, unless the strategy pins them.";

pub(super) fn findings(evidence: &Evidence) -> Vec<Finding> {
    let reports = answered(&evidence.nodes);
    let mut members = Vec::from_iter(reports.flat_map(|(_, answer)| &answer.absent_members));
    members.sort_by_key(|member| Reverse(member.jobs));
    members.into_iter().take(NAMED_MAX).map(finding).collect()
}

fn finding(member: &AbsentMember) -> Finding {
    let message = format!(
        "In the share group '{}' of '{}', the offline member '{}' holds QoS 2 jobs ({}). It may have seen them, so no \
         other member can get them.",
        member.share, member.filter, member.client_id, member.jobs
    );
    Finding::new(Severity::Warning, "share_group_member_absent", message)
        .shown_by("share", member.share.as_str())
        .shown_by("filter", member.filter.as_str())
        .shown_by("client_id", member.client_id.as_str())
        .shown_by("jobs", member.jobs)
        .shown_by("offline_seconds", member.offline_ms / 1_000)
        .fixed_by(FIX)
}

#[cfg(test)]
mod tests {
    use super::super::testing::{codes, healthy};
    use super::*;

    #[test]
    fn the_member_with_most_jobs_is_named_first() {
        let mut evidence = healthy();
        assert_eq!(findings(&evidence), []);
        for (node, jobs) in evidence.nodes.iter_mut().zip([3, 20]) {
            let answer = node.answer.as_mut().expect("a report");
            answer.absent_members.push(AbsentMember {
                client_id: format!("worker-{jobs}"),
                jobs,
                ..AbsentMember::default()
            });
        }
        let found = findings(&evidence);
        assert_eq!(codes(&found), ["share_group_member_absent"; 2]);
        assert_eq!(found[0].evidence["client_id"], "worker-20");
    }
}
