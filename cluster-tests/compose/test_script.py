"""The parts of cluster.sh that need no container."""

import os
import signal
import subprocess

import pytest

from checkout import ROOT


def shell(folder, commands):
    prelude = f'say() {{ echo "$*"; }}; fail() {{ exit 1; }}; . "{ROOT}/deploy/lib/env.sh"; . "{ROOT}/deploy/lib/folder.sh"; '
    # A background job ignores SIGINT, and nohup SIGHUP. Bash cannot trap a signal that it inherits as ignored.
    line = ["env", "--default-signal", "bash", "-euo", "pipefail", "-c", prelude + commands]
    return subprocess.Popen(line, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, start_new_session=True)


@pytest.mark.parametrize(
    "text",
    [
        'API_SCHEME="https"\n',
        "API_SCHEME='https'",
        '\ufeffAPI_SCHEME="https"\r\n',
        "export API_SCHEME = https # TLS\n",
        "export\tAPI_SCHEME\t=\thttps\t# TLS\n",
        "API_SCHEME: https\n",
        "API_SCHEME=https\nNOTE='a\nAPI_SCHEME=http'\n",
        'API_SCHEME=http\nAPI_SCHEME="https" # "TLS"\n#API_SCHEME=http\n',
    ],
)
def test_a_variable_is_read_as_people_write_it(tmp_path, text):
    (tmp_path / ".env").write_text(text)
    assert shell(tmp_path, "export API_SCHEME=http; read_env; printenv API_SCHEME || variable API_SCHEME").communicate()[0] == "https\n"


@pytest.mark.skipif(os.getuid() != 0, reason="needs root")
def test_root_leaves_the_variables_to_their_owner(tmp_path):
    assert shell(tmp_path, "touch .env; chown 1234 .env; store A b; stat -c %u .env").communicate()[0] == "1234\n"


def test_the_lock_ends_with_its_process(tmp_path):
    holder = shell(tmp_path, "lock; echo locked; exec sleep 600")
    assert holder.stdout.readline() == "locked\n"
    second = shell(tmp_path, "lock").wait()
    holder.kill()
    holder.wait()
    assert (second, shell(tmp_path, "lock").wait()) == (1, 0)


@pytest.mark.parametrize("cause", [signal.SIGINT, signal.SIGHUP, signal.SIGTERM])
def test_an_interrupted_task_finishes_its_step_and_begins_no_other(tmp_path, cause):
    os.mkfifo(tmp_path / "gate")
    task = shell(tmp_path, "uninterrupted sh -c 'echo began; cat gate'; echo next")
    assert task.stdout.readline() == "began\n"
    os.killpg(task.pid, cause)
    assert "Finishing" in task.stdout.readline()
    (tmp_path / "gate").write_text("finished")
    assert (task.stdout.read(), task.wait()) == ("finished", 130)


def test_a_failed_step_ends_the_task(tmp_path):
    task = shell(tmp_path, "step() { false; echo on; }; uninterrupted step; echo next")
    assert (task.communicate()[0], task.returncode) == ("", 1)
