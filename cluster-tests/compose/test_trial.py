"""The README's trial of 0.6.0 gets this release, while a second machine tries to read it. The tests run in order."""

import os
import re
from collections.abc import Iterator

import pytest

from checkout import Checkout
from devices import soon

ROLLOUT = f"./cluster.sh rollout --image {os.environ['NEW_IMAGE']}"
SECRET = "payload-of-the-trial"

pytestmark = pytest.mark.skipif("PREVIOUS_IMAGE" not in os.environ or os.getuid() != 0, reason="needs the program of 0.6.0, and root")


class Trial(Checkout):
    """Its .env names neither port. Free ports take the place of 1883 and 6060 in the defaults of the compose file."""

    def use_free_ports(self) -> None:
        self.run("sed -i -E '/^(MQTT|HTTP)_PORT=/d' .env")
        self.run(f"sed -i 's/1883}}/{self.ports['MQTT']}}}/; s/6060}}/{self.ports['HTTP']}}}/' docker-compose.yml")

    def doors_that_leak(self, host: str = "localhost", prefix: str = "") -> set[str]:
        readers = {
            "mqtt": f"mosquitto_sub -h {host} -p {self.ports['MQTT']} -u eve -P made-up -t '#' -C 1 -W 5",
            "http": f"curl -s --noproxy '*' -m 5 http://{host}:{self.ports['HTTP']}/api/v1/backup --output - | tr -cd '[:print:]'",
        }
        return {door for door, command in readers.items() if SECRET in self.attempt(f"{prefix} {command}").stdout}


@pytest.fixture(scope="module")
def trial(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Trial]:
    trial = Trial(tmp_path_factory.mktemp("trial"))
    trial.use_free_ports()
    try:
        trial.run("docker compose up -d --no-build")
        publish = f"mosquitto_pub -p {trial.ports['MQTT']} -q 1 -r -t secret -m {SECRET}"
        soon("the trial serves", lambda: trial.attempt(publish).returncode == 0)
        trial.pull()
        trial.use_free_ports()
        yield trial
    finally:
        print(trial.attempt("docker compose logs --no-color --tail 8").stdout)
        trial.run("docker compose down --volumes -t 1")


@pytest.fixture(scope="module")
def stranger(trial: Trial) -> Iterator[tuple[str, str]]:
    """The address of this machine for a second one, and the prefix of a command that runs in the network namespace of that one."""
    container = trial.run("docker run --detach --rm debian:bookworm-slim sleep infinity").strip()
    try:
        fields = "{{.NetworkSettings.Networks.bridge.Gateway}} {{.State.Pid}}"
        host, process = trial.run(f"docker inspect -f '{fields}' {container}").split()
        yield host, f"nsenter --net --target {process}"
    finally:
        trial.run(f"docker rm --force {container}")


def test_the_roll_out_stops_until_the_operator_has_decided_and_then_closes_both_ports(trial: Trial, stranger: tuple[str, str]) -> None:
    soon("0.6.0 is open", lambda: trial.doors_that_leak(*stranger) == {"mqtt", "http"})
    before = trial.run("docker compose ps -q")
    refusal = trial.attempt(f"{ROLLOUT} --yes")
    print(refusal.stderr)
    assert refusal.returncode == 1 and "mqtt.allow_anonymous = true" in refusal.stderr
    assert f"MQTT_PORT={trial.ports['MQTT']}\n" in trial.run("cat .env")
    # 0.6.0 accepts the new files, so there is a way back.
    trial.run("./cluster.sh check")
    trial.refuses("./cluster.sh replace 2 --yes", "would take them for local")

    (closing,) = re.findall(r"MQTT_PORT=127\S+", refusal.stderr)
    trial.run(f"sed -i 's/^MQTT_PORT=.*/{closing}/' .env")
    trial.refuses(ROLLOUT, "add --yes")
    assert trial.run("docker compose ps -q") == before
    assert trial.run(f"{ROLLOUT} --yes").partition("Node 1: draining")[0].count("HAProxy: restarting") == 1
    assert trial.doors_that_leak() == {"mqtt", "http"}
    assert trial.doors_that_leak(*stranger) == set()
    assert "PASS" in trial.follow("Verify")


def test_a_port_opens_only_after_the_nodes_know_it_and_admits_no_stranger(trial: Trial, stranger: tuple[str, str]) -> None:
    override = trial.folder / "docker-compose.override.yml"
    usual = override.read_text()
    override.write_text(usual.replace('"services": {', f'"services": {{"haproxy": {{"ports": ["{trial.ports["MQTTS"] + 1000}:1883"]}}, '))
    trial.refuses("./cluster.sh rollout --yes", "a compose file publishes 0.0.0.0")
    override.write_text(usual)

    trial.run(f"sed -i 's/^MQTT_PORT=.*/MQTT_PORT={trial.ports['MQTT']}/' .env; echo HTTP_PORT={trial.ports['HTTP']} >>.env")
    trial.refuses("./cluster.sh compose up -d haproxy", "take for local")
    assert "HAProxy: restarting" in trial.run("./cluster.sh rollout --yes").partition("Node 3: restarting")[2]
    host, prefix = stranger
    refused = f"{prefix} mosquitto_sub -h {host} -p {trial.ports['MQTT']} -u eve -P made-up -t '#' -C 1 -W 5"
    soon("the refusal of a node", lambda: "not authorised" in trial.attempt(refused).stderr)
    assert trial.doors_that_leak(*stranger) == set()
    assert "PASS" in trial.follow("Verify")
