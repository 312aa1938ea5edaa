"""TLS, SASL, lost answers, ACLs and quotas."""

import socket
import threading
import time
from contextlib import suppress
from typing import Any

from kafka_brokers import BEHIND_RELAY, FORGETS_AFTER, MUTUAL_TLS, PASSWORD, PLAIN, RELAY, SASL, SASL_TLS, admin, rd, results
from kafka_processes import need
from kafka_trial import Connector, Trial, case, login


@case("basic")
def logins(t: Trial) -> None:
    for mechanism in (admin.ScramMechanism.SCRAM_SHA_256, admin.ScramMechanism.SCRAM_SHA_512):
        credential = admin.UserScramCredentialUpsertion("root", admin.ScramCredentialInfo(mechanism, 8192), PASSWORD.encode())
        results(t.kafka.admin.alter_user_scram_credentials([credential]))
    for sasl in ("plain", "scram-sha-256", "scram-sha-512"):
        out, into = t.pair({}, **login("root", sasl) | {"port": SASL_TLS, "tls_ca_file": t.kafka.folder / "ca.crt"})
        with t.flow(out, into, may_repeat=False):
            time.sleep(14)
        t.expect(not out["last_error"] and not into["last_error"], f"{sasl}: sessions of 8 s cause no error")
        t.refuses("(?i)authentication", "to", out.topic, **login("root", sasl) | {"password": "wrong-word"})


@case("basic")
def client_certificates(t: Trial) -> None:
    files = {"tls_ca_file": "ca.crt", "tls_cert_file": "client.crt", "tls_key_file": "encrypted.key"}
    settings: dict[str, Any] = {name: t.kafka.folder / file for name, file in files.items()}
    out, into = t.pair(port=MUTUAL_TLS, tls_key_password=PASSWORD, **settings)
    t.exchange(out, into, range(50))
    t.refuses("(?i)certificate", "to", out.topic, port=MUTUAL_TLS)
    t.refuses("cannot connect", "to", out.topic, port=MUTUAL_TLS, tls_verify="false")


@case("one")
def wrong_listener(t: Trial) -> None:
    topic = t.topic(1)
    t.refuses("no TLS", "to", topic, scheme="kafkas")
    t.refuses("(?i)sasl", "to", topic, port=SASL)
    t.refuses("(?i)sasl", "to", topic, **login() | {"port": PLAIN})


@case("one")
def tls_forgotten(t: Trial) -> None:
    t.refuses("kafkas://", "to", t.topic(1), port=MUTUAL_TLS, scheme="kafka")


@case("basic")
def idle_connection_and_forgotten_producer(t: Trial) -> None:
    out, into = t.pair()
    t.exchange(out, into, range(50))
    time.sleep(2 * FORGETS_AFTER)
    t.exchange(out, into, range(50, 100))
    t.expect(not out["last_error"] and not into["last_error"], "no error")


@case("one")
def emptied_partition(t: Trial) -> None:
    out = t.add("to", t.topic(1))
    for first in (0, 50):
        t.device.publish(out.name, range(first, first + 50))
        t.in_kafka(out, range(first, first + 50))
        results(t.kafka.admin.delete_records([rd.TopicPartition(out.topic, 0, rd.OFFSET_END)]))
        time.sleep(FORGETS_AFTER + 5)


@case("basic")
def lost_answers(t: Trial) -> None:
    """A relay closes the connection instead of passing on every fifth answer to Produce."""
    host, topic, writes = t.kafka.host(1), t.topic(), list[bytes]()

    def frame(source: socket.socket) -> bytes:
        if not (size := source.recv(4, socket.MSG_WAITALL)):
            raise ConnectionError
        return size + source.recv(int.from_bytes(size), socket.MSG_WAITALL)

    def relay(server: socket.socket) -> None:
        with suppress(OSError), server.accept()[0] as client, socket.create_connection((host, BEHIND_RELAY)) as broker:
            threading.Thread(target=relay, args=[server], daemon=True).start()
            while True:
                broker.sendall(request := frame(client))
                answer = frame(broker)
                if request[4:6] == b"\0\0":
                    writes.append(request)
                    if len(writes) % 5 == 0:
                        return
                client.sendall(answer)

    t.refuses("advertised.listeners", "to", topic, port=BEHIND_RELAY)
    server = t.enter_context(socket.create_server((host, RELAY)))
    t.callback(server.shutdown, socket.SHUT_RDWR)
    threading.Thread(target=relay, args=[server], daemon=True).start()
    with t.flow(t.add("to", topic, port=RELAY), t.add("from", t.topic()), may_repeat=False):
        need(lambda: len(writes) > 50, "fifty writes")
    t.note(f"{len(writes) // 5} answers were lost")


@case("basic")
def acls(t: Trial) -> None:
    target, source, group = t.topic(), t.topic(), t.name()
    t.refuses("ACLs", "to", target, **login())
    t.refuses("ACLs", "from", source, **login())
    t.kafka.allow("WRITE", "TOPIC", target)
    t.kafka.allow("READ", "TOPIC", source)
    t.refuses("ACLs.*group", "from", source, group=group, **login())
    t.kafka.allow("READ", "GROUP", group)
    out, into = t.add("to", target, **login()), t.add("from", source, group=group, **login())
    with t.flow(out, into):
        for connector, rule in ((out, ("WRITE", "TOPIC", target)), (into, ("READ", "TOPIC", source)), (into, ("READ", "GROUP", group))):
            t.kafka.allow(*rule, is_allowed=False)
            t.expect(connector.reaches("state", "misconfigured", 60), f"without {rule}: {connector}")
            t.kafka.allow(*rule)
            connector.reaches("state", "running")


@case("basic", since=(3, 9))
def acls_swapped(t: Trial) -> None:
    """Without DescribeTopicPartitions, the test of `add` does not learn the rights."""
    readable, writable, group = t.topic(1), t.topic(1), t.name()
    for rule in (("READ", "TOPIC", readable), ("WRITE", "TOPIC", writable), ("READ", "GROUP", group)):
        t.kafka.allow(*rule)
    t.refuses("ACLs", "to", readable, **login())
    t.refuses("ACLs", "from", writable, group=group, **login())


@case("one")
def acls_only_describe(t: Trial) -> None:
    topic, group = t.topic(1), t.name()
    for rule in (("READ", "TOPIC", topic), ("DESCRIBE", "TOPIC", topic), ("DESCRIBE", "GROUP", t.id), ("READ", "GROUP", group)):
        t.kafka.allow(*rule)
    t.refuses("ACLs", "from", topic, group=t.id, **login())
    into = t.add("from", topic, group=group, **login())
    t.kafka.allow("READ", "TOPIC", topic, is_allowed=False)
    t.kafka.produce(topic, range(10))
    t.expect(into.reaches("state", "misconfigured"), f"without Read: {into}")


def with_quota(t: Trial, bytes_a_second: int) -> tuple[Connector, Connector]:
    rates = f"producer_byte_rate={bytes_a_second},consumer_byte_rate={bytes_a_second}"
    t.kafka.tool("ConfigCommand", "--alter", "--entity-type", "clients", "--entity-name", t.id, "--add-config", rates)
    return t.pair({"partitions": 12}, client_id=t.id)


@case("one")
def wide_quota(t: Trial) -> None:
    out, into = with_quota(t, 500_000)
    with out.paused(), into.paused():
        t.device.publish(out.name, range(3000), 4000)
        t.kafka.produce(into.topic, range(3000), size=4000)
    t.in_kafka(out, range(3000))
    t.at_device(into, range(3000))


@case("one")
def narrow_quota(t: Trial) -> None:
    out, _ = with_quota(t, 50_000)
    with out.paused():
        t.device.publish(out.name, range(750), 4000)
    out.reaches("sent", 750, 300)
    t.in_kafka(out, range(750))


@case("one")
def batch_above_the_quota(t: Trial) -> None:
    _, into = with_quota(t, 50_000)
    t.kafka.produce(into.topic, [0], size=800_000)
    t.expect(into.reaches("state", "retrying", 120) and "quota" in into["last_error"], f"{into}")
