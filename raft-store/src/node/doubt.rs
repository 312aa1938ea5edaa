//! The limits on the votes of a node whose data directory may have gone back in time. `rollback` sets and lifts them.

use tokio::sync::watch;
use tonic::Status;

use crate::types::{LogId, Vote, log_id};

/// For each group, the earliest end of a log that gets this node's vote.
type Floors = [Option<LogId>; 2];

/// Later than the end of any log.
pub(crate) fn unreachable_floor() -> Option<LogId> {
    Some(log_id(u64::MAX, 0, 0))
}

/// Whether this node's log may lack entries that it has confirmed.
#[derive(Debug, Default)]
pub(crate) struct Doubt {
    /// `None`: there is no doubt.
    pub(crate) floors: watch::Sender<Option<Floors>>,
}

impl Doubt {
    /// The node votes for no log until `rollback` has heard from enough voters. Returns whether the doubt is new.
    pub(crate) fn raise(&self) -> bool {
        self.floors.send_if_modified(|floors| {
            let is_new = floors.is_none();
            floors.get_or_insert([unreachable_floor(); 2]);
            is_new
        })
    }

    /// A candidate needs a log that ends here or later. That includes this node.
    pub(crate) fn floor(&self, group: u32) -> Option<LogId> {
        let floors = *self.floors.borrow();
        *floors?.get(group as usize)?
    }

    /// Refuses a leader that is older than the latest entry of the other voters, or any while that is unknown.
    pub(crate) fn check_leader(&self, group: u32, leader: Vote) -> Result<(), Status> {
        match self
            .floor(group)
            .is_some_and(|floor| leader.leader_id < floor.leader_id)
        {
            true => Err(Status::unavailable(
                "this node doubts its log, and may have followed a later leader",
            )),
            false => Ok(()),
        }
    }

    /// Whether the node votes for no log at all.
    pub(crate) fn abstains(&self) -> bool {
        let floors = *self.floors.borrow();
        floors.is_some_and(|floors| floors.contains(&unreachable_floor()))
    }
}
