"""paho_c_sub, the subscriber of Eclipse Paho C. The library takes only one packet from a WebSocket frame."""

import re
import subprocess

import pytest

from nodes import eventually
from paho_client import SECONDS, Client

SCHEMES = {"mqtt": "tcp", "tls": "ssl", "ws": "ws", "wss": "wss"}


@pytest.mark.parametrize("listener", SCHEMES)
@pytest.mark.parametrize(("version", "qos"), [("311", 0), ("311", 1), ("5", 2)])
def test_retained_messages_and_a_burst_arrive_before_any_ping(cluster, name, tmp_path, listener, version, qos):
    retained = [f"retained-{number:02}" for number in range(20)]
    burst = [f"live-{number}" for number in range(50)] + ["large" * 20_000, "last"]
    url = f"{SCHEMES[listener]}://localhost:{cluster[1].ports[listener]}"
    command = ["paho_c_sub", "-c", url, "-i", name, "-t", f"{name}/#", "-V", version, "-q", str(qos), "-k", "600"]
    command += ["--cafile", cluster.certificates.ca]
    output = tmp_path / "output"

    def has_printed(expected: list[str]) -> bool:
        # With a wildcard, the line of a message has its length, its topic, a tab and its payload.
        return re.findall("\t(.*)", output.read_text()) == expected

    with Client(cluster[2], cluster.certificates, f"{name}-pub") as publisher, output.open("w") as file:
        for sent in [publisher.start_publish(f"{name}/{text}", text, 1, retain=True) for text in retained]:
            sent.wait_for_publish(SECONDS)
        with subprocess.Popen(command, stdout=file) as subscriber:
            try:
                eventually("the retained messages", lambda: has_printed(retained))
                for text in burst:
                    publisher.start_publish(f"{name}/live", text, qos)
                eventually("the burst", lambda: has_printed(retained + burst))
            finally:
                subscriber.kill()
