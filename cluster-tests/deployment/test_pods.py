"""The broker in the conditions of Kubernetes. No test gives a command to the cluster: it has to recover by itself."""

import os

import pytest
import trustme

import images
from chart import PLAIN, installed, render
from commands import ROOT, Failed, await_value, previous_program, program, run
from pods import Pods

TOKEN = "the-token"
# For the pods, the test's own clients are on another machine.
OPEN = {"config": "mqtt.allow_anonymous = true\nhttp.allow_without_token = true\n"}


@pytest.fixture(scope="module")
def image():
    tag = images.node(program(), "raftmq:pods-test")
    yield tag
    run("docker", "rmi", tag)


@pytest.fixture
def previous_image():
    tag = images.node(previous_program(), "raftmq:pods-previous")
    yield tag
    run("docker", "rmi", tag)


@pytest.fixture
def pods(image, tmp_path):
    """Three pods that run, and whose names do not exist yet."""
    with Pods(image, tmp_path, render(PLAIN | OPEN), {}) as pods:
        for pod in reversed(pods.ids):
            pods.start(pod)
        yield pods


def links_of_ready_nodes(pods, pod):
    nodes = pods.api(pod, "/api/v1/cluster", TOKEN)[1].get("nodes", [])
    return {node["node_id"]: sum(link["up"] for link in node["links"]) for node in nodes if node.get("ready")}


def publish_names_and_await_service(pods):
    """Raft, the links and the queries of the HTTP API have separate connections. This needs all of them."""
    pods.publish_names()
    for pod in pods.ids:
        await_value(200, pods.probe, pod, "readiness")
        await_value(dict.fromkeys(pods.ids, 2), links_of_ready_nodes, pods, pod)


def client(kind, pods, pod, *options):
    return run("timeout", 30, f"mosquitto_{kind}", "-h", pods.addresses[pod], "-q", 1, *options)


def leave_message(pods, publisher, subscriber, name, *options):
    await_value("", client, "sub", pods, subscriber, "-c", "-i", name, "-t", name, "-E", *options)
    await_value("", client, "pub", pods, publisher, "-t", name, "-m", name, *options)


def fetch_message(pods, pod, name, *options):
    await_value(name, client, "sub", pods, pod, "-c", "-i", name, "-t", name, "-C", 1, *options)


def test_pods_wait_for_their_names_and_are_replaced_one_by_one_at_new_addresses(pods):
    for pod in pods.ids:
        await_value(200, pods.probe, pod, "startup")
        assert (pods.probe(pod, "liveness"), pods.probe(pod, "readiness")) == (200, 503)
    publish_names_and_await_service(pods)
    # The image has the program of the hook.
    pods.execute(1, pods.container["lifecycle"]["preStop"]["exec"]["command"][0], "0")
    for pod in reversed(pods.ids):
        leave_message(pods, pod % 3 + 1, pod, f"for-{pod}")
        pods.delete(pod)
        pods.start(pod)
        await_value(200, pods.probe, pod, "startup")
        publish_names_and_await_service(pods)
        fetch_message(pods, pod, f"for-{pod}")


def test_the_pod_of_a_lost_machine_serves_at_another_address(pods):
    publish_names_and_await_service(pods)
    leave_message(pods, 2, 1, "before")
    pods.lose_machine(1)
    pods.start(1)
    publish_names_and_await_service(pods)
    fetch_message(pods, 1, "before")
    leave_message(pods, 3, 1, "after")
    fetch_message(pods, 1, "after")


def test_pods_recover_when_old_names_have_led_to_the_wrong_pods(pods):
    publish_names_and_await_service(pods)
    leave_message(pods, 1, 2, "before")
    old = dict(pods.addresses)
    pods.kill(*pods.ids)
    for pod in pods.ids:
        pods.start(pod, old[pod % 3 + 1])
    for pod in pods.ids:
        await_value(200, pods.probe, pod, "startup")
    for pod in pods.ids:
        # The query makes the pod connect to the wrong pods.
        assert links_of_ready_nodes(pods, pod) == {}
    publish_names_and_await_service(pods)
    fetch_message(pods, 3, "before")


def test_secrets_give_tls_on_all_ports_a_token_and_passwords(image, tmp_path):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    certificate = authority.issue_cert("raftmq.example")
    run(program(), "cluster-ca", "--out", tmp_path / "nodes")
    run(program(), "passwd", tmp_path / "passwords", "sensor", stdin="right\n")
    secrets = {
        "nodes": {file: (tmp_path / "nodes" / file).read_text() for file in ["ca.crt", "tls.crt", "tls.key"]},
        "public": {"tls.crt": certificate.cert_chain_pems[0].bytes().decode(), "tls.key": certificate.private_key_pem.bytes().decode()},
        "api": {"token": TOKEN, "read-only-token": "for-reading"},
        "users": {"passwords": (tmp_path / "passwords").read_text()},
    }
    values = {
        "cluster": {"tlsSecret": "nodes"},
        "mqtt": {"tlsSecret": "public", "plain": False, "requireLogin": True},
        "http": {"tlsSecret": "public", "tokenSecret": "api"},
        "secrets": ["users"],
        "config": '[plugins]\ndefault_startups = ["rmqtt-auth-file"]\n',
        "plugins": {"rmqtt-auth-file": 'password_file = "/etc/raftmq/secrets/users/passwords"\n'},
    }
    with Pods(image, tmp_path, render(values), secrets) as pods:
        authority.configure_trust(pods.tls)
        for pod in pods.ids:
            pods.start(pod)
        publish_names_and_await_service(pods)
        # --insecure skips only the comparison of the address with the certificate.
        login = ["-p", 8883, "--cafile", tmp_path / "ca.pem", "--insecure", "-u", "sensor", "-P"]
        leave_message(pods, 1, 2, "secret", *login, "right")
        fetch_message(pods, 2, "secret", *login, "right")
        for refused in [[*login, "wrong"], ["-p", 1883]]:
            with pytest.raises(Failed, match=r"(?i)refused"):
                client("pub", pods, 1, "-t", "a", "-n", *refused)
        assert pods.get(1, {"scheme": "HTTPS", "port": "http", "path": "/api/v1/cluster"})[0] == 401
        assert pods.api(1, "/api/v1/cluster", "for-reading")[0] == 200
        assert "/etc/raftmq/tls/cluster/ca.crt" in pods.execute(1, "raftmq", "config")
        # The certificate names neither the pod nor its address.
        assert "3 of 3 nodes serve" in pods.execute(1, "raftmq", "ctl", "cluster")


def test_with_generated_certificates_pods_join_and_replace_each_other_by_the_list(image, tmp_path):
    objects = render(OPEN | {"replicas": 1}, cluster={})
    with Pods(image, tmp_path, objects, {}) as pods:
        pods.start(1)
        pods.publish_names()
        leave_message(pods, 1, 1, "before")
        pods.upgrade(render(OPEN, cluster=installed(objects)))
        pods.start(2)
        pods.start(3)
        publish_names_and_await_service(pods)
        pods.kill(1)
        run("docker", "volume", "rm", pods.name(1))
        pods.start(1)
        publish_names_and_await_service(pods)
        fetch_message(pods, 1, "before")


def test_the_hook_refuses_pods_that_use_an_older_protocol_and_a_full_stop_keeps_their_data(image, previous_image, tmp_path):
    values = {"config": "mqtt.allow_anonymous = true"}
    held = render(values | {"env": [{"name": "RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION", "value": "17"}]}, cluster={})
    upgraded = render(values, cluster=installed(held))
    hook = upgraded["Job/raftmq-members"]
    with Pods(previous_image, tmp_path, held, {"raftmq-api-token": {"token": TOKEN, "read-only-token": "for-reading"}}) as pods:
        for pod in pods.ids:
            pods.start(pod)
        publish_names_and_await_service(pods)
        leave_message(pods, 1, 2, "before")
        pods.run_hook(hook)
        pods.image = image
        with pytest.raises(Failed, match=r"(?s)status 1\n.*--replicas=0.* pod/raftmq-1 pod/raftmq-2 pod/raftmq-3\n"):
            pods.run_hook(hook)

        pods.delete(*pods.ids)
        pods.container["env"] = upgraded["StatefulSet/raftmq"]["spec"]["template"]["spec"]["containers"][0]["env"]
        for pod in pods.ids:
            pods.start(pod)
        publish_names_and_await_service(pods)
        fetch_message(pods, 3, "before")
        pods.run_hook(hook)


def test_a_release_of_the_previous_chart_upgrades_with_the_printed_lines_and_is_closed(image, previous_image, tmp_path):
    run("sh", "-c", 'git -C "$0" archive "$1" deploy/helm | tar -C "$2" -x', ROOT, os.environ["PREVIOUS_COMMIT"], tmp_path)
    run(program(), "passwd", tmp_path / "passwords", "sensor", stdin="right\n")
    secrets = {"users": {"passwords": (tmp_path / "passwords").read_text()}, "api": {"token": TOKEN, "read-only-token": "for-reading"}}
    values = {
        "cluster": {"generateCertificates": False},
        "secrets": ["users"],
        "config": 'plugins.default_startups = ["rmqtt-retainer", "rmqtt-auth-file"]\n',
        "plugins": {
            "rmqtt-auth-file": 'password_file = "/etc/raftmq/secrets/users/passwords"\n',
            "rmqtt-acl": 'rules = [["allow", { user = "sensor" }, "pubsub", ["before"]]]\n',
        },
    }
    previous = render(values, cluster={}, source=tmp_path / "deploy/helm/raftmq")
    cluster = installed(previous) | {f"Secret/{name}": {"data": {}} for name in secrets}
    login = ["-u", "sensor", "-P", "right"]
    with Pods(previous_image, tmp_path, previous, secrets) as pods:
        for pod in pods.ids:
            pods.start(pod)
        publish_names_and_await_service(pods)
        leave_message(pods, 1, 2, "before", *login)
        client("pub", pods, 1, "-t", "before", "-m", "before", "-r", *login)
        assert client("sub", pods, 1, "-t", "#", "-C", 1) == "before"

        with pytest.raises(Failed, match=r"(?s)Set http\.tokenSecret.*cluster\.tlsRequired=false alone"):
            render(values, cluster=cluster)
        values |= {"http": {"tokenSecret": "api"}, "cluster": {"generateCertificates": False, "tlsRequired": False}}
        with pytest.raises(Failed) as refusal:
            pods.check_settings(render(values, cluster=cluster), image)
        print(refusal.value)
        logins, topics = "mqtt.require_login = true", 'no_match = "deny"'
        assert logins in str(refusal.value) and topics in str(refusal.value)
        values["config"] += f"{logins}\n"
        values["plugins"]["rmqtt-acl"] += f"{topics}\n"
        objects = render(values, cluster=cluster)
        pods.check_settings(objects, image)
        # The way back: 0.6.0 accepts these values.
        pods.check_settings(objects, previous_image)

        pods.follow(objects)
        pods.image = image
        for pod in reversed(pods.ids):
            pods.delete(pod)
            pods.start(pod)
            publish_names_and_await_service(pods)
        fetch_message(pods, 3, "before", *login)
        for stranger in [[], ["-u", "eve", "-P", "made-up"]]:
            with pytest.raises(Failed, match="Refused"):
                client("sub", pods, 1, "-t", "#", "-C", 1, *stranger)
        assert pods.api(1, "/api/v1/clients", "made-up")[0] == 401
