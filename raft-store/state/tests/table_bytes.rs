//! The bytes that the table accounts for, against those that it asks the allocator for. `RAFTMQ_SEED` repeats one run.

use bytes::Bytes;
use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};
use prost::Message as _;
use raftmq_proto::v1::{self, op::Kind};
use raftmq_state::table::{Outcome, Table};

const SEEDS: u64 = 24;
const STEPS: usize = 2_500;
/// The partitions of the hash tables, which a few items already allocate.
const FIXED_BYTES: i64 = 32 << 10;

struct Run {
    table: Table,
    index: u64,
    random: TestRng,
    /// The scale of all names and payloads in this run.
    length_max: usize,
    epochs: [u64; 400],
}

impl Run {
    fn below(&mut self, end: usize) -> usize {
        self.random.next_u32() as usize % end
    }

    /// Names share a long prefix in pairs, which is the worst case for the routing index.
    fn name(&self, number: usize) -> String {
        let filling = "x".repeat(number / 2 * 7_919 % self.length_max);
        format!("{}/{filling}/{}", number / 2, number % 2)
    }

    fn any_name(&mut self, count: usize) -> String {
        let number = self.below(count);
        self.name(number)
    }

    fn message(&mut self) -> v1::Message {
        v1::Message {
            topic: self.any_name(1_000),
            payload: vec![1; self.below(4).min(1) * self.below(self.length_max)].into(),
            properties: vec![1; self.below(self.length_max)].into(),
            expiry_seconds: (self.below(2) == 0).then_some(3_600),
            client_id: self.any_name(400),
            retain: self.below(2) == 0,
            qos: 1,
            received_at_ms: 0,
            owner: String::new(),
        }
    }

    fn subscriptions(&mut self) -> Vec<v1::Subscription> {
        let count = 1 + self.below(12);
        let one = |_| {
            let kind = self.below(4);
            v1::Subscription {
                filter: self.any_name(3_000),
                share: match kind {
                    0 => self.any_name(20).replace('/', "-"),
                    _ => String::new(),
                },
                limit: u32::from(kind == 1) * 100,
                options: 1,
                id: 0,
            }
        };
        (0..count).map(one).collect()
    }

    /// A command of one of the kinds whose bit is set.
    fn command(&mut self, client: usize, kinds: usize) -> Kind {
        let (client_id, epoch) = (self.name(client), self.epochs[client]);
        match self.below(8) {
            kind if kind == 0 || kinds >> kind & 1 == 0 => Kind::ClaimSession(v1::ClaimSession {
                client_id,
                node_id: 1,
                clean_start: self.below(8) == 0,
                expiry_seconds: 3_600,
                will: (self.below(2) == 0).then(|| v1::Will {
                    message: Some(self.message()),
                    delay_seconds: self.below(2) as u32,
                }),
                attributes: Some(v1::ClientAttributes {
                    username: self.any_name(400),
                    ..Default::default()
                }),
                ..Default::default()
            }),
            1 => Kind::Subscribe(v1::Subscribe {
                client_id,
                epoch,
                subscriptions: self.subscriptions(),
                ..Default::default()
            }),
            2 => Kind::Unsubscribe(v1::Unsubscribe {
                client_id,
                epoch,
                subscriptions: self.subscriptions(),
            }),
            3 => Kind::SetRetained(v1::SetRetained {
                message: Some(self.message()),
                epoch: 0,
            }),
            4 => Kind::DelayPublish(v1::DelayPublish {
                message: Some(self.message()),
                due_ms: 1_000,
                messages_max: u64::MAX,
                by_api: false,
                user: String::new(),
            }),
            5 => Kind::SetBan(v1::SetBan {
                ban: Some(v1::Ban {
                    of: v1::BanOf::Client.into(),
                    who: format!("banned {}", self.any_name(400)),
                    until_ms: Some(1_000),
                    ..Default::default()
                }),
            }),
            6 => Kind::ReleaseSession(v1::ReleaseSession {
                client_id,
                epoch,
                reason: "keep alive timeout".into(),
                ..Default::default()
            }),
            _ => Kind::EndSession(v1::EndSession {
                client_id,
                ..Default::default()
            }),
        }
    }

    fn apply(&mut self, kind: Kind) -> Option<Outcome> {
        self.index += 1;
        let batches = vec![v1::Batch {
            node_id: 1,
            incarnation: 1,
            first_seq: self.index,
            ops: vec![v1::Op { kind: Some(kind) }],
        }];
        let encoded = Bytes::from(v1::Entry { batches }.encode_to_vec());
        let entry = v1::Entry::decode(encoded).expect("an entry");
        self.table.apply(self.index, &entry).outcomes.pop()?.pop()
    }
}

fn check(seed: u64) {
    let key = [seed.to_le_bytes(); 4].concat();
    let mut run = Run {
        table: Table::new(),
        index: 0,
        random: TestRng::from_seed(RngAlgorithm::ChaCha, &key),
        length_max: [4, 60, 3_000][seed as usize % 3],
        epochs: [0; 400],
    };
    run.apply(Kind::NodeUp(v1::NodeUp {
        node_id: 1,
        incarnation: 1,
        ..Default::default()
    }));
    run.apply(Kind::FormQueues(v1::FormQueues::default()));
    let kinds = run.below(256);
    let measured = allocation_counter::measure(|| {
        for _ in 0..STEPS {
            let client = run.below(run.epochs.len());
            let command = run.command(client, kinds);
            if let Some(Outcome::Claimed { epoch, .. }) = run.apply(command) {
                run.epochs[client] = epoch.0;
            }
        }
    });
    let (accounted, allocated) = (run.table.bytes() as i64, measured.bytes_current);
    println!("seed {seed}: {accounted} bytes accounted, {allocated} allocated");
    assert!(allocated <= accounted + FIXED_BYTES, "seed {seed}");
    assert!(accounted <= 3 * allocated, "seed {seed}");

    let mut file = Vec::new();
    run.table.freeze().write_to(&mut file).expect("a snapshot");
    let loaded = Table::read_from(&mut &file[..]).expect("a table");
    assert_eq!(
        loaded.bytes(),
        run.table.bytes(),
        "seed {seed}: counts have drifted"
    );
}

#[test]
fn the_table_accounts_for_at_least_what_it_allocates() {
    match std::env::var("RAFTMQ_SEED").map(|seed| seed.parse()) {
        Ok(Ok(seed)) => check(seed),
        _ => (0..SEEDS).for_each(check),
    }
}
