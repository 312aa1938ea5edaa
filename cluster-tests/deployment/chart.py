"""Renders the Helm chart."""

import json
import shutil
import tempfile
from pathlib import Path
from typing import Any

import yaml

from commands import ROOT, run

CHART = ROOT / "deploy/helm/raftmq"
OLDEST_KUBERNETES = "1.28"
NAMESPACE = "iot"
# Takes the place of the chart's only lookup. The long tests use the real one.
FIND = """{{- define "raftmq.find" -}}
{{ get ((first .).Files.Get "cluster.json" | fromJson) (print (index . 2) "/" (index . 3)) | default dict | toJson }}
{{- end }}"""

Json = dict[str, Any]

# The decisions without which `helm template` stops: no TLS between the nodes, no token, and logins as the nodes decide.
PLAIN: Json = {"cluster": {"tlsRequired": False}, "http": {"generateToken": False}, "mqtt": {"requireLogin": False}}


def render(values: Json, release: str = "raftmq", cluster: dict[str, Json] | None = None, source: Path = CHART) -> dict[str, Json]:
    """The objects, by `kind/name`. With `cluster`, the chart finds these objects, as in an install or an upgrade."""
    options = ["--namespace", NAMESPACE, "--kube-version", OLDEST_KUBERNETES, "--values", "-"]
    with tempfile.TemporaryDirectory() as folder:
        chart = shutil.copytree(source, Path(folder, "raftmq"))
        if cluster is not None:
            sets = [each for name, each in cluster.items() if name.startswith("StatefulSet/")]
            (chart / "cluster.json").write_text(json.dumps(cluster | {"StatefulSet/": {"items": sets}}))
            (chart / "templates/_find.tpl").write_text(FIND)
            options += ["--is-upgrade"] if cluster else []
        text = run("helm", "template", release, chart, *options, stdin=json.dumps(values))
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in yaml.safe_load_all(text) if each}


def installed(objects: dict[str, Json]) -> dict[str, Json]:
    """The objects with a ready pod and a claim for each replica."""
    pods = objects["StatefulSet/raftmq"]["spec"]
    ready = pods["template"] | {"status": {"conditions": [{"type": "Ready", "status": "True"}]}}
    objects = dict(objects)
    for name in (f"raftmq-{pod + 1}" for pod in range(pods["replicas"])):
        objects[f"Pod/{name}"] = ready
        objects[f"PersistentVolumeClaim/data-{name}"] = pods["volumeClaimTemplates"][0] | {"metadata": {"name": f"data-{name}"}}
    return objects
