"""Failures of nodes and brokers, backlogs and rates."""

import json
import os
import signal
import time
from collections import Counter
from pathlib import Path

from kafka_brokers import rd, results
from kafka_processes import need
from kafka_trial import Connector, Trial, case


@case("one", nodes=3)
def killed_nodes(t: Trial) -> None:
    for index in (0, 1):
        pair = t.pair()
        victim = pair[index]["node"]
        t.device = t.connect("kafka/#", victim % 3 + 1)
        with t.flow(*pair):
            t.nodes.stop(victim)
            time.sleep(10)
        ids = {(record.value(), dict(record.headers())["raftmq-id"]) for record in t.kafka.records(pair[0].topic)}
        t.expect(len(ids) == len(dict(ids)) == len({it for _, it in ids}), "one id for each message")
        t.nodes.start(victim)


def replicated(t: Trial) -> tuple[Connector, Connector]:
    return t.pair({"replicas": [[1, 2, 3], [2, 3, 1], [3, 1, 2]], "min_insync_replicas": 2})


def watch(t: Trial, event: str, seconds: float, *connectors: Connector) -> None:
    """Notes the longest standstill of each connector."""
    end = time.monotonic() + seconds
    seen: list[dict[int, list[float]]] = [{} for _ in connectors]
    while time.monotonic() < end:
        for times, connector in zip(seen, connectors, strict=True):
            times.setdefault(connector["sent"], []).append(time.monotonic())
        time.sleep(0.5)
    for times, connector in zip(seen, connectors, strict=True):
        t.note(f"{event}: stood for {max(it[-1] - it[0] for it in times.values()):.0f} of {seconds} s {connector}")


@case("three")
def rolling_restart(t: Trial) -> None:
    """Each leader and the coordinator move."""
    out, into = replicated(t)
    with t.flow(out, into):
        for number in t.kafka.ids:
            t.kafka.processes[number].terminate()
            watch(t, f"stop of {number}", 12, out, into)
            t.kafka.stop(number, signal.SIGTERM)
            t.kafka.start(number)
            t.kafka.await_replicas(out.topic)
            t.kafka.await_replicas("__consumer_offsets")
        t.kafka.admin.elect_leaders(rd.ElectionType.PREFERRED).result()
        watch(t, "preferred leaders", 8, out, into)


def coordinator(t: Trial, into: Connector) -> int:
    return int(results(t.kafka.admin.describe_consumer_groups([into.group]))[0].coordinator.id)


@case("three")
def killed_coordinator(t: Trial) -> None:
    out, into = replicated(t)
    with t.flow(out, into):
        t.kafka.stop(coordinator(t, into))
        watch(t, "kill", 30, out, into)


@case("three")
def recreated_source_without_coordinator(t: Trial) -> None:
    """The group keeps its offset beyond the deletion."""
    into = t.add("from", t.topic(1), start="earliest")
    t.kafka.produce(into.topic, range(100))
    t.at_device(into, range(100))
    with into.paused():
        victim = coordinator(t, into)
        t.kafka.stop(victim)
        t.kafka.delete(into.topic)
        t.kafka.create(into.topic, 1, [[number for number in t.kafka.ids if number != victim]])
        t.kafka.produce(into.topic, range(100, 250))
    t.at_device(into, range(250))


@case("three")
def recreated_source_with_another_start(t: Trial) -> None:
    into = t.add("from", t.topic(1))
    t.kafka.produce(into.topic, range(100))
    t.at_device(into, range(100))
    with into.paused():
        victim = coordinator(t, into)
        t.kafka.stop(victim)
        t.kafka.delete(into.topic)
        t.kafka.create(into.topic, 1, [[number for number in t.kafka.ids if number != victim]])
        t.kafka.produce(into.topic, range(100, 250))
        t.nodes.ctl("connector", "set", into.name, "--set=start=earliest")
    t.at_device(into, range(250))


@case("three")
def frozen_broker(t: Trial) -> None:
    """It is the first one of the URL. Kafka replaces it after 9 s."""
    out, into = replicated(t)
    t.callback(t.kafka.processes[1].send_signal, signal.SIGCONT)
    with t.flow(out, into):
        t.kafka.processes[1].send_signal(signal.SIGSTOP)
        watch(t, "freeze", 60, out, into)
        for connector in (out, into):
            t.expect(connector["state"] == "running", "it runs")
        t.kafka.processes[1].send_signal(signal.SIGCONT)


@case("three")
def too_few_replicas(t: Trial) -> None:
    out, into = t.pair({"min_insync_replicas": 3})
    with t.flow(out, into):
        t.kafka.stop(3)
        watch(t, "two of three", 55, out, into)
        t.expect(out["state"] == "retrying" and not out["dead_letters_total"], "the messages wait")
        t.kafka.start(3)


@case("three")
def partition_without_leader(t: Trial) -> None:
    out, into = t.pair({"replicas": [[1], [2], [3]]})
    with t.flow(out, into):
        t.kafka.stop(3, signal.SIGTERM)
        watch(t, "no leader", 70, out, into)
        t.expect(into["state"] == "retrying", "the inbound connector shows it")
        t.kafka.start(3)


@case("three")
def unclean_election(t: Trial) -> None:
    """Kafka loses 50 records that the connector has read, and gives their offsets to new ones."""
    into = t.add("from", t.topic(1, replicas=[[2, 3]], unclean_leader_election_enable="true"))
    t.kafka.produce(into.topic, range(50))
    t.kafka.stop(3, signal.SIGTERM)
    t.kafka.produce(into.topic, range(50, 100))
    t.at_device(into, range(100))
    with into.paused():
        t.kafka.stop(2, signal.SIGTERM)
        t.kafka.start(3)
        t.kafka.produce(into.topic, range(100, 180))
    t.at_device(into, range(180), 30, may_repeat=True)


@case("three")
def reassigned_partitions(t: Trial) -> None:
    out, into = t.pair({"partitions": 1, "replicas": [[1]]})
    plan = t.nodes.folder / "plan.json"
    plan.write_text(json.dumps({"version": 1, "partitions": [{"topic": it.topic, "partition": 0, "replicas": [2]} for it in (out, into)]}))
    with t.flow(out, into):
        t.kafka.tool("ReassignPartitionsCommand", "--execute", "--reassignment-json-file", str(plan))
        watch(t, "move", 10, out, into)
        need(lambda: [it.leader for it in t.kafka.partitions(out.topic)] == [2], "the new leader")


@case("three")
def all_brokers_killed(t: Trial) -> None:
    out, into = replicated(t)
    with t.flow(out, into):
        for number in t.kafka.ids:
            t.kafka.stop(number)
        watch(t, "no broker", 35, out, into)
        t.kafka.start(*t.kafka.ids)


def shares_of_a_backlog(t: Trial, partitions: int) -> None:
    topic, producer = t.topic(partitions), t.kafka.producer(compression_type="lz4")
    for partition in range(partitions):
        t.kafka.produce(topic, range(50_000), producer, partition=partition)
    t.add("from", topic, start="earliest", mqtt_topic="kafka/${partition}")
    need(lambda: len(t.device.messages) >= 50_000, "the messages", 300)
    shares = Counter(message.topic for message in t.device.messages[:50_000])
    t.expect(len(shares) == partitions, f"the first messages: {dict(shares)}")


@case("three")
def backlog_in_three_partitions(t: Trial) -> None:
    shares_of_a_backlog(t, 3)


@case("three")
def backlog_on_two_brokers(t: Trial) -> None:
    shares_of_a_backlog(t, 2)


@case("one")
def backlog_on_one_broker(t: Trial) -> None:
    shares_of_a_backlog(t, 2)


@case("three")
def rates(t: Trial) -> None:
    """Backlogs of records with 200 bytes: from Kafka into a stream, and from there to Kafka."""
    records, out, topic = 90_000, t.add("to", t.topic(6)), t.topic(6)
    t.kafka.produce(topic, range(records), size=194)

    def cpu_seconds() -> float:
        ticks = Path(f"/proc/{t.nodes.processes[1].pid}/stat").read_text().split()[13:15]
        return sum(map(int, ticks)) / os.sysconf("SC_CLK_TCK")

    def measure(way: str, connector: Connector) -> None:
        began, used = time.monotonic(), cpu_seconds()
        need(lambda: connector["sent"] >= records, "the backlog", 300)
        rate, cost = records / (time.monotonic() - began), (cpu_seconds() - used) / records * 1e6
        t.note(f"{way} Kafka: {rate:.0f} records a second, {cost:.0f} µs of RaftMQ's CPU each, load {os.getloadavg()[0]:.0f}")

    with out.paused():
        into = t.add("from", t.topic(1), start="earliest", mqtt_topic=out.name + "/${key}")
        with into.paused():
            t.nodes.ctl("connector", "set", into.name, f"--set=topic={topic}")
        measure("from", into)
    measure("to", out)
    t.in_kafka(out, range(records), may_repeat=True)
