"""Shows on a small crate that the step clippy of scripts/test fails for the warnings of rustc, clippy and Cargo."""

import os
import re
import subprocess
import tempfile
import unittest
from pathlib import Path

SCRIPTS = Path(__file__).resolve().parents[1]
# The definitions in scripts/test, so that a change of their options shows here.
FUNCTIONS = "\n".join(re.findall(r"^(?:compile|clippy)\(\) \{.*?\}$", (SCRIPTS / "test").read_text(), re.MULTILINE | re.DOTALL))
MANIFEST = """
[package]
name = "sample"
edition = "2024"
[[bin]]
name = "untested"
path = "src/main.rs"
test = false
[profile.ci]
inherits = "dev"
[workspace]
"""
CLEAN = {"Cargo.toml": MANIFEST, "src/lib.rs": "", "src/main.rs": "fn main() {}", "tests/sample.rs": ""}
DEPENDENCY = {
    "Cargo.toml": MANIFEST + '[dependencies]\nother.path = "other"\n[dev-dependencies]\nother = { path = "other", features = ["extra"] }',
    "other/Cargo.toml": '[package]\nname = "other"\nedition = "2024"\n[features]\nextra = []\n',
    "other/src/lib.rs": "",
}
CLIPPY_LINTS = {
    "src/lib.rs": "pub fn one() -> u8 { return 1; }",
    "src/main.rs": "fn main() { return; }",
    "tests/sample.rs": "#[test] fn one() { return; }",
}


class Warnings(unittest.TestCase):
    def setUp(self) -> None:
        self.crate = Path(self.enterContext(tempfile.TemporaryDirectory()))
        (self.crate / "scripts").symlink_to(SCRIPTS)

    def shell(self, command: str) -> subprocess.CompletedProcess[str]:
        environment = os.environ | {"CARGO_TARGET_DIR": "target", "CARGO_BUILD_WARNINGS": "warn", "CARGO_TERM_COLOR": "never"}
        return subprocess.run(["bash", "-c", f"{FUNCTIONS}\n{command}"], cwd=self.crate, env=environment, capture_output=True, text=True)

    def step_after_build(self, files: dict[str, str]) -> subprocess.CompletedProcess[str]:
        for name, text in (CLEAN | files).items():
            (self.crate / name).parent.mkdir(parents=True, exist_ok=True)
            (self.crate / name).write_text(text)
        # The results of a plain build must not hide the lints.
        build = self.shell("cargo build --profile ci --bins --tests && compile")
        self.assertEqual(build.returncode, 0, build.stderr)
        step = self.shell("clippy")
        self.assertNotIn("Compiling", step.stderr)
        return step

    def assert_denied(self, files: dict[str, str], *texts: str) -> None:
        step = self.step_after_build(files)
        self.assertNotEqual(step.returncode, 0, step.stderr)
        for text in texts:
            self.assertIn(text, step.stderr)

    def test_a_crate_without_warnings_passes(self) -> None:
        step = self.step_after_build(DEPENDENCY | {"src/lib.rs": "pub use other;"})
        self.assertEqual(step.returncode, 0, step.stderr)

    def test_a_warning_of_rustc_fails(self) -> None:
        self.assert_denied({"src/lib.rs": "fn unused() {}"}, "never used")

    def test_the_lints_of_clippy_fail_in_libraries_programs_and_tests(self) -> None:
        self.assert_denied(CLIPPY_LINTS, *CLIPPY_LINTS)

    def test_an_unused_dependency_fails(self) -> None:
        self.assert_denied(DEPENDENCY, "unused dependency")


if __name__ == "__main__":
    unittest.main()
