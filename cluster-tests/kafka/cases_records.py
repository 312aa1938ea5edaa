"""Compression, headers, sizes, compaction and transactions."""

import signal
import time

from paho.mqtt.packettypes import PacketTypes

from kafka_brokers import CODECS, rd, results
from kafka_devices import KEYS, key, number_of, payload, properties, user_properties
from kafka_processes import PATIENCE, need, until
from kafka_trial import Connector, Trial, case


@case("basic")
def compressions(t: Trial) -> None:
    for index, codec in enumerate(CODECS):
        out = t.add("to", t.topic(1), compression=codec)
        t.device.publish(out.name, range(100), 500)
        t.in_kafka(out, range(100))
        stored = next(t.kafka.folder.glob(f"1/{out.topic}-0/*.log")).read_bytes()[22] & 7
        t.expect(stored == index, f"{codec}: Kafka's file has codec {stored}")
    # Kafka compresses the second half itself, with Java's framing.
    topics = [t.topic(1) for _ in CODECS] + [t.topic(1, compression_type=codec) for codec in CODECS[1:]]
    into = t.add("from", ",".join(topics))
    for topic, codec in zip(topics, CODECS + ("none",) * 4, strict=True):
        producer = t.kafka.producer(compression_type=codec, linger_ms=500)
        for number in range(100):
            producer.produce(topic, payload(number, 100) + bytes(2000), key(number))
        producer.flush()
        t.at_device(Connector(t.nodes, into.name, topic), range(100))


@case("basic")
def headers_to_kafka(t: Trial) -> None:
    out, began = t.add("to", t.topic(), tombstones="true", partition=2, key="${level.2}"), time.time()
    users = [("a", "1"), ("a", "ü"), ("raftmq-id", "x")]
    sent = properties(PacketTypes.PUBLISH, UserProperty=users, ContentType="text", ResponseTopic="r", CorrelationData=b"\0\xff")
    t.device.client.publish(f"{out.name}/é", b"\xff", 2, True, sent).wait_for_publish(PATIENCE)
    t.device.client.publish(f"{out.name}/é", b"", 1)
    out.reaches("sent", 2)
    first, second = t.kafka.records(out.topic)
    wanted = {"mqtt-topic": f"{out.name}/é", "mqtt-qos": "2", "mqtt-retain": "true", "mqtt-content-type": "text"}
    pairs = [*wanted.items(), *users[:2], ("user-raftmq-id", "x"), ("mqtt-response-topic", "r")]
    headers = {(name, value.encode()) for name, value in pairs} | {("mqtt-correlation-data", b"\0\xff")}
    t.expect({name for name, _ in headers ^ set(first.headers())} == {"raftmq-id", "mqtt-client-id"}, f"{first.headers()}")
    t.expect((first.key(), first.value(), first.partition(), second.value()) == ("é".encode(), b"\xff", 2, None), "key, value, tombstone")
    t.expect(began - 1 < first.timestamp()[1] / 1000 < time.time(), "timestamp")


@case("basic")
def headers_from_kafka(t: Trial) -> None:
    into, producer = (
        t.add("from", t.topic(1), mqtt_topic="kafka/${partition}/${key}", retain="true", expiry_seconds=900),
        t.kafka.producer(),
    )
    producer.produce(into.topic, "1", "a/b", headers=[("text", "ü"), ("raw", b"\xff"), ("null", None)])
    for name, value in ((None, "2"), (b"\xff", "3"), ("+", "4"), ("gone", "5"), ("gone", None)):
        producer.produce(into.topic, value, name)
    producer.flush()
    t.expect(into.reaches("sent", 3) and into.reaches("dead_letters", 3), f"{into}")
    late = t.connect("kafka/#")
    time.sleep(3)
    got = [(message.topic, user_properties(message)) for message in late.messages]
    wanted = [("text", "ü"), ("raw.base64", "/w=="), ("null", ""), ("kafka-key", "a/b"), ("kafka-id", f"{into.topic}:0:0")]
    t.expect(got == [("kafka/0/a/b", wanted)], f"retained: {got}")


@case("basic")
def control_characters_from_kafka(t: Trial) -> None:
    into, producer = t.add("from", t.topic(1)), t.kafka.producer()
    producer.produce(into.topic, "0", b"\n\x03abc", headers=[("lines", "a\nb")])
    producer.flush()
    t.at_device(into, [0])
    got = user_properties(t.device.messages[0])[:2]
    t.expect(got == [("lines.base64", "YQpi"), ("kafka-key.base64", "CgNhYmM=")], f"{got}")


@case("one")
def partitioner_of_java(t: Trial) -> None:
    out, into = t.add("to", t.topic(7), key="${level.2}"), t.add("from", t.topic(7))
    keys = [f"{'xé€'[number % 3] * (number % 9)}{number}" for number in range(300)]
    for name in keys:
        t.device.client.publish(f"{out.name}/{name}", "0", 1)
    lines = "".join(f"{name}\t{number}\n" for number, name in enumerate(keys))
    t.kafka.tool("ConsoleProducer", "--topic", into.topic, "--property", "parse.key=true", "--compression-codec", "snappy", stdin=lines)
    out.reaches("sent", len(keys))
    ours, theirs = ({(record.key(), record.partition()) for record in t.kafka.records(it.topic)} for it in (out, into))
    t.expect(len(ours & theirs) == len(keys), f"{len(ours & theirs)} of {len(keys)} keys are in Java's partition")
    t.at_device(into, range(len(keys)), is_ordered=False)


@case("basic")
def too_large_for_kafka(t: Trial) -> None:
    out = t.add("to", t.topic(1, max_message_bytes=100_000))
    with out.paused():
        for numbers, size in ((range(50), 10), (range(50, 51), 200_000), (range(51, 100), 10)):
            t.device.publish(out.name, numbers, size)
    t.in_kafka(out, set(range(100)) - {50}, may_repeat=True, is_ordered=False)
    t.expect(out["dead_letters"] == 1, "one dead letter")


@case("one")
def batch_above_the_limit(t: Trial) -> None:
    out = t.add("to", t.topic(1, max_message_bytes=10_000))
    with out.paused():
        t.device.publish(out.name, range(120), 1000)
    t.in_kafka(out, range(120), may_repeat=True, is_ordered=False)
    t.expect(min({key(it): it for it in t.kafka.numbers(out.topic)}.values()) == 120 - KEYS, "each key ends with its newest record")


@case("one")
def too_large_for_mqtt(t: Trial) -> None:
    into, producer = t.add("from", t.topic(1, max_message_bytes=20 << 20)), t.kafka.producer(message_max_bytes=20 << 20)
    for number, size in enumerate((900_000, 3_000_000, 10)):
        t.kafka.produce(into.topic, [number], producer, size)
    t.at_device(into, [0, 2])
    t.expect(into["dead_letters"], "a dead letter")


@case("one", since=(3, 6))
def time_out_of_range(t: Trial) -> None:
    out = t.add("to", t.topic(1, message_timestamp_before_max_ms=20_000))
    with out.paused():
        t.device.publish(out.name, range(5))
        time.sleep(21)
        t.device.publish(out.name, range(5, 50))
    t.in_kafka(out, range(5, 50), may_repeat=True, is_ordered=False)
    t.expect(out["dead_letters"] == 5, "five dead letters")


@case("basic")
def compacted_topic_without_key(t: Trial) -> None:
    out = t.add("to", t.topic(1, cleanup_policy="compact"), key="")
    t.device.publish(out.name, range(20))
    t.expect(out.reaches("state", "misconfigured", 40) and not out["dead_letters"], f"{out}")
    t.nodes.ctl("connector", "set", out.name, "--set=key=${topic}")
    t.in_kafka(out, range(20))


@case("basic")
def compacted_topic_with_gaps(t: Trial) -> None:
    topic = t.topic(1, cleanup_policy="compact", segment_ms=500, min_cleanable_dirty_ratio=0.001, delete_retention_ms=100)
    producer = t.kafka.producer(transactional_id=topic)
    producer.init_transactions(PATIENCE)
    for turn in range(8):
        producer.begin_transaction()
        t.kafka.produce(topic, range(turn * 120, turn * 120 + 120) if turn < 2 else range(turn * 120 + 6, turn * 120 + 12), producer)
        (producer.abort_transaction if turn in (2, 5) else producer.commit_transaction)()
        time.sleep(1)
    need(lambda: len(t.kafka.records(topic)) == KEYS + 6, "the compaction")
    for start in (0, 130, 236):
        t.device.messages.clear()
        into = t.add("from", topic, start=start)
        t.at_device(into, [number_of(record.value()) for record in t.kafka.records(topic) if record.offset() >= start])
        t.expect(into.reaches("lag", 0, 15) and not into["missed"], f"from offset {start}: no lag, nothing missed")


@case("basic")
def transactions(t: Trial) -> None:
    into, all_records = t.add("from", t.topic()), t.connect("all")
    t.add("from", into.topic, isolation="read_uncommitted", mqtt_topic="all")
    first, second = (t.kafka.producer(transactional_id=t.name(), transaction_timeout_ms=300_000) for _ in range(2))
    for producer in (first, second):
        producer.init_transactions(PATIENCE)
        producer.begin_transaction()
    for turn in range(4):
        t.kafka.produce(into.topic, range(turn * 50, turn * 50 + 50), (first, second)[turn % 2])
    first.abort_transaction()
    second.commit_transaction()
    first.begin_transaction()
    t.kafka.produce(into.topic, range(200, 250), first)
    t.kafka.produce(into.topic, range(250, 300))
    t.expect(not into.reaches("state", "retrying", 25), "an open transaction is no failure")
    t.at_device(into, [*range(50, 100), *range(150, 200)])
    with into.paused():
        first.commit_transaction()
    t.at_device(into, [*range(50, 100), *range(150, 300)])
    t.count([number_of(message.payload) for message in all_records.messages], range(300), "read_uncommitted")


@case("one")
def aborted_tail(t: Trial) -> None:
    into, producer = t.add("from", t.topic(1)), t.kafka.producer(transactional_id=t.name())
    producer.init_transactions(PATIENCE)
    for numbers, end in ((range(10), producer.commit_transaction), (range(10, 60), producer.abort_transaction)):
        producer.begin_transaction()
        t.kafka.produce(into.topic, numbers, producer)
        end()
        t.at_device(into, range(10))
    t.expect(until(lambda: t.kafka.offsets(into.group) == [62], 15), f"the end is 62, the group at {t.kafka.offsets(into.group)}")
    results(t.kafka.admin.delete_records([rd.TopicPartition(into.topic, 0, rd.OFFSET_END)]))
    t.nodes.stop(1, signal.SIGTERM)
    t.nodes.start(1)
    t.expect(not until(lambda: into["missed"], 15), f"after retention and a restart: {into}")
