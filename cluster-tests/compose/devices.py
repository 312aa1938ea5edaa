"""Sixty devices that publish with QoS 1, a persistent subscriber of their messages, and a probe that keeps connecting."""

import itertools
import socket
import ssl
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from paho.mqtt import client as mqtt

DEVICES = 60
# The time between two messages of a device.
PUBLISH_SECONDS = 4
USER = "fleet"
PASSWORD = "password-of-the-fleet"
# Only guards against hangs.
WAIT_SECONDS = 180


def soon(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS
    while not holds():
        assert time.monotonic() < deadline, f"not in time: {what}"
        time.sleep(0.25)


def connack(port: int, ca: Path | None, login: tuple[str, ...] = (USER, PASSWORD), name: str = "localhost") -> int | str:
    """Connects once, without a retry. Returns the code of CONNACK, or the failure."""
    fields = b"".join(len(text).to_bytes(2) + text.encode() for text in ("", *login))
    body = b"\0\4MQTT\4" + (b"\xc2" if login else b"\2") + b"\0\0" + fields
    try:
        plain = socket.create_connection(("127.0.0.1", port), timeout=30)
        with ssl.create_default_context(cafile=ca).wrap_socket(plain, server_hostname=name) if ca else plain as stream:
            stream.sendall(bytes([0x10, len(body)]) + body)
            answer = stream.recv(4)
            return answer[3] if answer else "closed"
    except OSError as error:
        return repr(error)


def client(name: str, port: int, ca: Path | None, transport: str = "tcp") -> Any:
    made = mqtt.Client(mqtt.CallbackAPIVersion.VERSION2, name, clean_session=False, transport=transport)
    made.username_pw_set(USER, PASSWORD)
    made.reconnect_delay_set(1, 1)
    if ca:
        made.tls_set(str(ca))
    made.connect_async("127.0.0.1", port)
    return made


class Fleet:
    """The reader never subscribes, so each message also shows that its session has survived."""

    def __init__(self, port: int, ca: Path | None) -> None:
        self.port = port
        self.ca = ca
        self.connects: list[bool] = []
        self.received: set[bytes] = set()
        self.reconnects = 0
        self.devices = [client(f"device-{number}", port, ca) for number in range(DEVICES)]
        reader = client("reader", port, ca)
        reader.on_message = lambda _client, _data, message: self.received.add(message.payload)
        self.clients = [reader, *self.devices]
        self.acknowledged: set[tuple[Any, int]] = set()
        for each in self.clients:
            each.on_connect = lambda _client, _data, flags, *_: self.connects.append(flags.session_present)
            each.on_publish = lambda device, _data, number, *_: self.acknowledged.add((device, number))
            each.loop_start()

    def close(self) -> None:
        for each in self.clients:
            each.disconnect()
        for each in self.clients:
            each.loop_stop()

    def settle(self) -> None:
        soon("all clients are connected", lambda: all(each.is_connected() for each in self.clients))

    @contextmanager
    def publishing(self, task: str) -> Iterator[None]:
        """Fails if the task loses a message or a session, or lets a connect fail. Sets `reconnects`."""
        self.settle()
        self.connects.clear()
        sent: dict[tuple[Any, int], bytes] = {}
        probes: list[int | str] = []
        ended = threading.Event()

        def publish() -> None:
            for device in itertools.cycle(self.devices):
                payload = f"{task} {len(sent)}".encode()
                sent[device, device.publish("fleet/readings", payload, qos=1).mid] = payload
                if ended.wait(PUBLISH_SECONDS / DEVICES):
                    return

        def probe() -> None:
            while not ended.wait(0.4):
                began = time.strftime("%X")
                outcome = connack(self.port, self.ca)
                probes.append(outcome and f"{began} to {time.strftime('%X')}: {outcome}")

        threads = [threading.Thread(target=work) for work in (publish, probe)]
        for thread in threads:
            thread.start()
        try:
            yield
            soon("each device has published", lambda: len(sent) >= DEVICES and probes)
        finally:
            ended.set()
            for thread in threads:
                thread.join()
        self.settle()
        soon("all messages are acknowledged", lambda: self.acknowledged.issuperset(sent))
        self.reconnects = len(self.connects)
        failed = [outcome for outcome in probes if outcome != 0]
        try:
            soon("all messages have arrived", lambda: self.received.issuperset(sent.values()))
        finally:
            lost = len(set(sent.values()) - self.received)
            print(f"{task}: {self.reconnects} reconnects, {lost} of {len(sent)} messages lost, {len(failed)}/{len(probes)} connects failed")
        assert not failed, failed
        assert all(self.connects), "a session was lost"
