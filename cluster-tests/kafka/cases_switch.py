"""A load balancer that switches to another Kafka."""

import socket
import threading
from contextlib import closing, suppress

from kafka_brokers import BEHIND_RELAY, RELAY, Kafka
from kafka_trial import Connector, Trial, case

OFFSET_COMMIT = b"\0\x08"


def frame(source: socket.socket) -> bytes:
    size = source.recv(4, socket.MSG_WAITALL)
    if not size:
        raise ConnectionError
    return size + source.recv(int.from_bytes(size), socket.MSG_WAITALL)


@case("three")
def commit_reaches_another_kafka_first(t: Trial) -> None:
    """The case has two Kafkas of its own, and takes its turn because of their load."""
    old, new = (t.enter_context(closing(Kafka(t.kafka.folder / t.name(), 1, t.kafka.options))) for _ in range(2))
    new.relay_host = old.relay_host
    topic = t.name()
    for kafka, numbers in ((old, range(50)), (new, range(50, 150))):
        kafka.begin()
        kafka.produce(kafka.create(topic, 1), numbers)
        # The first request for a group makes Kafka create its coordinator.
        kafka.offsets(topic)
    is_due, has_switched = threading.Event(), threading.Event()

    def relay(server: socket.socket) -> None:
        with suppress(OSError), server.accept()[0] as client:
            threading.Thread(target=relay, args=[server], daemon=True).start()
            while True:
                request = frame(client)
                if is_due.is_set() and request[4:6] == OFFSET_COMMIT:
                    has_switched.set()
                kafka = new if has_switched.is_set() else old
                with socket.create_connection((kafka.host(1), BEHIND_RELAY)) as broker:
                    broker.sendall(request)
                    client.sendall(frame(broker))

    server = t.enter_context(socket.create_server((old.relay_host, RELAY)))
    t.callback(server.shutdown, socket.SHUT_RDWR)
    threading.Thread(target=relay, args=[server], daemon=True).start()
    t.nodes.ctl("connector", "add", t.id, f"--from=kafka://{old.servers(RELAY)}/{topic}", "--set=start=earliest")
    into = Connector(t.nodes, t.id, topic)
    t.at_device(into, range(50))
    is_due.set()
    t.at_device(into, range(150), may_repeat=True, is_ordered=False)
