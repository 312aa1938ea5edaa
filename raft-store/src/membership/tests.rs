//! The steps in which a group's Raft changes its members.

use openraft::{EntryPayload, RaftLogReader};

use super::queues::change_voters_jointly;
use super::*;
use crate::fixtures::group::start_leading;
use crate::fixtures::peer::{PEER, Peer};
use crate::fixtures::waiting::{TestResult, stays_pending, until};

#[tokio::test]
async fn a_change_right_after_an_election_waits_until_the_leader_may_make_it() -> TestResult {
    let mut peer = Peer::start().await?;
    let (_dir, group) = start_leading(&peer).await?;
    let change = ChangeMembers::SetNodes(BTreeMap::from([(PEER, peer.member())]));
    let mut changing = Box::pin(change_members(&group.leader, change, Former::Stay));
    assert!(stays_pending(&mut changing).await, "no quorum has answered");

    let mut first_entries = peer.next().await?;
    while first_entries.request.entries.is_empty() {
        first_entries.confirm();
        first_entries = peer.next().await?;
    }
    group.leader.raft.trigger().heartbeat().await?;
    peer.next().await?.confirm();
    until(|| group.metrics().last_quorum_acked.is_some()).await?;
    assert!(stays_pending(&mut changing).await, "no entry is committed");

    first_entries.confirm();
    Ok(peer.follow_during(changing).await??)
}

#[tokio::test]
async fn the_voters_of_the_queues_change_jointly_even_by_one_node() -> TestResult {
    let mut peer = Peer::start().await?;
    let (_dir, mut group) = start_leading(&peer).await?;
    let own = group.leader.local.raft_id;
    let both = BTreeSet::from([own, PEER]);
    let alone = BTreeSet::from([own]);
    for voters in [&alone, &both] {
        let changing = change_voters_jointly(&group.leader, voters);
        peer.follow_during(changing).await??;
    }
    let entries = group.log.try_get_log_entries(1..).await?;
    let steps = entries.iter().filter_map(|entry| match &entry.payload {
        EntryPayload::Membership(members) => Some(Vec::from_iter(members.get_joint_config())),
        _ => None,
    });
    let expected = [
        vec![&both, &alone],
        vec![&alone],
        vec![&alone, &both],
        vec![&both],
    ];
    assert_eq!(Vec::from_iter(steps), expected);
    Ok(())
}
