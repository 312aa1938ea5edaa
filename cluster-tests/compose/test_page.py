"""The life of one cluster by docs/get-started/compose.md, from the volumes of the released compose file on. The tests run in order."""

import json
import os
import re
import subprocess
from collections.abc import Iterator
from contextlib import closing
from urllib.request import ProxyHandler, build_opener

import pytest

from checkout import HERE, PAGE, Checkout
from devices import DEVICES, Fleet, client, connack, enrol, soon

PROTECTIONS = "RAFTMQ_MQTT_REQUIRE_LOGIN=true RAFTMQ_HTTP_BEARER_TOKEN=token-of-the-first-day"
NOT_AUTHORIZED = 5
CLIENTS = DEVICES + 1


def get(port: int, path: str) -> str:
    try:
        with build_opener(ProxyHandler({})).open(f"http://127.0.0.1:{port}{path}", timeout=30) as answer:
            return f"{answer.headers}{answer.read().decode()}"
    except OSError:
        return ""


def servers(deploy: Checkout) -> list[str]:
    rows = get(deploy.ports["STATISTICS"], "/;csv").splitlines()
    return [row.split(",")[17] for row in rows if row.startswith("mqtt,raftmq")]


def await_service(deploy: Checkout) -> None:
    healthy = "for n in 1 2 3; do docker compose exec -T raftmq$n raftmq health; done"
    soon("all nodes serve", lambda: deploy.attempt(healthy).returncode == 0 and servers(deploy) == ["UP"] * 3)


def assert_rolled_out(fleet: Fleet) -> None:
    # Only the clients of the first node move twice, and it has about a third.
    assert CLIENTS <= fleet.reconnects <= CLIENTS * 3 // 2


@pytest.fixture(scope="module")
def deploy(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Checkout]:
    deploy = Checkout(tmp_path_factory.mktemp("checkout"))
    try:
        print(deploy.run(f"export {PROTECTIONS}; docker compose version; docker compose up -d --no-build"))
        await_service(deploy)
        enrol(deploy.run, "docker compose exec -T raftmq1 raftmq ctl", deploy.ports["MQTT"], None)
        deploy.pull()
        yield deploy
    finally:
        print(deploy.attempt("docker compose logs --no-color --tail 8").stdout)
        deploy.run("docker compose --profile monitoring down --volumes --remove-orphans -t 1")


@pytest.fixture
def fleet(deploy: Checkout) -> Iterator[Fleet]:
    with closing(Fleet(deploy.ports["MQTTS"], deploy.ca)) as fleet:
        yield fleet


def test_an_upgrade_loses_nothing_and_keeps_the_cluster_closed(deploy: Checkout) -> None:
    before = deploy.containers()
    deploy.run("./cluster.sh backup before.backup; ./cluster.sh check-backup before.backup")
    deploy.refuses("./cluster.sh rollout", "No node was touched")
    deploy.refuses("./cluster.sh replace 2 --yes", "would start without it")
    assert deploy.containers() == before
    deploy.run(f"printf '%s\\n' {PROTECTIONS} >>.env")
    with closing(Fleet(deploy.ports["MQTT"], None)) as fleet:
        with fleet.publishing("new image"):
            deploy.follow("Change the image")
        assert_rolled_out(fleet)
    images = deploy.run("docker inspect -f '{{.Config.Image}}' " + " ".join(deploy.containers()))
    assert images.split() == [os.environ["NEW_IMAGE"]] * 3
    assert connack(deploy.ports["MQTT"], None, login=()) == NOT_AUTHORIZED
    budgets = [node["memory"]["budget_bytes"] for node in deploy.ctl("cluster")["nodes"]]
    assert sum(budgets) <= int(deploy.run("docker info -f '{{.MemTotal}}'"))


def test_an_image_that_cannot_open_the_data_is_refused(deploy: Checkout, tmp_path) -> None:
    # The tests build no release that is too old. The nodes judge an image by the version that it names.
    (tmp_path / "raftmq").write_text('#!/bin/sh\n[ "$1" != --version ] || exec echo raftmq 0.5.0\nexec /usr/local/bin/raftmq "$@"\n')
    (tmp_path / "raftmq").chmod(0o755)
    (tmp_path / "Dockerfile").write_text(f"FROM {os.environ['OLD_IMAGE']}\nCOPY raftmq /usr/local/sbin/\n")
    image = deploy.run(f"docker build -q {tmp_path}").strip()
    before = deploy.containers(), deploy.run("cat .env")
    try:
        deploy.refuses(f"./cluster.sh rollout --image {image}", "cannot open the cluster's data")
    finally:
        deploy.run(f"docker rmi --no-prune {image}")
    assert (deploy.containers(), deploy.run("cat .env")) == before


def test_init_keeps_the_data_and_any_terminal_keeps_the_cluster_closed(deploy: Checkout) -> None:
    deploy.follow("Verify")
    deploy.refuses("./cluster.sh init", "stop them first")
    deploy.run("docker compose down; sed -i /REQUIRE_LOGIN/d .env; echo RAFTMQ_RPC_TLS_REQUIRED=false >>.env")
    deploy.refuses("./cluster.sh init https://mqtt.example.org", "Nothing has changed")
    deploy.follow("A cluster in a checkout", 0)
    deploy.refuses("./cluster.sh init", "exists already")
    assert "\ntls_required = false" not in deploy.run("docker compose exec -T raftmq1 raftmq config --id 1")
    deploy.follow("Add a device", 0)
    deploy.run("cd ..; docker compose -f deploy/docker-compose.yml -f deploy/docker-compose.override.yml up -d")
    await_service(deploy)
    assert connack(deploy.ports["MQTTS"], deploy.ca, ("boiler", "change-this-password"), "mqtt.example.org") == 0
    assert connack(deploy.ports["MQTTS"], deploy.ca, login=()) == NOT_AUTHORIZED
    assert isinstance(connack(deploy.ports["MQTT"], None), str)
    api = f"curl -sS --noproxy '*' --cacert site/ca.crt -o /dev/null -w %{{http_code}} https://127.0.0.1:{deploy.ports['HTTP']}/api/v1/nodes"
    assert deploy.run(f"{api}; {api} -H 'Authorization: Bearer token-of-the-first-day'") == "401200"
    for secret in (".env", "site/ca.key"):
        deploy.refuses(f"docker compose exec -T haproxy cat /usr/local/etc/haproxy/{secret}", "Permission denied")


def test_a_setting_a_plugin_file_and_a_token_reach_the_nodes(deploy: Checkout, fleet: Fleet) -> None:
    deploy.run("echo 'max_retained_messages = 4711' >site/config/plugins/rmqtt-retainer.toml; sed -i s/first-day/second-year/ .env")
    with fleet.publishing("new setting"):
        assert "Changes mqtt.max_inflight: not set -> 500" in deploy.follow("Change a setting")
    assert_rolled_out(fleet)
    assert {row["max_inflight"] for row in deploy.ctl("clients") if row["connected"]} == {500}
    assert "4711" in deploy.run("./cluster.sh ctl plugin config rmqtt-retainer")


def test_a_mistake_touches_no_node_and_a_failed_start_only_one(deploy: Checkout, fleet: Fleet) -> None:
    settings = deploy.folder / "site/config/raftmq.toml"
    good = settings.read_text()
    before = deploy.containers()
    with fleet.publishing("mistakes"):
        settings.write_text(good.replace("max_inflight", "max_inflihgt"))
        deploy.refuses("./cluster.sh rollout", "max_inflihgt")
        settings.write_text(good.replace("require_login = true", ""))
        deploy.refuses("./cluster.sh rollout", "this node has lost a protection")
        assert deploy.containers() == before
        # Only a start finds that the container lacks this address.
        settings.write_text(good + '[listener.elsewhere]\naddr = "192.0.2.1:1999"\n')
        deploy.refuses("./cluster.sh rollout --wait 20", "has not returned")
        assert len(deploy.containers() & before) == 2
        [failed] = [node for node in (1, 2, 3) if deploy.run(f"docker compose ps -q raftmq{node}").strip() not in before]
        deploy.refuses(f"./cluster.sh replace {failed % 3 + 1} --yes", "keeps its volume")
        # Docker would otherwise restart it with the mended file.
        deploy.run(f"docker compose stop raftmq{failed}")
        settings.write_text(good)
        assert re.findall(r"Node (.): restarting", deploy.follow("Add WebSocket"))[0] == str(failed)
    browser = client("browser", deploy.ports["WEBSOCKET"], deploy.ca, "websockets")
    browser.loop_start()
    soon("a connection over WebSocket", browser.is_connected)
    browser.disconnect()
    browser.loop_stop()


def test_routine_tasks_disconnect_nobody(deploy: Checkout, fleet: Fleet) -> None:
    with fleet.publishing("backup, verify, renewal, reload"):
        deploy.follow("Back up")
        line = re.findall(r"^17 3 \* \* \* (.*)", PAGE, re.MULTILINE)[0]
        assert deploy.run("cd /; " + line.replace("/opt/plant", str(deploy.folder)).replace("\\%", "%") + " 2>&1") == ""
        assert [file.stat().st_size > 0 for file in deploy.folder.glob("backups/*")] == [True, True]
        deploy.run("""sed -i 's/^API_SCHEME=.*/API_SCHEME="https"/' .env""")
        assert "PASS" in deploy.follow("Verify")
        deploy.follow("Renew the certificates")
        soon("the new name", lambda: connack(fleet.port, deploy.ca, name="mqtt2.example.org") == 0)
        assert connack(fleet.port, deploy.ca, name="mqtt.example.org") == 0
        deploy.refuses("echo nonsense >>haproxy.cfg; ./cluster.sh reload-haproxy", "has a mistake")
        deploy.run("sed -i /^nonsense/d haproxy.cfg")
        deploy.follow("Reload HAProxy")
        soon("the new file", lambda: "refresh: 9" in get(deploy.ports["STATISTICS"], "/").lower())
        assert "raftmq3" in deploy.follow("Read the logs")
    assert fleet.reconnects == 0


def test_a_volume_is_replaced(deploy: Checkout, fleet: Fleet) -> None:
    deploy.run("docker compose exec -T raftmq2 touch old-volume")
    with fleet.publishing("new volume"):
        deploy.refuses("./cluster.sh replace 2", "nothing was deleted")
        deploy.follow("Replace a volume")
    assert fleet.reconnects < 2 * CLIENTS
    deploy.run("docker compose exec -T raftmq2 test ! -e old-volume")
    deploy.run(". ./.env; docker compose rm -sf raftmq3; docker volume rm ${COMPOSE_PROJECT_NAME}_raftmq3")
    deploy.refuses("timeout 100 ./cluster.sh start", "node 3 has an empty volume")
    deploy.run("./cluster.sh replace 3 --yes")
    assert servers(deploy) == ["UP"] * 3


def test_alerts_work_without_a_quorum_and_nodes_return_in_another_order(deploy: Checkout) -> None:
    def alerts() -> list[str]:
        answer = get(deploy.ports["PROMETHEUS"], "/api/v1/alerts").partition("\n\n")[2]
        rows = json.loads(answer)["data"]["alerts"] if answer else []
        return [row["labels"]["alertname"] for row in rows if row["state"] == "firing"]

    subprocess.run([HERE / "base-images.sh", "prometheus"], check=True)
    deploy.follow("Monitor")
    deploy.run("docker compose stop raftmq2 raftmq3")
    soon("the alerts", lambda: "RaftmqNoLeader" in alerts() and alerts().count("RaftmqNodeDown") == 2)
    # Docker hands out the lowest free address, so one of the two gets the other's.
    for node, expected in [(3, [True, False, True]), (2, [True, True, False])]:
        deploy.run(f"docker compose stop raftmq2 raftmq3; docker compose start raftmq{node}")
        soon(f"only node {node} is back", lambda expected=expected: [state == "UP" for state in servers(deploy)] == expected)
    deploy.run("docker compose start raftmq3")
    await_service(deploy)


def test_a_restore_brings_back_users_sessions_and_queues(deploy: Checkout) -> None:
    deploy.run("./cluster.sh ctl publish --qos 1 fleet/readings queued")
    deploy.follow("Back up")
    before = deploy.containers()
    deploy.refuses("head -c -9 backups/cluster.backup >cut; ./cluster.sh restore cut --yes", "Nothing has changed")
    deploy.refuses(deploy.commands("Restore"), "nothing was deleted")
    assert deploy.containers() == before
    deploy.run("./cluster.sh ctl role add later")
    # The file is cut after its check, so the import fails.
    cutting = "(until [ -e .unfinished-restore ]; do sleep 0.1; done; truncate -s -9 cut) & cp backups/cluster.backup cut"
    deploy.refuses(f"{cutting}; ./cluster.sh restore cut --yes", "./cluster.sh restore --undo")
    deploy.run("./cluster.sh restore --undo")
    assert "later" in deploy.run("./cluster.sh ctl role list")
    assert "would be lost (1): role later" in deploy.run("echo y | " + deploy.commands("Restore"))
    assert "later" not in deploy.run("./cluster.sh ctl role list")
    assert "later" in deploy.run("./cluster.sh ctl accounts audit")
    assert "before-restore" not in deploy.run("docker compose exec -T raftmq1 ls -A /var/lib/raftmq")
    with closing(Fleet(deploy.ports["MQTTS"], deploy.ca)) as fleet, fleet.publishing("after the restore"):
        soon("the queued message", lambda: b"queued" in fleet.received)


def test_a_cluster_without_its_variables_serves_nobody_and_raises_an_alert(deploy: Checkout) -> None:
    deploy.run("./cluster.sh ctl cluster; sed -i -E '/TOKEN|NODE_CONFIG|API_/d' .env; docker compose up -d")
    health = "docker compose exec -T raftmq1 raftmq health 2>&1"
    soon("the lost logins", lambda: "mqtt.require_login is no longer set" in deploy.attempt(health).stdout)
    doctor = deploy.attempt("./cluster.sh ctl doctor 2>&1")
    assert doctor.returncode != 0 and "http.bearer_token is no longer set" in doctor.stdout, doctor
    deploy.follow("Monitor")
    soon("the pending alert", lambda: "RaftmqAccessMistake" in get(deploy.ports["PROMETHEUS"], "/api/v1/alerts"))


def test_init_makes_the_tokens_of_a_new_cluster(deploy: Checkout) -> None:
    deploy.run("docker compose --profile monitoring down --volumes; rm -r site")
    deploy.follow("A cluster in a checkout", 0)
    assert len(set(re.findall(r"TOKEN=(.{20,})", (deploy.folder / ".env").read_text()))) == 2
    assert connack(deploy.ports["MQTTS"], deploy.ca, login=()) == NOT_AUTHORIZED


def test_the_cluster_moves_out_of_the_checkout(deploy: Checkout) -> None:
    deploy.follow("Add a device", 0)
    deploy.words["/opt"] = str(deploy.folder.parent)
    deploy.words["cp -a site"] = "cp -a docker-compose.override.yml site"
    deploy.follow("A cluster in a checkout", 1)
    deploy.folder = deploy.folder.parent / "plant"
    deploy.run("rm -r ../deploy; ./cluster.sh compose stop; ./cluster.sh start")
    assert connack(deploy.ports["MQTTS"], deploy.ca, ("boiler", "change-this-password")) == 0
