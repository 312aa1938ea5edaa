"""The chart on a real Kubernetes, with messages under way. A Kubernetes that is up already is used, and stays up."""

import base64
import json
import os
import time

import pytest

from commands import ROOT, VERSION, Failed, previous_program, program, run
from release import CHART, KUBERNETES, PAUSE_SECONDS_MAX, VALUES, Release, on_node

OF_MACHINES = ["systemctl", "journalctl", "/etc/hosts", "http.addr"]


def load_image(tag, binary, *dockerfile):
    run(ROOT / "cluster-tests/compose/image.sh", binary, f"raftmq:{tag}", *dockerfile)
    run(KUBERNETES, "load", f"raftmq:{tag}")
    run("docker", "rmi", f"raftmq:{tag}")


@pytest.fixture(scope="module")
def kubernetes():
    try:
        on_node("kubectl", "get", "--raw=/readyz")
        was_up = True
    except Failed:
        was_up = False
    try:
        if not was_up:
            run(KUBERNETES, "down")
            run(KUBERNETES, "up")
        load_image(VALUES["image"]["tag"], program())
        yield
    finally:
        if not was_up:
            run(KUBERNETES, "down")


@pytest.fixture
def release(kubernetes):
    with Release() as release:
        yield release


def assert_fits_a_pod(advice):
    assert not [word for word in OF_MACHINES if word in str(advice)], advice


def test_a_new_install_has_tls_a_token_and_budgets_and_upgrades_keep_them(release):
    release.install()
    secrets = {name: release.get(f"secret/raftmq-{name}")["data"] for name in ["node-certificates", "api-token"]}
    assert "cluster_tls_not_required" not in release.advice()
    url = f"http://{release.get('service/raftmq-http')['spec']['clusterIP']}:6060/api/v1/cluster"
    with pytest.raises(Failed, match="401"):
        on_node("curl", "-sSf", url)
    token = base64.b64decode(secrets["api-token"]["read-only-token"]).decode()
    nodes = json.loads(on_node("curl", "-sSf", "--oauth2-bearer", token, url))["nodes"]
    assert {node["memory"]["budget_bytes"] for node in nodes} == {256 << 20}

    before = release.pods()
    with release.load():
        release.helm("upgrade", "raftmq", CHART, "--values=-", "--set=podLabels.x=y", stdin=json.dumps(VALUES))
        release.await_members(3)
    assert not set(before.values()) & set(release.pods().values())
    assert secrets == {name: release.get(f"secret/raftmq-{name}")["data"] for name in secrets}

    # The grace period is longer than this wait, so no pod may wait for the others.
    release.helm("uninstall", "raftmq")
    release.await_value({}, release.pods)
    assert len(release.claims()) == 3


def test_definitions_follow_the_revisions_but_no_refused_setting_or_revoked_token_returns(release):
    def roles():
        return [role["name"] for role in json.loads(release.ctl("role", "list", "--json"))]

    def token():
        return release.get("secret/raftmq-api-token")["data"]["token"]

    release.kubectl("create", "secret", "generic", "users", "--from-literal=ann=right")
    definitions = {
        "roles": {"device": {"rules": [{"action": "publish", "topic": "a"}]}},
        "users": {"ann": {"roles": ["device"], "password_file": "/etc/raftmq/secrets/users/ann"}},
        "streams": {"history": {"topics": ["a"], "max_bytes": 50_000_000}},
        "owns": {"roles": ["*"]},
    }
    release.install("--set=http.generateToken=true,mqtt.requireLogin=true", values={"definitions": definitions, "secrets": ["users"]})
    publish = ["mosquitto_pub", "-h", release.mqtt_address(), "-q", 1, "-t", "a", "-m", "first"]
    release.await_value("", on_node, *publish, "-u", "ann", "-P", "right")
    with pytest.raises(Failed, match="not authorised"):
        on_node(*publish)
    assert "first" in release.ctl("stream", "read", "history", "--from", "earliest")

    before = release.pods()
    assert "rule" in release.refusal("--set=definitions.roles.viewer.rule=1")
    assert "max_qoss" in release.refusal("--set-string=config=mqtt.max_qoss = 1")
    release.upgrade("--set=definitions.roles.viewer.text_name=Viewer")
    assert roles() == ["device", "viewer"] and release.pods() == before
    with pytest.raises(Failed, match="max_qoss"):
        release.helm("rollback", "raftmq")
    assert not release.get("configmap/raftmq")["data"]["raftmq.toml"]

    revoked = token()
    release.kubectl("patch", "secret", "raftmq-api-token", "--patch", json.dumps({"stringData": {"token": "n" * 43}}))
    release.kubectl("rollout", "restart", "statefulset/raftmq")
    release.await_members(3)
    release.helm("rollback", "raftmq", 1)
    assert roles() == ["device"] and token() != revoked


@pytest.mark.parametrize("options", [[], ["--no-hooks"]])
def test_the_certificates_outlast_an_upgrade_and_a_rollback(release: Release, options: list[str]) -> None:
    release.install(*options)
    before = release.pods()
    mounted = release.kubectl("exec", "raftmq-1", "--", "cat", "/etc/raftmq/tls/cluster/ca.crt")
    release.upgrade(*options)
    release.helm("rollback", "raftmq", 1, *options)
    release.upgrade()
    assert base64.b64decode(release.get("secret/raftmq-node-certificates")["data"]["ca.crt"]).decode().strip() == mounted
    assert release.pods() == before


def test_with_a_pod_down_an_upgrade_is_refused_and_a_restart_waits(release):
    release.install()
    with release.load():
        with release.down(1):
            before = release.pods()
            assert "The pod raftmq-1 is not ready" in release.refusal("--set=podLabels.x=y")
            assert_fits_a_pod(release.advice(pod=2))

            release.kubectl("rollout", "restart", "statefulset/raftmq")
            release.await_value(True, lambda: "waits before it stops" in release.log(3))
            time.sleep(PAUSE_SECONDS_MAX)
            assert "WARNING: upgrades are not checked" in release.upgrade("--set=podLabels.x=y,skipChecks=true")
            assert [release.pods()[pod] for pod in [2, 3]] == [before[2], before[3]]
        release.await_members(3)


def test_two_pods_that_are_deleted_together_stop_in_turn(release):
    release.install()
    with release.load():
        release.kubectl("delete", "pod", "raftmq-1", "raftmq-3")
        release.await_members(3)


def test_a_wrong_setting_reaches_no_pod(release):
    release.install()
    before = release.pods()
    with release.load():
        assert "max_qoss" in release.refusal("--set-string=config=mqtt.max_qoss = 1")
        assert "rmqtt-acl" in release.refusal("--set-string=plugins.rmqtt-acl=rules = 1")
        assert "The secret users does not exist" in release.refusal("--set=secrets={users}")
        assert release.pods() == before
        release.kubectl("delete", "pod", "raftmq-1")
        release.await_members(3)


def test_a_budget_below_the_size_of_the_queues_is_refused(release):
    release.install("--set=replicas=1")
    address = release.mqtt_address()
    release.await_value("", on_node, "mosquitto_sub", "-h", address, "-q", 1, "-c", "-i", "absent", "-t", "queued", "-E")
    on_node("mosquitto_pub", "-h", address, "-q", 1, "-t", "queued", "-s", "--repeat", 40, stdin="x" * 500_000)
    assert "would drop messages at their new limit of 16 MiB" in release.refusal("--set=resources.requests.memory=64Mi")
    release.upgrade("--set=resources.requests.memory=128Mi")


def test_the_plain_manifest_runs_in_any_namespace(release):
    manifest = (ROOT / "deploy/kubernetes/raftmq.yaml").read_text()
    manifest = manifest.replace(f"raftmq:{VERSION}", f"raftmq:{VALUES['image']['tag']}")
    release.kubectl("apply", "--filename=-", stdin=manifest)
    release.await_members(3)


def test_without_tls_too_few_replicas_are_refused_until_the_nodes_are_removed(release):
    release.install("--set=cluster.generateCertificates=false,cluster.tlsRequired=false")
    assert_fits_a_pod(release.advice())
    first = release.pods()[1]
    with release.load():
        assert "raftmq ctl remove 3" in release.refusal("--set=replicas=1")
        for node in [3, 2]:
            release.ctl("remove", node)
        release.await_value(True, lambda: "was removed from the cluster" in release.log(3))
        time.sleep(10)
        assert "no majority" not in release.log(3).partition("was removed from the cluster")[2]
        release.upgrade("--set=replicas=1")
        release.await_members(1)
        assert "kubectl delete pvc data-raftmq-2" in release.refusal("--set=replicas=3")
    assert release.pods() == {1: first}


def test_the_members_follow_replicas_and_no_other_pod_restarts(release):
    release.install("--set=http.generateToken=true")
    before = release.pods()
    with release.load():
        for replicas in [5, 3, 1, 3]:
            release.upgrade(f"--set=replicas={replicas}")
            release.await_members(replicas)
            release.await_value([f"data-raftmq-{pod}" for pod in range(1, replicas + 1)], release.claims)
            before = {pod: identity for pod, identity in before.items() if pod <= replicas}
            assert before.items() <= release.pods().items()
        release.helm("rollback", "raftmq")
        release.await_members(1)
    assert release.pods() == before


def test_a_pod_that_has_lost_its_volume_is_replaced_without_a_command(release):
    release.install()
    volume = release.get("pvc/data-raftmq-1")["spec"]["volumeName"]
    with release.load():
        release.kubectl("delete", "pvc/data-raftmq-1", "pod/raftmq-1")
        release.await_members(3)
        assert release.get("pvc/data-raftmq-1")["spec"]["volumeName"] != volume
        # The new node is needed for the majority now.
        release.kubectl("delete", "pod", "raftmq-2", "--grace-period=1")
        release.await_members(3)


def test_with_tls_on_the_api_ctl_and_the_hooks_reach_the_nodes(release, tmp_path):
    options = ["-newkey", "rsa:2048", "-nodes", "-subj", "/CN=mq.example", "-keyout", tmp_path / "tls.key", "-out", tmp_path / "tls.crt"]
    run("openssl", "req", "-x509", *options)
    files = [f"--from-literal={file}={(tmp_path / file).read_text()}" for file in ["tls.crt", "tls.key"]]
    release.kubectl("create", "secret", "generic", "public", *files)
    release.install("--set=http.tlsSecret=public,http.generateToken=true")
    with release.down(2, 3):
        release.await_value(True, lambda: "no_quorum" in release.advice())
        assert_fits_a_pod(release.advice())
    release.await_members(3)
    with release.load():
        release.upgrade("--set=replicas=1")
        release.await_members(1)


def test_a_changed_secret_of_users_takes_effect(release, tmp_path):
    def set_user(user):
        run(program(), "passwd", tmp_path / user, user, stdin="right\n")
        files = {"passwords": (tmp_path / user).read_text()}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "users"}, "stringData": files}
        release.kubectl("apply", "--filename=-", stdin=json.dumps(secret))

    def admitted(pod):
        address = release.get(f"pod/raftmq-{pod}")["status"]["podIP"]
        script = 'for user in old new; do mosquitto_pub -h "$0" -u $user -P right -t a -n && echo $user; done; true'
        return on_node("sh", "-c", script, address).split()

    set_user("old")
    values = {
        "secrets": ["users"],
        "config": '[plugins]\ndefault_startups = ["rmqtt-retainer", "rmqtt-auth-file"]\n',
        "plugins": {"rmqtt-auth-file": 'password_file = "/etc/raftmq/secrets/users/passwords"\n'},
    }
    release.install(values=values)
    before = release.pods()
    assert admitted(1) == ["old"]
    with release.load():
        set_user("new")
        for pod in before:
            release.await_value(["new"], admitted, pod)
    assert release.pods() == before


def test_a_removed_node_on_its_old_claim_is_explained_and_returns_with_a_new_one(release):
    release.install()
    with release.load():
        with release.down(3):
            release.await_value(True, lambda: "is removed" in release.ctl("remove", 3))
        release.await_value(True, lambda: "was removed from the cluster" in release.log(3))
        assert "claim" in release.advice()["no_spare_node"]
        assert "kubectl delete pvc/data-raftmq-3 pod/raftmq-3" in release.advice(pod=3)["node_removed"]
        assert "no majority" not in release.log(3).partition("was removed from the cluster")[2]
        release.kubectl("delete", "pvc/data-raftmq-3", "pod/raftmq-3")
        release.await_members(3)


def test_a_volume_of_root_is_explained_with_the_uid(release):
    release.install("--set=replicas=1")
    volume = release.get(f"pv/{release.get('pvc/data-raftmq-1')['spec']['volumeName']}")
    on_node("chmod", "755", volume["spec"]["hostPath"]["path"])
    release.kubectl("delete", "pod", "raftmq-1")
    release.await_value(True, lambda: "chown -R 1883 " in release.log(1))


def install_previous(release, folder, *options, values=None):
    """Installs the chart and the image of 0.6.0, and leaves a message for an offline session."""
    run("sh", "-c", 'git -C "$0" archive "$1" deploy | tar -C "$2" -x', ROOT, os.environ["PREVIOUS_COMMIT"], folder)
    load_image("previous", previous_program(), folder / "deploy/Dockerfile")
    run("sh", "-c", 'tar -C "$0" -c raftmq | "$1" run tar -C /tmp -x', folder / "deploy/helm", KUBERNETES)
    release.install("--set=image.tag=previous", *options, values=values, chart="/tmp/raftmq")
    address = release.mqtt_address()
    release.await_value("", on_node, "mosquitto_sub", "-h", address, "-q", 1, "-c", "-i", "absent", "-t", "queued", "-E")
    on_node("mosquitto_pub", "-h", address, "-q", 1, "-t", "queued", "-m", "before")


def queued_message(release):
    return on_node("mosquitto_sub", "-h", release.mqtt_address(), "-q", 1, "-c", "-i", "absent", "-t", "queued", "-C", 1, "-W", 30)


def test_a_release_of_the_previous_chart_and_image_is_upgraded_and_gets_tls(release, tmp_path):
    install_previous(release, tmp_path, "--set=cluster.generateCertificates=false")
    with release.load():
        new_image = f"--set=image.tag={VALUES['image']['tag']}"
        lines = ["http.generateToken=true", "cluster.tlsRequired=false"]
        refusal = release.refusal(new_image)
        assert all(line in refusal for line in lines)
        release.upgrade(new_image, f"--set={','.join(lines)}")
        release.await_members(3)

        assert "from off to required" in release.refusal("--set=cluster.generateCertificates=true,cluster.tlsRequired=true")
        for step in ["cluster.generateCertificates=true,cluster.tlsRequired=false", "cluster.tlsRequired=true"]:
            release.upgrade(f"--set={step}")
            release.await_members(3)
        release.upgrade("--set=replicas=5")
        release.await_members(5)
    assert queued_message(release) == "before"


def test_a_release_that_holds_an_older_protocol_is_refused_and_upgraded_by_a_full_stop(release, tmp_path):
    install_previous(release, tmp_path, "--set=http.generateToken=true", values={"config": "cluster.max_protocol_version = 17"})
    new_image = f"--set=image.tag={VALUES['image']['tag']}"
    assert "Delete this setting on all nodes" in release.refusal(new_image)
    refusal = release.refusal(new_image, "--set-string=config=")
    scale, wait = (line.split()[1:] for line in refusal.splitlines() if line.startswith("    kubectl "))
    release.kubectl(*scale)
    release.kubectl(*wait)
    release.upgrade(new_image, "--set-string=config=", "--force-conflicts")
    release.await_members(3)
    assert queued_message(release) == "before"
