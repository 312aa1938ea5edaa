"""Tests the rules of the workflows, and the steps of .ci/release that need neither a compiler nor a registry."""

import os
import re
import shutil
import subprocess
import tempfile
import tomllib
import unittest
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PACKAGE = tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]
VERSION = PACKAGE["version"]


class Sources(unittest.TestCase):
    def test_a_workflow_only_calls_scripts_of_the_repository(self) -> None:
        for workflow in (ROOT / ".github/workflows").iterdir():
            for command in re.findall(r"^[ -]*run: (.*)", workflow.read_text(), re.MULTILINE):
                self.assertRegex(command, r"^\.ci/[\w /-]+$", workflow.name)
                self.assertTrue(os.access(ROOT / command.split()[0], os.X_OK), command)

    def test_the_image_is_built_with_the_oldest_supported_compiler_and_on_its_own_system(self) -> None:
        first, *_, last = re.findall(r"^FROM (\S+)", (ROOT / "deploy/Dockerfile").read_text(), re.MULTILINE)
        compiler, system = first.removeprefix("rust:").split("-")
        self.assertEqual(compiler, PACKAGE["rust-version"])
        self.assertEqual(last, f"debian:{system}-slim")

    def test_each_compose_file_builds_the_profile_release(self) -> None:
        for folder in ("deploy", "deploy/edge", "deploy/postgresql"):
            self.assertIn("CARGO_PROFILE: ${CARGO_PROFILE:-release}", (ROOT / folder / "docker-compose.yml").read_text())


class Steps(unittest.TestCase):
    """Each test has a copy of the files that the steps read."""

    def setUp(self) -> None:
        self.tree = Path(self.enterContext(tempfile.TemporaryDirectory()))
        for folder in (".ci", "scripts", "deploy/helm"):
            shutil.copytree(ROOT / folder, self.tree / folder)
        shutil.copy(ROOT / "Cargo.toml", self.tree)
        (self.tree / "CHANGELOG.md").write_text(f"## {VERSION}\n")

    def failure(self, step: str, tag: str | None = None) -> str | None:
        """The error output, if the step fails. Without a tag, it is a dry run."""
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.tree), "GITHUB_REPOSITORY": "Acme/RaftMQ"}
        if tag:
            environment |= {"GITHUB_EVENT_NAME": "push", "GITHUB_REF_NAME": tag}
        ended = subprocess.run([self.tree / ".ci/release", step], env=environment, capture_output=True, text=True)
        return ended.stderr if ended.returncode else None

    def test_tag_changelog_and_chart_must_have_the_version_of_the_program(self) -> None:
        self.assertIsNone(self.failure("version", f"v{VERSION}"))
        self.assertIn("the tag is v0.0.1", self.failure("version", "v0.0.1"))
        (self.tree / "CHANGELOG.md").write_text("## 0.0.1\n")
        self.assertIn("CHANGELOG.md lacks", self.failure("version", f"v{VERSION}"))
        self.assertIsNone(self.failure("version"))
        (self.tree / "deploy/helm/raftmq/Chart.yaml").write_text(f"version: {VERSION}\nappVersion: 0.0.1\n")
        self.assertIn("Chart.yaml lacks", self.failure("version"))

    def test_a_dry_run_does_not_publish(self) -> None:
        self.assertIn("only the push of a tag", self.failure("publish"))

    @unittest.skipUnless(shutil.which("helm"), "helm is not installed")
    def test_chart_and_manifests_name_the_published_image_and_have_checksums(self) -> None:
        self.assertIsNone(self.failure("chart"))
        packages = self.tree / "target/packages"
        chart = f"raftmq-{VERSION}.tgz"
        self.assertRegex(subprocess.check_output(["helm", "show", "values", packages / chart]), rb"repository: \S+/acme/raftmq\n")
        self.assertIn(f"/acme/raftmq:{VERSION}", (packages / "raftmq-tls.yaml").read_text())
        self.assertCountEqual((packages / "SHA256SUMS").read_text().split()[1::2], [chart, "raftmq.yaml", "raftmq-tls.yaml"])


if __name__ == "__main__":
    unittest.main()
