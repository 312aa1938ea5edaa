"""Renders the Helm chart."""

import json
from typing import Any

import yaml

from commands import ROOT, run

CHART = ROOT / "deploy/helm/raftmq"
OLDEST_KUBERNETES = "1.28"
NAMESPACE = "iot"

Json = dict[str, Any]


def render(values: Json, release: str = "raftmq") -> dict[str, Json]:
    """The objects, by `kind/name`."""
    options = ["--namespace", NAMESPACE, "--kube-version", OLDEST_KUBERNETES, "--values", "-"]
    text = run("helm", "template", release, CHART, *options, stdin=json.dumps(values))
    return {f"{each['kind']}/{each['metadata']['name']}": each for each in yaml.safe_load_all(text) if each}
