"""The start, resets, deleted groups and groups with members."""

import time
from contextlib import closing

from kafka_brokers import rd, results
from kafka_processes import need, until
from kafka_trial import Connector, Trial, case


@case("basic")
def starts(t: Trial) -> None:
    topic = t.topic(2)
    t.kafka.produce(topic, range(50), partition=0)
    t.kafka.produce(topic, range(50, 100), partition=1)
    t.nodes.ctl("connector", "add", t.id, f"--from=kafka://{t.kafka.servers()}/{topic}", "--dry-run")
    t.expect(not t.kafka.offsets(f"raftmq-{t.id}"), "the test has committed nothing")
    for start, first in (("latest", 50), ("earliest", 0), ("20", 20), ("-5", 45)):
        t.device.messages.clear()
        t.at_device(t.add("from", topic, start=start, partitions=0), range(first, 50))


@case("one")
def offset_reset(t: Trial) -> None:
    into = t.add("from", t.topic(1))
    t.kafka.produce(into.topic, range(50))
    t.at_device(into, range(50))
    shown = " ".join(t.kafka.tool("ConsumerGroupCommand", "--describe", "--group", into.group).split())
    t.expect(f"{into.topic} 0 50 50 0" in shown, shown)
    with into.paused():
        t.device.messages.clear()
        t.kafka.tool("ConsumerGroupCommand", "--reset-offsets", "--group", into.group, "--all-topics", "--to-offset", "20", "--execute")
    t.at_device(into, range(20, 50))


@case("one")
def offset_behind_the_end(t: Trial) -> None:
    into = t.add("from", t.topic(1))
    with into.paused():
        t.kafka.produce(into.topic, range(50))
        ahead = rd.ConsumerGroupTopicPartitions(into.group, [rd.TopicPartition(into.topic, 0, 500)])
        results(t.kafka.admin.alter_consumer_group_offsets([ahead]))
    t.expect(until(lambda: into["last_error"], 15), f"{into}")
    t.expect(t.kafka.offsets(into.group) == [50], f"the end is 50, the group at {t.kafka.offsets(into.group)}")


def without_group(t: Trial) -> Connector:
    """A running connector whose group an operator has deleted, because Kafka lists it as empty."""
    topic = t.topic(2)
    t.kafka.produce(topic, range(1000, 1100), partition=1)
    into = t.add("from", topic)
    results(t.kafka.admin.delete_consumer_groups([into.group]))
    time.sleep(12)
    return into


@case("one")
def deleted_group_while_quiet(t: Trial) -> None:
    into = without_group(t)
    with into.paused():
        t.kafka.produce(into.topic, range(50))
    t.at_device(into, range(50), 15)


@case("one")
def deleted_group_while_busy(t: Trial) -> None:
    into = without_group(t)
    t.kafka.produce(into.topic, [0], partition=0)
    into.reaches("sent", 1)
    with into.paused():
        t.kafka.produce(into.topic, [1], partition=1)
    t.at_device(into, range(2))


def beside_a_member(t: Trial, protocol: str) -> int:
    """Returns the number of the messages that were published while the group had a member."""
    into = t.add("from", t.topic(1))
    with closing(rd.Consumer(t.kafka.client | {"group.id": into.group, "group.protocol": protocol, "enable.auto.commit": False})) as member:
        member.subscribe([into.topic])
        need(lambda: member.poll(0.1) or member.assignment(), "the member's partitions")
        time.sleep(10)
        t.kafka.produce(into.topic, range(50))
        t.expect(into.reaches("state", "misconfigured", 30) and "members" in into["last_error"], f"{into}")
        published = len(t.device.messages)
    t.kafka.produce(into.topic, range(50, 100))
    t.at_device(into, range(100), may_repeat=True)
    return published


@case("basic")
def classic_member(t: Trial) -> None:
    beside_a_member(t, "classic")


@case("one", since=(4,))
def member_of_new_protocol(t: Trial) -> None:
    beside_a_member(t, "consumer")


@case("one")
def silence_beside_a_member(t: Trial) -> None:
    published = beside_a_member(t, "classic")
    t.expect(not published, f"{published} messages were published beside the member")
