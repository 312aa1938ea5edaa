"""The files that cluster.sh derives from .env and from the listeners. These tests need no container."""

import os
import re
import subprocess

import pytest

from checkout import ROOT

PROGRAM = os.environ["RAFTMQ_BIN"]
COMPOSE_PLUGIN = ROOT / "target/tools/docker-compose=2/bin/docker-compose"
MACHINES = "10.0.0.1 {} 10.0.0.12 --shared-address 10.0.0.100 --interface eth0"
LISTENERS = """
[listener.new]
addr = "0.0.0.0:18884"
[listener.private]
addr = "0.0.0.0:18885"
[listener.local]
addr = "127.0.0.1:18886"
[listener.direct]
addr = "0.0.0.0:18887"
proxy_protocol = "off"
"""


def init(parent, machines=""):
    subprocess.run([PROGRAM, "init", "--compose", *machines.split(), "--out", parent / "plant"], check=True, capture_output=True)
    return parent / "plant"


def shell(folder, commands):
    prelude = f'say() {{ echo "$*"; }}; fail() {{ exit 1; }}; scratch=$PWD/..; for part in "{ROOT}"/deploy/lib/*; do . "$part"; done; '
    line = ["bash", "-euo", "pipefail", "-c", prelude + commands]
    return subprocess.run(line, cwd=folder, env={"PATH": os.environ["PATH"]}, check=True, stdout=subprocess.PIPE, text=True).stdout


def texts(folder):
    files = [file for file in folder.rglob("*") if file.is_file() and file.suffix not in (".crt", ".key") and file.name != ".env"]
    return {str(file.relative_to(folder)): file.read_text() for file in files}


def test_script_hands_on_each_setting_and_nothing_else(tmp_path):
    plant = init(tmp_path)
    (plant / "docker-compose.override.yml").write_text("services: {raftmq1: {image: 'raftmq:${RAFTMQ_NODE_TAG}'}}")
    others = "RAFTMQ_IMAGE=x\nRAFTMQ_URL=x\nRAFTMQ_NODE_TAG=x\n#RAFTMQ_LOG_A=x\nPASSWORD='x\nRAFTMQ_LOG_B=x'\nRAFTMQ_MINE=x\n"
    as_they_are = "RMQTT_D='a\nb'\nraftmq_log_e=\"#\" # why\nRAFTMQ_NODE_ID=1\nRAFTMQ_CLUSTER_X=1"
    (plant / ".env").write_text(f"\ufeffexport RAFTMQ_LISTENER_C = 1\r\n{others}{as_they_are}")
    assert shell(plant, "collect_settings; tail -n +2 $(variable NODE_SETTINGS)") == f"RAFTMQ_LISTENER_C=1\n{as_they_are}\n"
    assert (plant / ".env.settings").stat().st_mode & 0o007 == 0
    (plant / "compose.more.yml").write_text("services: {raftmq1: {environment: {RAFTMQ_CLUSTER_X: 2}}}")
    assert re.findall(r"warning: (\w+)", shell(plant, "warn_of_idle_settings 2>&1")) == ["RAFTMQ_MINE", "RAFTMQ_CLUSTER_X"]
    assert shell(plant, "sed -i '/NODE_SETTINGS/!d' .env; collect_settings; tail -n +2 .env.settings").strip() == ""


def test_script_hands_on_each_form_of_compose_and_names_the_other_lines(tmp_path):
    plant = init(tmp_path)
    readable = "RAFTMQ_MQTT_A: false\nexport\tRAFTMQ_MQTT_B\t=\t1\n\tRAFTMQ_MQTT_C:2\n# note\n\nFROM_THE_SHELL\n"
    (plant / ".env").write_bytes(f"{readable}RAFTMQ_MQTT_D secret\nA=1\rB=2\nC='secret\n".encode())
    assert shell(plant, "lines_of_env ^RAFTMQ") == "RAFTMQ_MQTT_A=false\nRAFTMQ_MQTT_B=1\nRAFTMQ_MQTT_C=2\n"
    warnings = shell(plant, "warn_of_unreadable_lines 2>&1")
    assert re.findall(r"line (\d+) of .env", warnings) == ["7", "8", "9"] and "secret" not in warnings


@pytest.mark.skipif(not COMPOSE_PLUGIN.exists(), reason="needs Compose 2")
def test_script_asks_compose_for_the_values(tmp_path):
    (tmp_path / ".env").write_text('BASE: 80\nPORT="${BASE}83" # why\nTEXT="a\\"b"\n')
    values = shell(tmp_path, f"tool=('{COMPOSE_PLUGIN}'); read_env; variable PORT; variable TEXT; store BASE 90; grep -c BASE .env")
    assert values == '8083\na"b\n2\n'


def test_script_shows_the_changed_settings_of_the_file(tmp_path):
    plant = init(tmp_path)
    preview = f"(printenv; echo --- settings; {PROGRAM} config --id 1 -f site/config/raftmq.toml) >../preview-1; "
    shell(plant, preview + "record_settings 1")
    assert shell(plant, "changed_settings 1") == ""
    shell(plant, "sed -i '/^\\[mqtt\\]/a max_inflight = 500' site/config/raftmq.toml")
    assert shell(plant, preview + "changed_settings 1") == "mqtt.max_inflight: not set -> 500\n"


def test_script_opens_port_443_and_ipv6_on_three_machines(tmp_path):
    plant = init(tmp_path, MACHINES.format("10.0.0.2"))
    preview = f"(printenv; echo --- settings; {PROGRAM} config --id 1 -f site/config/raftmq.toml) >../preview-1"
    binds = f"dockers[1]=any; {preview}; derive_ports 1; derive_ports 1; grep -oE 'bind :+(443|8883|6060)' haproxy/haproxy.cfg | sort"
    shell(plant, "sed -i s/18883/10443/ site/config/raftmq.toml")
    plain = ["bind :443", "bind :6060", "bind :8883"]
    assert shell(plant, binds).splitlines() == plain
    assert shell(plant, f"store IPV6 yes; {binds}").splitlines() == [*plain, "bind :::443", "bind :::8883"]
    assert shell(plant, f"store IPV6 no; {binds}").splitlines() == plain


def test_script_knows_each_group_of_settings(tmp_path):
    plant = init(tmp_path)
    groups = re.findall(r"^\[(\w+)\]", shell(plant, f"{PROGRAM} config --print-default"), re.MULTILINE)
    (plant / ".env").write_text("".join(f"RAFTMQ_{group.upper()}_A=1\n" for group in groups))
    assert shell(plant, "collect_settings; grep -c _A= .env.settings") == f"{len(groups)}\n"


def test_script_keeps_back_the_names_that_the_program_refuses(tmp_path):
    plant = init(tmp_path)
    (tmp_path / "raftmq").symlink_to(PROGRAM)
    image = f'image=any; in_image() {{ PATH="{tmp_path}:$PATH" sh -ec "$1" sh "${{@:2}}"; }}; '
    # A later command reuses the answer, and has no image.
    passed = "collect_settings; follow_names_in_env; tail -n +2 .env.settings"
    settings = "RAFTMQ_MQTT_MAX_INFLIGHT=wrong\nraftmq_log_format=json\nRAFTMQ_LISTENER_A_ADDR=0.0.0.0:1\nRMQTT_PLUGIN_A_B=1\n"
    own = ["RAFTMQ_MQTT_PORT", "RAFTMQ_HOST", "RAFTMQ_HTTP_URL", "raftmq_http_port", "RAFTMQ_LISTENER_A", "RAFTMQ_LISTENER_A_PORT"]
    for names, kept in [(["RAFTMQ_LOG_FORMATT"], ""), ([*own, "RAFTMQ_LOG_FORMATT"], settings)]:
        (plant / ".env").write_text("".join(f"{name}=1\n" for name in names) + kept)
        shell(plant, image + "collect_settings; sort_out_settings")
        assert shell(plant, "name_image() { echo asked; }; " + passed).strip() == kept.strip()
        warnings = shell(plant, "warn_of_idle_settings 2>&1")
        assert re.findall(r"warning: (\w+) in .env is no setting", warnings) == names
        assert 'Did you mean "RAFTMQ_LOG_FORMAT"?' in warnings


def test_script_shows_changed_variables_without_their_secrets(tmp_path):
    (tmp_path / "old").write_text("RAFTMQ_A=1\nRAFTMQ_B=1\nRAFTMQ_C=1\nRAFTMQ_D=\nRAFTMQ_X_TOKEN=old\nHOME=/a\n")
    (tmp_path / "new").write_text("RAFTMQ_A=1\nRAFTMQ_B=2=2\nRAFTMQ_X_TOKEN=new\nHOME=/b\n")
    changes = shell(init(tmp_path), "changed_variables ../old ../new | sort")
    assert changes == "RAFTMQ_B: 1 -> 2=2\nRAFTMQ_C: 1 -> not set\nRAFTMQ_X_TOKEN: a new value\n"


@pytest.mark.parametrize(
    ("machines", "added"),
    [("", ["bind :18884", '- "${PORT_18884:-18884}:18884"']), (MACHINES.format("10.0.0.2"), ["bind :8884"])],
)
def test_script_lets_a_port_come_and_go_with_its_listener(tmp_path, machines, added):
    plant = init(tmp_path, machines)
    (plant / "docker-compose.override.yml").write_text("services: {app: {command: 'mqtt://raftmq1:18884'}}")
    before = texts(plant)
    derive = f"""{"dockers[1]=any;" if machines else ""} store PRIVATE_PORTS 18885
        (printenv; echo --- settings; {PROGRAM} config --id 1 -f ../raftmq.toml) >../preview-1; derive_ports 1; derive_ports 1"""
    (tmp_path / "raftmq.toml").write_text(before["site/config/raftmq.toml"] + LISTENERS)
    shell(plant, derive)
    lines = [line for name, text in texts(plant).items() for line in text.splitlines() if line not in before[name].splitlines()]
    assert sorted(line.split(" #")[0].strip() for line in lines) == sorted(added)
    (tmp_path / "raftmq.toml").write_text(before["site/config/raftmq.toml"])
    shell(plant, derive)
    assert texts(plant) == before


# The output of `config` in docker-compose 1.29 and in Compose 2.
COMPOSE_1 = """services:
  haproxy:
    ports:
    - published: 1883
      target: 1883
    - 127.0.0.1::8883/tcp
    - 127.0.0.1:16060:6060/tcp
    restart: always
  other:
    ports:
    - 0.0.0.0:1:6060/tcp
"""
COMPOSE_2 = """services:
  haproxy:
    ports:
      - mode: ingress
        target: 1883
        published: "1883"
        protocol: tcp
      - mode: ingress
        host_ip: 127.0.0.1
        target: 8883
        protocol: tcp
      - mode: ingress
        host_ip: 127.0.0.1
        target: 6060
        published: "16060"
  other:
    ports:
      - target: 6060
"""


@pytest.mark.parametrize("config", [COMPOSE_1, COMPOSE_2])
def test_script_finds_a_port_that_is_wider_than_the_nodes_believe(tmp_path, config):
    (tmp_path / "config").write_text(config)
    mappings = "wanted_mappings haproxy <config"
    assert shell(tmp_path, mappings) == "0.0.0.0 1883 1883\n127.0.0.1 0 8883\n127.0.0.1 16060 6060\n"
    for variables, expected in [
        ("PUBLISHED_MQTT_PORT=127.0.0.1:1883", "0.0.0.0 1883 1883\n"),
        ('PUBLISHED_MQTT_PORT: "[::1]:1883"', "0.0.0.0 1883 1883\n"),
        ("PUBLISHED_MQTT_PORT=1883 PUBLISHED_HTTP_PORT=127.0.0.1:16060", ""),
    ]:
        assert shell(tmp_path, f"{mappings} | exposed '{variables}'") == expected


def test_the_http_port_follows_node_by_node(tmp_path):
    plant = init(tmp_path, MACHINES.format("10.0.0.2"))
    before = texts(plant)
    cluster = "nodes=(1 2 3) hosts=('' 10.0.0.1 10.0.0.2 10.0.0.12) dockers[1]=any; "
    first_node = cluster + "derive_http_port 18443 >/dev/null; move_http_port 1 16060 18443; "
    assert shell(plant, first_node + "checked_port 1; checked_port 2") == "18443\n16060\n"
    # The operator undoes the change after the first node.
    shell(plant, cluster + "derive_http_port 16060; move_http_port 1 18443 16060")
    assert texts(plant) == before
    shell(plant, first_node + "derive_http_port 18443; move_http_port 3 16060 18443; move_http_port 2 16060 18443")
    for name in ("haproxy/haproxy.cfg", "monitoring/https.yml"):
        assert texts(plant)[name] == before[name].replace("16060", "18443").replace("bind :6060", "bind :8443")


@pytest.mark.parametrize(("bound", "port"), [(7000, 18443), (6060, 7000)])
def test_the_http_port_leaves_an_edited_or_impossible_bind_alone(tmp_path, bound, port):
    plant = init(tmp_path, MACHINES.format("10.0.0.2"))
    shell(plant, f"sed -i 's/bind :6060/bind :{bound}/' haproxy/haproxy.cfg")
    before = texts(plant)
    shell(plant, f"dockers[1]=any; derive_http_port {port}")
    assert texts(plant) == before


def test_a_log_names_the_commands_of_the_folder(tmp_path):
    lines = ["see raftmq ctl doctor", "Use an empty data directory. Or: raftmq recover --data-dir DIR --dry-run", "'raftmq recover --help'"]
    (tmp_path / "log").write_text("\n".join([*lines, ""]))
    shown = shell(init(tmp_path), "with_commands_of_script 2 <../log 2>&1")
    assert "raftmq" not in shown
    assert re.findall(r"\./cluster\.sh ([\w -]+)", shown) == ["ctl doctor", "recover", "recover", "replace 2"]


def test_script_gives_a_moved_machine_the_files_of_a_new_folder(tmp_path):
    plant = init(tmp_path / "old", MACHINES.format("10.0.0.10"))
    assert shell(plant, "planned_address $(planned_host 2)") == "10.0.0.10\n"
    shell(plant, "move_files 10.0.0.10 10.0.0.7 10.0.0.10 10.0.0.7")
    assert texts(plant) == texts(init(tmp_path / "new", MACHINES.format("10.0.0.7")))


def test_script_replaces_a_name_only_where_it_is_a_host(tmp_path):
    plant = init(tmp_path, MACHINES.format("10.0.0.2"))
    before = texts(plant)
    shell(plant, "move_files 10.0.0.2 mqtt 10.0.0.2 10.0.0.7")
    settings = (plant / "site/config/raftmq.toml").read_text()
    assert '"2@mqtt:5363"' in settings and '"10.0.0.7/32"' in settings
    assert "updated" not in shell(plant, f"{PROGRAM} init --update --out .")
    shell(plant, "move_files mqtt 10.0.0.2 $(planned_address mqtt) 10.0.0.2")
    assert texts(plant) == before


def test_script_keeps_the_edits_of_a_keepalived_that_gets_new_peers(tmp_path):
    plant = init(tmp_path, MACHINES.format("10.0.0.2"))
    wanted = (plant / "keepalived/10.0.0.1.conf").read_text().replace("eth0", "ens3")
    (tmp_path / "installed").write_text(wanted.replace("10.0.0.2", "10.0.0.99"))
    assert shell(plant, "with_peers_of keepalived/10.0.0.1.conf <../installed") == wanted
