"""Starts Apache Kafka, and uses it through librdkafka and its own tools."""

import argparse
import re
import secrets
import socket
import ssl
import time
import zipfile
from collections.abc import Iterable
from contextlib import closing, suppress
from pathlib import Path
from typing import Any

import confluent_kafka
import confluent_kafka.admin

from kafka_devices import key, number_of, payload
from kafka_processes import PATIENCE, Servers, listens, need, run

# The types of these modules are incomplete.
rd: Any = confluent_kafka
admin: Any = confluent_kafka.admin

PLAIN, CONTROLLER, SASL, SASL_TLS, MUTUAL_TLS, BEHIND_RELAY, RELAY, ZOOKEEPER = range(9092, 9100)
CODECS = ("none", "gzip", "snappy", "lz4", "zstd")
PASSWORD = "only-for-this-test"
FORGETS_AFTER = 20
"""Seconds after which a single broker closes an idle connection, and forgets an idle producer."""


def results(futures: dict[Any, Any]) -> list[Any]:
    return [future.result() for future in futures.values()]


class Kafka(Servers):
    """Brokers with a KRaft controller or ZooKeeper. A single broker also has TLS, SASL and ACLs."""

    def __init__(self, folder: Path, count: int, options: argparse.Namespace) -> None:
        super().__init__(folder, count)
        self.options = options
        self.relay_host = self.host(1)
        self.jars = sorted(options.jars.resolve().glob("*.jar"), key=lambda jar: "slf4j-simple" not in jar.name)
        self.version = tuple(map(int, re.findall(r"\d+", next(options.jars.glob("kafka-clients-*.jar")).name)))
        self.controller = 1 if count == 1 and not options.zookeeper else 9
        self.client = {"bootstrap.servers": self.servers(), "log_level": 0, "reconnect.backoff.max.ms": 1000}
        self.admin = admin.AdminClient(self.client)

    def servers(self, port: int = PLAIN) -> str:
        return ",".join(f"{self.host(number)}:{port}" for number in self.ids)

    def java(self, *words: str) -> list[str]:
        log = "-Dorg.slf4j.simpleLogger."
        flags = ["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Xmx700m", "-Dfile.encoding=UTF-8"]
        flags += [log + "defaultLogLevel=warn", log + "showDateTime=true", log + "dateTimeFormat=HH:mm:ss.SSS"]
        flags += [log + "log.kafka.request.logger=debug"] * self.options.requests
        return ["java", *flags, "-cp", ":".join(map(str, self.jars)), *words]

    def tool(self, name: str, *words: str, stdin: str = "") -> str:
        """Runs one of Kafka's tools, whose packages differ between the versions."""
        files = (file for jar in self.jars if jar.name.startswith("kafka") for file in zipfile.ZipFile(jar).namelist())
        main = next(file for file in files if file.endswith(f"/{name}.class")).removesuffix(".class").replace("/", ".")
        return run(*self.java(main, "--bootstrap-server", self.servers(), *words), stdin=stdin)

    def settings(self, number: int) -> dict[str, object]:
        host, is_single = self.host(number), len(self.ids) == 1
        ports = {"PLAINTEXT": PLAIN} if number in self.ids else {}
        if is_single:
            ports |= {"SASL_PLAINTEXT": SASL, "SASL_SSL": SASL_TLS, "SSL": MUTUAL_TLS, "RELAY": BEHIND_RELAY}
        listeners = [f"{name}://{host}:{port}" for name, port in ports.items()]
        protocols = [f"{name}:{name}" for name in ("PLAINTEXT", "SASL_PLAINTEXT", "SASL_SSL", "SSL")]
        settings: dict[str, object] = {
            "listeners": ",".join(listeners + [f"CONTROLLER://{host}:{CONTROLLER}"] * (number == self.controller)),
            "listener.security.protocol.map": ",".join([*protocols, "RELAY:PLAINTEXT", "CONTROLLER:PLAINTEXT"]),
            "log.dirs": self.folder / str(number),
            "log.cleaner.backoff.ms": 1000,
            "log.cleaner.dedupe.buffer.size": 4 << 20,
            "log.retention.check.interval.ms": 2000,
            "num.network.threads": 1,
            "num.io.threads": 4,
            "group.initial.rebalance.delay.ms": 0,
            "offsets.topic.num.partitions": 3,
            "offsets.topic.replication.factor": len(self.ids),
            "transaction.state.log.num.partitions": 1,
            "transaction.state.log.replication.factor": len(self.ids),
            "transaction.state.log.min.isr": 1,
        }
        if listeners:
            settings["advertised.listeners"] = ",".join(listeners).replace(f"{host}:{BEHIND_RELAY}", f"{self.relay_host}:{RELAY}")
        if self.options.zookeeper:
            settings |= {"broker.id": number, "zookeeper.connect": f"{self.host(self.controller)}:{ZOOKEEPER}"}
        else:
            settings |= {
                "node.id": number,
                "process.roles": ",".join(["broker"] * (number in self.ids) + ["controller"] * (number == self.controller)),
                "controller.listener.names": "CONTROLLER",
                "controller.quorum.voters": f"{self.controller}@{self.host(self.controller)}:{CONTROLLER}",
                "initial.broker.registration.timeout.ms": 300_000,
            }
        return settings | (self.security() if is_single else {})

    def security(self) -> dict[str, object]:
        request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout {0}.key -out {0}.crt -subj /CN={0}"
        # Python accepts only an authority whose certificate has this usage.
        authority = request.format("ca") + " -addext keyUsage=critical,keyCertSign"
        signed = f" -CA ca.crt -CAkey ca.key -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{self.host(1)}"
        encrypt = f"openssl pkcs8 -topk8 -in client.key -out encrypted.key -passout pass:{PASSWORD}"
        store = f"openssl pkcs12 -export -in server.crt -inkey server.key -out server.p12 -passout pass:{PASSWORD}"
        for line in (authority, request.format("server") + signed, request.format("client") + signed, encrypt, store):
            run(*line.split(), folder=self.folder)
        authorizer = "kafka.security.authorizer.Acl" if self.options.zookeeper else "org.apache.kafka.metadata.authorizer.Standard"
        settings: dict[str, object] = {
            "authorizer.class.name": authorizer + "Authorizer",
            "super.users": "User:ANONYMOUS;User:root;User:CN=client",
            "sasl.enabled.mechanisms": "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512",
            "ssl.keystore.type": "PKCS12",
            "ssl.keystore.location": self.folder / "server.p12",
            "ssl.keystore.password": PASSWORD,
            "ssl.truststore.type": "PEM",
            "ssl.truststore.location": self.folder / "ca.crt",
            "listener.name.ssl.ssl.client.auth": "required",
            "connections.max.idle.ms": FORGETS_AFTER * 1000,
            "producer.id.expiration.ms": FORGETS_AFTER * 1000,
            "producer.id.expiration.check.interval.ms": 2000,
        }
        plain = f'plain.PlainLoginModule required user_root="{PASSWORD}" user_limited="{PASSWORD}";'
        for mechanism in ("plain", "scram-sha-256", "scram-sha-512"):
            module = "org.apache.kafka.common.security." + (plain if mechanism == "plain" else "scram.ScramLoginModule required;")
            settings[f"listener.name.sasl_plaintext.{mechanism}.sasl.jaas.config"] = module
            settings[f"listener.name.sasl_ssl.{mechanism}.sasl.jaas.config"] = module
            settings[f"listener.name.sasl_ssl.{mechanism}.connections.max.reauth.ms"] = 8000
        return settings

    def write(self, number: int, settings: dict[str, object]) -> str:
        file = self.folder / f"{number}.properties"
        file.write_text("".join(f"{name}={value}\n" for name, value in settings.items()))
        return str(file)

    def begin(self) -> None:
        if self.options.zookeeper:
            host = self.host(self.controller)
            settings = {"dataDir": self.folder / "zk", "clientPortAddress": host, "clientPort": ZOOKEEPER, "admin.enableServer": "false"}
            self.spawn(self.controller, self.java("org.apache.zookeeper.server.ZooKeeperServerMain", self.write(self.controller, settings)))
            need(lambda: listens(host, ZOOKEEPER), "ZooKeeper")
        numbers, cluster = {self.controller, *self.ids} - set(self.processes), secrets.token_hex(10) + "AA"
        for number in numbers:
            file = self.write(number, self.settings(number))
            if not self.options.zookeeper:
                run(*self.java("kafka.tools.StorageTool", "format", "-t", cluster, "-c", file))
        self.start(*numbers)
        if len(self.ids) == 1:
            # On a busy machine, Java's first handshake takes longer than the test of a connector waits.
            context = ssl.create_default_context(cafile=self.folder / "ca.crt")
            context.wrap_socket(socket.create_connection((self.host(1), SASL_TLS), PATIENCE), server_hostname=self.host(1)).close()

    def start(self, *numbers: int) -> None:
        for number in numbers:
            self.spawn(number, self.java("kafka.Kafka", str(self.folder / f"{number}.properties")))
        need(self.is_ready, f"Kafka in {self.folder}", 400)

    def is_ready(self) -> bool:
        if any(process.poll() is not None for process in self.processes.values()):
            raise RuntimeError(f"Kafka has ended: see {self.folder}")
        running = set(self.processes) & set(self.ids)
        with suppress(rd.KafkaException):
            return all(listens(self.host(it), PLAIN) for it in running) and running <= set(self.admin.list_topics(timeout=5).brokers)
        return False

    def partitions(self, topic: str) -> list[Any]:
        with suppress(rd.KafkaException, KeyError):
            return list(self.admin.list_topics(timeout=10).topics[topic].partitions.values())
        return []

    def create(self, topic: str, partitions: int = 3, replicas: list[list[int]] | None = None, **settings: object) -> str:
        config = {name.replace("_", "."): str(value) for name, value in settings.items()}
        placement = {"replica_assignment": replicas} if replicas else {"replication_factor": len(self.ids)}

        def is_created() -> bool:
            """With ZooKeeper, a deleted topic leaves the metadata before its name is free."""
            try:
                results(self.admin.create_topics([admin.NewTopic(topic, partitions, config=config, **placement)]))
            except rd.KafkaException as error:
                if error.args[0].code() != rd.KafkaError.TOPIC_ALREADY_EXISTS:
                    raise
                return False
            return True

        need(is_created, f"the name {topic}")
        need(lambda: len(self.partitions(topic)) == partitions, f"topic {topic}")
        return topic

    def delete(self, topic: str) -> None:
        results(self.admin.delete_topics([topic]))
        need(lambda: not self.partitions(topic), f"the end of topic {topic}")

    def await_replicas(self, topic: str) -> None:
        need(lambda: {len(it.replicas) - len(it.isrs) for it in self.partitions(topic)} == {0}, "all replicas in sync", 200)

    def producer(self, **settings: object) -> Any:
        usual = {"enable.idempotence": True, "partitioner": "murmur2_random", "allow.auto.create.topics": False}
        return rd.Producer(self.client | usual | {name.replace("_", "."): value for name, value in settings.items()})

    def produce(self, topic: str, numbers: Iterable[int], producer: Any = None, size: int = 0, **options: object) -> None:
        producer = self.producer() if producer is None else producer
        errors: list[object] = []
        for number in numbers:
            producer.produce(topic, payload(number, size), key(number), on_delivery=lambda error, _: errors.append(error), **options)
        if producer.flush(PATIENCE) or any(errors):
            raise RuntimeError(f"Kafka has not taken the records: {next(filter(None, errors), 'timeout')}")

    def records(self, topic: str) -> list[Any]:
        """All committed records."""
        found, unread = [], {it.id for it in self.partitions(topic)}
        settings = {"group.id": "reader", "enable.auto.commit": False, "enable.partition.eof": True, "check.crcs": True}
        with closing(rd.Consumer(self.client | settings)) as consumer:
            consumer.assign([rd.TopicPartition(topic, number, rd.OFFSET_BEGINNING) for number in unread])
            while unread:
                if (record := consumer.poll(PATIENCE)) is None:
                    raise TimeoutError(f"the records of {topic}")
                if not record.error():
                    found.append(record)
                elif record.error().code() == rd.KafkaError._PARTITION_EOF:
                    unread.discard(record.partition())
        return found

    def numbers(self, topic: str) -> list[int]:
        return [number_of(record.value()) for record in self.records(topic)]

    def offsets(self, group: str) -> list[int]:
        [answer] = results(self.admin.list_consumer_group_offsets([rd.ConsumerGroupTopicPartitions(group)]))
        return [it.offset for it in answer.topic_partitions]

    def allow(self, operation: str, kind: str, name: str, is_allowed: bool = True) -> None:
        """Adds or removes an ACL of the user `limited`."""
        rule = (kind, name, "LITERAL", "User:limited", "*", operation, "ALLOW")
        if is_allowed:
            results(self.admin.create_acls([admin.AclBinding(*rule)]))
        else:
            results(self.admin.delete_acls([admin.AclBindingFilter(*rule)]))
        time.sleep(1)
