"""The folders in which the commands of docs/get-started/compose.md run."""

import json
import os
import re
import shutil
import socket
import subprocess
import textwrap
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from devices import soon

HERE = Path(__file__).parent
ROOT = HERE.parent.parent
PAGES = ["get-started/compose.md", "tasks/new-port.md", "reference/certificates.md", "internals/upgrading-before-0.6.0.md"]
# The separator ends the last section of each page.
PAGE = "\n## ".join((ROOT / "docs" / page).read_text() for page in PAGES)
PORTS = ["MQTT", "MQTTS", "WEBSOCKET", "HTTP", "NODE1_HTTP", "NODE2_HTTP", "NODE3_HTTP", "STATISTICS", "PROMETHEUS"]
# A busy machine must not cause elections, because a single failed connect fails a test.
TIMING = {"HEARTBEAT": "500ms", "ELECTION_MIN": "1500ms", "ELECTION_MAX": "4s", "DOWN_AFTER": "8s"}
OVERRIDE = {"environment": {f"RAFTMQ_CLUSTER_{name}": time for name, time in TIMING.items()}, "healthcheck": {"interval": "20s"}}
WITHOUT_PLUGIN = 'docker() { if [ "$1" = compose ]; then docker-compose "${@:2}"; else command docker "$@"; fi; }\n'


def free_ports() -> Iterator[int]:
    """Below the ports that the kernel hands out, because they are free for a moment at each restart."""
    for port in range(29_000 + os.getpid() % 100 * 20, 32_000):
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) != 0:
                yield port


def blocks(heading: str) -> list[str]:
    section = PAGE.split(f"\n## {heading}\n")[1].split("\n## ")[0]
    return [textwrap.dedent(block) for block in re.findall(r"(?:^    .*\n)+", section, re.MULTILINE)]


class Folder:
    """Each command gets a new shell, without the variables of an earlier one. `words` replace those of the page."""

    def __init__(self, scratch: Path) -> None:
        self.folder = scratch
        self.environment = {name: value for name, value in os.environ.items() if name in ("PATH", "HOME") or name.startswith("DOCKER_")}
        if plugin := os.environ.get("COMPOSE_PLUGIN"):
            (scratch / "cli-plugins").mkdir()
            (scratch / "cli-plugins/docker-compose").symlink_to(plugin)
            self.environment["DOCKER_CONFIG"] = str(scratch)
        has_plugin = subprocess.run(["docker", "compose", "version"], env=self.environment, capture_output=True).returncode == 0
        assert has_plugin or not plugin
        self.prelude = "" if has_plugin else WITHOUT_PLUGIN
        self.words = {"raftmq:new": os.environ["NEW_IMAGE"], "raftmq:local init": "{0} init --image {0}".format(os.environ["NEW_IMAGE"])}

    @property
    def ca(self) -> Path:
        return self.folder / "site/ca.crt"

    def attempt(self, commands: str) -> subprocess.CompletedProcess[str]:
        line = ["bash", "-eo", "pipefail", "-c", self.prelude + commands]
        return subprocess.run(line, cwd=self.folder, env=self.environment, input="", capture_output=True, text=True, timeout=1800)

    def run(self, commands: str) -> str:
        ran = self.attempt(commands)
        assert ran.returncode == 0, f"{commands}\n{ran.stdout}{ran.stderr}"
        return ran.stdout

    def refuses(self, commands: str, words: str) -> None:
        ran = self.attempt(commands)
        assert ran.returncode == 1 and words in ran.stderr, f"{commands}\n{ran.stdout}{ran.stderr}"

    def commands(self, heading: str, block: int | None = None) -> str:
        commands = "".join(blocks(heading)) if block is None else blocks(heading)[block]
        assert commands, heading
        for written, meant in self.words.items():
            commands = commands.replace(written, meant)
        return commands

    def follow(self, heading: str, block: int | None = None) -> str:
        commands = self.commands(heading, block)
        output = self.run(commands)
        print(f"\n{commands}{output[-1500:]}")
        return output

    def advice(self, command: str) -> str:
        """Waits until the doctor names this command of cluster.sh, and returns it as printed."""
        named: list[str] = []

        def is_named() -> list[str]:
            report = self.attempt("./cluster.sh ctl doctor --json").stdout
            assert not re.search(r"docker |systemctl|raftmq (ctl|recover)", report), report
            named.extend(re.findall(rf"\./cluster\.sh {command}(?: \d+)?", report))
            return named

        soon(f"the doctor names {command}", is_named)
        return named[0]

    def ctl(self, arguments: str) -> Any:
        return json.loads(self.run(f"./cluster.sh ctl {arguments} --json"))


class Checkout(Folder):
    """A copy of the folder deploy, with ports and a project of its own. It begins with the files of 0.6.0."""

    def __init__(self, scratch: Path) -> None:
        super().__init__(scratch)
        self.folder = scratch / "deploy"
        self.ports = dict(zip(PORTS, free_ports(), strict=False))
        self.words["haproxy/haproxy.cfg"] = "haproxy.cfg"
        shutil.copytree(HERE / "released", self.folder)
        # The present program makes the volumes then, and needs the trial's settings for its closed defaults.
        if "PREVIOUS_IMAGE" not in os.environ:
            shutil.copy(ROOT / "deploy/config/raftmq.toml", self.folder / "config")
        services = {f"raftmq{node}": OVERRIDE for node in (1, 2, 3)}
        (self.folder / "docker-compose.override.yml").write_text(json.dumps({"services": services}))
        lines = [f"{name}_PORT={port}" for name, port in self.ports.items()]
        lines += [f"COMPOSE_PROJECT_NAME=raftmq-page-{os.getpid()}", f"RAFTMQ_IMAGE={os.environ['OLD_IMAGE']}", ""]
        (self.folder / ".env").write_text("\n".join(lines))

    def pull(self) -> None:
        own = shutil.ignore_patterns(".*", "site", "backups", "*.override.yml")
        shutil.copytree(ROOT / "deploy", self.folder, dirs_exist_ok=True, ignore=own)

    def containers(self) -> set[str]:
        return set(self.run("docker compose ps -q raftmq1 raftmq2 raftmq3").split())
