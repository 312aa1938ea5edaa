//! Reading a stream by MQTT.

use std::assert_matches;

use raftmq_cluster_tests::{Client, Cluster, SOON, START, eventually, number_of, numbered, packet};

use super::raw_reader::{PERSISTENT, RawReader, user_property, window};
use super::{STREAMS, add_stream, publish_numbers, read_all, wait_for_last};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mqtt_and_http_read_the_same_history() {
    let cluster = Cluster::start(3).await;
    add_stream(&cluster, "s", "a/#").await;
    publish_numbers(&cluster.connect(1, "writer").open().await, "a/b", 1..=5).await;
    wait_for_last(&cluster, 2, "s", 5).await;
    let mut reader = cluster.connect(3, "reader").open().await;
    reader.subscribed("$stream/s@earliest", 1).await;
    for stored in read_all(&cluster, 2, "s").await {
        assert_eq!(
            stored["sequence"],
            number_of(&reader.next_message(SOON).await)
        );
    }
}

/// One node with the stream `s` on `a/#`, which has the messages 1 to `count` on `a/b`. Also returns their publisher.
async fn filled(nodes: u64, count: u64) -> (Cluster, Client) {
    let cluster = Cluster::start(nodes).await;
    add_stream(&cluster, "s", "a/#").await;
    let writer = cluster.connect(1, "writer").open().await;
    publish_numbers(&writer, "a/b", 1..=count).await;
    (cluster, writer)
}

fn offset(start: &str) -> Vec<u8> {
    user_property("stream-offset", start)
}

async fn delete(cluster: &Cluster, path: &str) {
    let answer = cluster
        .node(1)
        .http()
        .delete(&format!("{STREAMS}/{path}"))
        .await;
    assert!(answer.status < 300, "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_starts_where_its_filter_or_its_property_says() {
    let (cluster, writer) = filled(3, 3).await;
    let mut probe = RawReader::open(cluster.node(2), "probe", &[]).await;
    assert_eq!(probe.subscribe("$stream/s@3", 1, &[]).await, 1);
    let third = probe.take().await;
    assert_eq!((&*third.topic, &third.payload[..]), ("a/b", &b"3"[..]));
    // Finds a message that is later than the one before it.
    let (mut last, mut time) = (3, third.user["stream-time"].clone());
    while time == third.user["stream-time"] {
        last += 1;
        publish_numbers(&writer, "a/b", last..=last).await;
        time = probe.take().await.user["stream-time"].clone();
    }
    let mut readers = Vec::new();
    for (filter, properties, first) in [
        ("$stream/s".to_owned(), vec![], last + 1),
        ("$stream/s@latest".to_owned(), offset("earliest"), last + 1),
        ("$stream/s@999".to_owned(), vec![], last + 1),
        ("$stream/s".to_owned(), offset("earliest"), 1),
        ("$stream/s/a/+".to_owned(), offset("2"), 2),
        ("$stream/s@-1h/#".to_owned(), vec![], 1),
        (format!("$stream/s@{time}"), vec![], last),
    ] {
        let mut reader =
            RawReader::open(cluster.node(3), &format!("r{}", readers.len()), &[]).await;
        assert_eq!(
            reader.subscribe(&filter, 1, &properties).await,
            1,
            "{filter}"
        );
        readers.push((reader, first));
    }
    let mut old = cluster.connect(2, "old").v4().open().await;
    old.subscribed("$stream/s@2/a/b", 1).await;
    assert_eq!(number_of(&old.next_message(SOON).await), 2);
    publish_numbers(&writer, "a/b", last + 1..=last + 1).await;
    for (mut reader, first) in readers {
        reader.expect(first..=last + 1).await;
        reader.expect_nothing().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_filter_is_ordinary_without_streams_and_checked_with_them() {
    let cluster = Cluster::start(1).await;
    let mut client = RawReader::open(cluster.node(1), "client", &[]).await;
    assert_eq!(client.subscribe("$stream/x", 1, &[]).await, 1);
    client.publish("$stream/x", 0, &[], b"").await;
    assert!(client.take().await.user.is_empty());

    add_stream(&cluster, "s", "a/#").await;
    for (filter, properties) in [
        ("$stream/y", vec![]),
        ("$stream/+", vec![]),
        ("$stream/s@soon", vec![]),
        ("$share/g/$stream/y", vec![]),
        ("$stream/s", offset("soon")),
    ] {
        assert_eq!(
            client.subscribe(filter, 1, &properties).await,
            0x8F,
            "{filter}"
        );
    }
    client.publish("$stream/s", 1, &[], b"retained").await;
    assert_eq!(client.subscribe("$stream/s", 2, &[]).await, 2);
    assert_eq!(client.subscribe("$share/g/$stream/s", 2, &[]).await, 1);
    client.publish("$stream/s", 0, &[], b"routed").await;
    client.expect_nothing().await;

    for level in 2..100 {
        assert_eq!(
            client
                .subscribe(&format!("$stream/s/{level}"), 0, &[])
                .await,
            0
        );
    }
    assert_eq!(client.subscribe("$stream/s/100", 0, &[]).await, 0x97);
    assert_eq!(client.subscribe("$stream/s/99", 0, &[]).await, 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_pass_from_history_into_live_messages_without_a_gap_or_a_repeat() {
    let (cluster, writer) = filled(3, 1200).await;
    let read = async |node, id: &str, filter: &str, properties: &[u8]| {
        let mut reader = RawReader::open(cluster.node(node), id, properties).await;
        reader.subscribe(filter, 1, &offset("earliest")).await;
        reader.expect(1..=2000).await;
        reader.expect_nothing().await;
    };
    let publish = async {
        for hundred in 12..20 {
            publish_numbers(&writer, "a/b", hundred * 100 + 1..=hundred * 100 + 100).await;
        }
    };
    let narrow = window(20);
    tokio::join!(
        read(2, "ordinary", "$stream/s", &[]),
        read(3, "narrow", "$stream/s/a/b", &narrow),
        read(3, "persistent", "$stream/s", &PERSISTENT),
        read(2, "member", "$share/g/$stream/s", &[]),
        read(1, "persistent-member", "$share/h/$stream/s", &PERSISTENT),
        publish
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_reader_that_stalls_only_falls_behind() {
    let (cluster, writer) = filled(1, 0).await;
    let mut silent = RawReader::open(cluster.node(1), "silent", &window(2)).await;
    silent.subscribe("$stream/s", 1, &[]).await;
    let mut deaf = RawReader::open(cluster.node(1), "deaf", &[]).await;
    deaf.subscribe("$stream/s", 0, &[]).await;
    let mut lazy = RawReader::open(cluster.node(1), "lazy", &PERSISTENT).await;
    lazy.subscribe("$stream/s", 1, &[]).await;
    // Far more than an out-buffer and a socket hold.
    for _ in 0..200 {
        assert_eq!(writer.publish("a/b", 1, vec![0; 100_000]).await, Ok(0));
    }
    let held = [silent.next().await, silent.next().await];
    silent.expect_nothing().await;
    silent.acknowledge(&held[1]).await;
    silent.expect(3..=200).await;
    deaf.expect(1..=200).await;
    // A persistent session has about a megabyte in its queue.
    let readers = cluster
        .node(1)
        .http()
        .json(&format!("{STREAMS}/s/readers"))
        .await;
    let position = readers["items"][0]["position"].as_u64();
    assert!(position.is_some_and(|position| position < 20), "{readers}");
    lazy.expect(1..=200).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_options_of_subscription_message_and_connection_apply() {
    let (cluster, _writer) = filled(1, 0).await;
    let mut other = RawReader::open(cluster.node(1), "other", &[]).await;
    let forged = [
        user_property("stream-sequence", "77"),
        user_property("unit", "K"),
    ]
    .concat();
    other
        .publish("a/expires", 0, &[0x02, 0, 0, 0, 1], b"")
        .await;
    other.publish("a/large", 0, &[], &[0; 300]).await;
    other
        .publish("a/lasts", 0, &[0x02, 0, 0, 0, 100], b"")
        .await;
    other.publish("a/not/matched", 0, &[], b"").await;
    other.publish("a/retained", 1, &forged, b"x").await;
    eventually("the expiry of the first message", SOON, async || {
        let mut probe = RawReader::open(cluster.node(1), "probe", &[]).await;
        probe.subscribe("$stream/s@1", 0, &[]).await;
        let first = probe.next().await;
        // The third message is younger than the first, so its first second can end later.
        let has_aged = first.sequence() == 2 && probe.next().await.expiry_seconds < Some(100);
        has_aged.then_some(()).ok_or(first.topic)
    })
    .await;
    for (id, session) in [("ordinary", &[][..]), ("persistent", &PERSISTENT[..])] {
        let small_packets = [session, &[0x27, 0, 0, 0, 200]].concat();
        let mut reader = RawReader::open(cluster.node(1), id, &small_packets).await;
        // QoS 2, No Local and Retain As Published, with the identifier 7.
        assert_eq!(
            reader
                .subscribe("$stream/s@1/a/+", 0b1110, &[0x0B, 7])
                .await,
            2
        );
        let lasts = reader.take().await;
        assert_eq!(
            (lasts.sequence(), lasts.first, lasts.subscription_id),
            (3, 0x32, Some(7))
        );
        assert_matches!(lasts.expiry_seconds, Some(50..100), "{lasts:?}");
        let retained = reader.take().await;
        assert_eq!((retained.sequence(), retained.first), (5, 0x33));
        assert_eq!(retained.user["unit"], "K");
        if id == "persistent" {
            reader.expect([6, 7]).await;
        }
        reader.publish("a/own", 0, &[], b"").await;
        other.publish("a/fence", 0, &[], b"").await;
        assert_eq!(reader.take().await.topic, "a/fence");
    }
    // The last probe and both readers have skipped the expired message.
    let metrics = cluster.node(1).http().json("/api/v1/metrics/sum").await;
    assert!(metrics["messages.skipped"].as_u64() >= Some(3), "{metrics}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_persistent_session_continues_on_another_node_after_a_kill() {
    let (mut cluster, writer) = filled(3, 100).await;
    let session = [&PERSISTENT[..], &window(1)].concat();
    let mut reader = RawReader::open(cluster.node(3), "reader", &session).await;
    reader.subscribe("$stream/s", 1, &offset("earliest")).await;
    reader.expect(1..=49).await;
    assert_eq!(reader.next().await.sequence(), 50);
    reader.raw.send(&packet::DISCONNECT).await;
    reader.raw.frames_until_closed(SOON).await;
    publish_numbers(&writer, "a/b", 101..=200).await;

    let mut reader = RawReader::open(cluster.node(2), "reader", &session).await;
    // A library repeats its SUBSCRIBE at each connection.
    reader.subscribe("$stream/s", 1, &offset("earliest")).await;
    reader.expect(50..=120).await;
    cluster.node_mut(2).kill9();
    let connect = async || {
        let connect = cluster.connect(1, "reader").persistent();
        connect.try_open().await.map_err(|refused| refused.reason)
    };
    let mut client = eventually("the session on node 1", START, connect).await;
    // The last acknowledgements may have died with the node.
    let first = number_of(&client.next_message(START).await);
    assert!((50..=121).contains(&first), "{first}");
    for number in first + 1..=200 {
        assert_eq!(number_of(&client.next_message(START).await), number);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn qos_2_reaches_a_persistent_session_once() {
    let (cluster, writer) = filled(3, 0).await;
    for number in 1..=2 {
        assert_eq!(writer.publish("a/b", 2, numbered(number)).await, Ok(0));
    }
    let mut reader = RawReader::open(cluster.node(2), "reader", &PERSISTENT).await;
    assert_eq!(reader.subscribe("$stream/s@earliest", 2, &[]).await, 2);
    let (first, second) = (reader.next().await, reader.next().await);
    assert_eq!((first.first, first.sequence()), (0x34, 1));
    reader
        .raw
        .send(&packet::acknowledgement(0x50, first.packet_id))
        .await;
    reader.answer(6).await;

    let mut reader = RawReader::open(cluster.node(3), "reader", &PERSISTENT).await;
    assert_eq!(
        reader.answer(6).await.body[..2],
        first.packet_id.to_be_bytes()
    );
    let again = reader.next().await;
    assert_eq!(
        (again.first, again.packet_id, again.sequence()),
        (0x3C, second.packet_id, 2)
    );
    reader.expect_nothing().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_start_moves_a_reader_and_unsubscribe_ends_it() {
    let (cluster, writer) = filled(1, 3).await;
    for (id, session) in [("ordinary", &[][..]), ("persistent", &PERSISTENT[..])] {
        let mut reader = RawReader::open(cluster.node(1), id, session).await;
        reader.subscribe("$stream/s/a/b", 1, &offset("3")).await;
        reader.expect([3]).await;
        reader.subscribe("$stream/s/a/b", 1, &offset("2")).await;
        reader.expect(2..=3).await;
        reader.subscribe("$stream/s/a/b", 1, &[]).await;
        reader.expect_nothing().await;
    }
    let mut client = cluster.connect(1, "leaver").persistent().open().await;
    client.subscribed("$stream/s", 1).await;
    assert_eq!(client.unsubscribe("$stream/s").await, Ok(vec![0]));
    publish_numbers(&writer, "a/b", 4..=4).await;
    client.subscribed("$stream/s", 1).await;
    publish_numbers(&writer, "a/b", 5..=5).await;
    assert_eq!(number_of(&client.next_message(SOON).await), 5);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_learn_of_dropped_messages_and_outlive_their_stream() {
    let (cluster, writer) = filled(1, 0).await;
    let node = cluster.node(1);
    let mut slow = RawReader::open(node, "slow", &window(1)).await;
    slow.subscribe("$stream/s", 1, &[]).await;
    for (id, filter) in [("away", "$stream/s"), ("member", "$share/g/$stream/s")] {
        let mut reader = RawReader::open(node, id, &PERSISTENT).await;
        reader.subscribe(filter, 1, &[]).await;
        reader.raw.send(&packet::DISCONNECT).await;
        reader.raw.frames_until_closed(SOON).await;
    }
    publish_numbers(&writer, "a/b", 1..=5).await;
    let held = slow.next().await;
    delete(&cluster, "s/messages").await;
    publish_numbers(&writer, "a/b", 6..=7).await;
    slow.acknowledge(&held).await;
    let away = RawReader::open(node, "away", &PERSISTENT).await;
    let member = RawReader::open(node, "member", &PERSISTENT).await;
    let mut readers = [(slow, "4"), (away, "5"), (member, "5")];
    for (reader, gap) in &mut readers {
        let (sixth, seventh) = (reader.take().await, reader.take().await);
        assert_eq!((sixth.sequence(), sixth.gap()), (6, Some(*gap)));
        assert_eq!((seventh.sequence(), seventh.gap()), (7, None));
    }
    delete(&cluster, "s").await;
    add_stream(&cluster, "s", "a/#").await;
    publish_numbers(&writer, "a/b", 1..=2).await;
    for (reader, _) in &mut readers {
        reader.expect(1..=2).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_group_gets_back_exactly_the_jobs_that_a_member_has_not_acknowledged() {
    let (cluster, _writer) = filled(3, 4).await;
    for (group, session) in [("g", &[][..]), ("h", &PERSISTENT[..])] {
        let filter = format!("$share/{group}/$stream/s@earliest");
        let mut first = RawReader::open(cluster.node(2), group, session).await;
        first.subscribe(&filter, 1, &[]).await;
        for is_done in [true, false, true, false] {
            let job = first.next().await;
            if is_done {
                first.acknowledge(&job).await;
            }
        }
        first.raw.send(&packet::DISCONNECT).await;
        let mut second = RawReader::open(cluster.node(3), &format!("{group}2"), &[]).await;
        second.subscribe(&filter, 1, &[]).await;
        second.expect([2, 4]).await;
        second.expect_nothing().await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_gap_before_messages_of_other_topics_is_told_on_a_later_connection() {
    let (cluster, writer) = filled(3, 0).await;
    let mut reader = RawReader::open(cluster.node(1), "away", &PERSISTENT).await;
    reader.subscribe("$stream/s/a/b", 1, &[]).await;
    reader.raw.send(&packet::DISCONNECT).await;
    reader.raw.frames_until_closed(SOON).await;
    publish_numbers(&writer, "a/b", 1..=5).await;
    delete(&cluster, "s/messages").await;
    publish_numbers(&writer, "a/other", 6..=7).await;
    let _second = RawReader::open(cluster.node(1), "away", &PERSISTENT).await;
    eventually("the position has passed all messages", START, async || {
        let readers = cluster
            .node(1)
            .http()
            .try_json("/api/v1/streams/s/readers")
            .await?;
        (readers["items"][0]["position"] == 8)
            .then_some(())
            .ok_or(readers.to_string())
    })
    .await;
    let mut third = RawReader::open(cluster.node(2), "away", &PERSISTENT).await;
    publish_numbers(&writer, "a/b", 8..=9).await;
    assert_eq!(third.take().await.gap(), Some("5"));
    assert_eq!(third.take().await.gap(), None);
}
