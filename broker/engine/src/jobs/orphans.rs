//! Gives the jobs of persistent members whose sessions have ended to other members. The leader of the queues does this.

use super::{
    heirs::Heirs,
    reassign::{Job, Member, reassign},
};
use crate::{
    access::members::MemberRules,
    node::{engine::Engine, queue_news::Inbox, stored::publication_in},
};
use raftmq_mqtt::publication::Publication;
use raftmq_store::{
    queues::{Message, Queues, Record, Records},
    table::Table,
};
use raftmq_telemetry::clock::steady_ms;

/// The most orphans that one round reassigns.
const ROUND_ORPHANS: usize = 4_096;

/// Gives each orphan to another member of its group. Returns the messages that have expired or found none.
pub(crate) fn hand_on(
    queues: &Queues,
    table: &Table,
    members: &MemberRules<'_>,
    records: &mut Records,
) -> Vec<Message> {
    let (mut unwanted, mut targets) = (Vec::new(), Vec::new());
    let is_fresh = |p: &Publication<'_>| {
        p.expiry
            .is_none_or(|expiry| expiry.remaining_seconds(steady_ms()).is_some())
    };
    let mut heirs = Heirs::new(queues, table, members, steady_ms(), usize::MAX);
    for orphan in queues.orphans().take(ROUND_ORPHANS) {
        let message = queues.message(orphan);
        targets.clear();
        if let Some(publication) = publication_in(message).filter(is_fresh)
            && let Some(worst) = reassign(Member::Gone, Job::default()).heir()
            && let Some(member) = heirs.take(
                orphan.options().group,
                publication.topic,
                worst,
                orphan.number,
            )
        {
            member.append_target(orphan.options().group, &publication, &mut targets);
        } else {
            unwanted.push(message.clone());
        }
        records.push(&Record::Reassigned {
            number: orphan.number,
            targets: &targets,
        });
    }
    unwanted
}

pub(crate) fn report_unwanted(engine: &Engine, unwanted: Vec<Message>) {
    if unwanted.is_empty() {
        return;
    }
    engine.mailboxes[0].lose_unaddressed(unwanted);
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        durable::forwarding::tests::{queued, subscriber},
        node::{
            router::testing::{Cluster, message},
            stored::publication_of,
        },
    };
    use raftmq_mqtt::publication::Origin;
    use raftmq_proto::v1;
    use raftmq_store::queues::{Options, Path, SessionId, Source, Target};

    /// Publishes to a member of `g/t` that has no queue, and reassigns the message. Returns whether it found an heir.
    fn inherit(cluster: &mut Cluster, message: &v1::Message) -> bool {
        let (mut frame, mut targets) = (Vec::new(), Vec::new());
        let publication = publication_of(message, Origin::Client).expect("a QoS");
        publication.append_to(&mut frame);
        let gone = Target {
            session: SessionId(1),
            path: Path::Queue,
            options: Options {
                qos: 1,
                group: "g/t",
                ..Options::default()
            },
        };
        gone.append_to(&mut targets);
        cluster.record(Record::Published {
            source: Source::Unchecked,
            at_ms: 0,
            frame: &frame,
            targets: &targets,
        });
        let mut records = Records::default();
        let unwanted = hand_on(
            &cluster.queues,
            &cluster.table,
            &MemberRules::default(),
            &mut records,
        );
        // Two leaders may propose the same records.
        cluster.apply(&records);
        cluster.apply(&records);
        assert_eq!(cluster.queues.orphans().count(), 0);
        unwanted.is_empty()
    }

    #[test]
    fn orphans_go_in_turn_to_the_members_of_their_group_that_have_a_queue() {
        let mut cluster = Cluster::up().formed();
        let stranger = subscriber(&mut cluster, "stranger", "f/t");
        let [a, b, ended] = ["a", "b", "c"].map(|id| subscriber(&mut cluster, id, "g/t"));
        cluster.record(Record::Ended(ended.session));
        for _ in 0..4 {
            assert!(inherit(&mut cluster, &message(1)));
        }
        for member in [a, b] {
            assert_eq!(queued(&cluster, member), [(Origin::Client, "g/t"); 2]);
        }
        assert!(queued(&cluster, stranger).is_empty());
    }

    /// Publishes `count` messages to a member of `g/t`.
    fn offer(cluster: &mut Cluster, session: SessionId, count: usize) {
        let (mut frame, mut targets, message) = (Vec::new(), Vec::new(), message(1));
        publication_of(&message, Origin::Client)
            .expect("a QoS")
            .append_to(&mut frame);
        let options = Options {
            qos: 1,
            group: "g/t",
            ..Options::default()
        };
        Target {
            session,
            path: Path::Queue,
            options,
        }
        .append_to(&mut targets);
        for _ in 0..count {
            cluster.record(Record::Published {
                source: Source::Unchecked,
                at_ms: 0,
                frame: &frame,
                targets: &targets,
            });
        }
    }

    #[test]
    fn orphans_go_to_an_offline_member_with_room_when_the_connected_one_is_full() {
        let mut cluster = Cluster::up().formed();
        let [connected, offline] = ["a", "b"].map(|id| subscriber(&mut cluster, id, "g/t"));
        cluster.record(Record::Disconnected {
            claim: offline,
            sent_upto: Some(0),
        });
        offer(&mut cluster, SessionId(1), 200);
        let mut records = Records::default();
        hand_on(
            &cluster.queues,
            &cluster.table,
            &MemberRules::default(),
            &mut records,
        );
        cluster.apply(&records);
        assert_eq!(
            [connected, offline].map(|claim| queued(&cluster, claim).len()),
            [110, 90]
        );
    }

    /// Reading the group for each orphan would take a thousand times as long.
    #[test]
    fn a_thousand_orphans_of_a_large_group_cost_little_more_than_one() {
        let mut cluster = Cluster::up().formed();
        (0..3_000).for_each(|id| _ = subscriber(&mut cluster, &id.to_string(), "g/t"));
        let [one, many] = [1, 1_000].map(|count| {
            offer(&mut cluster, SessionId(1), count);
            let times = [(); 5].map(|()| {
                let start = std::time::Instant::now();
                hand_on(
                    &cluster.queues,
                    &cluster.table,
                    &MemberRules::default(),
                    &mut Records::default(),
                );
                start.elapsed()
            });
            times.into_iter().min().expect("five")
        });
        assert!(many < 100 * one, "{one:?}, {many:?}");
    }

    #[test]
    fn an_orphan_is_given_up_if_its_group_is_empty_or_it_has_expired() {
        let (mut cluster, mut message) = (Cluster::up().formed(), message(1));
        assert!(!inherit(&mut cluster, &message));
        let member = subscriber(&mut cluster, "a", "g/t");
        message.expiry_seconds = Some(1);
        assert!(!inherit(&mut cluster, &message));
        assert!(queued(&cluster, member).is_empty());
    }
}
