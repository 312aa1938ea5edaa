"""Tests the installation, the progress lines and the report of scripts/test, with temporary files and stand-ins for sudo and apt."""

import os
import pty
import shutil
import signal
import subprocess
import tempfile
import unittest
from contextlib import suppress
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Only guards against a hang.
PATIENCE_SECONDS = 120
INSTALL = '. scripts/tools.sh; policy_file=$FOLDER/policy; progress_seconds=0.05; sudo_consent={}; install_tools jq kcat'
STEPS = ". scripts/tools.sh; . scripts/testing/steps.sh; . scripts/testing/report.sh; progress_seconds=0.05; "


class Machine(unittest.TestCase):
    """An ordinary user whose sudo needs no password. Each stand-in records its calls."""

    def setUp(self) -> None:
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = Path(folder.name)
        self.policy = self.folder / "policy"
        (self.folder / "calls").touch()
        for name in ("cargo", "cargo-nextest", "dpkg", "micromamba", "rustc", "rustup", "service", "systemctl"):
            self.stand_in(name, "true")
        self.stand_in("id", "echo 1000")
        self.stand_in("sudo", '[ "$1" != -n ] || shift; exec "$@"')
        self.during_installation('"$FOLDER/policy"; echo "policy $?" >>"$FOLDER/calls"')

    def stand_in(self, name: str, body: str) -> None:
        (self.folder / name).write_text(f'#!/bin/sh\necho "{name} $*" >>"$FOLDER/calls"\n{body}\n')
        (self.folder / name).chmod(0o755)

    def during_installation(self, body: str) -> None:
        self.stand_in("apt-get", f'[ "$1" = install ] || exit 0\n{body}')

    def calls(self, prefix: str) -> list[str]:
        return [line for line in (self.folder / "calls").read_text().splitlines() if line.startswith(prefix)]

    def run_script(self, script: str, terminal: int | None = None) -> tuple[int, str]:
        """Returns status and output, once all processes of the script have closed the output. They form a process group."""
        with subprocess.Popen(
            # A job in the background inherits ignored signals.
            ["env", "--default-signal", "bash", "-euo", "pipefail", "-c", script],
            cwd=ROOT,
            env={"PATH": f"{self.folder}:{os.environ['PATH']}", **dict.fromkeys(["FOLDER", "HOME", "TMPDIR"], str(self.folder))},
            stdin=terminal or subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=terminal or subprocess.STDOUT,
            start_new_session=True,
            text=True,
        ) as process:
            try:
                output, _ = process.communicate(timeout=PATIENCE_SECONDS)
            except BaseException:
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
                raise
        return process.returncode, output

    def succeeds(self, script: str, terminal: int | None = None) -> str:
        status, output = self.run_script(script, terminal)
        self.assertEqual(status, 0, output)
        return output


class Consent(Machine):
    def answer(self, typed: bytes) -> bytes:
        """Installs as in `scripts/test | tee log`. Returns the text on the terminal."""
        keyboard, terminal = pty.openpty()
        self.addCleanup(os.close, keyboard)
        os.write(keyboard, typed)
        self.succeeds(INSTALL.format("no"), terminal)
        os.close(terminal)
        shown = b""
        with suppress(OSError):
            while piece := os.read(keyboard, 4096):
                shown += piece
        return shown

    def test_without_a_terminal_only_the_option_allows_sudo(self) -> None:
        without_kcat = 'command() { [ "$2" != kcat ] && builtin command "$@"; }; export -f command; '
        # The script names the machine's policy file, so this sudo runs nothing.
        self.stand_in("sudo", "true")
        self.assertIn("--sudo", self.succeeds(without_kcat + "scripts/test --quick mqtt --install"))
        self.assertEqual(self.calls("sudo") + self.calls("apt-get"), [])
        self.succeeds(without_kcat + "scripts/test --quick mqtt --install --sudo")
        self.assertRegex("\n".join(self.calls("sudo -n")), "apt-get install .*kcat")

    def test_on_a_terminal_only_a_yes_allows_sudo(self) -> None:
        for typed in (b"n\n", b"what?\n", b"\n", b"\x04"):
            self.assertIn(b"sudo apt-get install jq kcat", self.answer(typed))
            self.assertEqual(self.calls("sudo"), [], typed)
        self.answer(b"y\n")
        self.assertEqual(len(self.calls("apt-get install")), 1)

    def test_root_installs_without_sudo(self) -> None:
        self.stand_in("id", "echo 0")
        self.succeeds(INSTALL.format("no"))
        self.assertEqual((self.calls("sudo"), len(self.calls("apt-get install"))), ([], 1))


class Packages(Machine):
    def test_the_client_of_docker_is_installed_where_it_is_a_package_of_its_own(self) -> None:
        for versions, ending in (("", " docker.io"), ("26.1", " docker.io docker-cli")):
            self.stand_in("apt-cache", f"echo {versions}")
            self.succeeds(". scripts/tools.sh; policy_file=$FOLDER/policy; sudo_consent=yes; install_debian_packages docker.io")
            self.assertRegex(self.calls("apt-get install")[-1], f"{ending}$")

    def test_without_conda_cargo_compiles_a_fixed_version(self) -> None:
        self.stand_in("micromamba", "false")
        self.succeeds(". scripts/tools.sh; install_tools cargo-deny")
        self.assertRegex(self.calls("micromamba")[0], " cargo-deny$")
        self.assertRegex(self.calls("cargo install")[0], r"--locked cargo-deny@\d")


class Interpreters(Machine):
    """Each test has a copy of the scripts, and so an empty target/tools."""

    def setUp(self) -> None:
        super().setUp()
        shutil.copytree(ROOT / "scripts", self.folder / "tree/scripts")
        (self.folder / "tree/cluster-tests").mkdir()
        shutil.copy(ROOT / "cluster-tests/prepare.sh", self.folder / "tree/cluster-tests")
        self.stand_in("openssl", "echo own")
        self.stand_in("packaged", "echo packaged 99.0")
        # The fifth argument is the prefix.
        self.stand_in("micromamba", 'mkdir -p "$5/bin"; for it in java node openssl python3; do cp "$FOLDER/packaged" "$5/bin/$it"; done')

    def machine_has(self, *versions: str) -> None:
        for name, version in zip(("java", "node", "python3"), versions, strict=True):
            self.stand_in(name, f"echo '{version}'")

    def in_copy(self, script: str) -> str:
        return self.succeeds(f'cd "$FOLDER/tree"; . cluster-tests/prepare.sh; {script}')

    def install(self) -> list[str]:
        self.in_copy("install_tools $(missing java node python3-venv)")
        return [call.split()[-1] for call in self.calls("micromamba")]

    def test_current_and_newer_ones_of_the_machine_are_enough(self) -> None:
        self.machine_has("openjdk 25 2025-09-16", "v100.0.0", "Python 3.15.0")
        self.assertEqual(self.install(), [])

    def test_older_ones_are_replaced_but_no_other_program(self) -> None:
        self.machine_has("openjdk 24.0.2 2025-07-15", "v8.17.0", "Python 3.9.18")
        self.assertEqual(self.install(), ["nodejs=26", "openjdk=25", "python=3.15"])
        self.assertEqual(self.in_copy("env java; env node; env python3; env openssl"), "packaged 99.0\n" * 3 + "own\n")

    def test_the_own_one_wins_again_after_its_upgrade(self) -> None:
        self.machine_has("openjdk 25", "v20.0.0", "Python 3.15.0")
        self.assertEqual(self.install(), ["nodejs=26"])
        self.stand_in("node", "echo v26.0.0")
        self.assertEqual(self.in_copy("node"), "v26.0.0\n")

    def test_a_script_refuses_an_older_one(self) -> None:
        self.stand_in("python3", "echo Python 3.14.8")
        status, output = self.run_script('"$FOLDER/tree/scripts/lint/run.sh" python')
        self.assertEqual(status, 2, output)
        self.assertIn("python 3.15 is missing", output)

    def test_an_environment_is_made_anew_only_for_another_interpreter_or_list(self) -> None:
        for version, requirement, count in (("3.15.0", "a", 1), ("3.15.0", "a", 1), ("3.15.1", "a", 2), ("3.15.1", "b", 3)):
            self.stand_in("python3", f'[ "$1" = -m ] || exec echo {version}; mkdir -p "$3/bin"; cp "$FOLDER/packaged" "$3/bin/pip"')
            (self.folder / "requirements.txt").write_text(requirement)
            self.in_copy('python_environment "$FOLDER"')
            self.assertEqual(len(self.calls("python3 -m venv")), count)

    def test_all_files_name_the_same_python(self) -> None:
        version = (ROOT / ".python-version").read_text().strip()
        self.assertEqual(self.in_copy("listed_version python3-venv").strip(), version)
        self.assertIn(f'\ntarget-version = "py{version.replace(".", "")}"', (ROOT / "ruff.toml").read_text())


class Policy(Machine):
    def test_it_forbids_services_during_the_installation_only(self) -> None:
        self.succeeds(INSTALL.format("yes"))
        self.assertEqual(self.calls("policy"), ["policy 101"])
        self.assertFalse(self.policy.exists())

    def test_after_a_failure_each_package_is_tried_and_it_is_removed(self) -> None:
        self.during_installation("exit 100")
        self.succeeds(INSTALL.format("yes"))
        self.assertEqual(len(self.calls("apt-get install")), 3)
        self.assertFalse(self.policy.exists())

    def test_an_interruption_removes_it_and_ends_the_script(self) -> None:
        for count, name in enumerate(("INT", "TERM", "HUP"), start=1):
            self.during_installation(f"kill -s {name} 0")
            status, _ = self.run_script(INSTALL.format("yes"))
            self.assertNotEqual(status, 0, name)
            self.assertEqual(len(self.calls("apt-get install")), count, name)
            self.assertFalse(self.policy.exists(), name)

    def test_after_sigkill_it_forbids_nothing_and_the_next_installation_removes_it(self) -> None:
        self.during_installation("kill -s KILL 0")
        self.run_script(INSTALL.format("yes"))
        self.succeeds('"$FOLDER/policy" nginx start')
        self.during_installation("true")
        self.succeeds(INSTALL.format("yes"))
        self.assertFalse(self.policy.exists())

    def test_the_own_policy_of_the_machine_stays(self) -> None:
        self.stand_in("policy", "exit 104")
        before = self.policy.read_text()
        self.succeeds(INSTALL.format("yes"))
        self.assertEqual(self.policy.read_text(), before)


class Progress(Machine):
    def setUp(self) -> None:
        super().setUp()
        self.stand_in("await-progress", 'until grep -q "$1: running for" "$FOLDER/screen"; do sleep 0.05; done; exit "$2"')

    def test_the_installation_shows_progress(self) -> None:
        self.during_installation("await-progress apt-get 0")
        self.succeeds(INSTALL.format("yes") + ' 2>"$FOLDER/screen"')

    def test_the_steps_of_both_lanes_show_progress_and_keep_their_results(self) -> None:
        output = self.succeeds(
            STEPS + "step files hidden 'await-progress hidden 7'; step build shown 'await-progress shown 0'; "
            'run_side_by_side files build 2>"$FOLDER/screen"'
        )
        self.assertIn("==> hidden: FAILED (7)", output)
        self.assertIn("==> shown: passed", output)


class Report(Machine):
    def test_a_step_has_its_own_cpu_time_and_not_that_of_an_earlier_step_or_of_the_other_lane(self) -> None:
        self.stand_in("compute", """python3 -c 'import time\nwhile time.process_time() < 2: pass'; touch "$FOLDER/done"; exit 3""")
        self.stand_in("idle", 'until [ -e "$FOLDER/done" ]; do sleep 1; done')
        status, output = self.run_script(
            STEPS + "step files busy compute; step files later true; step build beside idle; step build absent true no-such-tool; "
            "progress_seconds=30; run_side_by_side files build; report no"
        )
        self.assertEqual(status, 1, output)
        for line in (r"[2-9] s CPU  busy: FAILED \(3\)", "[01] s CPU  later", "[01] s CPU  beside", "0 s CPU  absent: left out"):
            self.assertRegex(output, rf"\d s +{line}")
        self.assertRegex(output, "[2-9] s CPU  all steps")


if __name__ == "__main__":
    unittest.main()
