"""Container images for the tests. All have the base of deploy/Dockerfile, and none compiles anything."""

from pathlib import Path

from commands import ROOT, run

LAST_STAGE = "FROM " + (ROOT / "deploy/Dockerfile").read_text().rpartition("\nFROM ")[2]


def debian() -> str:
    run(ROOT / "cluster-tests/compose/base-images.sh", "debian")
    return LAST_STAGE.split()[1]


def node(binary: Path, tag: str) -> str:
    """The last stage of deploy/Dockerfile, with the finished program in the place of the build."""
    run(ROOT / "cluster-tests/compose/image.sh", binary, tag)
    return tag


def machine(folder: Path) -> str:
    """Debian with systemd and clients. Without policy-rc.d, packages may restart their services."""
    steps = f"""FROM {debian()}
RUN apt-get update -qq && DEBIAN_FRONTEND=noninteractive apt-get install -qq -y --no-install-recommends \\
    -o Dpkg::Options::=--force-unsafe-io mosquitto-clients rpm systemd && rm -rf /usr/sbin/policy-rc.d /var/lib/apt/lists/*
"""
    tag = "raftmq:systemd-test"
    (folder / "Dockerfile").write_text(steps)
    run("docker", "build", "--force-rm", "--tag", tag, folder)
    return tag
