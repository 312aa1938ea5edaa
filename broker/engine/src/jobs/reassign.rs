//! Decides whether a job stays with its member, moves to another one, or waits. The shards and the leader collect the
//! facts, and execute the decision.

use raftmq_mqtt::share::Load;

/// A connected member hangs if jobs wait for it, and it has acknowledged nothing for this time.
pub(super) const HUNG_MS: u64 = 3_000;
/// A member is behind if a job has waited this long to be sent. A member that keeps up clears a burst sooner.
const BEHIND_MS: u64 = 1_000;
/// A persistent member keeps its jobs for this time after a disconnect, because most clients return at once.
const RETURN_MS: u64 = 1_000;
/// The same for its QoS 1 jobs in flight. A worker that restarts may have done them, and only it can know.
pub const RESTART_MS: u64 = 20_000;

/// The state of the member that has a job, or that was chosen for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Member {
    /// It gets a new job.
    Chosen(Load),
    /// It is connected, and unsent jobs have waited for `for_ms`. It has acknowledged nothing for `silent_ms`.
    Behind { for_ms: u64, silent_ms: u64 },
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
    /// Whether it was in flight with QoS 1 when its member disconnected.
    pub is_begun: bool,
    /// For a job that goes from shard to shard: the members that have handed it on, and the other members of its group.
    pub hops_and_others: Option<(usize, usize)>,
}

/// How well a member can take a job, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Fitness {
    /// Connected, and likely to begin the job soon.
    Idle = 0,
    /// Connected, with room. It may be slow, or hang.
    Busy = 1,
    /// Connected, with room, and with a backlog on disk. Only `Record::HandedOn` gets a job past that.
    Backlogged = 2,
    /// Offline, with room.
    Absent = 3,
    /// Its policy decides the fate of the job.
    Full = 4,
    /// It may not read the job, which can only wait in its queue.
    Denied = 5,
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
        Member::Behind { for_ms, .. } if for_ms < BEHIND_MS => Step::Wait,
        Member::Offline { for_ms } if for_ms < RETURN_MS => Step::Wait,
        _ if job.is_pinned => Step::Keep,
        Member::Chosen(load) if has_hops(&|others| load.hops_max(others)) => {
            Step::Move(Fitness::Full)
        }
        Member::Chosen(_) => Step::Keep,
        // The job is in no danger, so it moves only to a member that is known to work.
        Member::Behind { silent_ms, .. } if silent_ms < HUNG_MS => Step::Move(Fitness::Idle),
        Member::Behind { .. } => Step::Move(Fitness::Busy),
        Member::Offline { .. } if !job.is_begun => Step::Move(Fitness::Busy),
        Member::Offline { for_ms } if for_ms < RESTART_MS => Step::Wait,
        Member::Offline { .. } => Step::Move(Fitness::Backlogged),
    }
}

#[cfg(test)]
mod tests {
    use super::{Fitness::*, Step::*, *};

    #[test]
    fn a_pinned_job_moves_only_if_its_member_can_never_do_it() {
        let behind = |for_ms, silent_ms| Member::Behind { for_ms, silent_ms };
        for (member, free, pinned) in [
            (Member::Chosen(Load::Free), Keep, Keep),
            (Member::Chosen(Load::Stalled), Move(Full), Keep),
            (behind(999, 0), Wait, Wait),
            (behind(1_000, 2_999), Move(Idle), Keep),
            (behind(3_000, 3_000), Move(Busy), Keep),
            (Member::Offline { for_ms: 999 }, Wait, Wait),
            (Member::Offline { for_ms: 1_000 }, Move(Busy), Keep),
            (Member::Denied, Move(Absent), Move(Absent)),
            (Member::Leaving, Wait, Wait),
            (Member::Gone, Move(Denied), Move(Denied)),
        ] {
            let job = |is_pinned| Job {
                is_pinned,
                ..Job::default()
            };
            let steps = [false, true].map(|is_pinned| reassign(member, job(is_pinned)));
            assert_eq!(steps, [free, pinned], "{member:?}");
        }
    }

    #[test]
    fn a_job_in_flight_waits_for_a_worker_that_restarts() {
        let step = |for_ms, is_pinned| {
            let job = Job {
                is_pinned,
                is_begun: true,
                hops_and_others: None,
            };
            reassign(Member::Offline { for_ms }, job)
        };
        assert_eq!(step(19_999, false), Wait);
        assert_eq!(step(20_000, false), Move(Backlogged));
        assert_eq!(step(20_000, true), Keep);
    }

    #[test]
    fn a_job_stops_later_the_less_its_members_can_do_with_it() {
        let hops_of = |member, others| {
            let job = |hops| Job {
                hops_and_others: Some((hops, others)),
                ..Job::default()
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
