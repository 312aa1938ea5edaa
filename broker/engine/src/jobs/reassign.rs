//! Decides whether a job stays with its member, moves to another one, or waits. The shards and the leader collect the
//! facts, and execute the decision.

use raftmq_mqtt::share::Load;

/// A connected member hangs if jobs wait for it, and it has acknowledged nothing for this time.
const HUNG_MS: u64 = 3_000;
/// A persistent member keeps its jobs for this time after a disconnect, because most clients return at once.
const RETURN_MS: u64 = 1_000;

/// The state of the member that has a job, or that was chosen for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Member {
    /// It gets a new job.
    Chosen(Load),
    /// It is connected, and has acknowledged nothing for this time.
    Silent { for_ms: u64 },
    /// Its persistent session has had no connection for this time.
    Offline { for_ms: u64 },
    /// It may not read the job.
    Denied,
    /// Its session has ended, but the table still lists it.
    Leaving,
    /// Its session has ended.
    Gone,
}

/// The facts about a job.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Job {
    /// Whether the share strategy ties it to its member, as a hash does.
    pub is_pinned: bool,
    /// For a job that goes from shard to shard: the members that have handed it on, and the other members of its group.
    pub hops_and_others: Option<(usize, usize)>,
}

/// How well a member can take a job, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    /// Connected, and without a backlog as far as the leader knows.
    Idle = 0,
    /// Connected, with room.
    Busy = 1,
    /// Offline, with room.
    Absent = 2,
    /// Its policy decides the fate of the job.
    Full = 3,
    /// It may not read the job, which can only wait in its queue.
    Denied = 4,
}

/// The result of [`reassign`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    Keep,
    /// Ask again later.
    Wait,
    /// To the fittest member, if that is at least as fit as this.
    Move(Fitness),
}

impl Step {
    /// The worst member that may get the job, if it moves.
    pub fn heir(self) -> Option<Fitness> {
        match self {
            Step::Move(worst) => Some(worst),
            Step::Keep | Step::Wait => None,
        }
    }
}

/// What happens to `job` while its member is in this state.
#[inline]
pub(crate) fn reassign(member: Member, job: Job) -> Step {
    // A job counts its hops, so it stops when all members are busy.
    let has_hops = |hops_max: &dyn Fn(usize) -> usize| {
        job.hops_and_others
            .is_none_or(|(hops, others)| hops < hops_max(others))
    };
    match member {
        Member::Leaving => Step::Wait,
        Member::Gone => Step::Move(Fitness::Denied),
        // Even a job that has used up its other hops visits each member once more.
        Member::Denied if has_hops(&|others| Load::Full.hops_max(others) + others) => {
            Step::Move(Fitness::Absent)
        }
        Member::Denied | Member::Chosen(Load::Free) => Step::Keep,
        Member::Silent { for_ms } if for_ms < HUNG_MS => Step::Wait,
        Member::Offline { for_ms } if for_ms < RETURN_MS => Step::Wait,
        _ if job.is_pinned => Step::Keep,
        Member::Chosen(load) if has_hops(&|others| load.hops_max(others)) => {
            Step::Move(Fitness::Full)
        }
        Member::Chosen(_) => Step::Keep,
        // Not to a member with a backlog, or two slow ones would swap their jobs for ever.
        Member::Silent { .. } => Step::Move(Fitness::Idle),
        Member::Offline { .. } => Step::Move(Fitness::Busy),
    }
}

#[cfg(test)]
mod tests {
    use super::{Fitness::*, Step::*, *};

    #[test]
    fn a_pinned_job_moves_only_if_its_member_can_never_do_it() {
        for (member, free, pinned) in [
            (Member::Chosen(Load::Free), Keep, Keep),
            (Member::Chosen(Load::Stalled), Move(Full), Keep),
            (Member::Silent { for_ms: 2_999 }, Wait, Wait),
            (Member::Silent { for_ms: 3_000 }, Move(Idle), Keep),
            (Member::Offline { for_ms: 999 }, Wait, Wait),
            (Member::Offline { for_ms: 1_000 }, Move(Busy), Keep),
            (Member::Denied, Move(Absent), Move(Absent)),
            (Member::Leaving, Wait, Wait),
            (Member::Gone, Move(Denied), Move(Denied)),
        ] {
            let job = |is_pinned| Job {
                is_pinned,
                hops_and_others: None,
            };
            let steps = [false, true].map(|is_pinned| reassign(member, job(is_pinned)));
            assert_eq!(steps, [free, pinned], "{member:?}");
        }
    }

    #[test]
    fn a_job_stops_later_the_less_its_members_can_do_with_it() {
        let hops_of = |member, others| {
            let job = |hops| Job {
                is_pinned: false,
                hops_and_others: Some((hops, others)),
            };
            (0..1_000).find(|hops| reassign(member, job(*hops)) == Keep)
        };
        let members = [
            Member::Chosen(Load::Stalled),
            Member::Chosen(Load::Full),
            Member::Denied,
        ];
        assert_eq!(members.map(|member| hops_of(member, 0)), [Some(0); 3]);
        assert_eq!(
            members.map(|member| hops_of(member, 2)),
            [2, 4, 6].map(Some)
        );
    }
}
