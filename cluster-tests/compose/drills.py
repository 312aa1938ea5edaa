"""The tasks that a folder must master in the same way on one machine and on three."""

import gzip
import time

from checkout import Folder
from devices import DEVICES, Fleet, connack, soon

THROTTLED_SECONDS = 40
# The manual says about 15 s. A busy machine delays the checks, and the command that freezes the node.
CUT_SECONDS_MIN = 9
CUT_SECONDS_MAX = 25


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


def freeze(plant: Folder, fleet: Fleet, docker: str) -> None:
    """Freezes node 2, which `docker` reaches, until HAProxy has disconnected its clients."""
    container = plant.run(f"./cluster.sh compose 2 ps -q {service(plant, 2)}").strip()
    with fleet.surviving("a frozen node"):
        plant.run("./cluster.sh ctl rebalance")
        soon("node 2 has clients", lambda: sum(row["connected"] and row["node_id"] == 2 for row in plant.ctl("clients")) >= DEVICES // 4)
        time.sleep(5)
        fleet.settle()
        clients = sum(row["connected"] and row["node_id"] == 2 and row["clientid"].startswith("device-") for row in plant.ctl("clients"))
        fleet.disconnected_at.clear()
        plant.run(f"{docker} pause {container}")
        frozen_at = time.monotonic()
        try:
            # After a reload, some clients may be with an old process of HAProxy, which runs no checks.
            soon("most of its clients are disconnected", lambda: len(fleet.disconnected_at) > clients // 2)
            seconds = fleet.disconnected_at[clients // 2] - frozen_at
        finally:
            plant.run(f"{docker} unpause {container}")
        plant.run("./cluster.sh start")
    print(f"HAProxy disconnected the clients of the frozen node after {seconds:.1f} s")
    assert CUT_SECONDS_MIN < seconds < CUT_SECONDS_MAX


def add_a_port(plant: Folder, fleet: Fleet, port: int) -> None:
    with fleet.surviving("new port and setting"):
        plant.run(plant.commands("Change a setting").splitlines()[1])
        assert "Changes RAFTMQ_MQTT_MAX_PACKET_SIZE: not set -> 16MiB" in plant.follow("Add a port")
    assert connack(port, plant.ca) == 0
    assert "Changes" not in plant.run("./cluster.sh check")
    assert 'max_packet_size = "16MiB"' in plant.run(f"./cluster.sh compose 3 exec -T {service(plant, 3)} raftmq config --id 3")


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
