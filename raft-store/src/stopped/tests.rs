//! Directories that a running cluster leaves only by chance, written entry by entry.

use std::assert_matches;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use openraft::EntryPayload;
use prost::Message;
use raftmq_proto::v1::{self, op::Kind};

use super::*;
use crate::queues::{
    self, Claim, DropPolicy, Growth, Options, QueueLimits, Record, Records, SessionId, Source,
    TABLE_LOG, Target,
};
use crate::rollback::origin::Origin;
use crate::storage::identity::DataDir;
use crate::storage::log::offline;
use crate::storage::segments::Owner;
use crate::types::{Command, LogEntry, Member, Membership, QUEUES_GROUP, TABLE_GROUP, log_id};

type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

/// The Raft id of node 2.
const OTHER: u64 = 22;

/// The logs of node 1, which no leader has confirmed. Node 2 proposes everything.
struct Logs {
    dir: tempfile::TempDir,
    identity: Identity,
    entries: [Vec<LogEntry>; 2],
}

impl Logs {
    fn new() -> TestResult<Self> {
        let dir = tempfile::tempdir()?;
        let mut data = DataDir::open(dir.path(), 1, "one")?;
        data.join_cluster("old")?;
        let mut logs = Self {
            identity: data.identity().clone(),
            entries: Default::default(),
            dir,
        };
        let member = |node_id| {
            Arc::new(Member {
                node_id,
                ..Member::default()
            })
        };
        let members = BTreeMap::from([(logs.identity.raft_id, member(1)), (OTHER, member(2))]);
        for group in [TABLE_GROUP, QUEUES_GROUP] {
            let membership = Membership::from(members.clone());
            logs.push(group, EntryPayload::Membership(membership));
        }
        logs.command(Kind::FormQueues(v1::FormQueues::default()));
        logs.command(Kind::NodeUp(v1::NodeUp {
            node_id: 2,
            incarnation: 1,
            raft_id: OTHER,
            ..Default::default()
        }));
        Ok(logs)
    }

    fn push(&mut self, group: u32, payload: EntryPayload<Command, Membership>) {
        let entries = &mut self.entries[group as usize];
        let log_id = log_id(1, OTHER, entries.len() as u64);
        entries.push(LogEntry { log_id, payload });
    }

    fn push_command(&mut self, group: u32, entry: &impl Message) {
        let command = Command {
            only_in_term: 0,
            entry: entry.encode_to_vec().into(),
        };
        self.push(group, EntryPayload::Normal(command));
    }

    fn command(&mut self, kind: Kind) {
        let batches = vec![v1::Batch {
            node_id: 2,
            incarnation: 1,
            first_seq: self.entries[0].len() as u64,
            ops: vec![v1::Op { kind: Some(kind) }],
        }];
        self.push_command(TABLE_GROUP, &v1::Entry { batches });
    }

    fn record(&mut self, record: &Record<'_>) {
        let mut records = Records::default();
        records.push(record);
        let batches = vec![v1::QueueBatch {
            node_id: 2,
            life: 2,
            number: self.entries[1].len() as u64,
            proposals: vec![records.into_bytes().into()],
            ..Default::default()
        }];
        self.push_command(QUEUES_GROUP, &v1::QueueEntry { batches });
    }

    /// Claims a session of one minute at the time 1,000, with a will. Returns its id.
    fn connect(&mut self, client_id: &str) -> SessionId {
        let message = Some(v1::Message {
            topic: "will".into(),
            payload: "gone".into(),
            qos: 1,
            retain: true,
            ..Default::default()
        });
        self.command(Kind::ClaimSession(v1::ClaimSession {
            client_id: client_id.into(),
            node_id: 2,
            expiry_seconds: 60,
            now_ms: 1_000,
            will: Some(v1::Will {
                message,
                delay_seconds: 0,
            }),
            ..Default::default()
        }));
        SessionId(Epoch::last_of(self.entries[0].len() as u64 - 2).0 + 1)
    }

    /// Claims a queue, and puts one message into it at the time 2,000.
    fn fill(&mut self, client_id: &str, session: SessionId, source: Source) {
        self.record(&Record::Claimed(queues::Owner {
            claim: Claim {
                session,
                epoch: session.0,
            },
            client_id,
            node: 2,
            limits: QueueLimits {
                waiting_max: 10,
                window: 10,
                policy: DropPolicy::Newest,
                growth: Growth::Unstated,
            },
        }));
        let mut targets = Vec::new();
        let target = Target {
            session,
            path: queues::Path::Queue,
            options: Options {
                qos: 1,
                ..Options::default()
            },
        };
        target.append_to(&mut targets);
        self.record(&Record::Published {
            source,
            at_ms: 2_000,
            frame: b"frame",
            targets: &targets,
        });
    }

    fn write(self) -> TestResult<tempfile::TempDir> {
        let owner = Owner {
            node_id: 1,
            disk_id: self.identity.disk_id,
        };
        offline::write_entries(self.dir.path(), owner, &self.entries)?;
        Ok(self.dir)
    }
}

fn read(dir: &Path) -> Result<StoppedNode, StoppedError> {
    StoppedDir::open(dir)?.read()
}

fn recover(dir: &Path) -> Result<Recovered, StoppedError> {
    let dir = RecoverableDir::open(dir)?;
    match dir.resume()? {
        Some(recovered) => Ok(recovered),
        None => dir.read().and_then(|node| dir.recover(node)),
    }
}

fn queued(node: &StoppedNode, session: SessionId) -> Option<usize> {
    Some(node.queues().queue(session)?.after(0).len())
}

/// A directory in which the session "a" has one message.
fn with_a_message() -> TestResult<(tempfile::TempDir, SessionId)> {
    let mut logs = Logs::new()?;
    let session = logs.connect("a");
    logs.fill("a", session, Source::Unchecked);
    Ok((logs.write()?, session))
}

#[test]
fn a_recovery_keeps_unconfirmed_entries_and_leaves_the_old_members_behind() -> TestResult {
    let (dir, session) = with_a_message()?;
    Origin::of(dir.path()).doubt()?;
    let before = read(dir.path())?;
    let times = [before.table_end(), before.queues_end()].map(|end| end.changed_at_ms);
    assert_eq!((before.members(), times), (vec![1, 2], [1_000, 2_000]));
    let recovered = recover(dir.path())?;
    let after = read(dir.path())?;
    assert_eq!(
        (after.members(), queued(&after, session)),
        (vec![1], Some(1))
    );
    assert_ne!(after.identity().cluster_id, before.identity().cluster_id);
    let table = after.table();
    assert!(table.is_removed(OTHER) && !table.is_removed(after.identity().raft_id));
    assert!(table.retained("will").is_some());
    assert_eq!(table.session("a").map(|a| a.node.0), Some(1));
    assert!(!Origin::of(dir.path()).is_doubtful()?);
    let kept = read(&recovered.old_files)?;
    assert_eq!(kept.identity(), before.identity());
    assert_eq!(queued(&kept, session), Some(1));
    Ok(())
}

#[test]
fn no_session_expires_because_of_the_outage() -> TestResult {
    let mut logs = Logs::new()?;
    let session = logs.connect("a");
    logs.command(Kind::ReleaseSession(v1::ReleaseSession {
        client_id: "a".into(),
        epoch: session.0,
        now_ms: 1_000,
        ..Default::default()
    }));
    logs.command(Kind::Tick(v1::Tick {
        now_ms: 100_000,
        ..Default::default()
    }));
    let dir = logs.write()?;
    let expiry = |dir| -> TestResult<_> {
        let node = read(dir)?;
        let table = node.table();
        Ok(table.session("a").and_then(|a| table.expires_at_ms(a)))
    };
    assert_eq!(expiry(dir.path())?, Some(61_000));
    let now_ms = raftmq_platform::clock::steady_ms();
    recover(dir.path())?;
    assert!(expiry(dir.path())? >= Some(now_ms + 60_000));
    Ok(())
}

#[test]
fn a_session_that_the_queues_do_not_know_yet_gets_a_queue() -> TestResult {
    let mut logs = Logs::new()?;
    let session = logs.connect("a");
    let dir = logs.write()?;
    recover(dir.path())?;
    assert_eq!(queued(&read(dir.path())?, session), Some(0));
    Ok(())
}

#[test]
fn the_new_table_begins_behind_everything_that_the_queues_know() -> TestResult {
    let mut logs = Logs::new()?;
    let session = logs.connect("a");
    logs.command(Kind::Subscribe(v1::Subscribe {
        client_id: "a".into(),
        epoch: session.0,
        subscriptions: vec![v1::Subscription {
            filter: "will".into(),
            options: 1,
            ..Default::default()
        }],
        ..Default::default()
    }));
    let (log, later) = (TABLE_LOG, SessionId(Epoch::last_of(500).0));
    logs.fill("later", later, Source::Carried { log, place: 7 });
    logs.record(&Record::Published {
        source: Source::Ordinary {
            client: 1,
            epoch: Epoch::last_of(600).0,
        },
        at_ms: 0,
        frame: b"frame",
        targets: &[],
    });
    let dir = logs.write()?;
    assert_eq!(read(dir.path())?.messages_without_session(), 1);
    recover(dir.path())?;
    let node = read(dir.path())?;
    assert!(node.table_end().index > 600);
    assert_eq!(node.table().applied_index(), node.table_end().index);
    assert_eq!(node.table().outbox_after(7).count(), 1, "the will of a");
    Ok(())
}

#[test]
fn a_crash_after_any_step_leaves_the_old_directory_or_one_that_no_node_opens() -> TestResult {
    for steps in 0.. {
        let (dir, session) = with_a_message()?;
        let (path, locked) = (dir.path(), RecoverableDir::open(dir.path())?);
        locked.prepare(locked.read()?)?;
        let mut has_more = true;
        for _ in 0..steps {
            has_more = exchange::step(path)?;
        }
        drop(locked);
        match Identity::inspect(path, 1) {
            Err(IdentityError::RecoveryInterrupted(_)) => assert!(read(path).is_err()),
            looked => {
                let is_old = looked?.and_then(|it| it.cluster_id).as_deref() == Some("old");
                assert_eq!(is_old, steps == 0);
                assert_eq!(queued(&read(path)?, session), Some(1), "{steps} steps");
            }
        }
        recover(path)?;
        let node = read(path)?;
        assert_eq!((node.members(), queued(&node, session)), (vec![1], Some(1)));
        assert_eq!(read(&path.join("before-recovery-1"))?.members(), [1, 2]);
        assert!(!path.join("recovery").exists());
        if !has_more {
            assert!(steps > 4);
            break;
        }
    }
    Ok(())
}

#[test]
fn the_new_files_belong_to_the_owner_of_the_old_ones() -> TestResult {
    fn owners(path: &Path, found: &mut Vec<u32>) -> io::Result<()> {
        found.push(fs::metadata(path)?.uid());
        let mut entries = fs::read_dir(path).into_iter().flatten();
        entries.try_for_each(|entry| owners(&entry?.path(), found))
    }
    let (dir, _) = with_a_message()?;
    let identity = dir.path().join("identity");
    if rustix::process::geteuid().is_root() {
        std::os::unix::fs::chown(&identity, Some(1883), Some(1883))?;
    }
    let (owner, mut found) = (fs::metadata(&identity)?.uid(), Vec::new());
    recover(dir.path())?;
    for name in ["identity", "raft", "snapshots"] {
        owners(&dir.path().join(name), &mut found)?;
    }
    assert!(found.iter().all(|uid| *uid == owner), "{found:?}");
    Ok(())
}

#[test]
fn a_directory_without_usable_data_is_refused_and_left_alone() -> TestResult {
    let dir = tempfile::tempdir()?;
    let (path, missing) = (dir.path(), dir.path().join("missing"));
    assert_matches!(recover(&missing), Err(StoppedError::Io { .. }));
    assert_matches!(recover(path), Err(StoppedError::NoDataDir(_)));
    assert_eq!(fs::read_dir(path)?.count(), 0);
    let running = DataDir::open(path, 1, "one")?;
    assert!(matches!(read(path), Err(StoppedError::InUse(_))));
    assert_matches!(recover(path), Err(StoppedError::InUse(_)));
    drop(running);
    assert_matches!(recover(path), Err(StoppedError::Unused(_)));

    let mut logs = Logs::new()?;
    logs.entries[0].remove(0);
    let without_snapshot = logs.write()?;
    let refused = recover(without_snapshot.path());
    assert_matches!(refused, Err(StoppedError::Unreadable(_)));

    let mut logs = Logs::new()?;
    logs.command(Kind::UseProtocol(v1::UseProtocol { version: 999 }));
    let refused = recover(logs.write()?.path());
    assert_matches!(refused, Err(StoppedError::LaterVersion(_)));
    Ok(())
}

#[test]
fn damage_amid_the_log_leaves_the_earlier_entries_and_the_other_group() -> TestResult {
    let mut logs = Logs::new()?;
    let session = logs.connect("a");
    logs.connect("damaged");
    logs.connect("later");
    logs.fill("a", session, Source::Unchecked);
    let dir = logs.write()?;
    let segment = crate::storage::segments::path_of(&dir.path().join("raft"), 1);
    let mut bytes = fs::read(&segment)?;
    let at = bytes
        .windows(7)
        .position(|window| window == b"damaged")
        .ok_or("no claim")?;
    bytes[at] ^= 1;
    fs::write(&segment, &bytes)?;
    let node = read(dir.path())?;
    assert_eq!(
        [node.table_end(), node.queues_end()].map(|end| end.stranded_entries),
        [1, 0]
    );
    assert_eq!(queued(&node, session), Some(1));

    // Now the snapshots cover the damaged file.
    recover(dir.path())?;
    fs::write(&segment, &bytes)?;
    let node = read(dir.path())?;
    assert_eq!(node.table_end().stranded_entries, 0);
    assert_eq!(queued(&node, session), Some(1));
    Ok(())
}
