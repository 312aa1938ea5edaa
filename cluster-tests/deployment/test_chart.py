"""The Helm chart and the plain manifests: their schemas, and the rules that no schema knows."""

import base64

import pytest
import yaml
from kubernetes_validate.utils import ValidationError, latest_version, validate

from chart import CHART, OLDEST_KUBERNETES, render
from commands import ROOT, VERSION, Failed, run

AWKWARD_TEXT = '  # {{ .Release.Name }} "ä" \\n\r\n---\n\tkind: Pod\n'
EVERYTHING = {
    "replicas": 5,
    "image": {"repository": "registry.example/raftmq", "tag": "1"},
    "imagePullSecrets": [{"name": "registry"}],
    "mqtt": {
        "tlsSecret": "123",
        "plain": False,
        "extraPorts": [{"name": "quic", "port": 14567, "protocol": "UDP"}],
        "service": {"type": "LoadBalancer", "annotations": {"a": "true"}, "spec": {"externalTrafficPolicy": "Local"}},
    },
    "http": {"tlsSecret": "tls", "tokenSecret": "no"},
    "cluster": {"tlsSecret": "nodes", "tlsRequired": False},
    "bindAddress": "[::]",
    "config": AWKWARD_TEXT,
    "plugins": {"rmqtt-acl": AWKWARD_TEXT},
    "secrets": ["users.v1"],
    "env": [{"name": "TZ", "value": "UTC"}],
    "persistence": {"storageClass": "fast"},
    "spread": "required",
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"operator": "Exists"}],
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}],
    "priorityClassName": "high",
    "podAnnotations": {"a": "1"},
    "podLabels": {"team": "iot", "app.kubernetes.io/name": "other"},
}
SINGLE = {"replicas": 1, "affinity": {"nodeAffinity": {}}, "cluster": {"networkPolicy": False}}


def check_schemas(objects):
    for each in objects:
        for version in [OLDEST_KUBERNETES, latest_version()]:
            validate(each, version, strict=True)


def test_helm_accepts_the_chart_of_this_version():
    run("helm", "lint", "--strict", "--kube-version", OLDEST_KUBERNETES, CHART)
    chart = yaml.safe_load((CHART / "Chart.yaml").read_text())
    assert chart["version"] == chart["appVersion"] == VERSION


@pytest.mark.parametrize("values", [EVERYTHING, SINGLE])
def test_the_chart_fits_the_schemas(values):
    check_schemas(render(values).values())


def test_the_schemas_refuse_an_unknown_field():
    with pytest.raises(ValidationError):
        check_schemas(render({"securityContext": {"readOnlyRoot": True}}).values())


def test_the_manifests_are_those_of_the_chart_and_fit_the_schemas(tmp_path):
    run(ROOT / "scripts/release/manifests.sh", tmp_path)
    for name in ["raftmq.yaml", "raftmq-tls.yaml"]:
        stored = list(yaml.safe_load_all((ROOT / "deploy/kubernetes" / name).read_text()))
        assert stored == list(yaml.safe_load_all((tmp_path / name).read_text())), "run scripts/release/manifests.sh deploy/kubernetes"
        check_schemas(stored)


def test_pods_find_each_other_before_they_are_ready_and_are_evicted_one_by_one():
    objects = render({})
    pods = objects["StatefulSet/raftmq"]["spec"]
    names = objects[f"Service/{pods['serviceName']}"]["spec"]
    assert pods["podManagementPolicy"] == "Parallel"
    assert (names["clusterIP"], names["publishNotReadyAddresses"]) == ("None", True)
    assert objects["PodDisruptionBudget/raftmq"]["spec"] == {"maxUnavailable": 1, "selector": pods["selector"]}


@pytest.mark.parametrize(("values", "mqtt"), [({}, {1883}), (EVERYTHING, {8883, 14567})])
def test_services_and_the_network_policy_lead_to_the_ports_of_the_pods(values, mqtt):
    objects = render(values)
    pod = objects["StatefulSet/raftmq"]["spec"]["template"]
    ports = {port["name"]: port["containerPort"] for port in pod["spec"]["containers"][0]["ports"]}
    for name, expected in {"mqtt": mqtt, "http": {6060}, "nodes": {5363, 6060}}.items():
        service = objects[f"Service/raftmq-{name}"]["spec"]
        assert service["selector"].items() <= pod["metadata"]["labels"].items()
        assert {port["port"] for port in service["ports"]} == {ports[port["targetPort"]] for port in service["ports"]} == expected
    nodes, everybody = objects["NetworkPolicy/raftmq"]["spec"]["ingress"]
    assert nodes["from"] == [{"podSelector": objects["StatefulSet/raftmq"]["spec"]["selector"]}]
    assert {port["port"] for port in everybody["ports"]} == mqtt | {6060}


def test_files_arrive_unchanged_and_a_change_restarts_the_pods():
    objects = render(EVERYTHING)
    assert objects["ConfigMap/raftmq"]["data"] == {"raftmq.toml": AWKWARD_TEXT}
    assert base64.b64decode(objects["Secret/raftmq-plugins"]["data"]["rmqtt-acl.toml"]).decode() == AWKWARD_TEXT
    for change in [{"config": ""}, {"plugins": {}}]:
        assert render(EVERYTHING | change)["StatefulSet/raftmq"]["spec"]["template"] != objects["StatefulSet/raftmq"]["spec"]["template"]


def test_the_longest_release_name_gives_valid_names():
    objects = render({}, release="a." + "b" * 51)
    assert len(objects) == len(render({}))
    assert all(len(each["metadata"]["name"]) <= 63 and "." not in key for key, each in objects.items())


@pytest.mark.parametrize(
    ("values", "named"),
    [({"replicas": 2}, "replicas"), ({"cluster": {"tlsSecrets": "a"}}, "tlsSecrets"), ({"mqtt": {"plain": False}}, "no port for clients")],
)
def test_wrong_values_are_refused(values, named):
    with pytest.raises(Failed, match=named):
        render(values)
