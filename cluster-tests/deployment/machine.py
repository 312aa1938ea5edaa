"""A container in the place of a machine, by default without a network. It has the packages in /packages."""

from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from commands import await_value, run

# systemd has to write to the container's own control group. Credentials reach a service only through shared mounts.
BOOT = """
for groups in /sys/fs/cgroup/systemd /sys/fs/cgroup/unified /sys/fs/cgroup; do
    if mountpoint -q $groups; then mount -o remount,bind,rw $groups; fi
done
mount --make-rshared /
systemctl mask --quiet systemd-binfmt.service proc-sys-fs-binfmt_misc.automount systemd-sysctl.service timers.target
exec /lib/systemd/systemd --unit=basic.target
"""
# The unit's sandbox needs mounts. A privileged container would also give systemd the devices of the host.
BOOT_OPTIONS = ["--cap-add=SYS_ADMIN", "--security-opt=apparmor=unconfined", "--cgroupns=private", "--tmpfs=/run", "--env=container=docker"]


class Machine:
    def __init__(self, container: str) -> None:
        self.container = container

    def shell(self, script: str, stdin: str = "") -> str:
        return run("docker", "exec", "--interactive", self.container, "sh", "-ec", script, stdin=stdin)

    def write(self, path: str, text: str) -> None:
        self.shell(f"mkdir -p $(dirname {path}); cat >{path}", stdin=text)

    def unit(self, name: str) -> str:
        """A property of the service."""
        return self.shell(f"systemctl show --value --property={name} raftmq")

    def await_service(self) -> None:
        await_value("Serving clients", self.unit, "StatusText")


@contextmanager
def started(image: str, packages: Path, script: str, *options: str, network: str = "none") -> Iterator[Machine]:
    mount = f"--volume={packages}:/packages:ro"
    container = run("docker", "run", "--detach", "--tty", f"--network={network}", mount, *options, image, "sh", "-ec", script)
    try:
        yield Machine(container)
    finally:
        print(run("docker", "logs", "--tail=30", container))
        run("docker", "rm", "--force", container)


@contextmanager
def booted(image: str, packages: Path, network: str = "none") -> Iterator[Machine]:
    with started(image, packages, BOOT, *BOOT_OPTIONS, network=network) as machine:
        await_value("active", machine.shell, "systemctl is-active basic.target")
        try:
            yield machine
        finally:
            print(machine.shell("journalctl --no-pager --lines=80"))
