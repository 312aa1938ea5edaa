"""Uses the client that run.sh has generated from the OpenAPI document. Arguments: the API's URL and its token."""

import importlib
import inspect
import pkgutil
import sys

from generated import AuthenticatedClient, api, models
from generated.api.backup import export_backup
from generated.api.banned import ban, get_banned, unban_named
from generated.api.clients import get_clients, kick_offlines
from generated.api.cluster import get_cluster_doctor
from generated.api.health import check_node_health
from generated.api.mqtt import publish
from generated.api.nodes import get_nodes
from generated.api.retains import get_retains
from generated.api.routes import get_route, get_route_explanation

client = AuthenticatedClient(sys.argv[1], token=sys.argv[2], raise_on_unexpected_status=True, timeout=60)


def call(operation, *path, **arguments):
    response = operation.sync_detailed(*path, client=client, **arguments)
    assert response.status_code == 200, (operation.__name__, response.content)
    return response.parsed


# Node 3 is down, so the lists have both kinds of rows, and the doctor has a finding.
assert [node.running for node in call(get_nodes)] == [True, True, False]
assert check_node_health.sync(3, client=client).running is False
assert "generated" in [row.clientid for row in call(get_clients)]
assert [route.node_id for route in call(get_route, "generated/1") if route.topic == "generated/#"] == [3]
assert models.Outcome.QUEUED in [row.outcome for row in call(get_route_explanation, topic="generated/1", qos=1).subscribers]
assert models.Severity.CRITICAL in [finding.severity for finding in call(get_cluster_doctor).findings]

assert call(publish, body=models.Publication(topic="generated/1", payload="hello", qos=1, retain=True)) == "ok"
assert [row.topic for row in call(get_retains, topic_filter="generated/+").items] == ["generated/1"]
assert call(kick_offlines, clientid="generated", dry_run=True).count == 1

call(ban, body=models.BanRequest(as_=models.BanAs.CLIENTID, who="intruder"))
assert "intruder" in [row.who for row in call(get_banned)]
call(unban_named, as_=models.UnbanNamedAs.CLIENTID, who="intruder")

assert call(export_backup).payload.read().startswith(b"RAFTMQBK")

# Every operation can be imported, and every GET without arguments reads its answer.
for module in pkgutil.walk_packages(api.__path__, "generated.api."):
    operation = importlib.import_module(module.name)
    if module.name.rpartition(".")[2].startswith("get_"):
        parameters = inspect.signature(operation.sync_detailed).parameters.values()
        if [parameter.name for parameter in parameters if parameter.default is parameter.empty] == ["client"]:
            call(operation)
