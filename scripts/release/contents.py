#!/usr/bin/env python3
"""Lists the crates in the program for this machine: as an SBOM in CycloneDX, and with the texts of their licences."""

import argparse
import json
import re
import subprocess
import tomllib
from pathlib import Path
from typing import Any

ROOT = Path(__file__).resolve().parents[2]
LICENCE_FILE = re.compile(r"(licen[cs]e|unlicense|copying|copyright|notice)(?!.*\.rs$)", re.IGNORECASE)

Json = dict[str, Any]
Graph = dict[str, set[str]]


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments], cwd=ROOT, text=True)


def purl(name: str, version: str) -> str:
    return f"pkg:cargo/{name}@{version.replace('+', '%2B')}"


def linked_crates() -> Graph:
    """Each crate with its dependencies, the program first. Unlike Cargo.lock, the tree can leave out tests and build tools."""
    graph: Graph = {}
    path: list[str] = []
    tree = cargo("tree", "--locked", "--package=raftmq", "--edges=normal,no-proc-macro", "--prefix=depth", "--color=never")
    for depth, name, version in re.findall(r"^(\d+)(\S+) v(\S+)", tree, re.MULTILINE):
        crate = purl(name, version)
        del path[int(depth) :]
        graph.setdefault(crate, set())
        if path:
            graph[path[-1]].add(crate)
        path.append(crate)
    return graph


def descriptions() -> dict[str, Json]:
    """The manifest of each crate, with its checksum if it comes from a registry."""
    (host,) = re.findall(r"^host: (.+)", cargo("-vV"), re.MULTILINE)
    metadata = json.loads(cargo("metadata", "--locked", "--format-version=1", f"--filter-platform={host}"))
    lock = tomllib.loads((ROOT / "Cargo.lock").read_text(encoding="utf-8"))
    crates: dict[str, Json] = {}
    for crate in lock["package"] + metadata["packages"]:
        crates.setdefault(purl(crate["name"], crate["version"]), {}).update(crate)
    return crates


def component(crate: Json, kind: str) -> Json:
    reference = purl(crate["name"], crate["version"])
    return {
        "type": kind,
        "bom-ref": reference,
        "name": crate["name"],
        "version": crate["version"],
        "purl": reference,
        # Old manifests write a slash for OR.
        "licenses": [{"expression": re.sub(" */ *", " OR ", crate["license"])}],
        "hashes": [{"alg": "SHA-256", "content": crate["checksum"]}] if "checksum" in crate else [],
    }


def sbom(graph: Graph, crates: dict[str, Json]) -> Json:
    program, *libraries = graph
    return {
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": {"component": component(crates[program], "application")},
        "components": [component(crates[library], "library") for library in sorted(libraries)],
        "dependencies": [{"ref": crate, "dependsOn": sorted(needed)} for crate, needed in sorted(graph.items())],
    }


def licences(crates: list[Json]) -> str:
    """A list of the crates, then each distinct text once. Subfolders have the licences of bundled C libraries."""
    lines = ["", "RaftMQ contains these crates of other authors:", ""]
    users: dict[str, set[str]] = {}
    for crate in crates:
        lines.append(f"{crate['name']} {crate['version']}: {crate['license']}")
        for file in sorted(Path(crate["manifest_path"]).parent.rglob("*")):
            if LICENCE_FILE.match(file.name) and file.is_file():
                users.setdefault(file.read_text(encoding="utf-8", errors="replace"), set()).add(crate["name"])
    for text, names in users.items():
        lines += ["", f"===== {', '.join(sorted(names))} =====", "", text]
    return "\n".join(lines)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--licences", type=Path, metavar="FILE", required=True)
    parser.add_argument("--sbom", type=Path, metavar="FILE")
    files = parser.parse_args()
    graph, crates = linked_crates(), descriptions()
    foreign = [crates[crate] for crate in sorted(graph) if crates[crate]["source"]]
    files.licences.write_text(licences(foreign), encoding="utf-8")
    if files.sbom:
        files.sbom.write_text(json.dumps(sbom(graph, crates), indent=2) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
