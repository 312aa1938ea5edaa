"""Topics that are missing, grow, are made anew, or lose records."""

import time
from collections.abc import Sequence

from kafka_brokers import admin, rd, results
from kafka_devices import KEYS, key, user_properties
from kafka_processes import PATIENCE, need, until
from kafka_trial import Connector, Trial, case, login


@case("basic")
def missing_topics(t: Trial) -> None:
    topic = t.name()
    t.refuses("no such topic", "to", topic)
    t.refuses("no such topic", "from", topic)
    t.nodes.ctl(
        "connector", "add", "dry", "--topic=x", f"--to=kafka://{t.kafka.servers()}/{topic}", "--set=create_topics=true", "--dry-run"
    )
    t.expect(not t.kafka.partitions(topic), "the tests have created no topic")
    out = t.add("to", topic, create_topics="true")
    t.device.publish(out.name, range(50))
    t.in_kafka(out, range(50))
    out = t.add("to", topic + "-${level.2}", create_topics="true")
    t.device.publish(out.name, range(120))
    out.reaches("sent", 120)
    t.count([it for number in range(KEYS) for it in t.kafka.numbers(f"{topic}-{key(number)}")], range(120), f"in new topics {out}")
    t.expect(not out["dead_letters_total"], "no dead letters")


def beside_a_bad_topic(t: Trial, out: Connector, good: str, bad: Sequence[str]) -> None:
    began = time.monotonic()
    for number in range(10):
        for topic in (*bad, good):
            t.device.publish(f"{out.name}/{topic}", [number])
    until(lambda: out["dead_letters"] == 10 * len(bad) and not out["lag"], 120)
    waited = time.monotonic() - began
    t.expect(waited < 24, f"the good topic has waited {waited:.0f} s")
    t.count(t.kafka.numbers(good), range(10), f"to Kafka {out}", may_repeat=True)


@case("basic")
def placeholder_topic_missing_or_forbidden(t: Trial) -> None:
    good, missing, readable, hidden = t.topic(1), t.name(), t.topic(1), t.topic(1)
    for operation, topic in (("WRITE", good), ("WRITE", missing), ("READ", readable)):
        t.kafka.allow(operation, "TOPIC", topic)
    beside_a_bad_topic(t, t.add("to", "${level.2}", **login()), good, [missing, readable, hidden])


@case("one")
def placeholder_topic_not_creatable(t: Trial) -> None:
    """Kafka refuses a name that differs from another only by . and _."""
    good = t.kafka.create(f"{t.id}.a", 1)
    beside_a_bad_topic(t, t.add("to", "${level.2}", create_topics="true"), good, [f"{t.id}_a"])


@case("one")
def placeholder_topic_deleted(t: Trial) -> None:
    good, doomed, out = t.topic(1), t.topic(1), t.add("to", "${level.2}")
    t.device.publish(f"{out.name}/{doomed}", [0])
    out.reaches("sent", 1)
    t.kafka.delete(doomed)
    beside_a_bad_topic(t, out, good, [doomed])


@case("one")
def ever_new_missing_topics(t: Trial) -> None:
    good, out = t.topic(1), t.add("to", "${level.2}")
    for number in range(20):
        t.device.publish(f"{out.name}/{t.name()}", [number])
        t.device.publish(f"{out.name}/{good}", [number])
        time.sleep(0.5)
    t.expect(out.reaches("sent", 20, 20), f"20 s after the last of 20 good messages: {out}")


@case("basic")
def added_partitions(t: Trial) -> None:
    out, into = t.pair({"partitions": 1})
    t.exchange(out, into, range(50))
    results(t.kafka.admin.create_partitions([admin.NewPartitions(it.topic, 4) for it in (out, into)]))
    time.sleep(2)
    t.exchange(out, into, range(50, 100), is_ordered=False)
    time.sleep(60)
    t.exchange(out, into, range(100, 150), is_ordered=False)
    t.expect(any(record.partition() for record in t.kafka.records(out.topic)), "new partitions are in use")


@case("one")
def recreated_target(t: Trial) -> None:
    out = t.add("to", t.topic(6))
    for turn, partitions in enumerate((6, 2, 0)):
        t.device.publish(out.name, range(turn * 50, turn * 50 + 50))
        t.in_kafka(out, range(turn * 50, turn * 50 + 50), may_repeat=True)
        t.kafka.delete(out.topic)
        if partitions:
            t.kafka.create(out.topic, partitions)
    t.device.publish(out.name, range(50))
    t.expect(out.reaches("state", "misconfigured"), f"without the topic: {out}")
    t.kafka.create(out.topic)
    t.in_kafka(out, range(50))


@case("one")
def recreated_source_at_once(t: Trial) -> None:
    """A gap needs records in the new topic before the next fetch, so there are several turns."""
    into, first = t.add("from", t.topic(1), start="earliest"), 0
    for records in (100, 150, 50, 150, 50):
        producer = t.kafka.producer(enable_idempotence=False)
        producer.list_topics(timeout=PATIENCE)
        t.device.messages.clear()
        t.kafka.delete(into.topic)
        time.sleep(1)
        t.kafka.produce(t.kafka.create(into.topic, 1), range(first, first + records), producer)
        t.at_device(into, range(first, first + records), 15)
        first += records


@case("one")
def recreated_source_later(t: Trial) -> None:
    into = t.add("from", t.topic(1))
    with into.paused():
        t.kafka.delete(into.topic)
        t.kafka.produce(t.kafka.create(into.topic, 1), range(50))
    t.at_device(into, range(50), 15)


@case("one")
def ids_of_a_recreated_source(t: Trial) -> None:
    into = t.add("from", t.topic(1))
    t.kafka.produce(into.topic, range(50))
    t.at_device(into, range(50))
    with into.paused():
        t.kafka.delete(into.topic)
        t.kafka.produce(t.kafka.create(into.topic, 1), range(50, 100))
    t.at_device(into, range(100))
    ids = {dict(user_properties(message))["kafka-id"] for message in t.device.messages}
    t.expect(len(ids) == 100, f"{len(ids)} ids for 100 records")


@case("basic")
def just_created_topics(t: Trial) -> None:
    for _ in range(30):
        topic = t.name()
        results(t.kafka.admin.create_topics([admin.NewTopic(topic, 48)]))
        t.nodes.ctl("connector", "add", t.id, f"--from=kafka://{t.kafka.servers()}/{topic}", "--dry-run")


@case("one")
def recreated_source_with_fewer_partitions(t: Trial) -> None:
    into = t.add("from", t.topic(4), start="earliest")
    t.kafka.delete(into.topic)
    t.kafka.create(into.topic, 1)
    with t.flow(t.add("to", t.topic(1)), into):
        time.sleep(60)
        t.expect(into["state"] == "running", f"after a minute: {into}")


@case("basic")
def deleted_records(t: Trial) -> None:
    into = t.add("from", t.topic(1))
    with into.paused():
        t.kafka.produce(into.topic, range(100))
        results(t.kafka.admin.delete_records([rd.TopicPartition(into.topic, 0, 40)]))
    t.at_device(into, range(40, 100))
    t.expect(into.reaches("missed", 40, 10), "40 are missed")


@case("one")
def retention(t: Trial) -> None:
    into = t.add("from", t.topic(1, retention_ms=15_000))
    with into.paused():
        t.kafka.produce(into.topic, range(40))
        need(lambda: not t.kafka.records(into.topic), "the retention")
    t.kafka.produce(into.topic, range(40, 100))
    t.at_device(into, range(40, 100))
    t.expect(into.reaches("missed", 40, 10), "40 are missed")
