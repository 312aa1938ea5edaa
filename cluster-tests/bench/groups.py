#!/usr/bin/env python3
"""Measures the consumer groups of a stream on three nodes, with and without an order.

    scripts/bench --only groups [--raftmq PROGRAM] [--jobs 200000]

The workers speak MQTT 3.1.1, and work off a backlog. Each checks the order of its keys. Needs Linux and a C compiler.
"""

import argparse
import asyncio
import json
import os
import struct
import time
import urllib.request
from dataclasses import dataclass, field
from pathlib import Path

from flushes import HTTP, MQTT, build, cluster, text

WORKERS = 8
SLOW_JOB_SECONDS = 0.02
SLOW_JOBS_PER_WORKER = 500
PUBLISHES_IN_FLIGHT = 1000
PAYLOAD_BYTES = 64


def send(method: str, path: str, body: dict[str, object]) -> None:
    headers = {"Content-Type": "application/json"}
    request = urllib.request.Request(f"http://127.0.0.1:{HTTP + 1}/api/v1{path}", json.dumps(body).encode(), headers, method=method)
    urllib.request.urlopen(request, timeout=30).close()


def usage_of_nodes() -> tuple[float, float]:
    """The CPU seconds and the anonymous memory in MiB of all nodes together."""
    seconds = mib = 0.0
    for pid in Path(f"/proc/self/task/{os.getpid()}/children").read_text().split():
        fields = Path(f"/proc/{pid}/stat").read_text().rsplit(")", 1)[1].split()
        seconds += (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
        mib += int(Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024
    return seconds, mib


class Client:
    """MQTT 3.1.1, for packets below 128 bytes."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self.reader = reader
        self.writer = writer

    def send(self, kind: int, body: bytes) -> None:
        self.writer.write(bytes([kind, len(body)]) + body)

    async def receive(self) -> tuple[int, bytes]:
        header, length = await self.reader.readexactly(2)
        return header & 0xF0, await self.reader.readexactly(length)


async def connect(node: int, name: str, *, persistent: bool) -> Client:
    client = Client(*await asyncio.open_connection("127.0.0.1", MQTT + node))
    client.send(0x10, text("MQTT") + bytes([4, 0 if persistent else 2, 0, 0]) + text(name))
    assert (await client.receive())[1][1] == 0
    return client


async def fill(stream: str, jobs: int, keys: int) -> None:
    send("POST", "/streams", {"name": stream, "topics": [f"{stream}/+"]})
    client = await connect(1, "publisher", persistent=False)
    for first in range(0, jobs, PUBLISHES_IN_FLIGHT):
        numbers = range(first, min(jobs, first + PUBLISHES_IN_FLIGHT))
        for number in numbers:
            payload = struct.pack("!I", number).ljust(PAYLOAD_BYTES)
            client.send(0x32, text(f"{stream}/{number % keys}") + struct.pack("!H", 1 + number - first) + payload)
        for _ in numbers:
            await client.receive()
    client.writer.close()


@dataclass
class Tally:
    """The progress of one group."""

    left: int
    latest: dict[bytes, int] = field(default_factory=dict)
    out_of_order: int = 0
    finished: asyncio.Event = field(default_factory=asyncio.Event)


async def work(client: Client, job_seconds: float, tally: Tally) -> None:
    while True:
        kind, body = await client.receive()
        if kind != 0x30:
            continue
        topic, packet_id = body[2:2 + body[1]], body[2 + body[1]:4 + body[1]]
        (number,) = struct.unpack_from("!I", body, 4 + body[1])
        if job_seconds:
            await asyncio.sleep(job_seconds)
        tally.out_of_order += number < tally.latest.get(topic, 0)
        tally.latest[topic] = number
        client.send(0x40, packet_id)
        tally.left -= 1
        if tally.left == 0:
            tally.finished.set()


@dataclass
class Result:
    jobs_per_second: float
    cpu_us_per_job: float
    mib: float
    out_of_order: int


async def consume(stream: str, jobs: int, order: str, *, workers: int, job_seconds: float, persistent: bool) -> Result:
    group = f"g{time.monotonic_ns()}"
    send("PUT", f"/streams/{stream}/groups", {"group": group, "order": order, "start": "earliest"})
    clients = [await connect(1 + number % 3, f"{group}-{number}", persistent=persistent) for number in range(workers)]
    tally = Tally(jobs)
    began, (cpu_before, _) = time.perf_counter(), usage_of_nodes()
    for client in clients:
        client.send(0x82, b"\0\1" + text(f"$share/{group}/$stream/{stream}") + b"\1")
    tasks = [asyncio.create_task(work(client, job_seconds, tally)) for client in clients]
    await asyncio.wait_for(tally.finished.wait(), 600)
    seconds, (cpu_after, mib) = time.perf_counter() - began, usage_of_nodes()
    for task, client in zip(tasks, clients, strict=True):
        task.cancel()
        client.writer.close()
    assert order == "none" or tally.out_of_order == 0, "an ordered group has broken the order of a key"
    return Result(jobs / seconds, 1e6 * (cpu_after - cpu_before) / jobs, mib, tally.out_of_order)


async def measure(jobs: int) -> None:
    await fill("slow", WORKERS * SLOW_JOBS_PER_WORKER, 1000)
    print("| sessions | one ordered worker, jobs/s | eight, jobs/s | factor |\n| --- | --- | --- | --- |")
    for persistent in (False, True):
        one, eight = [
            await consume("slow", workers * SLOW_JOBS_PER_WORKER, "2", workers=workers, job_seconds=SLOW_JOB_SECONDS, persistent=persistent)
            for workers in (1, WORKERS)
        ]
        rates = f"{one.jobs_per_second:.0f} | {eight.jobs_per_second:.0f} | {eight.jobs_per_second / one.jobs_per_second:.1f}"
        print(f"| {'persistent' if persistent else 'clean'} | {rates} |", flush=True)
    await fill("few", jobs, 1000)
    await fill("many", jobs, jobs)
    print("\n| sessions | order | CPU per job, µs | jobs/s | out of order | memory, MiB |\n| --- | --- | --- | --- | --- | --- |")
    for persistent in (False, True):
        for stream, order, title in (("few", "none", "none"), ("few", "2", "1,000 keys"), ("many", "2", f"{jobs:,} keys")):
            result = await consume(stream, jobs, order, workers=WORKERS, job_seconds=0, persistent=persistent)
            figures = f"{result.cpu_us_per_job:.1f} | {result.jobs_per_second:,.0f} | {result.out_of_order:,} | {result.mib:.0f}"
            print(f"| {'persistent' if persistent else 'clean'} | {title} | {figures} |", flush=True)


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--raftmq", default=os.environ.get("RAFTMQ_BIN"), help="the program to measure, instead of a new build")
    parser.add_argument("--jobs", type=int, default=200_000)
    options = parser.parse_args()
    with cluster(options.raftmq or build(), range(1, 4)):
        # A new cluster takes a moment to use its newest protocol.
        time.sleep(3)
        asyncio.run(measure(options.jobs))
