"""Sends numbered QoS 1 messages to a persistent session until standard input ends, and prints the counts as JSON.

It runs on the Kubernetes node, with Debian's paho-mqtt. The only argument is the address of the MQTT service.
"""

import itertools
import json
import select
import sys
import threading
import time
from typing import Any

from paho.mqtt.client import Client

MESSAGES_PER_SECOND = 20
# Only guards against hangs.
WAIT_SECONDS = 120


def client(name: str) -> Any:
    connection = Client(name, clean_session=False)
    connection.reconnect_delay_set(1, 1)
    connection.connect_async(sys.argv[1], keepalive=5)
    return connection


def main() -> None:
    received: list[int] = []
    acknowledged: dict[int, float] = {}
    subscribed = threading.Event()

    def subscribe_once(*_: object) -> None:
        # A session that was lost must show as lost messages.
        if not subscribed.is_set():
            subscriber.subscribe("load", qos=1)

    subscriber, publisher = client("load-subscriber"), client("load-publisher")
    subscriber.on_connect = subscribe_once
    subscriber.on_subscribe = lambda *_: subscribed.set()
    subscriber.on_message = lambda _client, _data, message: received.append(int(message.payload))
    publisher.on_publish = lambda _client, _data, packet_id: acknowledged.setdefault(packet_id, time.monotonic())
    subscriber.loop_start()
    publisher.loop_start()
    assert subscribed.wait(WAIT_SECONDS), "no SUBACK"
    print("started", flush=True)

    began = time.monotonic()
    numbers: dict[int, int] = {}
    while not select.select([sys.stdin], [], [], 1 / MESSAGES_PER_SECOND)[0]:
        number = len(numbers)
        numbers[publisher.publish("load", str(number), qos=1).mid] = number
    deadline = time.monotonic() + WAIT_SECONDS
    while min(len(acknowledged), len(set(received))) < len(numbers) and time.monotonic() < deadline:
        time.sleep(0.1)

    times = [began, *acknowledged.values()]
    counts = {
        "sent": len(numbers),
        "acknowledged": len(acknowledged),
        "lost": len({numbers[packet_id] for packet_id in list(acknowledged)} - set(received)),
        "twice": len(received) - len(set(received)),
        "longest_pause_seconds": round(max(later - earlier for earlier, later in itertools.pairwise(times)), 1),
    }
    print(json.dumps(counts))


main()
