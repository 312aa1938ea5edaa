//! Messages that enter a queue or a stream without a publisher's connection: those of the table's outbox.

use super::broadcasts::Step;
use crate::node::{
    engine::Engine,
    ids::{publisher_key, topic_key},
    stored::publication_of,
};
use raftmq_mqtt::publication::{Origin, Publication};
use raftmq_plugin_api::token_name;
use raftmq_proto::v1;
use raftmq_store::{
    queues::{Path, Queues, Record, Records, Source, TABLE_LOG, Target},
    streams::StreamId,
    table::{Outgoing, OutgoingKind, Table},
};

/// A round carries no further message when its records have this size.
const ROUND_BYTES: usize = 1 << 20;

/// Appends the next messages of the table's outbox. Returns a stream for each message that it does not get.
pub(crate) fn carry(queues: &Queues, table: &Table, records: &mut Records) -> Vec<StreamId> {
    let mut uncaptured = Vec::new();
    for outgoing in table.outbox_after(queues.carried(TABLE_LOG)) {
        // The publisher of such a delayed message has its acknowledgement.
        let is_delayed = matches!(
            outgoing.kind,
            OutgoingKind::Delayed | OutgoingKind::DelayedByApi
        );
        let is_promised = is_delayed && outgoing.message.qos > 0;
        if table.has_streams() && !is_promised {
            let targets = without_full_streams(queues, outgoing, &mut uncaptured);
            carry_one(outgoing, &targets, records);
        } else {
            carry_one(outgoing, &outgoing.targets, records);
        }
        if records.as_bytes().len() >= ROUND_BYTES {
            break;
        }
    }
    uncaptured
}

/// The targets of a message, except for the streams that refuse it. Appends those to `full`.
fn without_full_streams(queues: &Queues, outgoing: &Outgoing, full: &mut Vec<StreamId>) -> Vec<u8> {
    let (mut all, mut kept) = (&*outgoing.targets, Vec::new());
    let publication = publication_of(&outgoing.message, Origin::Will);
    let frame_bytes = publication.map_or(0, |it| it.frame_len());
    while let Ok(target) = Target::take(&mut all) {
        let id = StreamId(target.session.0);
        let refuses = |bytes: usize| queues.stream(id).is_some_and(|it| it.refuses(bytes as u64));
        match target.path {
            Path::Stream(user) if refuses(frame_bytes + user.len()) => full.push(id),
            _ => target.append_to(&mut kept),
        }
    }
    kept
}

/// Appends the messages of the outbox behind the place `after`, up to `upto`. The queues then ignore all earlier places,
/// so those must be carried before.
pub(crate) fn carry_places(table: &Table, after: u64, upto: u64, records: &mut Records) {
    let wanted = table
        .outbox_after(after)
        .take_while(|outgoing| outgoing.place <= upto);
    wanted.for_each(|outgoing| carry_one(outgoing, &outgoing.targets, records));
}

/// Moves the rest of the outbox and of the broadcasts into queues that no leader will change any more.
pub fn carry_all(
    table: &Table,
    queues: &mut Queues,
    effects: &mut dyn raftmq_store::queues::Effects,
) -> std::io::Result<()> {
    let mut records = Records::default();
    carry_places(table, queues.carried(TABLE_LOG), u64::MAX, &mut records);
    let mut next = Some(records);
    while let Some(records) = next {
        let applied = queues.apply(records.as_bytes(), effects);
        applied.map_err(std::io::Error::other)?;
        next = Step::next(queues).map(|step| step.record(step.find(table)));
    }
    Ok(())
}

fn carry_one(outgoing: &Outgoing, targets: &[u8], records: &mut Records) {
    let origin = match outgoing.kind {
        OutgoingKind::Will => Origin::Will,
        OutgoingKind::Delayed => Origin::Client,
        OutgoingKind::DelayedByApi => Origin::Admin,
        OutgoingKind::Presence => Origin::System,
    };
    let Some(publication) = publication_of(&outgoing.message, origin) else {
        return;
    };
    let mut frame = Vec::new();
    match outgoing.kind {
        OutgoingKind::Presence => append_without_tokens(&publication, &mut frame),
        _ => publication.append_to(&mut frame),
    }
    let place = outgoing.place;
    let source = match outgoing.kind {
        OutgoingKind::Will | OutgoingKind::Presence => Source::Outbox {
            client: publisher_key(publication.publisher),
            place,
        },
        OutgoingKind::Delayed | OutgoingKind::DelayedByApi => Source::Outbox {
            client: topic_key(publication.topic),
            place,
        },
    };
    records.push(&Record::Published {
        source,
        at_ms: outgoing.message.received_at_ms,
        frame: &frame,
        targets,
    });
}

/// A user name or a client identifier can be a token, which no reader of a presence event may learn.
fn append_without_tokens(event: &Publication<'_>, frame: &mut Vec<u8>) {
    let json = String::from_utf8_lossy(event.payload);
    let [topic, json, publisher] = [event.topic, &*json, event.publisher].map(token_name::hidden);
    let shown = Publication {
        topic: &topic,
        payload: json.as_bytes(),
        publisher: &publisher,
        ..*event
    };
    shown.append_to(frame);
}

/// Removes the carried messages from the table's outbox. A later round repeats the command if it is lost.
pub(crate) fn forget_carried(engine: &Engine) {
    let upto = engine.store.queues().read().carried(TABLE_LOG);
    let first = engine
        .store
        .table()
        .read()
        .outbox_after(0)
        .next()
        .map(|first| first.place);
    if first.is_some_and(|first| first <= upto) {
        let kind = Some(v1::op::Kind::ForgetOutgoing(v1::ForgetOutgoing { upto }));
        drop(engine.store.propose(v1::Op { kind }));
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use crate::node::router::testing::{Cluster, message};
    use crate::node::stored::publication_in;
    use raftmq_store::queues::Claim;

    pub fn subscriber(cluster: &mut Cluster, client_id: &str, filter: &str) -> Claim {
        let claim = cluster.connect(1, client_id, 60);
        cluster.subscribe(client_id, filter, 1, 0);
        claim
    }

    /// The origin and the share group of each queued message.
    pub fn queued(cluster: &Cluster, claim: Claim) -> Vec<(Origin, &str)> {
        let queue = cluster.queues.queue(claim.session).expect("a queue");
        let all = queue.after(0).map(|delivery| {
            let publication = publication_in(cluster.queues.message(delivery)).expect("a frame");
            (publication.origin, delivery.options().group)
        });
        all.collect()
    }

    #[test]
    fn a_will_enters_a_queue_once_even_with_two_leaders() {
        let mut cluster = Cluster::up().formed();
        let claim = subscriber(&mut cluster, "a", "t");
        let dying = v1::ClaimSession {
            client_id: "publisher".into(),
            node_id: 2,
            will: Some(v1::Will {
                message: Some(message(1)),
                delay_seconds: 0,
            }),
            ..Default::default()
        };
        cluster.run(2, v1::op::Kind::ClaimSession(dying));
        cluster.lose_node_2();
        let (mut first, mut later) = (Records::default(), Records::default());
        carry(&cluster.queues, &cluster.table, &mut first);
        cluster.apply(&first);
        cluster.apply(&first);
        assert_eq!(queued(&cluster, claim), [(Origin::Will, "")]);
        carry(&cluster.queues, &cluster.table, &mut later);
        assert!(later.is_empty());
    }

    #[test]
    fn the_outbox_of_a_stopped_node_enters_its_queues_once() {
        let mut cluster = Cluster::up().formed();
        let claim = subscriber(&mut cluster, "a", "t");
        let dying = v1::ClaimSession {
            client_id: "publisher".into(),
            node_id: 2,
            will: Some(v1::Will {
                message: Some(message(1)),
                delay_seconds: 0,
            }),
            ..Default::default()
        };
        cluster.run(2, v1::op::Kind::ClaimSession(dying));
        cluster.lose_node_2();
        for _ in 0..2 {
            carry_all(&cluster.table, &mut cluster.queues, &mut ()).expect("valid records");
            assert_eq!(queued(&cluster, claim), [(Origin::Will, "")]);
        }
    }

    #[test]
    fn a_shard_can_put_a_will_before_its_own_records_when_the_leader_is_late() {
        let mut cluster = Cluster::up().formed();
        let claim = subscriber(&mut cluster, "a", "t");
        for client_id in ["first", "second", "third"] {
            let dying = v1::ClaimSession {
                client_id: client_id.into(),
                node_id: 2,
                will: Some(v1::Will {
                    message: Some(message(1)),
                    delay_seconds: 0,
                }),
                ..Default::default()
            };
            cluster.run(2, v1::op::Kind::ClaimSession(dying));
        }
        cluster.lose_node_2();
        let (mut of_shard, mut of_leader) = (Records::default(), Records::default());
        carry(&cluster.queues, &cluster.table, &mut of_leader);
        carry_places(&cluster.table, 0, 2, &mut of_shard);
        for (records, wills) in [(of_shard, 2), (of_leader, 3)] {
            cluster.apply(&records);
            assert_eq!(queued(&cluster, claim).len(), wills);
        }
    }
}
