//! Runs in which clients of MQTT 3.1.1 connect with new identifiers, until their sessions would have filled the table
//! twice. Halfway, the leader dies.
//!
//! No client may be refused. The first of these sessions must have ended, and the later ones must remain. An older session
//! that was once resumed must get each acknowledged message (G3).

use crate::run::{Run, Stuck};
use crate::{inspection, node::Setup};

const CLIENTS: usize = 100;
/// With this length, the small table holds about 45 sessions.
const CLIENT_ID_BYTES: usize = 1_000;
/// At this rate, the sessions that are too young to be abandoned take less than half of the table.
const PAUSE_MS: u64 = 100;

pub(super) fn adjust(setup: &mut Setup, seed: u64) {
    setup.nodes = if seed % 2 == 1 { 1 } else { 3 };
    setup.has_small_table = true;
}

fn client_id(number: usize) -> String {
    format!("{number:0CLIENT_ID_BYTES$}")
}

impl Run {
    pub(super) fn phases_with_random_ids(&mut self) -> Result<(), Stuck> {
        self.await_health()?;
        self.visit_v3("worker")?;
        self.queue_for_worker()?;
        for number in 0..CLIENTS {
            if number == CLIENTS / 2 {
                let leader = self.cluster.leader().unwrap_or(1);
                self.end_somehow(leader, 100);
                self.await_health()?;
            }
            self.visit_v3(&client_id(number))?;
            self.pass(PAUSE_MS)?;
        }
        self.expect_worker_to_resume()?;
        let is_present = self.visit_v3(&client_id(CLIENTS * 3 / 4))?;
        self.require(is_present, "more sessions have ended than the table needs")?;
        let is_present = self.visit_v3(&client_id(0))?;
        self.require(!is_present, "the oldest abandoned session remains")?;
        inspection::compare_nodes(self)
    }
}
