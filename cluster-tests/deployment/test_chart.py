"""The Helm chart and the plain manifests: their schemas, and the rules that no schema knows."""

import base64

import pytest
import yaml
from kubernetes_validate.utils import ValidationError, latest_version, validate

from chart import CHART, OLDEST_KUBERNETES, PLAIN, installed, render
from commands import ROOT, VERSION, Failed, run

AWKWARD_TEXT = '  # {{ .Release.Name }} "ä" \\n\r\n---\n\tkind: Pod\n'
EVERYTHING = {
    "replicas": 5,
    "image": {"repository": "registry.example/raftmq", "tag": "1"},
    "imagePullSecrets": [{"name": "registry"}],
    "mqtt": {
        "tlsSecret": "123",
        "plain": False,
        "requireLogin": True,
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
    "definitions": {"roles": {"device": {}}},
    "definitionsAllowLoss": True,
    "jobAnnotations": {"a": "2"},
    "jobLabels": {"sidecar.istio.io/inject": "false"},
    "persistence": {"storageClass": "fast"},
    "spread": "required",
    "nodeSelector": {"disk": "ssd"},
    "tolerations": [{"operator": "Exists"}],
    "topologySpreadConstraints": [{"maxSkew": 1, "topologyKey": "rack", "whenUnsatisfiable": "DoNotSchedule"}],
    "priorityClassName": "high",
    "podAnnotations": {"a": "1"},
    "podLabels": {"team": "iot", "app.kubernetes.io/name": "other"},
}
SINGLE = PLAIN | {"replicas": 1, "affinity": {"nodeAffinity": {}}, "cluster": {"networkPolicy": False, "tlsRequired": False}}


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
        check_schemas(render(PLAIN | {"securityContext": {"readOnlyRoot": True}}).values())


def test_the_manifests_are_those_of_the_chart_and_fit_the_schemas(tmp_path):
    run(ROOT / "scripts/release/manifests.sh", tmp_path)
    for name in ["raftmq.yaml", "raftmq-tls.yaml"]:
        stored = list(yaml.safe_load_all((ROOT / "deploy/kubernetes" / name).read_text()))
        assert stored == list(yaml.safe_load_all((tmp_path / name).read_text())), "run scripts/release/manifests.sh deploy/kubernetes"
        check_schemas(stored)


def test_pods_find_each_other_before_they_are_ready_and_are_evicted_one_by_one():
    objects = render(PLAIN)
    pods = objects["StatefulSet/raftmq"]["spec"]
    names = objects[f"Service/{pods['serviceName']}"]["spec"]
    assert pods["podManagementPolicy"] == "Parallel"
    assert (names["clusterIP"], names["publishNotReadyAddresses"]) == ("None", True)
    assert objects["PodDisruptionBudget/raftmq"]["spec"] == {"maxUnavailable": 1, "selector": pods["selector"]}


@pytest.mark.parametrize(("values", "mqtt"), [(PLAIN, {1883}), (EVERYTHING, {8883, 14567})])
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
    assert objects["ConfigMap/raftmq"]["data"]["raftmq.toml"] == AWKWARD_TEXT
    assert base64.b64decode(objects["Secret/raftmq-plugins"]["data"]["rmqtt-acl.toml"]).decode() == AWKWARD_TEXT
    for change in [{"config": ""}, {"plugins": {}}]:
        assert render(EVERYTHING | change)["StatefulSet/raftmq"]["spec"]["template"] != objects["StatefulSet/raftmq"]["spec"]["template"]


def test_the_longest_release_name_gives_valid_names():
    objects = render(PLAIN, release="a." + "b" * 51)
    assert len(objects) == len(render(PLAIN))
    assert all(len(each["metadata"]["name"]) <= 63 and "." not in key for key, each in objects.items())


@pytest.mark.parametrize(
    ("values", "named"),
    [
        ({"replicas": 2}, "replicas"),
        ({"cluster": {"tlsSecrets": "a"}}, "tlsSecrets"),
        ({"mqtt": {"plain": False, "requireLogin": True}}, "no port for clients"),
    ],
)
def test_wrong_values_are_refused(values, named):
    with pytest.raises(Failed, match=named):
        render(PLAIN | values)


def variables(objects):
    (container,) = objects["StatefulSet/raftmq"]["spec"]["template"]["spec"]["containers"]
    names = [variable["name"] for variable in container["env"]]
    assert len(names) == len(set(names))
    return {variable["name"].removeprefix("RAFTMQ_"): variable.get("value") for variable in container["env"]}


def hooks(objects, event):
    return {name for name, each in objects.items() if event in each["metadata"].get("annotations", {}).get("helm.sh/hook", "")}


def members_arguments(objects):
    """Replicas, the treatment of surplus members and of failures, the limit of the queues, and the check of the image."""
    return objects["Job/raftmq-members"]["spec"]["template"]["spec"]["containers"][0]["command"][-5:]


def test_replicas_change_the_list_of_peers_and_not_the_pods():
    three, five = render(PLAIN), render(PLAIN | {"replicas": 5})
    assert three["StatefulSet/raftmq"]["spec"]["template"] == five["StatefulSet/raftmq"]["spec"]["template"]
    assert five["ConfigMap/raftmq"]["data"]["peers"].split()[4] == "5@raftmq-5.raftmq-nodes.iot.svc.cluster.local:5363"


def test_an_install_generates_secrets_that_belong_to_no_revision():
    generated = {"Secret/raftmq-node-certificates", "Secret/raftmq-api-token"}
    first, other = (render({}, cluster={}) for _ in range(2))
    assert variables(first)["CLUSTER_MANAGE_MEMBERS"] == variables(first)["MQTT_REQUIRE_LOGIN"] == "true"
    assert hooks(first, "pre-install") == generated and not generated & hooks(first, "pre-rollback")
    assert all(first[name]["data"] != other[name]["data"] for name in generated)
    second = render({"replicas": 5}, cluster=installed(first))
    assert not generated & second.keys()
    assert variables(second).keys() == variables(first).keys()
    assert "HTTP_BEARER_TOKEN" not in variables(render({"http": {"generateToken": False}}, cluster=installed(first)))


def test_an_install_without_hooks_has_certificates_and_an_upgrade_keeps_them() -> None:
    first = render({}, cluster={})
    for name in hooks(first, "pre-install"):
        del first[name]
    check_schemas(first.values())
    second = render({}, cluster=installed(first))
    assert second["Secret/raftmq-node-certificates"]["data"] == first["Secret/raftmq-first-certificates"]["data"]
    assert "Secret/raftmq-node-certificates" not in hooks(second, "pre-upgrade")
    assert second["StatefulSet/raftmq"] == first["StatefulSet/raftmq"]
    # The pods start without the token that only a hook generates.
    (container,) = first["StatefulSet/raftmq"]["spec"]["template"]["spec"]["containers"]
    assert all(each["valueFrom"]["secretKeyRef"]["optional"] for each in container["env"] if each["name"].endswith("TOKEN"))


def test_the_generated_secret_of_an_older_chart_stays_and_a_rollback_cannot_change_it(tmp_path):
    older = render(PLAIN | {"http": {"generateToken": True}})
    objects = render({"cluster": {"tlsRequired": False}}, cluster=installed(older))
    check_schemas(objects.values())
    data = older["Secret/raftmq-api-token"]["data"]
    assert objects["Secret/raftmq-api-token"]["data"] == data
    assert "Job/raftmq-token" in hooks(objects, "pre-rollback")
    *shell, script = objects["Job/raftmq-token"]["spec"]["template"]["spec"]["containers"][0]["command"]
    for key, value in data.items():
        (tmp_path / key).write_bytes(base64.b64decode(value))
    run(*shell, script.replace("/secret/", f"{tmp_path}/"))
    (tmp_path / "token").write_text("new")
    with pytest.raises(Failed, match="old content"):
        run(*shell, script.replace("/secret/", f"{tmp_path}/"))


def test_definitions_need_a_token_restart_no_pod_and_reach_the_jobs():
    with pytest.raises(Failed, match="needs a token"):
        render(PLAIN | {"definitions": "[roles.a]"})
    objects, other = render(EVERYTHING), render(EVERYTHING | {"definitions": AWKWARD_TEXT})
    assert objects["StatefulSet/raftmq"] == other["StatefulSet/raftmq"]
    assert base64.b64decode(other["Secret/raftmq-definitions"]["data"]["definitions"]).decode() == AWKWARD_TEXT
    assert all(hooks(objects, f"post-{event}") == {"Job/raftmq-apply"} for event in ["install", "upgrade", "rollback"])
    job, pod = (objects[name]["spec"]["template"]["metadata"] for name in ["Job/raftmq-apply", "StatefulSet/raftmq"])
    assert (job["annotations"]["a"], pod["annotations"]["a"]) == ("2", "1")
    assert "sidecar.istio.io/inject" in job["labels"].keys() - pod["labels"].keys()


def test_an_existing_release_and_helm_template_get_no_tls_unasked():
    own_tls = {"config": '[rpc]\ntls_ca = "/etc/raftmq/secrets/nodes/ca.crt"'}
    for objects in [render(PLAIN), render(PLAIN, cluster=installed(render(PLAIN))), render(own_tls, cluster={})]:
        assert not {"RPC_TLS_CA", "CLUSTER_MANAGE_MEMBERS"} & variables(objects).keys()
    assert not [name for name in render(PLAIN) if name.startswith("Job/")]


def check_of(objects):
    (container,) = objects["Job/raftmq-settings"]["spec"]["template"]["spec"]["containers"]
    return container["command"][-1], {variable["name"]: variable.get("value") for variable in container["env"]}


def test_helm_template_names_each_value_that_it_cannot_choose():
    with pytest.raises(Failed, match=r"(?s)http\.tokenSecret.*mqtt\.requireLogin=true.*cluster\.tlsRequired=false"):
        render({})
    assert variables(render(PLAIN))["RPC_TLS_REQUIRED"] == "false"


def test_an_install_leaves_a_decision_to_the_settings_that_have_it():
    opened = "mqtt.allow_anonymous = true\nhttp.allow_without_token = true\n"
    chosen = {"MQTT_REQUIRE_LOGIN", "HTTP_BEARER_TOKEN"}
    assert not chosen & variables(render({"config": opened}, cluster={})).keys()
    assert chosen <= variables(render({"config": "# mqtt.allow_anonymous = true\n# bearer_token"}, cluster={})).keys()


def test_a_waiver_of_tls_does_not_weaken_the_certificates_of_the_settings():
    assert "RPC_TLS_REQUIRED" not in variables(render(PLAIN | {"config": 'rpc.tls_ca = "ca.crt"'}))


@pytest.mark.parametrize(("chart", "tag"), [("0.6.0", "latest"), (VERSION, "0.6.0")])
def test_an_upgrade_from_an_older_release_chooses_nothing_and_tells_its_check(chart, tag):
    older = installed(render(PLAIN | {"image": {"tag": tag}}))
    older["StatefulSet/raftmq"]["metadata"]["labels"]["helm.sh/chart"] = f"raftmq-{chart}"
    with pytest.raises(Failed, match=r"(?s)http\.generateToken=true.*allow_without_token = true.*cluster\.tlsRequired=false"):
        render({}, cluster=older)
    objects = render({"http": {"generateToken": True}, "cluster": {"generateCertificates": True, "tlsRequired": False}}, cluster=older)
    assert "MQTT_REQUIRE_LOGIN" not in variables(objects)
    command, environment = check_of(objects)
    assert "--exit-code" in command and environment["UPGRADE_FROM_VERSION"] == "0.6.0"
    # Both secrets are still to be generated.
    assert environment["RAFTMQ_HTTP_BEARER_TOKEN"] and environment["RAFTMQ_RPC_TLS_REQUIRED"] == "false"
    assert "UPGRADE_FROM_VERSION" not in check_of(render(PLAIN, cluster=installed(render(PLAIN))))[1]


@pytest.mark.parametrize(
    ("values", "memory", "queues"),
    [
        ({}, "256MiB", None),
        ({"resources": {"requests": {"memory": "1.5Gi"}}, "persistence": {"size": "1G"}}, "1536MiB", "238MiB"),
        ({"resources": {"requests": {"memory": 2**30}}}, "1024MiB", None),
        ({"resources": {"requests": {"memory": "32Mi"}}}, "64MiB", None),
        ({"resources": {"limits": {"memory": "64Gi"}}}, None, "2560MiB"),
        ({"resources": None}, None, None),
        ({"config": "node.max_memory = '1GiB'"}, None, None),
        ({"config": "# max_memory = '1GiB'"}, "256MiB", None),
        ({"env": [{"name": "RAFTMQ_NODE_MAX_MEMORY", "value": "2GiB"}]}, "2GiB", None),
    ],
)
def test_the_budgets_fit_request_and_volume_unless_they_are_set(values, memory, queues):
    found = variables(render(PLAIN | values))
    assert (found.get("NODE_MAX_MEMORY"), found.get("MQTT_MAX_QUEUED_BYTES")) == (memory, queues)


def test_an_upgrade_does_not_lower_the_budget_of_a_release_that_had_its_machine_to_the_request():
    assert variables(render(PLAIN, cluster=installed(render(PLAIN))))["NODE_MAX_MEMORY"] == "256MiB"
    earlier = installed(render(PLAIN | {"config": "node.max_memory = 'auto'"}))
    assert "NODE_MAX_MEMORY" not in variables(render(PLAIN, cluster=earlier))


def test_the_cluster_is_named_after_its_release_unless_it_has_a_name():
    assert variables(render(PLAIN))["CLUSTER_NAME"] == "$(NAMESPACE)/raftmq"
    assert "CLUSTER_NAME" not in variables(render(PLAIN | {"config": "[cluster]\nname = 'plant'"}))


def test_slow_nodes_are_drained_unless_the_settings_forbid_it():
    assert variables(render(PLAIN))["CLUSTER_AUTO_DRAIN"] == "true"
    assert "CLUSTER_AUTO_DRAIN" not in variables(render(PLAIN | {"config": "cluster.auto_drain = false"}))


@pytest.mark.parametrize(("grace", "wait"), [(600, "580s"), (30, "10s"), (6, "0s")])
def test_a_node_waits_as_long_as_its_grace_period_allows(grace, wait):
    assert variables(render(PLAIN | {"terminationGracePeriodSeconds": grace}))["NODE_STOP_WAIT"] == wait


@pytest.mark.parametrize(
    ("change", "values", "reason"),
    [
        ({"Pod/raftmq-1": {}}, {}, "raftmq-1 is missing"),
        ({"Pod/raftmq-2": {"status": {"conditions": [{"type": "Ready", "status": "False"}]}}}, {}, "raftmq-2 is not ready"),
        ({}, {"secrets": ["users"]}, "users does not exist"),
        ({}, {"cluster": {"generateCertificates": True}}, "from off to required"),
        ({"PersistentVolumeClaim/data-raftmq-5": {"status": {"phase": "Bound"}}}, {"replicas": 5}, "delete pvc data-raftmq-5"),
    ],
)
def test_a_dangerous_upgrade_is_refused_unless_the_checks_are_skipped(change, values, reason):
    cluster = installed(render(PLAIN)) | change
    with pytest.raises(Failed, match=reason):
        render(PLAIN | values, cluster=cluster)
    left = hooks(render(PLAIN | values | {"skipChecks": True}, cluster=cluster), "pre-upgrade")
    assert all(name.startswith("Secret/") for name in left)


def test_the_hooks_fit_the_schemas_check_the_new_files_and_get_no_clients():
    cluster = installed(render(EVERYTHING)) | {f"Secret/{name}": {"data": {}} for name in ["123", "tls", "no", "nodes", "users.v1"]}
    objects = render(EVERYTHING | {"replicas": 3, "config": "new"}, cluster=cluster)
    check_schemas(objects.values())
    assert base64.b64decode(objects["Secret/raftmq-new-config"]["data"]["raftmq.toml"]) == b"new"
    volumes = objects["Job/raftmq-settings"]["spec"]["template"]["spec"]["volumes"]
    assert {"name": "config", "secret": {"secretName": "raftmq-new-config"}} in volumes
    assert {"Job/raftmq-settings", "Secret/raftmq-new-definitions"} <= hooks(objects, "pre-rollback")
    for job in ["settings", "members", "rollback", "apply"]:
        labels = objects[f"Job/raftmq-{job}"]["spec"]["template"]["metadata"]["labels"]
        assert not objects["Service/raftmq-nodes"]["spec"]["selector"].items() <= labels.items()


def test_claims_are_deleted_only_after_a_removal_that_has_to_succeed():
    managed, plain = installed(render({"replicas": 5}, cluster={})), installed(render(PLAIN | {"replicas": 5}))
    objects = render({}, cluster=managed)
    check_schemas(objects.values())
    assert members_arguments(objects) == ["3", "remove", "stop", "64", "check"]
    assert hooks(objects, "post-upgrade") == {f"PersistentVolumeClaim/data-raftmq-{pod}" for pod in [4, 5]}
    for values, cluster, arguments in [
        ({"replicas": 5}, managed, ["5", "remove", "warn", "64", "check"]),
        ({"skipChecks": True}, managed, ["3", "remove", "warn", "0", "skip"]),
        (PLAIN, plain, ["3", "refuse", "stop", "64", "check"]),
    ]:
        objects = render(values, cluster=cluster)
        assert (members_arguments(objects), hooks(objects, "post-upgrade")) == (arguments, set())


def test_after_a_full_stop_an_upgrade_asks_no_pod_and_keeps_the_certificates():
    first = render({}, cluster={})
    first["StatefulSet/raftmq"]["spec"]["replicas"] = 0
    claims = {f"PersistentVolumeClaim/data-raftmq-{pod}": {"status": {"phase": "Bound"}} for pod in [1, 2, 3]}
    objects = render({}, cluster=first | claims)
    assert {name for name in hooks(objects, "pre-upgrade") if name.startswith("Job/")} == {"Job/raftmq-settings"}
    pods, former = objects["StatefulSet/raftmq"]["spec"], first["StatefulSet/raftmq"]["spec"]
    assert (pods["replicas"], pods["template"]) == (3, former["template"])


def test_values_that_are_empty_or_absent_after_an_older_chart_work():
    absent = dict.fromkeys(["affinity", "config", "env", "plugins", "podAnnotations", "resources", "secrets", "skipChecks"])
    absent |= dict.fromkeys(["definitions", "jobAnnotations", "jobLabels"])
    absent["cluster"] = dict.fromkeys(["manageMembers", "peersFile", "tlsRequired"])
    objects = render(absent, cluster=installed(render({}, cluster={})))
    assert {"CLUSTER_MANAGE_MEMBERS", "CLUSTER_PEERS_FILE"} <= variables(objects).keys()
    assert {"Job/raftmq-settings", "Job/raftmq-members"} <= hooks(objects, "pre-upgrade")


def test_the_pod_monitor_selects_the_nodes_and_names_their_cluster() -> None:
    assert "PodMonitor/raftmq" not in render(PLAIN | {"podMonitor": None})
    objects = render(EVERYTHING | {"podMonitor": {"enabled": True}}, "north")
    monitor = objects["PodMonitor/north-raftmq"]["spec"]
    assert monitor["selector"] == objects["StatefulSet/north-raftmq"]["spec"]["selector"]
    [endpoint] = monitor["podMetricsEndpoints"]
    assert endpoint["scheme"] == "https"
    assert endpoint["authorization"]["credentials"] == {"name": "no", "key": "read-only-token"}
    assert {"targetLabel": "cluster", "replacement": "north"} in endpoint["relabelings"]
