//! The rules of the state, one by one. `broker/sim` plays them together.

mod broadcasts;
mod connections;
mod counts;
mod encoding;
mod eviction;
mod fed_room;
mod fingerprints;
mod formats;
mod limits;
mod own_spills;
mod packet_ids;
mod publishers;
mod quotas;
mod removal;
mod request_keys;
mod room;
mod sessions;
mod space;
mod spills;
mod standing;
mod stream_limits;
mod streams;

use super::*;

const FIRST: Claim = claim(1, 1);
/// The next connection of the session of [`FIRST`].
const SECOND: Claim = claim(1, 2);
const OTHER: Claim = claim(5, 5);

const ROOMY: QueueLimits = limits(1_000_000, 2, DropPolicy::Newest);

const fn claim(session: u64, epoch: u64) -> Claim {
    Claim {
        session: SessionId(session),
        epoch,
    }
}

const fn limits(waiting_max: u32, window: u16, policy: DropPolicy) -> QueueLimits {
    QueueLimits {
        waiting_max,
        window,
        policy,
        growth: Growth::Unstated,
    }
}

fn owner(claim: Claim, limits: QueueLimits) -> Owner<'static> {
    Owner {
        claim,
        client_id: "c",
        node: 3,
        limits,
    }
}

fn target(claim: Claim, qos: u8) -> Target<'static> {
    Target {
        session: claim.session,
        path: Path::Queue,
        options: Options {
            qos,
            ..Options::default()
        },
    }
}

fn encoded(targets: &[Target<'_>]) -> Vec<u8> {
    let mut bytes = Vec::new();
    targets
        .iter()
        .for_each(|target| target.append_to(&mut bytes));
    bytes
}

fn snapshot(queues: &Queues) -> Vec<u8> {
    let mut bytes = Vec::new();
    queues.write_to(&mut bytes).unwrap();
    bytes
}

/// The serial number that is the frame of a test's message.
fn serial(message: &Message) -> u32 {
    u32::from_le_bytes(*message.frame.first_chunk().unwrap())
}

#[derive(Default)]
struct Seen {
    created: Vec<SessionId>,
    lost: Vec<(u32, Loss)>,
    passed: Vec<u32>,
    sendable: usize,
    /// The messages that only full queues have had.
    dropped: usize,
}

impl Effects for Seen {
    fn created(&mut self, session: SessionId) {
        self.created.push(session);
    }

    fn sendable(&mut self, _: SessionId, _: &Queue) {
        self.sendable += 1;
    }

    fn lost(&mut self, _: &Queue, message: &Message, loss: Loss) {
        self.lost.push((serial(message), loss));
    }

    fn passed(&mut self, _: Target<'_>, message: &Message) {
        self.passed.push(serial(message));
    }
}

/// A state whose messages have serial numbers from 1. Methods without a claim concern the session of [`FIRST`].
#[derive(Default)]
struct Replica {
    queues: Queues,
    seen: Seen,
    last_serial: u32,
    now_ms: u64,
}

impl Replica {
    fn connected(limits: QueueLimits) -> Replica {
        let mut replica = Replica::default();
        replica.connect(FIRST, limits);
        replica
    }

    fn offline(limits: QueueLimits) -> Replica {
        let mut replica = Replica::connected(limits);
        replica.disconnect(FIRST, Some(0));
        replica
    }

    fn apply(&mut self, record: Record<'_>) -> Vec<Claim> {
        let mut records = Records::default();
        records.push(&record);
        let applied = self
            .queues
            .apply(records.as_bytes(), &mut self.seen)
            .unwrap();
        // A recount of a large state after each record would take quadratic time.
        let mut lengths = self.queues.iter().map(|it| it.1.delivery_count());
        if lengths.len() <= 100 && lengths.all(|length| length <= 1_000) {
            self.queues.validate().unwrap();
        }
        self.seen.dropped += applied.dropped.len();
        applied.stale
    }

    /// Replaces the state by its snapshot.
    fn reload(&mut self) {
        let saved = snapshot(&self.queues);
        self.queues = Queues::read_from(&mut &saved[..]).unwrap();
        assert_eq!(snapshot(&self.queues), saved);
    }

    fn connect(&mut self, claim: Claim, limits: QueueLimits) -> Vec<Claim> {
        self.apply(Record::Claimed(owner(claim, limits)))
    }

    fn disconnect(&mut self, claim: Claim, sent_upto: Option<u64>) {
        self.apply(Record::Disconnected { claim, sent_upto });
    }

    fn done(&mut self, claim: Claim, number: u64) {
        self.apply(Record::Done {
            claim,
            first: number,
            last: number,
        });
    }

    fn publish(&mut self, source: Source, targets: &[Target<'_>]) -> Vec<Claim> {
        self.last_serial += 1;
        let (frame, targets) = (&self.last_serial.to_le_bytes(), &encoded(targets));
        self.apply(Record::Published {
            source,
            at_ms: self.now_ms,
            frame,
            targets,
        })
    }

    /// Publishes one message for each QoS.
    fn fill(&mut self, levels: &[u8]) {
        for qos in levels {
            self.publish(Source::Unchecked, &[target(FIRST, *qos)]);
        }
    }

    /// Imports QoS 2 deliveries with these stages and packet identifiers, and the unreleased identifier 7.
    fn import(&mut self, all: &[(Stage, u16)]) {
        self.import_as(FIRST, all);
    }

    fn import_as(&mut self, claim: Claim, all: &[(Stage, u16)]) {
        let (mut deliveries, options) = (Vec::new(), target(FIRST, 2).options);
        for &(stage, packet_id) in all {
            self.last_serial += 1;
            let frame = &self.last_serial.to_le_bytes();
            ImportedDelivery {
                stage,
                packet_id,
                options,
                at_ms: 0,
                frame,
            }
            .append_to(&mut deliveries);
        }
        self.apply(Record::Imported {
            owner: owner(claim, ROOMY),
            unreleased: &[[7, 0]],
            deliveries: &deliveries,
        });
    }

    fn queue(&self) -> &Queue {
        self.queues.queue(FIRST.session).unwrap()
    }

    fn serials(&self) -> Vec<u32> {
        self.queue()
            .after(0)
            .map(|d| serial(self.queues.message(d)))
            .collect()
    }

    fn stages(&self) -> Vec<Stage> {
        self.queue().after(0).map(|d| d.stage).collect()
    }

    fn ids(&self) -> Vec<u16> {
        self.queue().after(0).map(|d| d.packet_id).collect()
    }
}
