"""A folder of `raftmq init --compose` on one machine, made from the image alone with umask 077. The tests run in order."""

import json
import os
import re
import signal
import subprocess
from contextlib import closing

import pytest

import drills
from checkout import OVERRIDE, Folder
from devices import Fleet, connack, enrol, soon

OFFSET = 3_000 + os.getpid() % 100 * 10
IMAGE = os.environ["NEW_IMAGE"]
NOT_AUTHORIZED = 5


@pytest.fixture(scope="module")
def plant(tmp_path_factory):
    plant = Folder(tmp_path_factory.mktemp("home"))
    plant.prelude += "umask 077\n"
    init, start = plant.commands("Start").splitlines()
    plant.run(init.replace("--out", f"--port-offset {OFFSET} --days 825 --out").replace("-xk", "-xk --no-same-permissions"))
    plant.folder /= "plant"
    services = {f"raftmq{node}": OVERRIDE for node in (1, 2, 3)}
    services["app"] = {"image": "debian:bookworm-slim", "depends_on": ["raftmq1"]}
    (plant.folder / "docker-compose.override.yml").write_text(json.dumps({"services": services}))
    try:
        plant.run("cd ..; " + start)
        yield plant
    finally:
        plant.run("docker compose down --volumes -t 1")


def test_the_image_reads_the_files_of_a_machine_or_fails(tmp_path):
    home = Folder(tmp_path)
    home.run(f"docker run --rm {IMAGE} init m1 m2 m3 --out plant --tar | tar -xk")
    assert home.run('. plant/ctl.env; echo "$RAFTMQ_CA"') == f"{tmp_path}/plant/ca.crt\n"
    node = f"timeout 60 docker run --rm --network none -v $PWD/plant/m2:/etc/raftmq:ro {IMAGE}"
    assert "Permission denied" in home.attempt(node).stderr
    settings = home.run(f"chmod -R a+rX plant/m2; {node} config")
    assert "\nid = 2" in settings and "\nrequire_login = true" in settings


def test_the_cluster_is_closed_and_its_empty_backup_replaces_nothing(plant):
    assert connack(8883 + OFFSET, plant.ca, (), "mqtt.example.org") == NOT_AUTHORIZED
    assert "1883" not in plant.run("docker port $(docker compose ps -q haproxy)")
    plant.refuses("seq 100 >good; ./cluster.sh backup good", "the cluster is empty")
    plant.run("seq 100 | cmp - good")


def test_ctl_reads_and_writes_the_files_of_its_caller(plant):
    plant.words["-h localhost -p 8883"] = f"-h localhost -p {8883 + OFFSET}"
    assert "sensors/boiler/celsius 21.5" in plant.follow("Add a device")
    plant.run("cd ..; mkdir out; echo pump >'my devices.csv'; plant/cluster.sh ctl export all")
    plant.run("cd ..; plant/cluster.sh ctl accounts import 'my devices.csv' --role sensor --passwords out/passwords.csv")
    login = tuple(plant.run("grep ^pump ../out/passwords.csv").strip().split(",")[:2])
    assert connack(8883 + OFFSET, plant.ca, login) == 0
    plant.run("./cluster.sh check-backup ../all")
    assert "a file of node" in plant.attempt('./cluster.sh ctl accounts import "$PWD/../my devices.csv"').stderr
    assert plant.run("docker compose exec -T raftmq1 find . -name '*.csv'") == ""


def test_ctl_leaves_the_input_of_a_loop_alone(plant):
    added = plant.run("""printf '%s\\n' first second | while read -r name; do ./cluster.sh ctl role add "$name" --allow "$name"; done""")
    assert "first" in added and "second" in added


def test_a_copy_of_the_folder_touches_no_container(plant):
    plant.run("cp -a . ../copy")
    for task in ("start", "restore ../all --yes", "compose down --volumes"):
        plant.refuses(f"../copy/cluster.sh {task}", "belong to another folder")


def test_a_renewal_keeps_the_lifetime(plant):
    plant.follow("Renew the certificates")
    lasts = "openssl x509 -in site/config/server.crt -checkend $(({} * 86400))"
    assert [plant.attempt(lasts.format(days)).returncode for days in (820, 826)] == [0, 1]
    assert "mqtt2.example.org" in plant.run("openssl x509 -in site/config/server.crt -text")


def test_the_cluster_moves_to_a_new_ca_and_keeps_serving(plant):
    def serves(ca):
        return [connack(8883 + OFFSET, plant.folder / ca, ()) for _ in range(6)] == [NOT_AUTHORIZED] * 6

    plant.run("cp site/ca.crt ../old.crt")
    plant.follow("Move to a new CA", 0)
    assert serves("both.crt") and serves("../old.crt")
    plant.follow("Move to a new CA", 1)
    assert serves("both.crt")
    soon("the new certificates", lambda: serves("site/ca.crt"))
    plant.follow("Move to a new CA", 2)
    # Only a new connection between the nodes shows that they trust each other.
    plant.run("./cluster.sh restart 2; ./cluster.sh renew")
    assert serves("site/ca.crt") and not serves("../old.crt")
    assert plant.ctl("cluster")["service"]["serving"] == 3


def test_a_roll_out_that_loses_its_terminal_finishes_its_node(plant):
    assert plant.attempt("./cluster.sh ctl drain 1 --status --exit-code").returncode == 3
    options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "start_new_session": True}
    task = subprocess.Popen(["env", "--default-signal", "./cluster.sh", "rollout"], cwd=plant.folder, env=plant.environment, **options)
    assert "Node 1: restarting.\n" in task.stdout
    task.stdout.close()
    os.killpg(task.pid, signal.SIGHUP)
    assert task.wait() == 130
    status = plant.attempt("./cluster.sh ctl drain 1 --status; docker compose exec -T raftmq1 raftmq health")
    assert status.returncode == 0 and "is not draining" in status.stdout and "Nodes that remain: 2 3" in status.stderr, status


def test_a_start_leaves_drained_nodes_alone_and_a_roll_out_begins_with_them(plant):
    plant.run("./cluster.sh ctl drain 2 --yes; ./cluster.sh ctl drain 3 --yes; docker compose stop raftmq3")
    assert "ctl undrain 3" in plant.run("./cluster.sh start 2>&1")
    assert re.findall(r"Node (.): restarting", plant.run("./cluster.sh rollout")) == ["2", "3", "1"]
    assert [plant.attempt(f"./cluster.sh ctl drain {node} --status --exit-code").returncode for node in (1, 2, 3)] == [3] * 3


def test_a_conflict_stops_an_update(plant):
    plant.run("sed -i 's/refresh 5s/refresh 1s/' .init/originals/haproxy/*; sed -i 's/refresh 5s/refresh 2s/' haproxy/*")
    plant.refuses(plant.commands("Upgrade"), "haproxy/haproxy.cfg.conflict")
    plant.run("grep 'refresh 2s' haproxy/haproxy.cfg; grep 'refresh 5s' haproxy/haproxy.cfg.conflict")


def test_start_brings_back_only_a_stopped_node(plant):
    plant.run("docker compose stop raftmq3")
    assert plant.attempt("./cluster.sh ctl drain 1 --dry-run --exit-code").returncode == 3
    assert plant.run("./cluster.sh start") == "Node 3: starting.\nThe cluster serves.\n"


@pytest.fixture(scope="module")
def fleet(plant):
    enrol(plant.run, "./cluster.sh ctl", 8883 + OFFSET, plant.ca)
    with closing(Fleet(8883 + OFFSET, plant.ca)) as fleet:
        yield fleet


def test_a_kill_fails_no_request(plant):
    nodes = f"curl -sSf --noproxy '*' --cacert site/ca.crt https://localhost:{6060 + OFFSET}/api/v1/nodes"
    request = nodes + ' -H "Authorization: Bearer $RAFTMQ_HTTP_BEARER_TOKEN"'
    plant.run(f". ./.env; docker kill $(docker compose ps -q raftmq3); for n in $(seq 9); do {request}; done; ./cluster.sh start")


def test_a_throttled_haproxy_disconnects_nobody(plant, fleet):
    drills.throttle(plant, fleet, "docker", "$(docker compose ps -q haproxy)")


def test_the_clients_of_a_frozen_node_move(plant, fleet):
    drills.freeze(plant, fleet, "docker")


def test_a_new_port_needs_one_edit_and_a_free_port(plant, fleet):
    haproxy = plant.run("docker compose ps -q haproxy")
    plant.run(f"echo PORT_8884={6061 + OFFSET} >>.env")
    plant.refuses(plant.commands("Add a port"), "is not free")
    plant.run("sed -i /^PORT_8884/d .env; sed -i '/listener.devices/,$d' site/config/raftmq.toml")
    assert plant.run("docker compose ps -q haproxy") == haproxy
    drills.add_a_port(plant, fleet, 8884 + OFFSET)


def test_haproxy_keeps_its_container_without_a_yes(plant):
    haproxy = plant.run("docker compose ps -q haproxy")
    output = plant.run("echo RAFTMQ_MQTT_LISTEN=true >>.env; ./cluster.sh rollout 2>&1")
    assert f"port {1883 + OFFSET} stays closed" in output and plant.run("docker compose ps -q haproxy") == haproxy
    plant.run("./" + re.findall(r"cluster.sh compose up.*", output)[0])
    soon("the plain port", lambda: connack(1883 + OFFSET, None) == 0)


def test_the_advice_of_the_doctor_brings_back_a_node(plant, fleet):
    drills.revive(plant, fleet)


def test_a_lost_majority_is_recovered(plant, fleet):
    plant.refuses("./cluster.sh recover --yes", "has its majority")
    plant.run("docker compose stop raftmq1 raftmq3")
    soon("node 2 stops serving", lambda: plant.attempt("docker compose exec -T raftmq2 raftmq health").returncode != 0)
    plant.refuses(plant.advice("recover") + " --yes", "a majority still has its data")
    plant.run("./cluster.sh start")
    plant.run(". ./.env; docker compose rm -sf raftmq1 raftmq3; docker volume rm ${COMPOSE_PROJECT_NAME}_raftmq{1,3}")
    # The usual first attempt leaves a node that runs on an empty volume.
    plant.run("docker compose up -d raftmq1")
    plant.refuses(plant.commands("Recover from the loss of the majority"), "add --yes")
    print(plant.run("echo y | " + plant.advice("recover")))
    with fleet.surviving("after the recovery"):
        pass
    assert plant.ctl("cluster")["service"]["serving"] == 3
    assert not list(plant.folder.glob(".unfinished*"))
