"""Container images for the tests. All have the base of deploy/Dockerfile, and none compiles anything."""

import shutil
from pathlib import Path

from commands import ROOT, run, small_program

LAST_STAGE = "FROM " + (ROOT / "deploy/Dockerfile").read_text().rpartition("\nFROM ")[2]


def debian() -> str:
    run(ROOT / "cluster-tests/compose/base-images.sh", "debian")
    return LAST_STAGE.split()[1]


def node(folder: Path) -> str:
    """The last stage of deploy/Dockerfile, with the finished program in the place of the build."""
    debian()
    small_program(folder)
    for file in [*ROOT.glob("LICENSE-*"), Path("/etc/ssl/certs/ca-certificates.crt")]:
        shutil.copy(file, folder)
    build = "FROM scratch AS build\nCOPY ca-certificates.crt /etc/ssl/certs/\nCOPY raftmq /out/\n"
    return _build("raftmq:pods-test", folder, build + LAST_STAGE)


def machine(folder: Path) -> str:
    """Debian with systemd and clients. Without policy-rc.d, packages may restart their services."""
    steps = f"""FROM {debian()}
RUN apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends \\
    -o Dpkg::Options::=--force-unsafe-io mosquitto-clients rpm systemd && rm -rf /usr/sbin/policy-rc.d /var/lib/apt/lists/*
"""
    return _build("raftmq:systemd-test", folder, steps)


def _build(tag: str, folder: Path, steps: str) -> str:
    (folder / "Dockerfile").write_text(steps)
    run("docker", "build", "--force-rm", "--tag", tag, folder)
    return tag
