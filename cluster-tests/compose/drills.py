"""The tasks that a folder must master in the same way on one machine and on three."""

import gzip
import time

from checkout import Folder
from devices import Fleet, connack, soon

THROTTLED_SECONDS = 40


def service(plant: Folder, node: int) -> str:
    return "raftmq" if "NODE_HOSTS" in (plant.folder / ".env").read_text() else f"raftmq{node}"


def throttle(plant: Folder, fleet: Fleet, docker: str, haproxy: str) -> None:
    """Gives an HAProxy 1 % of a core."""
    with fleet.surviving("HAProxy throttled"):
        plant.run(f"{docker} update --cpu-period 1000000 --cpu-quota 10000 {haproxy}")
        try:
            time.sleep(THROTTLED_SECONDS)
        finally:
            plant.run(f"{docker} update --cpu-quota -1 {haproxy}")
    assert fleet.reconnects == 0


def add_a_port(plant: Folder, fleet: Fleet, port: int) -> None:
    with fleet.surviving("new port and setting"):
        plant.run(plant.commands("Change a setting").splitlines()[1])
        assert "Changes RAFTMQ_MQTT_MAX_PACKET_SIZE: not set -> 8MiB" in plant.follow("Add a port")
    assert connack(port, plant.ca) == 0
    assert "Changes" not in plant.run("./cluster.sh check")
    assert 'max_packet_size = "8MiB"' in plant.run(f"./cluster.sh compose 3 exec -T {service(plant, 3)} raftmq config --id 3")


def revive(plant: Folder, fleet: Fleet) -> None:
    """Node 2 dies, and later hangs. The doctor's commands bring it back, and its first log outlasts its container."""
    node = service(plant, 2)
    with fleet.surviving("a dead node, and a frozen one"):
        plant.run(f"./cluster.sh compose 2 kill {node}")
        last_words = plant.run(plant.advice("logs") + " --timestamps").splitlines()[-1].split(" ", 1)[1]
        plant.run(plant.advice("start"))
        assert last_words in plant.run("./cluster.sh logs 2 --tail all")
        plant.run(f"./cluster.sh compose 2 pause {node}")
        plant.follow("A node is down")
    assert any(last_words in gzip.decompress(file.read_bytes()).decode() for file in plant.folder.glob("logs/node2-*"))
    soon("no critical finding", lambda: plant.attempt("./cluster.sh ctl doctor").returncode == 0)
