//! The operator's commands that remove a node, and let an empty one join.

use super::{Cluster, Job};
use crate::{machine::now_ms, network};
use raftmq_store::Mode;

/// The operator repeats a command that has had no answer for this long.
const COMMAND_MS_MAX: u64 = 10_000;

impl Cluster {
    pub(super) fn operate(&mut self, id: usize) {
        let Some(job) = self.node(id).job.filter(|_| !self.is_operator_away) else {
            return;
        };
        let command = self.node(id).command.clone();
        match (
            job,
            command
                .as_ref()
                .map(|(at_ms, has_succeeded)| (at_ms, has_succeeded.get())),
        ) {
            (Job::Remove, Some((_, Some(true)))) => return self.wipe(id),
            (Job::Join, answer)
                if (self.setup.manages_members || matches!(answer, Some((_, Some(true)))))
                    && self.is_ready(id)
                    && self.votes(id) =>
            {
                (self.node(id).job, self.node(id).command) = (None, None);
                return tracing::info!("node {id} has joined");
            }
            (Job::Join, _) if self.setup.manages_members => return,
            (_, Some((at_ms, None))) if now_ms() < at_ms + COMMAND_MS_MAX => return,
            _ => {}
        }
        let Some(process) = self.any_ready() else {
            return;
        };
        let command = process.begin(|engine| async move {
            let (store, address) = (&engine.store, network::address(id));
            let answer = match job {
                Job::Remove => store.remove(id as u64, Mode::Do).await,
                Job::Join => store.admit(id as u64, &address, Mode::Do).await,
            };
            tracing::info!("{job:?} of node {id}: {answer:?}");
            // An earlier attempt, whose answer was lost, may have done the work.
            answer.is_ok()
                || (job == Job::Remove
                    && store
                        .status()
                        .members
                        .iter()
                        .all(|it| it.node_id != id as u64))
        });
        let node = self.node(id);
        node.command = Some((now_ms(), command));
        node.is_stranger &= job != Job::Join;
    }

    fn votes(&self, id: usize) -> bool {
        let members = self
            .process(id)
            .and_then(|it| it.ask(|engine| engine.store.status().members));
        members
            .iter()
            .flatten()
            .any(|member| member.node_id == id as u64 && member.is_voter)
    }
}
