"""Runs the pods of a rendered StatefulSet as containers, on a network without a way out.

Variables, files, user, probes and host names all come from the manifest. The test decides on addresses, and on when names follow them.
"""

import base64
import http.client
import ipaddress
import json
import re
import ssl
import uuid
from pathlib import Path
from typing import Self

from chart import NAMESPACE, Json
from commands import run


class Pods:
    def __init__(self, image: str, folder: Path, objects: dict[str, Json], secrets: dict[str, dict[str, str]]) -> None:
        self.image, self.folder, self.objects, self.secrets = image, folder, objects, secrets
        self.set = objects["StatefulSet/raftmq"]["spec"]
        self.pod = self.set["template"]["spec"]
        (self.container,) = self.pod["containers"]
        first = self.set["ordinals"]["start"]
        self.ids = list(range(first, first + self.set["replicas"]))
        self.addresses: dict[int, str] = {}
        self.tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        self.tls.check_hostname = False
        self.network = f"raftmq-pods-{uuid.uuid4().hex[:8]}"
        self._write_volumes()
        # The C library reads the file of hosts for each lookup, and asks no name server.
        self._write("nsswitch.conf", "hosts: files\n")
        self.publish_names()

    def __enter__(self) -> Self:
        # Docker finds a free subnet, but allows fixed addresses only in a subnet that the user has named.
        run("docker", "network", "create", "--internal", self.network)
        subnet = run("docker", "network", "inspect", "--format={{(index .IPAM.Config 0).Subnet}}", self.network)
        run("docker", "network", "rm", self.network)
        run("docker", "network", "create", "--internal", "--subnet", subnet, self.network)
        self.unused = (str(ipaddress.ip_network(subnet)[index]) for index in range(10, 100))
        return self

    def __exit__(self, *_: object) -> None:
        for name in run("docker", "ps", "--all", "--format={{.Names}}", f"--filter=name={self.network}").split():
            print(f"-- log of {name}\n{run('sh', '-c', f'docker logs --tail 60 {name} 2>&1')}")
            run("docker", "rm", "--force", name)
        run("docker", "volume", "rm", "--force", *map(self.name, self.ids))
        run("docker", "network", "rm", self.network)

    def upgrade(self, objects: dict[str, Json]) -> None:
        """Follows an upgrade that changes only the files and the number of the pods."""
        template = self.set["template"]
        self.follow(objects)
        assert self.set["template"] == template

    def follow(self, objects: dict[str, Json]) -> None:
        """Takes the objects of a new revision. A pod gets its variables when it starts."""
        # Helm deletes the objects that the new revision lacks, but a secret from a hook belongs to no revision.
        kept = {
            name: each
            for name, each in self.objects.items()
            if each["kind"] == "Secret" and "helm.sh/hook" in each["metadata"].get("annotations", {})
        }
        self.objects, self.set = kept | objects, objects["StatefulSet/raftmq"]["spec"]
        self.pod = self.set["template"]["spec"]
        (self.container,) = self.pod["containers"]
        self.ids = list(range(1, self.set["replicas"] + 1))
        self._write_volumes()

    def check_settings(self, objects: dict[str, Json], image: str) -> str:
        """Runs the job that checks a new revision, with its own variables and files."""
        job = objects["Job/raftmq-settings"]
        pod = job["spec"]["template"]["spec"]
        files = [volume for volume in pod["volumes"] if "emptyDir" not in volume]
        as_pods = self.set | {"template": {"spec": pod | {"volumes": files, "terminationGracePeriodSeconds": 0}}}
        folder = self.folder / uuid.uuid4().hex
        folder.mkdir()
        beside = Pods(image, folder, self.objects | objects | {"StatefulSet/raftmq": {"spec": as_pods}}, self.secrets)
        beside.network = self.network
        return beside.run_hook(job)

    def name(self, pod: int) -> str:
        return f"{self.network}-{pod}"

    def start(self, pod: int, address: str | None = None) -> None:
        """Starts a new container on the pod's volume, by default with an address that no pod has had."""
        self.addresses[pod] = address or next(self.unused)
        options = [f"--name={self.name(pod)}", f"--ip={self.addresses[pod]}", *self._options(pod, self.name(pod))]
        run("docker", "run", "--detach", *options, self.image, *self.container["args"])

    def run_hook(self, job: Json) -> str:
        """Runs the command of a job that has the variables and files of the pods, and returns its output."""
        (container,) = job["spec"]["template"]["spec"]["containers"]
        program, *arguments = (word.replace("$$", "$") for word in container["command"])
        return run("docker", "run", "--rm", f"--entrypoint={program}", *self._options(1, None), self.image, *arguments)

    def _options(self, pod: int, data_volume: str | None) -> list[str]:
        user, limits = self.pod["securityContext"], self.container["securityContext"]
        options = [
            "--no-healthcheck",
            f"--network={self.network}",
            f"--user={user['runAsUser']}:{user['runAsGroup']}",
            f"--read-only={limits['readOnlyRootFilesystem']}",
            f"--stop-timeout={self.pod['terminationGracePeriodSeconds']}",
            *(f"--cap-drop={capability}" for capability in limits["capabilities"]["drop"]),
            *(f"--env={name}={value}" for name, value in self.environment(pod).items()),
            *(f"--volume={self.folder / file}:/etc/{file}:ro" for file in ["hosts", "nsswitch.conf"]),
        ]
        (claim,) = self.set["volumeClaimTemplates"]
        for mount in self.container["volumeMounts"]:
            source = data_volume if mount["name"] == claim["metadata"]["name"] else self.folder / mount["name"]
            if source:
                options.append(f"--volume={source}:{mount['mountPath']}:{'ro' if mount.get('readOnly') else 'rw'}")
        return options

    def delete(self, *pods: int) -> None:
        run("docker", "stop", *map(self.name, pods))
        assert set(run("docker", "wait", *map(self.name, pods)).split()) == {"0"}
        self.kill(*pods)

    def kill(self, *pods: int) -> None:
        run("docker", "rm", "--force", *map(self.name, pods))

    def lose_machine(self, pod: int) -> None:
        """The pod ends, and nothing closes its connections."""
        run("docker", "network", "disconnect", self.network, self.name(pod))
        self.kill(pod)

    def publish_names(self) -> None:
        domain = f"{self.set['serviceName']}.{NAMESPACE}.svc.cluster.local"
        lines = [f"{address} raftmq-{pod}.{domain}\n" for pod, address in self.addresses.items()]
        self._write("hosts", "127.0.0.1 localhost\n" + "".join(lines))

    def execute(self, pod: int, *words: str) -> str:
        return run("docker", "exec", self.name(pod), *words)

    def probe(self, pod: int, kind: str) -> int:
        return self.get(pod, self.container[f"{kind}Probe"]["httpGet"])[0]

    def api(self, pod: int, path: str, token: str) -> tuple[int, Json]:
        status, body = self.get(pod, self.container["readinessProbe"]["httpGet"] | {"path": path}, Authorization=f"Bearer {token}")
        return status, json.loads(body)

    def get(self, pod: int, target: Json, **headers: str) -> tuple[int, bytes]:
        (port,) = (port["containerPort"] for port in self.container["ports"] if port["name"] == target["port"])
        connection = (
            http.client.HTTPSConnection(self.addresses[pod], port, timeout=20, context=self.tls)
            if target["scheme"] == "HTTPS"
            else http.client.HTTPConnection(self.addresses[pod], port, timeout=20)
        )
        try:
            connection.request("GET", target["path"], headers=headers)
            reply = connection.getresponse()
            return reply.status, reply.read()
        finally:
            connection.close()

    def environment(self, pod: int) -> dict[str, str]:
        fields = {
            "metadata.name": f"raftmq-{pod}",
            "metadata.namespace": NAMESPACE,
            "metadata.labels['apps.kubernetes.io/pod-index']": str(pod),
        }
        values: dict[str, str] = {}
        for variable in self.container["env"]:
            match variable.get("valueFrom"):
                case {"fieldRef": {"fieldPath": path}}:
                    value = fields[path]
                case {"secretKeyRef": {"name": name, "key": key}}:
                    value = self.secret(name)[key]
                case _:
                    value = re.sub(r"\$\((\w+)\)", lambda found: values[found[1]], variable["value"])
            values[variable["name"]] = value
        return values

    def secret(self, name: str) -> dict[str, str]:
        """The texts of a secret of the test, or else of the chart."""
        if name in self.secrets:
            return self.secrets[name]
        return {key: base64.b64decode(text).decode() for key, text in self.objects[f"Secret/{name}"].get("data", {}).items()}

    def _write_volumes(self) -> None:
        for volume in self.pod["volumes"]:
            if "configMap" in volume:
                files = self.objects[f"ConfigMap/{volume['configMap']['name']}"]["data"]
            elif "projected" in volume:
                found = (self.objects.get(f"Secret/{source['secret']['name']}", {}) for source in volume["projected"]["sources"])
                files = {key: base64.b64decode(text).decode() for secret in found for key, text in secret.get("data", {}).items()}
            else:
                files = self.secret(volume["secret"]["secretName"])
            (self.folder / volume["name"]).mkdir(exist_ok=True)
            (self.folder / volume["name"]).chmod(0o755)
            for file, text in files.items():
                self._write(f"{volume['name']}/{file}", text)

    def _write(self, file: str, text: str) -> None:
        (self.folder / file).write_text(text)
        (self.folder / file).chmod(0o644)
