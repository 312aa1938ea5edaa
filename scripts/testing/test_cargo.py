"""Shows on a small crate that the build of scripts/test reports the lints of clippy."""

import subprocess
import tempfile
import unittest
from pathlib import Path

CARGO = Path(__file__).resolve().parent / "cargo"
MANIFEST = '[package]\nname = "sample"\nedition = "2024"\n[[bin]]\nname = "untested"\npath = "src/main.rs"\ntest = false\n[workspace]\n'
SOURCES = {
    "src/lib.rs": "pub fn one() -> u8 { return 1; }",
    "src/main.rs": "fn main() { return; }",
    "tests/sample.rs": "#[test] fn one() { return; }",
}


class Build(unittest.TestCase):
    def test_each_build_reports_the_lints_of_libraries_programs_and_tests(self) -> None:
        with tempfile.TemporaryDirectory() as folder:
            for name, text in {"Cargo.toml": MANIFEST, **SOURCES}.items():
                Path(folder, name).parent.mkdir(exist_ok=True)
                Path(folder, name).write_text(text)

            def warnings(cargo: Path | str) -> str:
                command = [cargo, "build", "--bins", "--tests", "--quiet", "--target-dir", "target"]
                return subprocess.run(command, cwd=folder, check=True, capture_output=True, text=True).stderr

            # The results of a plain build must not hide the lints.
            self.assertEqual(warnings("cargo"), "")
            for build in ("first", "cached"):
                found = warnings(CARGO)
                for name in SOURCES:
                    self.assertIn(name, found, build)


if __name__ == "__main__":
    unittest.main()
