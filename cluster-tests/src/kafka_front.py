"""A proxy before librdkafka's mock cluster, with a port for each broker. It adds parts of Kafka that the mock lacks.

- The refusal of a newer version of ApiVersions, in the format of version 0. The mock's own has another format.
- The same versions of the protocol with each release of librdkafka.
- TLS and client certificates, by OpenSSL.
- SASL PLAIN and SCRAM. kcat logs in, too, which checks this side of the exchange.
- A record batch above a size, or with the text POISON, is refused as a whole.
- Topics whose names begin with "missing" do not exist. The mock creates every topic that a client names.
- Faults that last while a file of their name is in the folder of --faults: "unknown" also denies "shaky", "no-fetch"
  closes the first broker's connections at each Fetch, "ahead" adds 3 to the offsets of groups, and "event-hubs" has
  the rules of Azure Event Hubs for compression and the size of a request.

It prints a line when it listens, and one for each record batch.
"""

import argparse
import base64
import hashlib
import hmac
import io
import pathlib
import re
import secrets
import socket
import ssl
import struct
import sys
import threading
from collections.abc import Generator

PRODUCE, FETCH, LIST_OFFSETS, METADATA, OFFSET_COMMIT, OFFSET_FETCH, FIND_COORDINATOR = 0, 1, 2, 3, 8, 9, 10
SASL_HANDSHAKE, API_VERSIONS, SASL_AUTHENTICATE = 17, 18, 36
MESSAGE_TOO_LARGE, UNSUPPORTED_VERSION, SASL_AUTHENTICATION_FAILED, INVALID_RECORD = 10, 35, 58, 87
UNSUPPORTED_FOR_MESSAGE_FORMAT = 43
EVENT_HUBS_REQUEST_BYTES = 1_046_528
API_VERSIONS_MAX = 2
# The newest formats that this proxy can read and change, which are those of librdkafka 2.0.2. ListOffsets is lower:
# from version 4 on, the mock's answers have a field of the wrong size.
VERSIONS_MAX = {PRODUCE: 7, FETCH: 11, LIST_OFFSETS: 3, METADATA: 2, OFFSET_COMMIT: 7, OFFSET_FETCH: 5, FIND_COORDINATOR: 2}
SCRAM_ITERATIONS = 4096

# Receives the client's messages, yields the server's, and returns the last one, or None for a wrong password.
Login = Generator[bytes, bytes, bytes | None]


def say(line: str) -> None:
    sys.stdout.write(line + "\n")
    sys.stdout.flush()


def string(value: bytes) -> bytes:
    return struct.pack(">h", len(value)) + value


def sized(value: bytes) -> bytes:
    return struct.pack(">i", len(value)) + value


class Reader(io.BytesIO):
    def number(self, size: int) -> int:
        return int.from_bytes(self.read(size), "big", signed=True)

    def field(self, size: int) -> bytes:
        return self.read(max(0, self.number(size)))


def receive(source: socket.socket, size: int) -> bytes:
    data = b""
    while len(data) < size:
        part = source.recv(size - len(data))
        if not part:
            raise ConnectionError
        data += part
    return data


def frame(source: socket.socket) -> bytes:
    size = int.from_bytes(receive(source, 4), "big")
    # The start of a TLS handshake reads as a larger size.
    if size > 100 << 20:
        raise ConnectionError
    return receive(source, size)


def plain(user: bytes, password: bytes) -> Login:
    message = yield b""
    return b"" if message.split(b"\0")[1:] == [user, password] else None


def scram(digest: str, user: bytes, password: bytes) -> Login:
    first = (yield b"").split(b",", 2)[2]
    named = dict(part.split(b"=", 1) for part in first.split(b","))
    nonce, salt = named[b"r"] + secrets.token_hex(8).encode(), secrets.token_bytes(16)
    challenge = b"r=%s,s=%s,i=%d" % (nonce, base64.b64encode(salt), SCRAM_ITERATIONS)
    final, proof = (yield challenge).rsplit(b",p=", 1)
    transcript = b",".join([first, challenge, final])
    salted = hashlib.pbkdf2_hmac(digest, password, salt, SCRAM_ITERATIONS)
    key = hmac.digest(salted, b"Client Key", digest)
    signature = hmac.digest(hashlib.new(digest, key).digest(), transcript, digest)
    expected = bytes(a ^ b for a, b in zip(key, signature, strict=True))
    if named[b"n"] != user or not final.endswith(nonce) or base64.b64decode(proof) != expected:
        return None
    return b"v=" + base64.b64encode(hmac.digest(hmac.digest(salted, b"Server Key", digest), transcript, digest))


def address(text: str, offset: int = 0) -> tuple[str, int]:
    host, port = text.rsplit(":", 1)
    return host, int(port) + offset


def advertised(text: str, offset: int = 0) -> bytes:
    host, port = address(text, offset)
    return string(host.encode()) + struct.pack(">i", port)


def moved_ahead(answer: bytes) -> bytes:
    """Changes an answer of version 5 to OffsetFetch."""
    body = Reader(answer)
    body.number(4)
    for _ in range(body.number(4)):
        body.field(2)
        for _ in range(body.number(4)):
            _, offset = body.number(4), body.number(8)
            body.seek(-8, io.SEEK_CUR)
            body.write(struct.pack(">q", offset + 3))
            _, _, _ = body.number(4), body.field(2), body.number(2)
    return body.getvalue()


class Session:
    def __init__(self, options: argparse.Namespace, mock: socket.socket, broker: str) -> None:
        self.options = options
        self.is_first = self.options.mock.split(",")[0] == broker
        self.mock = mock
        self.login: Login | None = None
        self.is_admitted = options.login is None

    def has(self, fault: str) -> bool:
        return self.options.faults is not None and pathlib.Path(self.options.faults, fault).exists()

    def forward(self, request: bytes) -> bytes:
        """The mock's answer, without its correlation id."""
        self.mock.sendall(sized(request))
        return frame(self.mock)[4:]

    def answer(self, request: bytes) -> bytes:
        body = Reader(request)
        key, version, _, _ = body.number(2), body.number(2), body.number(4), body.field(2)
        if key == API_VERSIONS and version > API_VERSIONS_MAX:
            return struct.pack(">hi3h", UNSUPPORTED_VERSION, 1, API_VERSIONS, 0, API_VERSIONS_MAX)
        if key == API_VERSIONS:
            return self.offered(self.forward(request))
        if key == SASL_HANDSHAKE and self.options.login:
            return self.handshake(body.field(2))
        if key == SASL_AUTHENTICATE:
            return self.authenticate(body.field(4)) + bytes(8 if version else 0)
        if not self.is_admitted or (key == FETCH and self.is_first and self.has("no-fetch")):
            raise ConnectionError
        if key == PRODUCE:
            return self.produce(request, body)
        answer = self.forward(request)
        if key in (METADATA, FIND_COORDINATOR):
            for index, broker in enumerate(self.options.mock.split(",")):
                answer = answer.replace(advertised(broker), advertised(self.options.advertise, index))
            denied = rb"(?:missing|shaky)" if self.has("unknown") else rb"missing"
            answer = re.sub(rb"\0\0(\0." + denied + rb")", b"\0\3\\1", answer, flags=re.DOTALL)
        return moved_ahead(answer) if key == OFFSET_FETCH and self.has("ahead") else answer

    def offered(self, versions: bytes) -> bytes:
        count = int.from_bytes(versions[2:6], "big")
        end = 6 + count * struct.calcsize(">3h")
        answer = struct.pack(">hi6h", 0, count + 2, SASL_HANDSHAKE, 0, 1, SASL_AUTHENTICATE, 0, 1)
        for key, oldest, newest in struct.iter_unpack(">3h", versions[6:end]):
            answer += struct.pack(">3h", key, oldest, min(newest, VERSIONS_MAX.get(key, newest)))
        return answer + versions[end:]

    def handshake(self, mechanism: bytes) -> bytes:
        user, password = self.options.login.encode().split(b":", 1)
        digest = "sha" + mechanism[-3:].decode()
        self.login = plain(user, password) if mechanism == b"PLAIN" else scram(digest, user, password)
        next(self.login)
        say(f"login {mechanism.decode()}")
        return struct.pack(">hi", 0, 1) + string(mechanism)

    def authenticate(self, message: bytes) -> bytes:
        if self.login is None:
            raise ConnectionError
        try:
            reply = self.login.send(message)
        except StopIteration as end:
            self.login = None
            if end.value is None:
                return struct.pack(">h", SASL_AUTHENTICATION_FAILED) + string(b"invalid credentials") + sized(b"")
            reply, self.is_admitted = end.value, True
        return struct.pack(">hh", 0, -1) + sized(reply)

    def produce(self, request: bytes, body: Reader) -> bytes:
        """Passes each acceptable record batch on in a request of its own."""
        _, acks, _ = body.field(2), body.number(2), body.number(4)
        head = request[: body.tell()]
        topics = body.number(4)
        answer = struct.pack(">i", topics)
        for _ in range(topics):
            topic, partitions = string(body.field(2)), body.number(4)
            answer += topic + struct.pack(">i", partitions)
            for _ in range(partitions):
                index, batch = body.read(4), body.field(4)
                codec, is_idempotent = batch[22] & 7, batch[43] < 0x80
                say(f"batch acks={acks} idempotent={is_idempotent} codec={codec}")
                if self.has("event-hubs") and len(request) > EVENT_HUBS_REQUEST_BYTES:
                    say("too large a request")
                if self.has("event-hubs") and codec:
                    answer += index + struct.pack(">hqqq", UNSUPPORTED_FOR_MESSAGE_FORMAT, -1, -1, -1)
                elif len(batch) > self.options.batch_bytes or b"POISON" in batch:
                    error = INVALID_RECORD if b"POISON" in batch else MESSAGE_TOO_LARGE
                    answer += index + struct.pack(">hqqq", error, -1, -1, -1)
                else:
                    one = struct.pack(">i", 1) + topic + struct.pack(">i", 1)
                    answer += self.forward(head + one + index + sized(batch))[len(one) : -4]
        return answer + bytes(4)


def serve(options: argparse.Namespace, tls: ssl.SSLContext | None, broker: str, client: socket.socket) -> None:
    try:
        client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        client = tls.wrap_socket(client, server_side=True) if tls else client
        with socket.create_connection(address(broker)) as mock:
            session = Session(options, mock, broker)
            while True:
                request = frame(client)
                client.sendall(sized(request[4:8] + session.answer(request)))
    except OSError:
        client.close()


def accept(options: argparse.Namespace, tls: ssl.SSLContext | None, broker: str, server: socket.socket) -> None:
    while True:
        threading.Thread(target=serve, args=(options, tls, broker, server.accept()[0]), daemon=True).start()


def main() -> None:
    parser = argparse.ArgumentParser()
    for name in ("--listen", "--advertise", "--mock", "--certificate", "--key", "--client-ca", "--login", "--faults"):
        parser.add_argument(name)
    parser.add_argument("--batch-bytes", type=int, default=1 << 20)
    options = parser.parse_args()
    options.advertise = options.advertise or options.listen
    tls = None
    if options.certificate:
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(options.certificate, options.key)
        if options.client_ca:
            tls.load_verify_locations(options.client_ca)
            tls.verify_mode = ssl.CERT_REQUIRED
    for index, broker in enumerate(options.mock.split(",")):
        server = socket.create_server(address(options.listen, index))
        threading.Thread(target=accept, args=(options, tls, broker, server)).start()
    say("listening")
    threading.Event().wait()


main()
