#!/usr/bin/env python3
"""One of three RaftMQ nodes limps. Measures what the clients of the two healthy nodes notice, and what the doctor says.

    RAFTMQ=target/dist/raftmq cluster-tests/limping/limp.py none disk:300:leader stop:400/100:follower all:3

A case is FAULT[:AMOUNT[:leader|follower]], and gets a new cluster.

    none            the control
    stop:400/100    the process stands for 400 ms, runs for 100 ms, and so on
    cpu:2           a quota of 2 % of a core in periods of 100 ms, as a limit in Kubernetes sets it
    loss:5          5 % of the node's packets are lost, in each direction
    crash:2         the node is killed 2 s after each start, and started again after 1 s
    disk:300        each flush takes 300 ms more
    all:3           all three processes stand for 3 s, once
    alldisk:3       all three disks stand for 3 s, once

Probes start at fixed times, so a stall counts for as long as it lasts. Python 3.11, standard library only. Needs root, iproute2,
nftables and cc. Nodes and clients run in network namespaces of their own, which end with the test. Exit status 1: an acknowledged
message was lost, a client of a healthy node was disconnected or got no answer, or a median after 60 s was above --median-ms.
"""

import argparse
import asyncio
import collections
import contextlib
import ctypes
import itertools
import json
import os
import shutil
import signal
import struct
import subprocess
import sys
import tempfile
from asyncio import sleep
from collections.abc import Awaitable, Iterator
from pathlib import Path
from time import monotonic as now
from typing import Self, TypeVar

T = TypeVar("T")
IDS, NAME, PATIENCE = (1, 2, 3), f"limp-{os.getpid()}", 20
SHIM = r"""
#define _GNU_SOURCE
#include <dlfcn.h>
#include <fcntl.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <unistd.h>
static volatile int *ms;
__attribute__((constructor)) static void begin(void) { ms = mmap(0, 4, PROT_READ, MAP_SHARED, open(getenv("LIMP_DISK"), O_RDONLY), 0); }
static void delay(void) { for (int n = 0; n < *ms; n += 10) usleep(10000); }
#define REAL(f) static typeof(f) *real; if (!real) real = dlsym(RTLD_NEXT, #f)
int fsync(int fd) { REAL(fsync); delay(); return real(fd); }
int fdatasync(int fd) { REAL(fdatasync); delay(); return real(fd); }
ssize_t pwrite64(int fd, const void *data, size_t n, off64_t at) {
    REAL(pwrite64);
    if (*ms && (fcntl(fd, F_GETFL) & O_DSYNC)) delay();
    return real(fd, data, n, at);
}
"""


def sh(line: str, text: str | None = None, check: bool = True) -> None:
    subprocess.run(line.split(), input=text, text=True, check=check, capture_output=True)


def host(node: int) -> str:
    return f"10.78.0.{node}"


@contextlib.contextmanager
def network() -> Iterator[None]:
    try:
        sh(f"ip netns add {NAME}")
        sh(f"ip -n {NAME} -batch -", f"link set lo up\nlink add hub up type bridge\naddr add {host(100)}/24 dev hub\n")
        for i in IDS:
            sh(f"ip netns add {NAME}-{i}")
            sh(f"ip -n {NAME} link add to{i} up master hub type veth peer name eth0 netns {NAME}-{i}")
            sh(f"ip -n {NAME}-{i} -batch -", f"link set lo up\nlink set eth0 up\naddr add {host(i)}/24 dev eth0\n")
        with open(f"/run/netns/{NAME}") as own:
            if ctypes.CDLL(None).setns(own.fileno(), 0):
                raise OSError("setns has failed")
        yield
    finally:
        for name in [NAME] + [f"{NAME}-{i}" for i in IDS]:
            sh(f"ip netns del {name}", check=False)


@contextlib.contextmanager
def cpu_quota(pid: int, percent: float) -> Iterator[None]:
    is_v1 = Path("/sys/fs/cgroup/cpu").is_dir()
    group = Path("/sys/fs/cgroup", "cpu" if is_v1 else "", NAME)
    group.mkdir()
    try:
        (group / ("cpu.cfs_quota_us" if is_v1 else "cpu.max")).write_text(str(int(percent * 1000)))
        (group / "cgroup.procs").write_text(str(pid))
        yield
    finally:
        (group.parent / "cgroup.procs").write_text(str(pid))
        group.rmdir()


async def http(node: int, path: str) -> tuple[int, str]:
    """(status, text); the status is 0 if there is no answer."""
    try:
        async with asyncio.timeout(8):
            reader, writer = await asyncio.open_connection(host(node), 6060)
            with contextlib.closing(writer):
                writer.write(f"GET {path} HTTP/1.0\r\nHost: {host(node)}\r\n\r\n".encode())
                head, _, text = (await reader.read()).partition(b"\r\n\r\n")
                return int(head.split()[1]), text.decode()
    except (OSError, IndexError):
        return 0, ""


def string(text: str) -> bytes:
    return struct.pack("!H", len(text)) + text.encode()


class Client(asyncio.Protocol):
    """MQTT 3.1.1, with packets below 128 bytes."""

    transport: asyncio.Transport

    def __init__(self) -> None:
        self.buffer = b""
        self.waiting: dict[bytes | None, asyncio.Future[bytes]] = {}
        self.got: list[str] = []
        self.closed = False
        self.ids = itertools.count(1)

    @classmethod
    async def connect(cls, node: int, name: str, clean: bool = True, will: bool = False, keep_alive: int = 0) -> Self:
        transport, self = await asyncio.get_running_loop().create_connection(cls, host(node), 1883)
        self.transport = transport
        body = string("MQTT") + struct.pack("!BBH", 4, 2 * clean | 12 * will, keep_alive) + string(name)
        if (await self.ask(0x10, body + (string("will") + string(name) if will else b""), None))[1]:
            raise ConnectionRefusedError
        return self

    def send(self, header: int, body: bytes = b"") -> None:
        if not self.closed:
            self.transport.write(bytes([header, len(body)]) + body)

    async def ask(self, header: int, body: bytes, key: bytes | None) -> bytes:
        if self.closed:
            raise ConnectionError
        self.waiting[key] = asyncio.get_running_loop().create_future()
        self.send(header, body)
        return await asyncio.wait_for(self.waiting[key], PATIENCE)

    async def subscribe(self, topic: str) -> Self:
        key = struct.pack("!H", next(self.ids))
        if (await self.ask(0x82, key + string(topic) + b"\1", key))[2] > 2:
            raise ConnectionRefusedError
        return self

    def publish(self, topic: str, text: str, retain: bool = False) -> Awaitable[bytes]:
        key = struct.pack("!H", next(self.ids))
        return self.ask(0x32 | retain, string(topic) + key + text.encode(), key)

    def data_received(self, data: bytes) -> None:
        data = self.buffer + data
        while len(data) >= 2 and len(data) >= 2 + data[1]:
            kind, body, data = data[0] >> 4, data[2 : 2 + data[1]], data[2 + data[1] :]
            if kind == 3:
                self.got.append(body[4 + body[1] :].decode())
                self.send(0x40, body[2 + body[1] : 4 + body[1]])
            elif (answer := self.waiting.pop(None if kind == 2 else body[:2], None)) and not answer.done():
                answer.set_result(body)
        self.buffer = data

    def connection_lost(self, exc: Exception | None) -> None:
        self.closed = True
        for answer in self.waiting.values():
            if not answer.done():
                answer.set_exception(ConnectionError())

    def close(self) -> None:
        self.send(0xE0)
        self.transport.close()


class Cluster:
    def __init__(self, folder: Path, shim: str, settings: list[str]) -> None:
        self.folder, self.shim, self.settings = folder, shim, settings
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def start(self, i: int) -> None:
        (self.folder / f"disk{i}").write_bytes(bytes(4))
        command = ["ip", "netns", "exec", f"{NAME}-{i}", "env", f"LD_PRELOAD={self.shim}", f"LIMP_DISK=disk{i}"]
        command += [os.path.abspath(os.environ["RAFTMQ"]), "run", "--id", str(i), "--data-dir", str(i)]
        command += ["--set=rpc.tls_required=false", "--set=http.allow_without_token=true"]
        command += ["--set=mqtt.allow_anonymous=true"]
        command += ["--peers", ",".join(f"{k}@{host(k)}:5363" for k in IDS), *(f"--set={it}" for it in self.settings)]
        with open(self.folder / f"{i}.log", "ab") as log:
            self.processes[i] = subprocess.Popen(command, stdout=log, stderr=log, cwd=self.folder, start_new_session=True)

    def kill(self, i: int) -> None:
        self.processes[i].kill()
        self.processes[i].wait()

    def disk(self, i: int, ms: int) -> None:
        with open(self.folder / f"disk{i}", "r+b") as knob:
            knob.write(struct.pack("i", ms))

    async def ready(self) -> None:
        for _ in range(600):
            if [(await http(i, "/ready"))[0] for i in IDS] == [200] * 3:
                return
            await sleep(0.2)
        raise RuntimeError("the cluster is not ready")

    async def leader(self, asked: int) -> int:
        with contextlib.suppress(ValueError, KeyError):
            return int(json.loads((await http(asked, f"/api/v1/health/check/{asked}"))[1])["nodes"][0]["leader_id"] or 0)
        return 0

    async def findings(self, asked: int) -> dict[str, str]:
        status, text = await http(asked, "/api/v1/cluster/doctor")
        return {it["code"]: it["message"] for it in json.loads(text)["findings"]} if status == 200 else {"no answer": ""}

    async def fault(self, kind: str, amount: str, sick: int, seconds: float) -> None:
        end = now() + seconds
        if kind == "none":
            await sleep(seconds)
        elif kind == "stop":
            while now() < end:
                for order, ms in zip((signal.SIGSTOP, signal.SIGCONT), map(int, amount.split("/")), strict=True):
                    self.processes[sick].send_signal(order)
                    await sleep(ms / 1000)
        elif kind == "crash":
            while now() < end:
                self.kill(sick)
                await sleep(1)
                self.start(sick)
                await sleep(float(amount))
        elif kind == "disk":
            self.disk(sick, int(amount))
            await sleep(seconds)
            self.disk(sick, 0)
        elif kind == "loss":
            for i in IDS:
                rule = ("" if i == sick else f"ip saddr {host(sick)} ") + f"iif eth0 numgen random mod 100 < {amount} drop"
                table = f"table ip t {{\nchain c {{\ntype filter hook input priority 0\n{rule}\n}}\n}}\n"
                sh(f"ip netns exec {NAME}-{i} nft -f -", table)
            await sleep(seconds)
            for i in IDS:
                sh(f"ip netns exec {NAME}-{i} nft delete table ip t")
        elif kind == "cpu":
            with cpu_quota(self.processes[sick].pid, float(amount)):
                await sleep(seconds)
        elif kind in ("all", "alldisk"):
            await sleep(1)
            for order, ms, pause in ((signal.SIGSTOP, 10**6, float(amount)), (signal.SIGCONT, 0, 6)):
                for i in IDS:
                    if kind == "all":
                        self.processes[i].send_signal(order)
                    else:
                        self.disk(i, ms)
                await sleep(pause)
        else:
            raise ValueError(f"unknown fault {kind}")


async def run(case: str, cluster: Cluster, args: argparse.Namespace) -> bool:
    kind, amount, role = [*case.split(":"), "", ""][:3]
    for i in IDS:
        cluster.start(i)
    await cluster.ready()
    await sleep(args.settle)
    leaders = [await cluster.leader(1)]
    sick = 0 if kind.startswith("all") else leaders[0] if role == "leader" else leaders[0] % 3 + 1
    healthy = [i for i in IDS if i != sick]
    for topic in ("durable", "will"):
        (await (await Client.connect(healthy[0], topic, clean=False)).subscribe(topic)).close()
    idle = {(i, n): await Client.connect(i, f"{i}-{n}", will=True, keep_alive=args.keep_alive) for i in IDS for n in range(5)}
    publishers = {(i, topic): await Client.connect(i, f"{topic}{i}") for i in healthy for topic in ("durable", "retained", "plain")}
    for i in healthy:
        await idle[i, 0].subscribe("plain")
    usual = await cluster.findings(healthy[0])
    looks = 0
    found: dict[str, list[str]] = collections.defaultdict(list)
    waits: dict[str, list[tuple[float, float]]] = collections.defaultdict(list)
    failed: collections.Counter[str] = collections.Counter()
    acked: set[str] = set()
    unready: dict[int, list[bool]] = collections.defaultdict(list)
    drained_after: list[int] = []
    fault_began = now()

    async def timed(what: str, step: Awaitable[T]) -> T | None:
        began = now()
        try:
            answer = await step
        except OSError:
            failed[what] += 1
            return None
        waits[what].append((began - fault_began, 1000 * (now() - began)))
        return answer

    async def visit(i: int, n: int) -> None:
        if client := await timed("CONNACK", Client.connect(i, f"visitor{n}")):
            await timed("SUBACK", client.subscribe(f"own/{n}"))
            client.close()

    async def publish(i: int, topic: str, n: int) -> None:
        if await timed(topic, publishers[i, topic].publish(topic, str(n), topic == "retained")) and topic == "durable":
            acked.add(str(n))

    async def ask_ready(i: int) -> None:
        status, text = await http(i, "/ready")
        unready[i].append(status != 200)
        if "draining" in text:
            drained_after.append(round(now() - fault_began))

    async def ask_doctor() -> None:
        for code, message in (await cluster.findings(healthy[0])).items():
            if code not in usual:
                found[code].append(message)

    async def ask_leader() -> None:
        if (leader := await cluster.leader(healthy[0])) and leader != leaders[-1]:
            leaders.append(leader)

    async with asyncio.TaskGroup() as tasks:
        fault, n = tasks.create_task(cluster.fault(kind, amount, sick, args.seconds)), 0
        while not fault.done():
            n += 1
            i = healthy[n % len(healthy)]
            steps = [visit(i, n), ask_ready(IDS[n % 3])] + [publish(i, topic, n) for topic in ("durable", "retained", "plain")]
            if n % 8 == 0:
                steps.append(ask_leader())
                for client in idle.values():
                    client.send(0xC0)
            if n % 32 == 0:
                steps.append(ask_doctor())
                looks += 1
            for step in steps:
                tasks.create_task(step)
            await sleep(0.13)
    if not drained_after or args.await_return:
        await cluster.ready()
    durable, wills = [await Client.connect(healthy[0], topic, clean=False) for topic in ("durable", "will")]
    for _ in range(10):
        await sleep(0.7)
        if not (lost := acked - set(durable.got)):
            break
    closed = {i: sum(idle[i, n].closed for n in range(5)) for i in IDS}
    print(f"== {case}: sick node {sick}, leaders {leaders}, drained after {drained_after[:1]} s, load {os.getloadavg()[0]:.0f}")
    medians = []
    for first, end in ((0, 15), (60, args.seconds)):
        times = {what: sorted(ms for at, ms in all_waits if first <= at < end) for what, all_waits in sorted(waits.items())}
        figures = {what: [round(ms[int(q * (len(ms) - 1))]) for q in (0.5, 0.9, 1)] for what, ms in times.items() if ms}
        medians = [ms[0] for ms in figures.values()]
        print(f"   from {first} s, ms (median/90 %/most):", *(f"{what} {'/'.join(map(str, ms))}" for what, ms in figures.items()))
    print(f"   failed {dict(failed)} of {n}; lost {len(lost)} of {len(acked)}; disconnected, of 5: {closed}; wills {len(wills.got)}")
    print("   not ready, %:", {i: 100 * sum(unready[i]) // len(unready[i]) for i in IDS})
    for code, messages in found.items():
        print(f"   doctor, {len(messages)} of {looks} times: {code}: {messages[-1][:200]}")
    is_slow = sick and any(ms > args.median_ms for ms in medians)
    return not (lost or is_slow or (sick and failed) or any(closed[i] for i in healthy))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("cases", nargs="+")
    parser.add_argument("--seconds", type=float, default=75, help="the length of a fault")
    parser.add_argument("--settle", type=float, default=2, help="seconds between the start and the fault")
    parser.add_argument("--median-ms", type=float, default=50)
    parser.add_argument("--await-return", action="store_true", help="wait until a drained node serves again")
    parser.add_argument("--keep-alive", type=int, default=60, help="of the idle clients, which ping each second")
    parser.add_argument("--set", action="append", default=["cluster.auto_drain=true"], help="a setting for all nodes")
    parser.add_argument("--logs", type=Path, help="a folder for the logs of the nodes")
    args, results = parser.parse_args(), []
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(2))
    with tempfile.TemporaryDirectory(prefix=NAME) as top, network():
        sh(f"cc -shared -fPIC -o {top}/shim.so -xc - -ldl", SHIM)
        for case in args.cases:
            cluster = Cluster(Path(tempfile.mkdtemp(dir=top)), f"{top}/shim.so", args.set)
            try:
                results.append(asyncio.run(run(case, cluster, args)))
            finally:
                for i in cluster.processes:
                    cluster.kill(i)
                    if args.logs:
                        shutil.copy(cluster.folder / f"{i}.log", args.logs / f"{case.replace('/', '_')}-{i}.log")
                shutil.rmtree(cluster.folder)
                sys.stdout.flush()
    sys.exit(not all(results))


if __name__ == "__main__":
    main()
