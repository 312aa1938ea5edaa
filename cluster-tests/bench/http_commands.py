#!/usr/bin/env python3
"""Measures commands over HTTP on three nodes, beside the same between two MQTT clients.

    scripts/bench --only commands [--raftmq PROGRAM] [--samples 2000]

The back end uses node 1, and the device node 2. All ways take turns, and a figure is the median. Needs Linux and a C compiler.
"""

import argparse
import json
import os
import socket
import statistics
import struct
import time
from collections.abc import Callable

from flushes import HTTP, MQTT, build, cluster, text

PUBLISH, PUBACK = 0x32, 0x40
RESPONSE_TOPIC = b"\x08"
CORRELATION_DATA = b"\x09"
SESSION_EXPIRY = b"\x11"


class Connection:
    def __init__(self, port: int) -> None:
        self.socket = socket.create_connection(("127.0.0.1", port))
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.reader = self.socket.makefile("rb")


class Mqtt(Connection):
    """MQTT 5 with QoS 1, for packets below 128 bytes."""

    def __init__(self, node: int, name: str, topic: str, *, persistent: bool) -> None:
        super().__init__(MQTT + node)
        properties = SESSION_EXPIRY + struct.pack("!I", 60 if persistent else 0)
        self.send(0x10, text("MQTT") + bytes([5, 2, 0, 0, len(properties)]) + properties + text(name))
        self.receive()
        self.send(0x82, b"\0\1\0" + text(topic) + b"\1")
        self.receive()
        self.packet_id = 0

    def send(self, kind: int, body: bytes) -> None:
        self.socket.sendall(bytes([kind, len(body)]) + body)

    def receive(self) -> tuple[int, bytes]:
        kind, length = self.reader.read(2)
        return kind, self.reader.read(length)

    def publish(self, topic: str, rest: bytes) -> None:
        self.packet_id = self.packet_id % 60_000 + 1
        self.send(PUBLISH, text(topic) + struct.pack("!H", self.packet_id) + rest)

    def next_message(self) -> bytes:
        """Acknowledges the next message, and returns its properties and payload."""
        kind, body = self.receive()
        while kind != PUBLISH:
            kind, body = self.receive()
        rest = body[2 + int.from_bytes(body[:2]):]
        self.send(PUBACK, rest[:2])
        return rest[2:]


class Http(Connection):
    def send(self, path: str, body: dict[str, object], key: str | None = None) -> None:
        content = json.dumps(body)
        header = f"Idempotency-Key: {key}\r\n" if key else ""
        request = f"POST /api/v1/mqtt/{path} HTTP/1.1\r\nHost: localhost\r\n{header}Content-Length: {len(content)}\r\n\r\n{content}"
        self.socket.sendall(request.encode())

    def receive(self) -> None:
        lines = list(iter(self.reader.readline, b"\r\n"))
        length = next(int(line.split()[1]) for line in lines if line.startswith(b"content-length"))
        body = self.reader.read(length)
        assert b" 200 " in lines[0], body


def ways(name: str, *, persistent: bool) -> dict[str, Callable[[], None]]:
    command, reply = f"{name}/do", f"{name}/reply"
    device = Mqtt(2, f"{name}-device", command, persistent=persistent)
    back_end = Mqtt(1, f"{name}-back-end", f"{reply}/mqtt", persistent=False)
    http = Http(HTTP + 1)

    def by_mqtt() -> None:
        properties = RESPONSE_TOPIC + text(f"{reply}/mqtt") + CORRELATION_DATA + text("0123456789abcdef")
        back_end.publish(command, bytes([len(properties)]) + properties + b"open")
        device.publish(f"{reply}/mqtt", device.next_message())
        back_end.next_message()

    def request(topic: str, key: str | None = None) -> None:
        http.send("request", {"topic": command, "reply_topic": topic, "payload": "open"}, key)
        device.publish(topic, device.next_message())
        http.receive()

    def publish(key: str | None) -> None:
        http.send("publish", {"topic": command, "payload": "open", "qos": 1}, key)
        device.next_message()
        http.receive()

    return {
        "two MQTT clients": by_mqtt,
        "request": lambda: request(reply),
        "request with a key": lambda: request(reply, str(time.time_ns())),
        "request on a new reply topic": lambda: request(f"{reply}/{time.time_ns()}"),
        "publish": lambda: publish(None),
        "publish with a key": lambda: publish(str(time.time_ns())),
    }


def medians(all_ways: dict[str, Callable[[], None]], samples: int) -> dict[str, float]:
    """In milliseconds. A way runs 50 times in a row, because the commits of another one would disturb it."""
    times: dict[str, list[float]] = {title: [] for title in all_ways}
    for _ in range(max(1, samples // 50)):
        for title, run in all_ways.items():
            time.sleep(0.02)
            for _ in range(50):
                began = time.perf_counter()
                run()
                times[title].append(1000 * (time.perf_counter() - began))
    return {title: statistics.median(some) for title, some in times.items()}


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--raftmq", default=os.environ.get("RAFTMQ_BIN"), help="the program to measure, instead of a new build")
    parser.add_argument("--samples", type=int, default=2000)
    options = parser.parse_args()
    os.environ["RAFTMQ_HTTP_MAX_REQUESTS_PER_SECOND_PER_ADDRESS"] = "0"
    with cluster(options.raftmq or build(), range(1, 4)):
        # A new cluster takes a moment to use its newest protocol.
        time.sleep(3)
        clean = medians(ways("clean", persistent=False), options.samples)
        kept = medians(ways("kept", persistent=True), options.samples)
        print("| way | clean device, ms | persistent device, ms |\n| --- | --- | --- |")
        for way in clean:
            print(f"| {way} | {clean[way]:.2f} | {kept[way]:.2f} |")
