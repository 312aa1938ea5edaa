"""The list of the cases, and the surroundings and checks of one."""

import json
import re
import secrets
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from typing import Any

from kafka_brokers import MUTUAL_TLS, PASSWORD, PLAIN, SASL, SASL_TLS, Kafka
from kafka_devices import KEYS, Device, key, payload
from kafka_processes import PATIENCE, RaftMQ, need, until


@dataclass
class Connector:
    nodes: RaftMQ
    name: str
    topic: str

    @property
    def group(self) -> str:
        return f"raftmq-{self.name}"

    def __getitem__(self, field: str) -> Any:
        return json.loads(self.nodes.get(f"/api/v1/connectors/{self.name}")).get(field)

    def __str__(self) -> str:
        """What the operator sees."""
        findings = json.loads(self.nodes.get("/api/v1/cluster/doctor"))["findings"]
        codes = [it["code"] for it in findings if f" {self.name} " in it["message"]]
        figures = " ".join(f"{field}={self[field]}" for field in ("state", "lag", "sent", "missed", "dead_letters", "last_error"))
        return f"[{figures} doctor={codes}]"

    def reaches(self, field: str, value: object, seconds: float = PATIENCE) -> bool:
        return until(lambda: self[field] == value, seconds)

    @contextmanager
    def paused(self) -> Iterator[None]:
        self.nodes.ctl("connector", "pause", self.name)
        time.sleep(3)
        yield
        self.nodes.ctl("connector", "resume", self.name)


class Trial(ExitStack):
    """The surroundings and the findings of one case. An outbound connector takes the MQTT topics below its name."""

    def __init__(self, kafka: Kafka, name: str) -> None:
        super().__init__()
        self.kafka, self.id, self.is_good = kafka, f"{name}-{secrets.token_hex(2)}".replace("_", "-"), True
        self.notes: list[str] = []

    def begin(self, nodes: int) -> None:
        self.nodes = self.enter_context(closing(RaftMQ(self.kafka.folder / self.id, nodes)))
        self.nodes.start(*self.nodes.ids)
        self.device = self.connect("kafka/#")

    def connect(self, topic_filter: str, node: int = 1) -> Device:
        return self.enter_context(closing(Device(self.nodes.host(node), topic_filter)))

    def name(self) -> str:
        return f"{self.id}-{secrets.token_hex(2)}"

    def topic(self, partitions: int = 3, **settings: Any) -> str:
        return self.kafka.create(self.name(), partitions, **settings)

    def add(self, way: str, topic: str, *options: str, port: int = PLAIN, scheme: str = "", **settings: object) -> Connector:
        name, scheme = self.name(), scheme or ("kafkas" if port in (SASL_TLS, MUTUAL_TLS) else "kafka")
        words = [f"--{way}={scheme}://{self.kafka.servers(port)}", f"--set=topic={topic}", *[f"--topic={name}/#"] * (way == "to")]
        self.nodes.ctl("connector", "add", name, *words, *options, *(f"--set={it}={value}" for it, value in settings.items()))
        connector = Connector(self.nodes, name, topic)
        connector.reaches("state", "running", 30)
        return connector

    def pair(self, topics: dict[str, Any] | None = None, **settings: Any) -> tuple[Connector, Connector]:
        """An outbound and an inbound connector, each with a new topic."""
        return self.add("to", self.topic(**topics or {}), **settings), self.add("from", self.topic(**topics or {}), **settings)

    def expect(self, holds: object, note: str) -> None:
        self.is_good &= bool(holds)
        self.notes.append(("    " if holds else "  ! ") + note.replace(self.id, "~"))

    def note(self, text: str) -> None:
        self.expect(True, text)

    def refuses(self, pattern: str, way: str, topic: str, **settings: Any) -> None:
        try:
            self.expect(False, f"add succeeds, and should say {pattern}: {self.add(way, topic, **settings)}")
        except RuntimeError as error:
            self.expect(re.search(pattern, str(error)), f"add: {error}")

    def count(self, got: list[int], wanted: Iterable[int], what: str, may_repeat: bool = False, is_ordered: bool = True) -> None:
        """The order is that of the first copies, for each key."""
        expected, firsts, newest, late = set(wanted), dict.fromkeys(got), [-1] * KEYS, 0
        for number in firsts:
            late += number < newest[number % KEYS]
            newest[number % KEYS] = max(newest[number % KEYS], number)
        lost, unwanted, repeated = len(expected - set(got)), len(set(got) - expected), len(got) - len(firsts)
        is_good = not lost and not unwanted and (may_repeat or not repeated) and not (late and is_ordered)
        self.expect(is_good, f"of {len(expected)}: {lost} lost, {repeated} repeated, {late} reordered, {unwanted} unwanted, {what}")

    def in_kafka(self, out: Connector, wanted: Iterable[int], topic: str = "", **leniency: bool) -> None:
        time.sleep(1)
        out.reaches("lag", 0)
        self.count(self.kafka.numbers(topic or out.topic), wanted, f"to Kafka {out}", **leniency)

    def at_device(self, into: Connector, wanted: Sequence[int], seconds: float = PATIENCE, **leniency: bool) -> None:
        until(lambda: set(wanted) <= set(self.device.numbers(into.topic)), seconds)
        time.sleep(1.5)
        self.count(self.device.numbers(into.topic), wanted, f"from Kafka {into}", **leniency)

    def exchange(self, out: Connector, into: Connector, numbers: range, **leniency: bool) -> None:
        """Sends these numbers in both directions, and expects all from 0 on."""
        self.device.publish(out.name, numbers)
        self.kafka.produce(into.topic, numbers)
        self.in_kafka(out, range(numbers.stop), "", **leniency)
        self.at_device(into, range(numbers.stop), PATIENCE, **leniency)

    @contextmanager
    def flow(self, out: Connector, into: Connector, may_repeat: bool = True) -> Iterator[None]:
        """Up to 60 messages a second go in both directions during the block."""
        is_done, producer = threading.Event(), self.kafka.producer(message_timeout_ms=0)

        def send() -> int:
            sent = 0
            while not is_done.wait(0.2):
                self.device.publish(out.name, range(sent, sent + KEYS))
                for number in range(sent, sent + KEYS):
                    producer.produce(into.topic, payload(number), key(number))
                sent += KEYS
            return sent

        with ThreadPoolExecutor(1) as pool:
            sending = pool.submit(send)
            try:
                time.sleep(3)
                yield
                time.sleep(3)
            finally:
                is_done.set()
        need(lambda: not producer.flush(1), "librdkafka's records")
        self.in_kafka(out, range(sending.result()), may_repeat=may_repeat)
        self.at_device(into, range(sending.result()), may_repeat=may_repeat)


@dataclass
class Case:
    body: Callable[[Trial], None]
    group: str
    nodes: int
    since: tuple[int, ...]


CASES: dict[str, Case] = {}


def case(group: str, nodes: int = 1, since: tuple[int, ...] = ()) -> Callable[[Callable[[Trial], None]], None]:
    """The groups `basic` and `one` share one broker. The cases of `three` take turns, because they stop brokers."""
    return lambda body: CASES.update({body.__name__: Case(body, group, nodes, since)})


def login(user: str = "limited", sasl: str = "plain") -> dict[str, Any]:
    return {"port": SASL, "sasl": sasl, "username": user, "password": PASSWORD}
