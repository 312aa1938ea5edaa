//! A CONNECT does not overtake the last packets of the client's old connection on the same node.

use super::rig::*;
use crate::{
    connect::old_connection::wait_for_old_connection,
    shard::{Shard, connection::read_barrier},
};
use futures::FutureExt;

#[test]
fn packets_behind_the_read_barrier_count_as_unread_until_their_connection_runs() {
    let rig = Rig::start();
    let client = rig.client("hasty");
    let is_held = client.turn(|shard, key| {
        let shard: &mut Shard = shard;
        connection(shard, key).is_at_read_barrier = true;
        let waited = vec![(key, connection(shard, key).id)];
        shard.read_barrier.finish_round(waited, &mut shard.sessions);
        read_barrier::holds(&shard.sessions, "hasty")
    });
    assert!(is_held);
    client.subscribe("t");
    assert!(!client.turn(|shard, _| read_barrier::holds(&shard.sessions, "hasty")));
}

/// The connection's task can read DISCONNECT between any two polls of the wait.
#[test]
fn the_wait_does_not_end_before_the_task_of_the_release_has_run() {
    let rig = Rig::start();
    for polls in 0.. {
        let id = format!("hasty-{polls}");
        let client = rig.client(&id);
        let is_waiting = client.task(move |shard| async move {
            let key = shard.lock().sessions.find(&id).expect("a session");
            let mut wait = std::pin::pin!(wait_for_old_connection(&shard, &id));
            if (0..polls).any(|_| wait.as_mut().now_or_never().is_some()) {
                return None;
            }
            Shard::enter(&shard).disconnector().goodbye(key, true, None);
            Some(wait.now_or_never().is_none())
        });
        match is_waiting {
            Some(is_waiting) => assert!(is_waiting, "after {polls} polls"),
            None => return assert!(polls > 1, "the wait lets the connection read"),
        }
    }
}
