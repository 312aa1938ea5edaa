"""Kafka's flexible encoding and its record batches, for kafka_model.py.

A layout has a letter for each field: b, h, i and q are integers of 1 to 8 bytes, u is a UUID, and s a string or bytes. I and S are
arrays of i and s. Brackets enclose the fields of an array of structures.
"""

import io
import struct
from collections.abc import Iterator, Sequence
from itertools import accumulate
from typing import Any

BATCH_HEADER_BYTES = 61
CRC_32C = [*range(256)]
for _ in range(8):
    CRC_32C = [entry >> 1 ^ (0x82F63B78 if entry & 1 else 0) for entry in CRC_32C]


def varint(number: int) -> bytes:
    return bytes([number]) if number < 0x80 else bytes([number & 0x7F | 0x80]) + varint(number >> 7)


def read_varint(source: io.BytesIO) -> int:
    byte = source.read(1)[0]
    return byte if byte < 0x80 else byte & 0x7F | read_varint(source) << 7


def fields(layout: str) -> Iterator[str]:
    start = 0
    for end, depth in enumerate(accumulate((letter == "[") - (letter == "]") for letter in layout), 1):
        if not depth:
            yield layout[start:end]
            start = end


def decode(layout: str, source: io.BytesIO) -> list[Any]:
    """Reads a structure without tagged fields, or the first fields of a request."""
    values = [decode_field(field, source) for field in fields(layout)]
    source.read(1)
    return values


def decode_field(field: str, source: io.BytesIO) -> Any:
    if field == "u":
        return source.read(16)
    if field in "bhiq":
        return struct.unpack(">" + field, source.read(struct.calcsize(">" + field)))[0]
    length = max(0, read_varint(source) - 1)
    if field == "s":
        return source.read(length)
    return [decode_field(field.lower(), source) if field in "IS" else decode(field[1:-1], source) for _ in range(length)]


def encode(layout: str, values: Sequence[Any]) -> bytes:
    """A value beyond the layout is the encoded tagged field 0."""
    parts = [encode_field(field, value) for field, value in zip(fields(layout), values, strict=False)]
    tags = [b"\0" + varint(len(tag)) + tag for tag in values[len(parts) :]]
    return b"".join([*parts, varint(len(tags)), *tags])


def encode_field(field: str, value: Any) -> bytes:
    if field in "bhiqu":
        return struct.pack(">" + field.replace("u", "16s"), value)
    if field == "s":
        return varint(len(value) + 1) + bytes(value)
    items = [encode_field("i", item) if field == "I" else encode(field[1:-1], item) for item in value]
    return varint(len(items) + 1) + b"".join(items)


def record_batch(offset: int, epoch: int, values: Sequence[bytes], attributes: int, producer: int, key: bytes) -> bytes:
    body = struct.pack(">hiqqqhii", attributes, len(values) - 1, 0, 0, producer, 0, 0, len(values))
    for delta, value in enumerate(values):
        record = b"\0\0" + varint(2 * delta) + varint(2 * len(key)) + key + varint(2 * len(value)) + value + b"\0"
        body += varint(2 * len(record)) + record
    checksum = 0xFFFFFFFF
    for byte in body:
        checksum = CRC_32C[checksum & 0xFF ^ byte] ^ checksum >> 8
    return struct.pack(">qiibI", offset, len(body) + 9, epoch, 2, checksum ^ 0xFFFFFFFF) + body


def values_of(batch: bytes) -> Iterator[bytes]:
    """The values of an uncompressed batch."""
    source = io.BytesIO(batch)
    source.seek(BATCH_HEADER_BYTES)
    while source.tell() < len(batch):
        record = io.BytesIO(source.read(read_varint(source) // 2))
        _attributes, _time, _offset, key = (read_varint(record) for _ in range(4))
        record.read(key // 2)
        yield record.read(read_varint(record) // 2)
