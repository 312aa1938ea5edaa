"""The inputs of the two builds in deploy/Dockerfile. Nothing is compiled: `scripts/test --long` does that."""

import re
from pathlib import Path

import yaml

import images
from commands import ROOT, program, run

DOCKERFILE = (ROOT / "deploy/Dockerfile").read_text()


def tree_after(steps: str, folder: Path) -> Path:
    """A copy of /src after these steps, with the repository as the context."""
    (folder / "Dockerfile").write_text(steps)
    image = run("docker", "build", "--force-rm", "--quiet", "--file", folder / "Dockerfile", ROOT)
    container = run("docker", "create", image, "true")
    try:
        run("docker", "cp", f"{container}:/src", folder / "src")
    finally:
        run("docker", "rm", container)
        run("docker", "rmi", image)
    return folder / "src"


def test_the_stage_for_dependencies_keeps_a_complete_workspace(tmp_path):
    stages = DOCKERFILE.partition("\nFROM rust AS build")[0]
    # These stages use no program of the Rust image.
    tree = tree_after(re.sub(r"FROM rust:\S+", f"FROM {images.debian()}", stages), tmp_path)
    assert (tree / "broker/src/main.rs").read_text() == "fn main() {}\n"
    assert "raftmq-store" in run("cargo", "tree", "--locked", "--package=raftmq", "--manifest-path", tree / "Cargo.toml")


def test_the_context_has_every_file_that_the_compiler_has_read(tmp_path):
    # Cargo lists them beside the program, as a rule for make.
    rule = program().with_suffix(".d").read_text().partition(": ")[2]
    files = [Path(word.replace("\\ ", " ")).resolve() for word in re.split(r"(?<!\\)\s", rule.strip())]
    target = program().parents[1]
    sources = [file.relative_to(ROOT) for file in files if file.is_relative_to(ROOT) and not file.is_relative_to(target)]
    assert Path("broker/src/main.rs") in sources
    tree = tree_after("FROM scratch\nCOPY . /src\n", tmp_path)
    assert [file for file in sources if not (tree / file).exists()] == []


def test_one_service_of_the_compose_file_builds_the_image_of_all_nodes():
    services = yaml.safe_load((ROOT / "deploy/docker-compose.yml").read_text())["services"]
    # docker-compose 1.29 builds or pulls in the order of the file.
    assert ["build" in service for service in services.values()] == [True, False, False, False, False]
    assert len({services[f"raftmq{node}"]["image"] for node in [1, 2, 3]}) == 1
