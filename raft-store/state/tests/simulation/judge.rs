//! The guarantees that no single client can check.

use raftmq_state::queues::{SessionId, Stage, TABLE_LOG};

use crate::cluster::Cluster;
use crate::group::Proposal;
use crate::ledger::{Expected, Kind, Serial, serial};
use crate::node::{Duty, Purpose};
use crate::table::{PERSISTENT, SHARED, granted};

impl Cluster {
    /// Each session that had its SUBACK before `sent_at`, and is still subscribed, must get the message.
    pub fn expect_arrival(&mut self, serial: Serial, sent_at: u64) {
        let fate = &mut self.ledger.fates[serial];
        for client in self
            .clients
            .iter()
            .filter(|client| granted(client.number, fate.topic, fate.qos) > 0)
        {
            if let Some((session, subscription)) =
                client.session.zip(client.subscriptions[fate.topic])
                && subscription.acknowledged_at.is_some_and(|at| at < sent_at)
            {
                fate.expected.push(Expected {
                    client: client.number,
                    session,
                    subscribed_at: subscription.sent_at,
                });
            }
        }
    }

    pub fn judge_acknowledgement(&mut self, serial: Serial) {
        self.ledger.count("acknowledged message");
        self.ledger.fates[serial].acknowledged_at = Some(self.now);
        let fate = &self.ledger.fates[serial];
        if fate.kind != Kind::Plain && fate.stores == 0 {
            self.ledger
                .fail_message(serial, "is acknowledged and not in the table");
        } else if fate.kind != Kind::Delayed {
            self.expect_arrival(serial, fate.sent_at);
        }
    }

    /// A node reads a QoS 2 message of a persistent session.
    pub fn note_qos_2(&mut self, serial: Serial, session: SessionId) {
        let fate = &mut self.ledger.fates[serial];
        if fate.is_repeated && self.table.session(session).is_none() {
            (fate.outlives_session, fate.stream) = (true, None);
        }
    }

    pub fn judge_store(&mut self, serial: Serial, epoch: u64) {
        let fate = &mut self.ledger.fates[serial];
        fate.stores += 1;
        if fate.counted_by.is_some_and(|first| first < epoch) && !fate.outlives_session {
            self.ledger.fail_message(serial, "is stored again");
        } else if fate.stores == 1 {
            self.ledger.count("retained or delayed QoS 2");
        } else {
            self.ledger.count("connection ends between the two commits");
        }
    }

    /// A node sends an expired message.
    pub fn judge_expired(&mut self, serial: Serial, session: SessionId) {
        self.ledger.count("expired message is resent");
        if !self.ledger.fates[serial].sent_to.contains(&session) {
            self.ledger
                .fail_message(serial, "is first sent after its expiry");
        }
    }

    /// Applies a committed proposal to the reference replica.
    pub fn judge_commit(&mut self, proposal: &Proposal) {
        self.trace(format_args!("committed: {:?}", proposal.purpose));
        let (queues, ledger) = (&mut self.group.reference.queues, &mut self.ledger);
        match proposal.purpose {
            Purpose::Duty(Duty::CarryWill {
                client,
                epoch,
                place,
            }) if place > queues.carried(TABLE_LOG) && ledger.latest_epochs[client] > epoch => {
                ledger.fail(format!(
                    "a later connection of client {client} overtook its will"
                ));
            }
            Purpose::Duty(Duty::End(session)) => {
                // A share group loses the QoS 2 messages that the ended member may have.
                if let Some(queue) = queues.queue(session) {
                    let begun = queue.after(0).filter(|d| {
                        d.stage != Stage::Waiting || queue.is_connected() && d.packet_id != 0
                    });
                    for delivery in
                        begun.filter(|d| d.options().qos == 2 && !d.options().group.is_empty())
                    {
                        ledger.fates[serial(queues.message(delivery))]
                            .excused
                            .insert(queue.client_id().parse().expect("a number"));
                    }
                }
            }
            Purpose::Disconnected { claim, ref open } => {
                if queues
                    .queue(claim.session)
                    .is_some_and(|queue| queue.epoch() == claim.epoch)
                {
                    ledger.count("end is reported in time");
                    open.iter().for_each(|serial| {
                        _ = ledger.fates[*serial].reported_for.insert(claim.session)
                    });
                } else {
                    ledger.count("end is reported too late");
                }
            }
            _ => {}
        }
        let stale = queues
            .apply(proposal.records.as_bytes(), ledger)
            .expect("records");
        if stale.is_empty()
            && let Purpose::Published {
                client,
                epoch,
                serial,
                ..
            } = proposal.purpose
        {
            ledger.fates[serial].counted_by.get_or_insert(epoch);
            ledger.latest_epochs[client] = ledger.latest_epochs[client].max(epoch);
        }
    }

    /// Checks a cluster that is at rest.
    pub fn judge_end(&mut self) {
        for serial in 0..self.ledger.fates.len() {
            let fate = &self.ledger.fates[serial];
            if let Some(expected) = fate
                .expected
                .iter()
                .find(|expected| self.misses(serial, expected))
            {
                self.ledger
                    .fail_message(serial, &format!("is lost for client {}", expected.client));
            } else if fate.is_refused
                && fate.arrivals > 0
                && (fate.qos == 2 && !fate.outlives_session || !fate.is_repeated)
            {
                self.ledger.fail_message(serial, "is refused and delivered");
            }
        }
        for client in &self.clients {
            client.judge_order(&mut self.ledger, 1);
            client.judge_order(&mut self.ledger, 2);
            if !client.unreleased.is_empty() {
                self.ledger
                    .fail(format!("client {} never gets a PUBREL", client.number));
            }
        }
        let reference = &self.group.reference;
        if reference.queues.message_bytes() > 0
            || reference
                .queues
                .iter()
                .any(|(_, queue)| queue.unreleased().len() > 0)
        {
            self.ledger
                .fail("memory or a packet identifier is never freed");
        }
        if self
            .nodes
            .iter()
            .any(|node| node.replica.image() != reference.image())
        {
            self.ledger.fail("the replicas differ at the end");
        }
    }

    fn misses(&self, serial: Serial, expected: &Expected) -> bool {
        let (fate, client) = (&self.ledger.fates[serial], &self.clients[expected.client]);
        let may_expire =
            fate.expires_at.is_some() && !fate.reported_for.contains(&expected.session);
        if client.session != Some(expected.session) || may_expire || fate.is_large {
            return false;
        }
        let is_subscribed = client.subscriptions[fate.topic]
            .is_some_and(|own| own.sent_at == expected.subscribed_at);
        if fate.topic == SHARED {
            return is_subscribed && fate.arrivals == 0 && fate.excused.is_empty();
        }
        // A queue is delivered after UNSUBSCRIBE, too.
        (is_subscribed || client.number < PERSISTENT)
            && client.copies(serial) == 0
            && !fate.excused.contains(&client.number)
    }
}
