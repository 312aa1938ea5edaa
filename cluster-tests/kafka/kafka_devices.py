"""Numbered messages, and the MQTT client that sends and receives them."""

import random
import secrets
import threading
from collections.abc import Iterable
from typing import Any

from paho.mqtt.client import Client, MQTTMessage, MQTTv5
from paho.mqtt.enums import CallbackAPIVersion
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties

from kafka_processes import PATIENCE, need

KEYS = 12


def payload(number: int, size: int = 0) -> bytes:
    return b"%d " % number + random.randbytes(size)


def number_of(value: bytes | bytearray) -> int:
    return int(value.split(b" ", 1)[0])


def key(number: int) -> str:
    return f"k{number % KEYS}"


def properties(kind: int, **values: object) -> Any:
    made: Any = Properties
    made = made(kind)
    for name, value in values.items():
        setattr(made, name, value)
    return made


class Device:
    """An MQTT client with a persistent session."""

    def __init__(self, host: str, topic_filter: str) -> None:
        self.messages: list[MQTTMessage] = []
        self.client = Client(CallbackAPIVersion.VERSION2, "device-" + secrets.token_hex(3), protocol=MQTTv5)
        self.client.max_inflight_messages_set(30)
        is_subscribed = threading.Event()
        self.client.on_message = lambda _client, _data, message: self.messages.append(message)
        self.client.on_subscribe = lambda *_: is_subscribed.set()
        self.client.connect(host, keepalive=600, clean_start=False, properties=properties(PacketTypes.CONNECT, SessionExpiryInterval=3600))
        self.client.subscribe(topic_filter, 1)
        self.client.loop_start()
        need(is_subscribed.is_set, "SUBACK")

    def publish(self, prefix: str, numbers: Iterable[int], size: int = 0) -> None:
        for sent in [self.client.publish(f"{prefix}/{key(number)}", payload(number, size), 1) for number in numbers]:
            sent.wait_for_publish(PATIENCE)

    def numbers(self, topic: str) -> list[int]:
        return [number_of(message.payload) for message in self.messages[:] if message.topic == f"kafka/{topic}"]

    def close(self) -> None:
        self.client.disconnect()
        self.client.loop_stop()


def user_properties(message: Any) -> list[tuple[str, str]]:
    return list(message.properties.UserProperty)
