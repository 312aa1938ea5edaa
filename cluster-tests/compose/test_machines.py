"""The life of a cluster on the three machines of machines.sh, by docs/get-started/compose.md, with the default timing.

The tests run in order.
"""

import os
from contextlib import closing

import pytest

import drills
from checkout import Folder
from devices import DEVICES, HOST, Fleet, connack, enrol, soon

MACHINES = {node: f"10.0.0.1{node}" for node in (1, 2, 3)}
SPARE = "10.0.0.14"
NOT_AUTHORIZED = 5


def holders(plant):
    return [node for node in MACHINES if f"{HOST}/" in plant.run(f"ssh {MACHINES[node]} ip address")]


def containers(plant):
    return plant.run("./cluster.sh compose ps -q")


@pytest.fixture(scope="module")
def plant(tmp_path_factory):
    plant = Folder(tmp_path_factory.mktemp("home"))
    plant.words["raftmq:local init"] = "{0} init --image {0}".format(os.environ["OLD_IMAGE"])
    try:
        plant.follow("Start on three machines")
        plant.folder /= "plant"
        plant.words["-h localhost"] = f"-h {HOST}"
        soon("the shared address", lambda: holders(plant))
        enrol(plant.run, "./cluster.sh ctl", 8883, plant.ca)
        yield plant
    finally:
        last_words = "tail -n 5 /run/keepalived.log; for id in $(docker ps -aq); do docker logs -n 5 $id; docker rm -f $id; done"
        for machine in {SPARE, *MACHINES.values()}:
            print(plant.attempt(f"ssh {machine} '{last_words}' 2>&1").stdout)


@pytest.fixture
def fleet(plant):
    with closing(Fleet(8883, plant.ca)) as fleet:
        fleet.settle()
        yield fleet


def test_each_machine_leads_to_the_one_closed_cluster(plant, fleet):
    assert connack(8883, plant.ca, (), "mqtt.example.org") == NOT_AUTHORIZED
    plant.follow("Add a device")
    for machine in MACHINES.values():
        plant.run(f"mosquitto_pub -h {machine} --cafile site/ca.crt -p 8883 -u boiler -P change-this-password -q 1 -t sensors/boiler -m 1")
    clients = {(row["node_id"], row["ip_address"]) for row in plant.ctl("clients") if row["connected"]}
    assert clients == {(node, "10.0.0.1") for node in MACHINES}
    plant.follow("Read the logs")
    assert "PASS" in plant.follow("Verify")


def test_the_machine_with_the_leader_and_the_shared_address_is_cut_off(plant, fleet):
    def leader_has_the_address():
        leader = plant.ctl("cluster")["leader_id"]
        holding = holders(plant)
        for node in set(MACHINES) - {leader} if holding != [leader] else ():
            plant.run(f"ssh {MACHINES[node]} systemctl restart keepalived")
        return holding == [leader]

    soon("the leader has the address", leader_has_the_address)
    with fleet.surviving("before the cut"):
        pass
    with fleet.surviving("cut off"):
        soon("the leader still has the address", leader_has_the_address)
        [victim] = holders(plant)
        fleet.connects.clear()
        plant.run(f"ip link set m{victim} nomaster")
        soon("all devices have reconnected", lambda: len(fleet.connects) >= DEVICES)
    with fleet.surviving("tasks without the machine, and its return"):
        try:
            plant.follow("Back up")
            plant.refuses("./cluster.sh rollout", "needs all machines")
        finally:
            plant.run(f"ip link set m{victim} master lan")
        soon("the machine is back", lambda: plant.attempt("./cluster.sh start").returncode == 0 and len(holders(plant)) == 1)


def test_the_address_leaves_a_dead_haproxy(plant, fleet):
    [holder] = holders(plant)
    with fleet.surviving("HAProxy killed"):
        plant.run(f"./cluster.sh compose {holder} kill haproxy")
        soon("the address has moved", lambda: holders(plant) not in ([], [holder]))
    plant.run("./cluster.sh start")


def test_a_throttled_haproxy_disconnects_nobody(plant, fleet):
    [holder] = holders(plant)
    drills.throttle(plant, fleet, f"docker -H ssh://{MACHINES[holder]}", f"$(./cluster.sh compose {holder} ps -q haproxy)")


def test_the_clients_of_a_frozen_node_move(plant, fleet):
    drills.freeze(plant, fleet, f"docker -H ssh://{MACHINES[2]}")


def test_a_new_port_needs_one_edit(plant, fleet):
    plant.words["0.0.0.0:8884"] = "0.0.0.0:18884"
    drills.add_a_port(plant, fleet, 8884)


def test_haproxy_has_its_local_ports_and_takes_port_443_also_by_ipv6(plant, fleet):
    for machine in MACHINES.values():
        assert plant.run(f"ssh {machine} cat /proc/sys/net/ipv4/ip_local_port_range").split() == ["10000", "65535"]
        assert "18883" in plant.run(f"ssh {machine} cat /etc/sysctl.d/60-raftmq-haproxy.conf")
    with fleet.surviving("port 443"):
        print(plant.run("sed -i s/18884/10443/ site/config/raftmq.toml; sed -i s/IPV6=no/IPV6=yes/ .env; ./cluster.sh rollout 2>&1"))
    assert connack(443, plant.ca) == 0
    assert "Verification: OK" in plant.run(f"ssh {MACHINES[1]} 'openssl s_client -connect [::1]:443 -CAfile /dev/stdin' <site/ca.crt 2>&1")


def test_the_advice_of_the_doctor_brings_back_a_node(plant, fleet):
    drills.revive(plant, fleet)


def test_a_mistake_reaches_no_machine(plant):
    plant.refuses("echo nonsense >>site/config/raftmq.toml; ./cluster.sh rollout", "No node was touched")
    plant.refuses("echo nonsense >>haproxy/haproxy.cfg; ./cluster.sh reload-haproxy", "has a mistake")
    plant.run("sed -i /^nonsense/d site/config/raftmq.toml haproxy/haproxy.cfg")
    assert "nonsense" not in plant.run("./cluster.sh compose exec -T raftmq cat /config/raftmq.toml")


def test_an_update_rolls_out_the_image_and_keeps_the_changes_of_the_operator(plant, fleet):
    plant.follow("Reload HAProxy")
    plant.run(plant.commands("Change a setting").splitlines()[0])
    # As if the folder's release had lacked these lines.
    plant.run("sed -i '/^ *hard-stop-after/d; /^# Operates/d' {.,.init/originals}/{haproxy/haproxy.cfg,cluster.sh}")
    with fleet.surviving("new image"):
        assert "updated cluster.sh" in plant.run(plant.commands("Upgrade").strip() + " 2>&1")
    files = plant.run("./cluster.sh compose exec -T haproxy cat /usr/local/etc/haproxy/haproxy.cfg")
    assert files.count("hard-stop-after") == files.count("refresh 9s") == 3
    assert plant.run("./cluster.sh compose ps").count(os.environ["NEW_IMAGE"]) == 3
    assert {row["max_inflight"] for row in plant.ctl("clients") if row["connected"]} == {500}
    assert not list(plant.folder.glob(".unfinished*"))


def test_a_lost_machine_is_replaced_and_certificates_are_renewed(plant, fleet):
    with fleet.surviving("new machine, renewal"):
        plant.run("./cluster.sh compose 2 --profile tools down --volumes")
        plant.follow("Replace a volume")
        plant.follow("Renew the certificates")
        soon("the new name", lambda: connack(8883, plant.ca, name="mqtt2.example.org") == 0)


def await_targets(plant):
    targets = f"ssh {MACHINES[2]} curl -s http://127.0.0.1:9090/api/v1/targets"
    soon("four targets", lambda: plant.attempt(targets).stdout.count('"health":"up"') == 4)


def test_prometheus_reaches_all_nodes_and_its_haproxy(plant):
    plant.follow("Monitor")
    await_targets(plant)


def test_the_http_port_needs_one_edit(plant, fleet):
    def assert_api_answers(port):
        request = "curl -sSf --noproxy '*' --cacert site/ca.crt -H \"Authorization: Bearer $RAFTMQ_HTTP_BEARER_TOKEN\""
        for machine in (HOST, *MACHINES.values()):
            plant.run(f". ./.env; for n in 1 2 3; do {request} https://{machine}:{port}/api/v1/nodes; done")

    plant.refuses("sed -i s/:16060/:6060/ site/config/raftmq.toml; ./cluster.sh rollout", "Give http.addr port 16060")
    assert "HTTP_PORT in .env has no effect" in plant.run("echo HTTP_PORT=8443 >>.env; ./cluster.sh check 2>&1; sed -i /^HTTP_PORT/d .env")
    with fleet.surviving("new HTTP port"):
        print(plant.run("sed -i s/:6060/:18443/ site/config/raftmq.toml; ./cluster.sh rollout 2>&1"))
    assert_api_answers(8443)
    await_targets(plant)
    assert plant.attempt("grep -E ':6060|16060' haproxy/haproxy.cfg monitoring/*").stdout == ""
    # Each machine's copy of the file agrees with the HAProxy that runs.
    plant.run("./cluster.sh compose restart haproxy; ./cluster.sh start")
    assert_api_answers(8443)
    plant.run("./cluster.sh compose --profile monitoring rm -sf prometheus")


def test_a_second_cluster_takes_the_backup_and_leaves_the_first_alone(plant):
    plant.run("./cluster.sh ctl publish --qos 1 fleet/readings queued")
    plant.follow("Back up")
    before = containers(plant)
    plant.run(f"docker context create second --docker host=ssh://{MACHINES[2]}")
    plant.words["--compose"] = f"--compose {' '.join(MACHINES.values())} --name {HOST}"
    plant.words["tar -xk"] = "tar -xk; echo NODE2_DOCKER=second >>drill/.env"
    plant.follow("Rehearse a restore")
    for port, ca in [(8983, plant.folder.parent / "drill/site/ca.crt"), (8883, plant.ca)]:
        with closing(Fleet(port, ca)) as fleet, fleet.surviving(f"after the restore, port {port}"):
            soon("the queued message", lambda fleet=fleet: b"queued" in fleet.received)
    assert containers(plant) == before
    plant.run("../drill/cluster.sh compose --profile tools down --volumes")


def lose(plant, machine):
    """Afterwards the machine is empty, and cut off."""
    wipe = "kill $(cat /run/keepalived.pid); rm /etc/keepalived/*; docker rm -f $(docker ps -aq); docker volume rm $(docker volume ls -q)"
    plant.run(f"ssh {machine} '{wipe}'; ssh -O exit {machine}; ip link set m{machine[-1]} nomaster")


def assert_each_machine_serves(plant):
    publish = "mosquitto_pub --cafile site/ca.crt -p 8883 -u fleet -P password-of-the-fleet -q 1 -t fleet/check -m 1"
    for machine in MACHINES.values():
        plant.run(f"for n in 1 2 3 4 5 6; do {publish} -h {machine}; done")
        peers = plant.run(f"ssh {machine} 'kill -0 $(cat /run/keepalived.pid) && cat /etc/keepalived/keepalived.conf'")
        assert all(other in peers for other in MACHINES.values() if other != machine)
    soon("one holder of the shared address", lambda: len(holders(plant)) == 1)
    assert plant.ctl("cluster")["service"]["serving"] == 3
    assert not list(plant.folder.glob(".unfinished*"))


def test_a_machine_with_another_address_replaces_a_lost_one(plant, fleet):
    with fleet.surviving("new address"):
        lose(plant, MACHINES[2])
        plant.refuses(plant.advice("replace") + " --yes", "replace 2 ADDRESS")
        plant.refuses(f"./cluster.sh replace 2 {MACHINES[1]} --yes", "is the machine of node 1")
        plant.follow("Replace a machine")
    assert plant.attempt(f"grep -rlF {MACHINES[2]} . --exclude-dir logs --exclude-dir backups").stdout == ""
    MACHINES[2] = SPARE
    assert_each_machine_serves(plant)


def test_two_lost_machines_are_recovered_from_and_replaced(plant, fleet):
    for node in (1, 3):
        lose(plant, MACHINES[node])
    assert "replace 3 ADDRESS" in plant.run("echo y | " + plant.advice("recover"))
    with fleet.surviving("two new machines"):
        MACHINES[1] = "10.0.0.12"
        print(plant.run(f"ip link set m2 master lan; ./cluster.sh replace 1 {MACHINES[1]} --yes 2>&1"))
        print(plant.run("ip link set m3 master lan; ./cluster.sh replace 3 --yes 2>&1"))
    assert_each_machine_serves(plant)
