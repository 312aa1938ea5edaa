"""The packages and their unit on Debian, with a real systemd."""

import uuid

import pytest
import trustme

import images
from commands import VERSION, Failed, await_value, make_packages, previous_program, run, small_program
from machine import booted, started

# Debian's rpm does not know the packages that dpkg has installed.
INSTALL = {"deb": "dpkg --install /packages/{}/*.deb", "rpm": "rpm --upgrade --nodeps /packages/{}/*.rpm"}
REMOVE = {"deb": "dpkg --remove raftmq", "rpm": "rpm --erase raftmq"}
CONFIG = "/etc/raftmq/raftmq.toml"
LOGINS = '[plugins]\ndir = "/etc/raftmq/plugins"\ndefault_startups = ["rmqtt-auth-file"]\n'
PUBLISH = "timeout 30 mosquitto_pub -h 127.0.0.1 -q 1 -t hello -m hi"
SUBSCRIBE = "timeout 30 mosquitto_sub -h 127.0.0.1 -q 1 -t hello -c -i keeper"


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("packages")
    binary = small_program(folder)
    for revision in [1, 2]:
        make_packages(binary, folder / str(revision), revision)
    make_packages(small_program(folder, previous_program()), folder / "previous", 1)
    return folder


@pytest.fixture(scope="module")
def image(tmp_path_factory):
    return images.machine(tmp_path_factory.mktemp("image"))


@pytest.fixture
def machine(image, packages):
    with booted(image, packages) as machine:
        yield machine


@pytest.fixture
def installed(machine):
    machine.shell(INSTALL["deb"].format(1))
    return machine


@pytest.fixture
def network():
    """A network without a way out."""
    name = f"raftmq-systemd-{uuid.uuid4().hex[:8]}"
    run("docker", "network", "create", "--internal", name)
    yield name
    run("docker", "network", "rm", name)


def test_the_deb_needs_nothing_beyond_a_bare_debian(packages):
    with started(images.debian(), packages, "exec sleep infinity") as bare:
        bare.shell(INSTALL["deb"].format(1))
        bare.shell(f"setsid --fork setpriv --reuid=raftmq --regid=raftmq --clear-groups raftmq run -f {CONFIG} </dev/null >/tmp/log 2>&1")
        await_value("", bare.shell, "raftmq health || { cat /tmp/log; exit 1; }")
        bare.shell("raftmq ctl publish hello hi")
        bare.shell(INSTALL["deb"].format(2))
        assert "still in /var/lib/raftmq" in bare.shell("dpkg --purge raftmq")
        bare.shell("test ! -e /etc/raftmq; test ! -e /usr/bin/raftmq; test -s /var/lib/raftmq/identity")


@pytest.mark.parametrize("kind", ["deb", "rpm"])
def test_install_start_publish_upgrade_remove(machine, kind):
    assert "systemctl enable --now raftmq" in machine.shell(INSTALL[kind].format(1))
    assert machine.unit("ActiveState") == "inactive"
    assert machine.shell("stat -c %a /etc/raftmq/node.env") == "600"
    assert machine.shell("systemd-analyze verify --man=no raftmq.service 2>&1") == ""
    machine.shell("echo RAFTMQ_NODE_NAME=edited >>/etc/raftmq/node.env")
    # The start returns only when the port is open.
    machine.shell("systemctl enable --now raftmq; bash -c ': </dev/tcp/127.0.0.1/1883'")
    machine.await_service()
    old = machine.unit("MainPID")
    assert machine.shell(f"stat -c %U /proc/{old} /var/lib/raftmq /run/raftmq").split() == ["raftmq"] * 3
    await_value("", machine.shell, f"{SUBSCRIBE} -E; {PUBLISH}")

    machine.shell(INSTALL[kind].format(2))
    machine.await_service()
    new = machine.unit("MainPID")
    assert new != old
    assert machine.unit("UnitFileState") == "enabled"
    await_value(True, lambda: "node edited" in machine.shell(f"journalctl --no-pager _PID={new}"))
    await_value("hi", machine.shell, f"{SUBSCRIBE} -C 1")

    machine.shell(REMOVE[kind])
    assert machine.unit("LoadState") == "not-found"
    assert machine.shell("find /etc/systemd /usr/bin /usr/share -name '*raftmq*'") == ""
    machine.shell(f"test ! -e /proc/{new}; test -s /var/lib/raftmq/identity; grep -q edited /etc/raftmq/node.env*")


@pytest.mark.parametrize("kind", ["deb", "rpm"])
def test_a_node_that_uses_an_older_protocol_keeps_running_until_a_full_stop(machine, kind):
    machine.shell(INSTALL[kind].format("previous"))
    machine.shell("printf '%s\\n' RAFTMQ_CLUSTER_MAX_PROTOCOL_VERSION=17 RAFTMQ_HTTP_BEARER_TOKEN=the-token >>/etc/raftmq/node.env")
    machine.shell("systemctl start raftmq")
    machine.await_service()
    await_value("", machine.shell, f"{SUBSCRIBE} -E; {PUBLISH}")
    old = machine.unit("MainPID")

    output = machine.shell(f"{INSTALL[kind].format(1)} 2>&1")
    assert "systemctl stop raftmq" in output and "1ad730dd" in output
    assert machine.unit("MainPID") == old
    with pytest.raises(Failed, match=r"(?s)status 2.*reinstall"):
        machine.shell("raftmq check")

    machine.shell("sed -i /MAX_PROTOCOL/d /etc/raftmq/node.env; systemctl stop raftmq; systemctl start raftmq")
    machine.await_service()
    assert f'"version":"{VERSION}"' in machine.shell("raftmq ctl cluster --json")
    await_value("hi", machine.shell, f"{SUBSCRIBE} -C 1")


@pytest.mark.parametrize("kind", ["deb", "rpm"])
def test_a_node_of_the_previous_release_keeps_running_until_it_has_the_printed_lines(image, packages, network, kind):
    with booted(image, packages, network) as machine, started(image, packages, "exec sleep infinity", network=network) as other:
        machine.shell(INSTALL[kind].format("previous"))
        settings = 'rpc.addr = "0.0.0.0:5363"\nplugins.dir = "/etc/raftmq/plugins"\n'
        settings += 'plugins.default_startups = ["rmqtt-retainer", "rmqtt-auth-file"]\n'
        machine.write(CONFIG, settings)
        machine.write("/etc/raftmq/plugins/rmqtt-auth-file.toml", 'password_file = "/run/credentials/raftmq.service/passwords"\n')
        # Only the unit knows the token, and the place of the data.
        credentials = "LoadCredential=http.bearer_token:/etc/raftmq/token\nLoadCredential=passwords:/etc/raftmq/passwords\n"
        machine.write("/etc/systemd/system/raftmq.service.d/own.conf", f"[Service]\n{credentials}")
        machine.shell("cd /etc/raftmq; echo the-token >token; echo right | raftmq passwd passwords sensor")
        machine.shell("systemctl daemon-reload; systemctl start raftmq")
        machine.await_service()
        await_value("", machine.shell, f"{PUBLISH} -r -u sensor -P right")
        read = f"timeout 30 mosquitto_sub -h {machine.shell('hostname -i')} -t '#' -C 1"
        assert other.shell(read) == "hi"
        old = machine.unit("MainPID")

        output = machine.shell(f"{INSTALL[kind].format(1)} 2>&1")
        print(output)
        lines = ["rpc.tls_required = false", "mqtt.require_login = true"]
        assert all(line in output for line in [*lines, "NOT RESTARTED"]) and "allow_without_token" not in output
        assert machine.unit("MainPID") == old
        machine.write(CONFIG, settings + "\n".join(lines))
        assert "NOT RESTARTED" not in machine.shell(f"{INSTALL[kind].format(2)} 2>&1")
        machine.await_service()
        assert machine.unit("MainPID") != old
        await_value("hi", other.shell, f"{read} -u sensor -P right")
        for stranger in ["", "-u eve -P made-up"]:
            with pytest.raises(Failed, match="Refused"):
                other.shell(f"{read} {stranger}")


def test_credentials_pass_on_files_that_only_root_can_read(installed):
    authority = trustme.CA()
    certificate = authority.issue_cert("127.0.0.1")
    for name, pem in {"ca": authority.cert_pem, "cert": certificate.cert_chain_pems[0], "key": certificate.private_key_pem}.items():
        installed.write(f"/etc/raftmq/{name}.pem", pem.bytes().decode())
    credentials = "/run/credentials/raftmq.service"
    installed.write(CONFIG, f'{LOGINS}[http]\ntls_certificate = "/etc/raftmq/cert.pem"\ntls_key = "{credentials}/key.pem"\n')
    installed.write("/etc/raftmq/plugins/rmqtt-auth-file.toml", f'password_file = "{credentials}/passwords"\n')
    installed.shell("""
        cd /etc/raftmq
        echo the-token >token
        echo right | raftmq passwd passwords sensor
        chmod 600 key.pem passwords token
        install -D -m 644 -t /etc/systemd/system/raftmq.service.d /usr/share/raftmq/examples/credentials.conf
        systemctl daemon-reload
        systemctl start raftmq
    """)
    installed.await_service()
    await_value("", installed.shell, f"{PUBLISH} -u sensor -P right")
    with pytest.raises(Failed, match="Refused"):
        installed.shell(f"{PUBLISH} -u sensor -P wrong")
    nodes = "RAFTMQ_URL=https://127.0.0.1:6060 RAFTMQ_CA=/etc/raftmq/ca.pem raftmq ctl nodes"
    installed.shell(f"RAFTMQ_TOKEN=the-token {nodes}")
    with pytest.raises(Failed, match="token"):
        installed.shell(nodes)


def test_a_reload_keeps_the_process_and_a_stop_is_announced(installed):
    installed.write(CONFIG, LOGINS)
    installed.write("/etc/raftmq/plugins/rmqtt-auth-file.toml", 'password_file = "/etc/raftmq/passwords"\n')
    passwd = "raftmq passwd /etc/raftmq/passwords sensor"
    installed.shell(f"install -m 640 -g raftmq /dev/null /etc/raftmq/passwords; echo old | {passwd}; systemctl enable --now raftmq")
    installed.await_service()
    process = installed.unit("MainPID")
    with pytest.raises(Failed, match="Refused"):
        installed.shell(f"{PUBLISH} -u sensor -P new")
    installed.shell(f"echo new | {passwd}")
    installed.shell("systemctl reload raftmq")
    await_value("", installed.shell, f"{PUBLISH} -u sensor -P new")
    assert installed.unit("MainPID") == process
    # systemd forgets the state of a stopped unit, unless an active unit refers to it.
    installed.shell("systemctl add-wants basic.target raftmq; systemctl stop raftmq")
    assert (installed.unit("StatusText"), installed.unit("Result")) == ("Stopping", "success")


def test_restarts_have_no_limit_except_for_a_wrong_configuration(installed):
    installed.write("/etc/systemd/system/raftmq.service.d/quick.conf", "[Service]\nRestartSec=50ms\n")
    # The container does not have this address, so each start fails. By default systemd gives up after five.
    installed.write(CONFIG, '[mqtt]\naddr = "192.0.2.1:1883"\n')
    installed.shell("systemctl daemon-reload; systemctl start --no-block raftmq")
    await_value(True, lambda: int(installed.unit("NRestarts")) > 7)
    installed.write(CONFIG, "")
    installed.await_service()

    installed.write(CONFIG, "[mqtt]\nmax_qos = 7\n")
    installed.shell(f"kill -9 {installed.unit('MainPID')}")
    await_value("failed", installed.unit, "ActiveState")
    assert installed.unit("ExecMainStatus") == "2"
