"""A folder of 0.6.0 with edits of its operator gets this release, and goes back. In machines.sh, it has three machines."""

import json
import os
import re
from contextlib import closing

import pytest

from checkout import OVERRIDE, Folder
from devices import HOST, Fleet, connack, enrol, soon

PREVIOUS = os.environ.get("PREVIOUS_IMAGE")
MACHINES = ["10.0.0.11", "10.0.0.12", "10.0.0.13"] if "DEVICES_CONNECT_TO" in os.environ else []
OFFSET = 0 if MACHINES else 5_000 + os.getpid() % 100 * 10
HOLD = "RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION"
PRIVATE_LISTENER = '[listener.inside]\naddr = "0.0.0.0:11999"\n'

pytestmark = pytest.mark.skipif(not PREVIOUS, reason="needs the program of 0.6.0")


@pytest.fixture
def plant(tmp_path, request):
    """Its parameter is the protocol that the cluster holds from its first start."""
    plant = Folder(tmp_path)
    shape = " ".join([*MACHINES, f"--shared-address {HOST} --interface eth0"]) if MACHINES else f"--port-offset {OFFSET}"
    plant.run(f"docker run --rm {PREVIOUS} init --image {PREVIOUS} --compose {shape} --out plant --tar | tar -xk")
    plant.folder /= "plant"
    if not MACHINES:
        (plant.folder / "docker-compose.override.yml").write_text(json.dumps({"services": {f"raftmq{n}": OVERRIDE for n in (1, 2, 3)}}))
    with (plant.folder / "site/config/raftmq.toml").open("a") as settings:
        settings.write(PRIVATE_LISTENER)
    if hasattr(request, "param"):
        plant.run(f"echo {HOLD}={request.param} >>.env")
    try:
        plant.run("sed -i 's/refresh 5s/refresh 7s/' haproxy/haproxy.cfg; ./cluster.sh start")
        for machine in MACHINES:
            plant.run(f"ssh {machine} 'cat >/etc/keepalived/keepalived.conf; systemctl restart keepalived' <keepalived/{machine}.conf")
        soon("the cluster answers", lambda: isinstance(connack(8883 + OFFSET, plant.ca), int))
        enrol(plant.run, "./cluster.sh ctl", 8883 + OFFSET, plant.ca)
        yield plant
    finally:
        plant.run("./cluster.sh compose --profile tools down --volumes -t 1")


def versions(plant):
    return {node["version"] for node in plant.ctl("cluster")["nodes"]}


def protocols(plant):
    return {node["protocol_in_use"] for node in plant.ctl("cluster")["nodes"]}


def refused_upgrade(plant):
    """Tries to upgrade a cluster that holds protocol 17, with the hold and without it. Returns the advised commands."""
    before = plant.run("./cluster.sh compose ps -q")
    upgrade = f"./cluster.sh update --image {os.environ['NEW_IMAGE']} --yes"
    plant.refuses(upgrade, "--full-stop")
    plant.refuses(f"{upgrade} --full-stop", "Delete this setting on all nodes")
    plant.run(f"sed -i /{HOLD}/d .env")
    plant.refuses(f"./cluster.sh rollout --image {os.environ['NEW_IMAGE']} --yes", "--full-stop")
    refusal = plant.attempt(upgrade)
    print(refusal.stderr)
    assert refusal.returncode == 1 and f"{HOLD}=" not in refusal.stdout + refusal.stderr
    assert plant.run("./cluster.sh compose ps -q") == before and protocols(plant) == {17}
    assert os.environ["NEW_IMAGE"] not in (plant.folder / ".env").read_text()
    return re.findall(r"^    (\./cluster\.sh .*)", refusal.stderr.replace("IMAGE_OF_0.6.0", PREVIOUS), re.MULTILINE)


def test_a_held_protocol_keeps_the_way_back(plant):
    haproxy = plant.run("./cluster.sh compose ps -q haproxy")
    with closing(Fleet(8883 + OFFSET, plant.ca)) as fleet:
        with fleet.surviving("to this release"):
            plant.follow("Keep the way back")
            output = plant.follow("Upgrade")
        assert f"Changes {HOLD}: not set -> 18" in output and "can be undone" in output
        assert "0.6.0" not in versions(plant)
        with fleet.surviving("back to 0.6.0"):
            print(plant.run(f"./cluster.sh rollout --image {PREVIOUS} 2>&1"))
    assert versions(plant) == {"0.6.0"}
    plant.run(f"sed -i '/{HOLD}/d; s/^RAFTMQ_IMAGE=.*/RAFTMQ_IMAGE={os.environ['NEW_IMAGE']}/' .env")
    assert f"echo {HOLD}=18 >> .env" in plant.run("./cluster.sh check")
    settings = (plant.folder / "haproxy/haproxy.cfg").read_text()
    assert "refresh 7s" in settings and "bind :1883" in settings
    assert plant.run("./cluster.sh compose ps -q haproxy") == haproxy


@pytest.mark.parametrize("plant", [17], indirect=True)
def test_an_older_protocol_is_refused_and_a_full_stop_keeps_the_data(plant):
    full_stop, *_ = refused_upgrade(plant)
    plant.run("./cluster.sh ctl publish --qos 1 --retain fleet/readings retained-before")
    output = plant.run(full_stop)
    assert "CANNOT BE UNDONE" in output and f"{HOLD}=" not in output
    assert "0.6.0" not in versions(plant) and min(protocols(plant)) >= 18
    assert not list(plant.folder.glob(".unfinished-*"))
    assert "retained-before" in plant.run("./cluster.sh ctl sub fleet/readings --count 1")
    with closing(Fleet(8883 + OFFSET, plant.ca)) as fleet, fleet.publishing("after the full stop"):
        pass


@pytest.mark.parametrize("plant", [17], indirect=True)
def test_an_older_protocol_is_refused_until_the_previous_release_has_raised_it(plant):
    _, through_previous, upgrade = refused_upgrade(plant)
    plant.refuses(f"sed -i 's/^RAFTMQ_IMAGE=.*/RAFTMQ_IMAGE={os.environ['NEW_IMAGE']}/' .env; ./cluster.sh check", "--full-stop")
    with closing(Fleet(8883 + OFFSET, plant.ca)) as fleet, fleet.surviving("through 0.6.0"):
        assert f"echo {HOLD}=17 >> .env" in plant.run(through_previous)
        soon("the new protocol", lambda: protocols(plant) == {18})
        plant.run(upgrade)
    assert "0.6.0" not in versions(plant)
