"""One Kafka broker with the parts that librdkafka's mock lacks: topic ids, leader epochs, deletions, aborted records and quotas.

Its answers to these events are those observed from Apache Kafka 4.4.0. It has one consumer group, under any name, and no compression.

    kafka_model.py HOST PORT

Each line of its input is a JSON array of orders, which take effect together. An order is a method of `Operator` and its arguments.
The model prints "done N:" and the result of the last one. The next port answers as a TLS listener answers plain text.
"""

import io
import json
import socket
import struct
import sys
import threading
import time
import uuid
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

from kafka_wire import decode, encode, record_batch, values_of

OFFSET_OUT_OF_RANGE, UNKNOWN_TOPIC, NOT_ENOUGH_REPLICAS, UNKNOWN_MEMBER, GROUP_DENIED, CLUSTER_DENIED = 1, 3, 19, 25, 30, 31
NOT_LEADER, FENCED_LEADER_EPOCH, UNKNOWN_TOPIC_ID = 6, 74, 100
PRODUCE, FETCH, API_VERSIONS = 0, 1, 18
EARLIEST = -2
TRANSACTIONAL, CONTROL = 0x10, 0x20
ABORTING_PRODUCER = 7
BATCH_RECORDS = 50
TLS_ALERT = bytes.fromhex("15030300020250")
HOST, PORT = sys.argv[1], int(sys.argv[2])


@dataclass
class Partition:
    batches: list[tuple[int, bytes]] = field(default_factory=list)
    """Each with the offset behind it."""
    epoch_ends: list[int] = field(default_factory=list)
    """For each earlier leader epoch."""
    aborted: list[range] = field(default_factory=list)
    end: int = 0
    committed: int = -1
    lacks_replicas: bool = False
    refusals: list[int] = field(default_factory=list)
    """The errors for the next requests for offsets."""

    @property
    def epoch(self) -> int:
        return len(self.epoch_ends)

    def end_of(self, epoch: int) -> int:
        return min([*self.epoch_ends[epoch:], self.end])

    def append(self, values: list[bytes], attributes: int = 0, key: bytes = b"k") -> None:
        batch = record_batch(self.end, self.epoch, values, attributes, ABORTING_PRODUCER if attributes else -1, key)
        self.end += len(values)
        self.batches.append((self.end, batch))


class Operator:
    """The state of the broker, and the orders of a test."""

    def __init__(self) -> None:
        self.topics: dict[str, list[Partition]] = {}
        self.ids: dict[str, bytes] = {}
        self.settings = {"members": 0, "group_denied": 0, "writes_denied": 0, "throttle_ms": 0, "cluster": 1, "flow": 0}
        """With `flow`, a producer is as fast as the reader: each fetch finds a new record at once."""
        self.hidden: dict[str, int] = {}
        """For a topic, the further requests for it whose answers lack it."""
        self.due_at_commit: list[list[Any]] = []

    def run(self, orders: list[list[Any]]) -> list[Any]:
        return [getattr(self, order)(*arguments) for order, *arguments in orders]

    def before_commit(self, orders: list[list[Any]]) -> None:
        """A load balancer can switch to another Kafka between two requests. Then a commit is the first to arrive there."""
        self.due_at_commit = orders

    def set(self, name: str, value: int) -> None:
        self.settings[name] = value

    def create(self, topic: str, partitions: int) -> None:
        """Replaces a topic of this name, with the group's offsets."""
        self.topics[topic] = [Partition() for _ in range(partitions)]
        self.ids[topic] = uuid.uuid4().bytes

    def recreate(self, topic: str, partitions: int) -> None:
        """Replaces the topic while the group's coordinator is down, so the offsets stay. A late commit has the same effect."""
        offsets = self.offsets(topic)
        self.create(topic, partitions)
        for log, offset in zip(self.topics[topic], offsets, strict=False):
            log.committed = offset

    def delete(self, topic: str) -> None:
        del self.topics[topic]

    def write(self, topic: str, partition: int, first: int, end: int) -> None:
        for start in range(first, end, BATCH_RECORDS):
            self.topics[topic][partition].append([b"%d" % number for number in range(start, min(end, start + BATCH_RECORDS))])

    def abort(self, topic: str, records: int) -> None:
        log = self.topics[topic][0]
        log.aborted.append(range(log.end, log.end + records + 1))
        log.append([b"aborted"] * records, TRANSACTIONAL)
        log.append([bytes(6)], TRANSACTIONAL | CONTROL, key=bytes(4))

    def elect(self, topic: str, end: int) -> None:
        """The new leader has the records below `end`."""
        log = self.topics[topic][0]
        log.batches = [batch for batch in log.batches if batch[0] <= end]
        log.end = end
        log.epoch_ends.append(end)

    def lose_replicas(self, topic: str, partitions: list[int]) -> None:
        for number, log in enumerate(self.topics[topic]):
            log.lacks_replicas = number in partitions

    def delay_leader(self, topic: str, partition: int) -> None:
        """The metadata names the leader of a new partition before that broker serves it. Kafka 4.4.0 has answered NOT_LEADER."""
        self.topics[topic][partition].refusals = [NOT_LEADER, UNKNOWN_TOPIC, NOT_LEADER]

    def delay_metadata(self, topic: str, requests: int) -> None:
        """Kafka 4.4.0 has answered CreateTopics before its broker knew the topic."""
        self.hidden[topic] = requests

    def reset(self, topic: str, offset: int) -> None:
        """-1 deletes the group's offsets."""
        for log in self.topics[topic]:
            log.committed = offset

    def offsets(self, topic: str) -> list[int]:
        return [log.committed for log in self.topics[topic]]

    def numbers(self, topic: str) -> list[int]:
        return [int(value) for log in self.topics[topic] for _, batch in log.batches for value in values_of(batch)]


kafka = Operator()
lock = threading.Lock()


def each(topics: list[Any], answer: Callable[..., list[Any]], unknown: list[Any]) -> list[Any]:
    """Answers for each partition of a request, always in the same order, as in a fetch session."""
    answers = []
    for name, asked in sorted(topics):
        logs = dict(enumerate(kafka.topics.get(name.decode(), [])))
        answers.append([name, [[number, *(answer(logs[number], *rest) if number in logs else unknown)] for number, *rest in sorted(asked)]])
    return answers


def cluster() -> list[Any]:
    """The id, the controller and the brokers."""
    return [b"model-%d" % kafka.settings["cluster"], 1, [[1, HOST.encode(), PORT, b""]]]


def metadata(asked: list[Any]) -> list[Any]:
    topics = []
    for name in [name.decode() for _, name in asked] or kafka.topics:
        logs = [[0, number, 1, log.epoch, [1], [1], []] for number, log in enumerate(kafka.topics.get(name, []))]
        if kafka.hidden.get(name):
            kafka.hidden[name] -= bool(asked)
            logs = []
        topics.append([0 if logs else UNKNOWN_TOPIC, name.encode(), kafka.ids[name] if logs else b"", 0, logs, 0])
    name, controller, brokers = cluster()
    return [0, brokers, name, controller, topics]


def produce(log: Partition, batch: bytes) -> list[Any]:
    if log.lacks_replicas:
        return [NOT_ENOUGH_REPLICAS, -1, -1, -1, [], b""]
    offset = log.end
    log.end += len([*values_of(batch)])
    log.batches.append((log.end, struct.pack(">q", offset) + batch[8:]))
    return [0, offset, -1, 0, [], b""]


def no_records(error: int) -> list[Any]:
    return [error, -1, -1, -1, [], -1, b""]


def fetch(log: Partition, epoch: int, offset: int, last_epoch: int, _start: int, bytes_max: int) -> list[Any]:
    if 0 <= epoch < log.epoch:
        return no_records(FENCED_LEADER_EPOCH)
    if last_epoch >= 0 and offset > log.end_of(last_epoch):
        return [0, log.end, log.end, 0, [], -1, b"", encode("iq", [last_epoch, log.end_of(last_epoch)])]
    if offset > log.end:
        return no_records(OFFSET_OUT_OF_RANGE)
    if kafka.settings["flow"]:
        log.append([b"%d" % log.end])
    aborted = [[ABORTING_PRODUCER, offsets.start] for offsets in log.aborted if offset < offsets.stop]
    return [0, log.end, log.end, 0, aborted, -1, b"".join(batch for end, batch in log.batches if end > offset)[:bytes_max]]


def fetch_all(topics: list[Any]) -> list[Any]:
    """Above the quota, the answer has only the time to wait."""
    throttle_ms = kafka.settings["throttle_ms"]
    return [throttle_ms, 0, 0, [] if throttle_ms else each(topics, fetch, no_records(UNKNOWN_TOPIC))]


def list_offset(log: Partition, _epoch: int, timestamp: int) -> list[Any]:
    if log.refusals:
        return [log.refusals.pop(0), -1, -1, -1]
    return [0, -1, 0 if timestamp == EARLIEST else log.end, log.epoch]


def commit(topics: list[Any]) -> list[Any]:
    kafka.run(kafka.due_at_commit)
    kafka.due_at_commit = []
    denied = GROUP_DENIED * kafka.settings["group_denied"]
    error = denied or UNKNOWN_MEMBER * kafka.settings["members"]

    def store(log: Partition, offset: int, *_: object) -> list[Any]:
        log.committed = log.committed if error else offset
        return [error]

    return [0, each(topics, store, [denied or UNKNOWN_TOPIC])]


def group_offsets(topics: list[Any]) -> list[Any]:
    asked = [[name, [[number] for number in numbers]] for name, numbers in topics]
    return [0, each(asked, lambda log: [log.committed, -1, b"", 0], [-1, -1, b"", 0]), 0]


def describe_groups(groups: list[bytes]) -> list[Any]:
    members = [[b"member", b"", b"client", b"host", b"", b""]] * kafka.settings["members"]
    return [0, [[0, group, b"Stable" if members else b"Empty", b"", b"", members, 0] for group in groups]]


def epoch_ends(topics: list[Any]) -> list[Any]:
    answers = each(topics, lambda log, _, epoch: [0, epoch, log.end_of(epoch)], [UNKNOWN_TOPIC, -1, -1])
    return [0, [[name, [[error, number, *rest] for number, error, *rest in ends]] for name, ends in answers]]


def produce_all(topics: list[Any]) -> list[Any]:
    return [each(topics, produce, [UNKNOWN_TOPIC_ID, -1, -1, -1, [], b""]), kafka.settings["throttle_ms"]]


# By key: the version, the request up to the field that the handler gets, the answer, and the handler.
REQUESTS: dict[int, tuple[int, str, str, Callable[[Any], list[Any]]]] = {
    PRODUCE: (9, "shi[s[is]]", "[s[ihqqq[is]s]]i", produce_all),
    FETCH: (12, "iiiibii[s[iiqiqi]]", "ihi[s[ihqqq[qq]is]]", fetch_all),
    2: (6, "ib[s[iiq]]", "i[s[ihqqi]]", lambda topics: [0, each(topics, list_offset, [UNKNOWN_TOPIC, -1, -1, -1])]),
    3: (12, "[us]", "i[isis]si[hsub[hiiiIII]i]", metadata),
    8: (8, "siss[s[iqis]]", "i[s[ih]]", commit),
    9: (7, "s[sI]", "i[s[iqish]]h", group_offsets),
    10: (3, "s", "ihsisi", lambda _group: [0, 0, b"", 1, HOST.encode(), PORT]),
    15: (5, "S", "i[hssss[ssssss]i]", describe_groups),
    API_VERSIONS: (4, "s", "h[hhh]i", lambda _client: [0, [[key, spec[0], spec[0]] for key, spec in REQUESTS.items()], 0]),
    22: (2, "s", "ihqh", lambda _transaction: [0, CLUSTER_DENIED * kafka.settings["writes_denied"], 1, 0]),
    23: (4, "i[s[iii]]", "i[s[hiiq]]", epoch_ends),
    60: (0, "b", "ihssi[isis]i", lambda _with_rights: [0, 0, b"", *cluster(), 0]),
}


def serve(client: socket.socket) -> None:
    with suppress(OSError), client, client.makefile("rb") as source:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        while request := source.read(int.from_bytes(source.read(4))):
            key, _, correlation, name_bytes = struct.unpack_from(">hh4sh", request)
            _, asked, answered, handler = REQUESTS[key]
            values = decode(asked, io.BytesIO(request[11 + name_bytes :]))
            if key == FETCH and not kafka.settings["flow"]:
                time.sleep(values[1] / 1000)
            with lock:
                answer = handler(values[-1])
            frame = correlation + bytes(key != API_VERSIONS) + encode(answered, answer)
            client.sendall(len(frame).to_bytes(4) + frame)
            if key == PRODUCE:
                time.sleep(answer[-1] / 1000)


def refuse_plain_text(client: socket.socket) -> None:
    with suppress(OSError), client:
        while client.recv(1000):
            client.sendall(TLS_ALERT)


def accept(server: socket.socket, handler: Callable[[socket.socket], None]) -> None:
    while True:
        threading.Thread(target=handler, args=[server.accept()[0]], daemon=True).start()


def main() -> None:
    for port, handler in enumerate((serve, refuse_plain_text), PORT):
        threading.Thread(target=accept, args=[socket.create_server((HOST, port)), handler], daemon=True).start()
    print("listening", flush=True)
    for number, line in enumerate(sys.stdin):
        with lock:
            results = kafka.run(json.loads(line))
        print(f"done {number}:{json.dumps(results[-1])}", flush=True)


main()
