"""Runs programs, and waits for their effects."""

import os
import subprocess
import time
import tomllib
from collections.abc import Callable
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VERSION: str = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"]
# Both limits only guard against hangs.
COMMAND_SECONDS = 600
WAIT_SECONDS = 90
# The broker reads every RAFTMQ_ variable as a setting, also RAFTMQ_BIN.
ENVIRONMENT = {name: value for name, value in os.environ.items() if not name.startswith("RAFTMQ_")}


class Failed(Exception):
    """A program ended with a status other than 0."""


def run(*words: object, stdin: str = "") -> str:
    """The program's standard output."""
    line = [str(word) for word in words]
    ended = subprocess.run(line, input=stdin, env=ENVIRONMENT, capture_output=True, text=True, timeout=COMMAND_SECONDS)
    if ended.returncode != 0:
        raise Failed(f"{' '.join(line)}: status {ended.returncode}\n{ended.stdout}{ended.stderr}")
    return ended.stdout.strip()


def await_value(
    expected: object, ask: Callable[..., object], *arguments: object, seconds: float = WAIT_SECONDS, pause_seconds: float = 0.1
) -> None:
    """Repeats the question, also after a failure, until it has the expected answer."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            answer = ask(*arguments)
        except (Failed, OSError) as error:
            answer = error
        if answer == expected:
            return
        assert time.monotonic() < deadline, f"expected {expected!r}, got {answer}"
        time.sleep(pause_seconds)


def program() -> Path:
    return Path(os.environ["RAFTMQ_BIN"])


def previous_program() -> Path:
    """The program of 0.6.0."""
    return Path(os.environ["PREVIOUS_BIN"])


def small_program(folder: Path, binary: Path | None = None) -> Path:
    """A copy of the program without symbols, which are most of its size."""
    run("strip", "-o", folder / "raftmq", binary or program())
    return folder / "raftmq"


def make_packages(binary: Path, folder: Path, revision: int) -> None:
    run("env", "COMPRESSION=none", f"REVISION={revision}", ROOT / "scripts/release/packages.sh", binary, folder)
