"""pysparkplug's edge node and host meet at a cluster with the plugin raftmq-sparkplug."""

import os
import queue
import subprocess
import tempfile
from pathlib import Path

import paho.mqtt.client as paho
import pysparkplug as psp
import pytest

from nodes import Cluster, eventually

LOCAL = "127.0.0.1"
SECONDS_MAX = 60
CERTIFICATES = "$sparkplug/certificates/"
NODE_BIRTH = "spBv1.0/plant/NBIRTH/line"
DEVICE_BIRTH = "spBv1.0/plant/DBIRTH/line/boiler"


@pytest.fixture
def cluster():
    binary = os.environ["RAFTMQ_BIN"]
    with tempfile.TemporaryDirectory(prefix="sparkplug-", dir="/tmp") as folder:
        cluster = Cluster(binary, Path(folder))
        try:
            url = f"http://{LOCAL}:{cluster[1].ports['http']}"
            subprocess.run([binary, "ctl", "plugin", "load", "raftmq-sparkplug"], env={"RAFTMQ_URL": url}, check=True)
            yield cluster
        finally:
            faults = cluster.stop()
        assert faults == ["node 1: exit status -9"]


def metric(name, value):
    return psp.Metric(timestamp=psp.get_current_timestamp(), name=name, datatype=psp.DataType.INT32, value=value)


def edge_node(node, value):
    edge = psp.EdgeNode("plant", "line", [metric("speed", value)], client=psp.Client(client_id="line"))
    edge.register(psp.Device("boiler", [metric("celsius", value)]))
    edge.connect(LOCAL, port=node.ports["mqtt"])
    return edge


def retained_births(node):
    """The first metric of both certificates, as a new subscriber gets them. pysparkplug cannot subscribe to such topics."""
    arrived, client = queue.Queue(), paho.Client()
    client.on_message = lambda _client, _data, message: arrived.put(message)
    client.connect(LOCAL, node.ports["mqtt"])
    client.subscribe(CERTIFICATES + "#")
    client.loop_start()
    messages = [arrived.get(timeout=SECONDS_MAX) for _ in range(2)]
    client.disconnect()
    client.loop_stop()
    assert all(message.retain for message in messages)
    births = {message.topic.removeprefix(CERTIFICATES): message.payload for message in messages}
    return psp.NBirth.decode(births[NODE_BIRTH]).metrics[0].value, psp.DBirth.decode(births[DEVICE_BIRTH]).metrics[0].value


def test_a_host_follows_an_edge_node_through_the_death_of_its_node(cluster):
    seen, host = queue.Queue(), psp.Client(client_id="host")
    host.subscribe(psp.Topic.from_str("spBv1.0/plant/#"), psp.QoS.AT_LEAST_ONCE, lambda _, message: seen.put(message))
    host.connect(LOCAL, port=cluster[2].ports["mqtt"])
    eventually("the host's subscription", lambda: b"spBv1.0/plant/#" in cluster[1].get("/api/v1/subscriptions"), SECONDS_MAX)

    def expect(*kinds):
        messages = [seen.get(timeout=SECONDS_MAX) for _ in kinds]
        assert [(message.topic.message_type, bool(message.retain)) for message in messages] == [(kind, False) for kind in kinds]
        return messages[-1].payload

    edge_node(cluster[1], 1)
    expect("NBIRTH", "DBIRTH")
    assert retained_births(cluster[3]) == (1, 1)

    cluster[1].process.kill()
    expect("NDEATH")
    assert retained_births(cluster[2]) == (1, 1)

    edge = edge_node(cluster[3], 2)
    expect("NBIRTH", "DBIRTH")
    edge.update_device("boiler", [metric("celsius", 90)])
    assert expect("DDATA").metrics[0].value == 90
    assert retained_births(cluster[2]) == (2, 2)
    edge.disconnect()
    host.disconnect()
