"""Processes on loopback addresses, the nodes of RaftMQ, and waits."""

import os
import random
import signal
import socket
import subprocess
import time
import urllib.request
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path

PATIENCE = 90
"""Seconds for anything that must happen."""


def until(holds: Callable[[], object], seconds: float = PATIENCE) -> bool:
    end = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > end:
            return False
        time.sleep(0.4)
    return True


def need(holds: Callable[[], object], what: str, seconds: float = PATIENCE) -> None:
    if not until(holds, seconds):
        raise TimeoutError(what)


def run(*words: object, stdin: str = "", folder: Path | None = None) -> str:
    done = subprocess.run([str(word) for word in words], input=stdin, cwd=folder, capture_output=True, text=True, timeout=300)
    if done.returncode:
        raise RuntimeError(" ".join((done.stdout + done.stderr).split())[:600])
    return done.stdout


def listens(host: str, port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


class Servers:
    """Numbered processes, each with a loopback address and a log."""

    def __init__(self, folder: Path, count: int) -> None:
        folder.mkdir(parents=True)
        self.folder, self.ids = folder, range(1, count + 1)
        self.network = f"127.{random.randint(1, 254)}.{random.randint(1, 254)}"
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    def host(self, number: int) -> str:
        return f"{self.network}.{number}"

    def spawn(self, number: int, words: Sequence[str]) -> None:
        with (self.folder / f"{number}.log").open("ab") as log:
            self.processes[number] = subprocess.Popen(words, stdout=log, stderr=log)

    def stop(self, number: int, how: signal.Signals = signal.SIGKILL) -> None:
        self.processes[number].send_signal(how)
        self.processes[number].wait(300)
        del self.processes[number]

    def close(self) -> None:
        for number in list(self.processes):
            self.stop(number)


class RaftMQ(Servers):
    def start(self, *numbers: int) -> None:
        peers = ["--peers", ",".join(f"{it}@{self.host(it)}:5363" for it in self.ids)] * (len(self.ids) > 1)
        for number in numbers:
            addresses = [f"--{name}-addr={self.host(number)}:{port}" for name, port in (("mqtt", 1883), ("http", 6060), ("rpc", 5363))]
            words = ["run", f"--id={number}", f"--data-dir={self.folder}/{number}", "--set=cluster.auto_drain=false"]
            self.spawn(number, [os.environ["RAFTMQ"], *words, *addresses, *peers])
        need(lambda: all(map(self.is_ready, numbers)), "RaftMQ")

    def is_ready(self, number: int) -> bool:
        with suppress(OSError):
            return bool(self.get("/ready", number)) and listens(self.host(number), 1883)
        return False

    def url(self, number: int = 0) -> str:
        return f"http://{self.host(number or min(self.processes))}:6060"

    def get(self, path: str, number: int = 0) -> bytes:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(self.url(number) + path, timeout=30) as answer:
            return bytes(answer.read())

    def ctl(self, *words: str) -> str:
        return run(os.environ["RAFTMQ"], "ctl", "--url", self.url(), *words)
