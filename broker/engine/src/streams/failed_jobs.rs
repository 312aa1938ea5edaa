//! The jobs of a consumer group that a member refuses, or leaves unanswered beyond the group's deadline.

use crate::{session::entries::SessionKey, shard::deliver::Deliverer};
use raftmq_mqtt::codec::ReasonCode;
use raftmq_store::{queues::Claim, streams::GroupChange};
use raftmq_telemetry::log_limit::LogLimit;

static HUNG: LogLimit = LogLimit::new(10);

impl Deliverer<'_> {
    /// Returns whether a refused delivery is a job. No other member may then get it [MQTT-4.8.2-6].
    pub(crate) fn record_refused_job(
        &mut self,
        key: SessionKey,
        packet_id: u16,
        reason: ReasonCode,
    ) -> bool {
        // The job may still lack its number.
        self.finish_stream_jobs(key);
        let has_group_rules = self.engine.store.queues().read().has_group_rules();
        let Some(entry) = self.sessions.get_mut(key) else {
            return false;
        };
        let claim = Claim {
            session: entry.id(),
            epoch: entry.ownership.epoch(),
        };
        let number = entry.session.outbound.number_in_flight(packet_id);
        let (Some(readers), Some(number @ 1..)) = (&mut entry.stream_readers, number) else {
            return false;
        };
        let found = readers.members().find_map(|member| {
            let job = member.jobs.open().iter().find(|job| job.number == number)?;
            Some((job.sequences.end - 1, member))
        });
        let Some((sequence, member)) = found else {
            return false;
        };
        if has_group_rules {
            let reason_code = reason as u8;
            member.record(
                claim,
                GroupChange::Refused {
                    sequence,
                    reason_code,
                },
                self.records,
            );
        }
        true
    }

    /// Called once a second for a connection that reads streams. Takes the jobs from its members that hang.
    pub(crate) fn enforce_deadlines(&mut self, key: SessionKey) {
        self.finish_stream_jobs(key);
        let Some(entry) = self.sessions.get_mut(key) else {
            return;
        };
        let claim = Claim {
            session: entry.id(),
            epoch: entry.ownership.epoch(),
        };
        // The node reads no acknowledgement from a paused connection.
        let is_heard = entry
            .connection
            .as_ref()
            .is_some_and(|connection| !connection.paused);
        let Some(readers) = entry.stream_readers.as_mut().filter(|_| is_heard) else {
            return;
        };
        for member in readers.members() {
            // Staged jobs wait for the cluster, and not for the client.
            let is_idle = member.jobs.open().is_empty() && member.jobs.booked().next().is_none();
            if is_idle || member.jobs.staged.is_some() {
                member.jobs.silent_seconds = 0;
                continue;
            }
            member.jobs.silent_seconds += 1;
            let queues = self.engine.store.queues().read();
            let stream = member.booked_in.and_then(|id| queues.stream(id));
            let group = stream.and_then(|stream| stream.reader(member.source.key(claim.session)));
            let Some(group) = group.filter(|_| queues.has_group_rules()) else {
                continue;
            };
            let deadline_seconds = group.rules().deadline_seconds;
            if deadline_seconds == 0 || member.jobs.silent_seconds <= deadline_seconds {
                continue;
            }
            member.jobs.silent_seconds = 0;
            let movable = group.held_by(claim).filter(|jobs| jobs.may_move);
            let lost = Vec::from_iter(movable.map(|jobs| jobs.numbers));
            let Some(first) = lost.first() else {
                continue;
            };
            if HUNG.admit(self.clock.now).is_some() {
                tracing::warn!(
                    client_id = &*entry.client_id,
                    stream = member.source.name,
                    group = member.source.share,
                    deadline_seconds,
                    first_sequence = first.start,
                    "a member has acknowledged no job within its group's deadline; its jobs go to the others"
                );
            }
            member.jobs.is_hung = true;
            member.record(claim, GroupChange::Hung(claim), self.records);
            let sent_upto = entry
                .cursor
                .as_ref()
                .map_or(u64::MAX, |cursor| cursor.read_upto);
            let unsent = member.jobs.forget_unsent(&lost, sent_upto);
            if let Some(cursor) = &mut entry.cursor {
                cursor.withdraw(key, &unsent, self.records);
            }
            self.output.wake();
        }
    }
}
