"""A Helm release in a namespace of its own, on the real Kubernetes of kubernetes.sh."""

import contextlib
import json
import subprocess
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Self

from chart import Json
from commands import ENVIRONMENT, Failed, await_value, run

KUBERNETES = Path(__file__).with_name("kubernetes.sh")
# Paths on the node.
CHART = "/src/deploy/helm/raftmq"
LOAD = "/src/cluster-tests/deployment/load.py"
# Guards against hangs. A pod can need 30 s for its name, and a rollout has up to five pods.
WAIT_SECONDS = 420
# A lost majority stops the service until DNS has the name of a returning pod, which takes about 30 s.
PAUSE_SECONDS_MAX = 20
# Kubernetes and five nodes share the processors, so the nodes get the timers for slow machines.
TIMERS = {"HEARTBEAT": "300ms", "ELECTION_MIN": "1500ms", "ELECTION_MAX": "3s", "LEASE": "4s"}
VALUES: Json = {
    "image": {"tag": "kubernetes-test"},
    "resources": {"requests": {"cpu": "50m"}},
    "env": [
        *({"name": f"RAFTMQ_CLUSTER_{name}", "value": value} for name, value in TIMERS.items()),
        # For the clients of load.py. mqtt.requireLogin=true has priority.
        {"name": "RAFTMQ_MQTT_ALLOW_ANONYMOUS", "value": "true"},
    ],
}


def on_node(*words: object, stdin: str = "") -> str:
    return run(KUBERNETES, "run", *words, stdin=stdin)


class Release:
    def __init__(self) -> None:
        self.namespace = f"test-{uuid.uuid4().hex[:6]}"

    def __enter__(self) -> Self:
        on_node("kubectl", "create", "namespace", self.namespace)
        on_node("kubectl", "label", "namespace", self.namespace, "pod-security.kubernetes.io/enforce=restricted")
        return self

    def __exit__(self, *_: object) -> None:
        print(self.kubectl("get", "pods,pvc"))
        for pod in self.pods():
            with contextlib.suppress(Failed):
                print(f"-- log of pod {pod}\n{self.kubectl('logs', '--tail=40', f'raftmq-{pod}')}")
        self.kubectl("delete", "statefulsets,jobs", "--all", "--cascade=orphan")
        self.kubectl("delete", "pods", "--all", "--grace-period=1")
        on_node("kubectl", "delete", "namespace", self.namespace, "--wait=false")

    def kubectl(self, *words: object, stdin: str = "") -> str:
        return on_node("kubectl", "--namespace", self.namespace, *words, stdin=stdin)

    def helm(self, *words: object, stdin: str = "") -> str:
        return on_node("helm", "--namespace", self.namespace, *words, stdin=stdin)

    def get(self, name: str) -> Any:
        return json.loads(self.kubectl("get", name, "--output=json"))

    def install(self, *options: str, values: Json | None = None, chart: str = CHART) -> None:
        self.helm("install", "raftmq", chart, "--values=-", *options, stdin=json.dumps(VALUES | (values or {})))
        self.await_rollout()

    def upgrade(self, *options: str) -> str:
        return self.helm("upgrade", "raftmq", CHART, "--reuse-values", *options)

    def refusal(self, *options: str) -> str:
        """The output of an upgrade that must fail, and must change neither the pods nor their files."""

        def state() -> object:
            files = [self.get(name).get("data") for name in ["configmap/raftmq", "secret/raftmq-plugins"]]
            return self.get("statefulset/raftmq")["spec"], files

        before = state()
        try:
            self.upgrade(*options)
        except Failed as failure:
            print(failure)
            assert state() == before
            return str(failure).partition("\n")[2]
        raise AssertionError(f"the upgrade with {options} was not refused")

    def await_rollout(self) -> None:
        def lacking() -> list[str]:
            found = self.get("statefulset/raftmq")
            wanted = dict.fromkeys(["replicas", "updatedReplicas", "readyReplicas"], found["spec"]["replicas"])
            wanted["observedGeneration"] = found["metadata"]["generation"]
            return [f"{field} = {value}" for field, value in wanted.items() if found["status"].get(field) != value]

        self.await_value([], lacking)

    def await_value(self, expected: object, ask: Any, *arguments: object) -> None:
        await_value(expected, ask, *arguments, seconds=WAIT_SECONDS, pause_seconds=2)

    def pods(self) -> dict[int, tuple[str, int]]:
        """The identity of each pod, and the number of its restarts."""
        found = json.loads(self.kubectl("get", "pods", "--selector=app.kubernetes.io/name=raftmq", "--output=json"))
        return {
            int(pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"]): (
                pod["metadata"]["uid"],
                sum(container["restartCount"] for container in pod["status"].get("containerStatuses", [])),
            )
            for pod in found["items"]
        }

    @contextlib.contextmanager
    def down(self, *pods: int) -> Iterator[None]:
        """Kills the pods. Meanwhile their successors find no machine, because they ask for too much disk."""
        names = [f"raftmq-{pod}" for pod in pods]
        limits = [{"type": "Container", "defaultRequest": {"ephemeral-storage": "1Pi"}}]
        obstacle = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "obstacle"}, "spec": {"limits": limits}}
        self.kubectl("create", "--filename=-", stdin=json.dumps(obstacle))
        self.kubectl("delete", "pod", "--grace-period=1", *names)
        self.await_value(True, lambda: set(pods) <= self.pods().keys())
        yield
        self.kubectl("delete", "limitrange", "obstacle")
        self.kubectl("delete", "pod", *names)

    def claims(self) -> list[str]:
        return [claim["metadata"]["name"] for claim in self.get("pvc")["items"]]

    def log(self, pod: int) -> str:
        return self.kubectl("logs", f"raftmq-{pod}")

    def ctl(self, *words: object, pod: int = 1) -> str:
        return self.kubectl("exec", f"raftmq-{pod}", "--", "raftmq", "ctl", *words)

    def serving(self) -> dict[int, bool]:
        """Whether each member is ready."""
        return {node["node_id"]: node.get("ready", False) for node in json.loads(self.ctl("cluster", "--json"))["nodes"]}

    def await_members(self, count: int) -> None:
        self.await_rollout()
        self.await_value(dict.fromkeys(range(1, count + 1), True), self.serving)

    def advice(self, pod: int = 1) -> dict[str, str]:
        """The doctor's remedies by code. Its status is 1 after a critical finding."""
        answer = self.kubectl("exec", f"raftmq-{pod}", "--", "sh", "-c", "raftmq ctl doctor --json || true")
        return {finding["code"]: finding["fix"] for finding in json.loads(answer)["findings"]}

    def mqtt_address(self) -> str:
        return str(self.get("service/raftmq-mqtt")["spec"]["clusterIP"])

    @contextlib.contextmanager
    def load(self) -> Iterator[None]:
        """Sends messages meanwhile. None may be lost, and the service may not stop."""
        line = [str(KUBERNETES), "run", "python3", LOAD, self.mqtt_address()]
        with subprocess.Popen(line, env=ENVIRONMENT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as sender:
            assert sender.stdout and sender.stdout.readline() == "started\n"
            try:
                yield
            finally:
                counts = json.loads(sender.communicate()[0])
                print(f"load: {counts}")
        assert (counts["lost"], counts["acknowledged"]) == (0, counts["sent"]), counts
        assert counts["longest_pause_seconds"] < PAUSE_SECONDS_MAX, counts
