"""The contents of the packages, without an installation."""

import gzip
import json
import re
from pathlib import Path

import pytest
from cyclonedx.schema import SchemaVersion
from cyclonedx.validation.json import JsonStrictValidator

from commands import VERSION, make_packages, program, run, small_program


@pytest.fixture(scope="module")
def packages(tmp_path_factory):
    """Each file by its last extension."""
    folder = tmp_path_factory.mktemp("packages")
    make_packages(small_program(folder), folder / "with space", 1)
    return {file.suffix: file for file in (folder / "with space").iterdir()}


@pytest.fixture(scope="module")
def tree(packages, tmp_path_factory):
    folder = tmp_path_factory.mktemp("tree")
    run("dpkg-deb", "--extract", packages[".deb"], folder)
    return folder


def test_the_deb_has_program_unit_examples_and_completions(tree):
    assert run(tree / "usr/bin/raftmq", "--version") == f"raftmq {VERSION}"
    assert "\nExecStart=/usr/bin/raftmq " in (tree / "usr/lib/systemd/system/raftmq.service").read_text()
    for file in ["usr/share/raftmq/initial/raftmq.toml", "usr/share/raftmq/examples/raftmq.toml"]:
        run(program(), "config", "-f", tree / file)
    assert (tree / "usr/share/raftmq/examples/plugins/rmqtt-acl.toml").is_file()
    for file in ["bash-completion/completions/raftmq", "fish/vendor_completions.d/raftmq.fish", "zsh/vendor-completions/_raftmq"]:
        assert "doctor" in (tree / "usr/share" / file).read_text()


def test_the_deb_has_all_parts_of_the_manual(tree: Path) -> None:
    pages = ["README.md", "get-started/compose.md"]
    pages += ["tasks/troubleshooting.md", "reference/configuration.md", "internals/README.md"]
    assert [page for page in pages if not (tree / "usr/share/doc/raftmq/docs" / page).is_file()] == []


def test_the_rpm_and_the_archive_have_the_files_of_the_deb(packages, tree, tmp_path):
    files = {f"/{file.relative_to(tree)}".replace("vendor-completions", "site-functions") for file in tree.rglob("*") if file.is_file()}
    query = ["rpm", "--dbpath", tmp_path, "--query", "--package", packages[".rpm"]]
    assert files <= set(run(*query, "--list").split())
    assert run(*query, "--configfiles") == "/etc/raftmq/node.env\n/etc/raftmq/raftmq.toml"
    assert "libc.so.6" in run(*query, "--requires")
    archived = {"/usr/" + name.partition("/")[2] for name in run("tar", "-tf", packages[".gz"]).split()}
    assert {file for file in files if file.startswith(("/usr/bin", "/usr/share"))} <= archived


def test_the_manual_is_well_formed_and_has_the_options_of_the_help(tree, tmp_path):
    for file in (tree / "usr/share/man/man1").iterdir():
        (tmp_path / file.stem).write_bytes(gzip.decompress(file.read_bytes()))
    run("mandoc", "-T", "lint", "-W", "error", *tmp_path.iterdir())
    for command in [[], ["run"], ["ctl", "drain"]]:
        page = (tmp_path / f"{'-'.join(['raftmq', *command])}.1").read_text().replace("\\-", "-")
        options = re.findall(r"--[a-z-]+", run(program(), *command, "--help"))
        assert options and [option for option in options if option not in page] == []


def test_the_sbom_and_the_licences_name_the_crates_of_the_program_and_none_of_the_tests(packages, tree):
    text = packages[".json"].read_text()
    assert JsonStrictValidator(SchemaVersion.V1_5).validate_str(text) is None
    crates = {crate["name"]: crate for crate in json.loads(text)["components"]}
    licences = (tree / "usr/share/doc/raftmq/copyright").read_text()
    for name in ["aws-lc-sys", "rustls", "tokio"]:
        assert crates[name]["hashes"]
        assert re.search(f"^=====.* {name}[, ]", licences, re.MULTILINE)
    assert not crates.keys() & {"proptest", "protox", "rumqttc"}
