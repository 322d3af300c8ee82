"""The version, the data format and the lock file agree with the files that depend on them."""

import json
import subprocess
import tomllib
from importlib import metadata
from pathlib import Path

import pytest
import yaml
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name

from odradek import __version__
from odradek.base.release import DATA_FORMAT, commit_of
from odradek.cli.main import main

PROJECT = Path(__file__).resolve().parents[2]
LIBRARIES_WITH_USED_INTERNALS = (
    *("authlib", "duckdb", "fastavro", "hypercorn", "jsonata-python", "librt", "mypy"),
    *("mysql-replication", "pyiceberg", "pymysql", "sqlglot", "uvicorn"),
)


def text_of(name):
    return (PROJECT / name).read_text(encoding="utf-8")


def test_package_chart_and_docs_name_the_same_release(capsys):
    chart = yaml.safe_load(text_of("deploy/helm/odradek/Chart.yaml"))
    main(["version", "-o", "json"])
    reported = json.loads(capsys.readouterr().out)

    assert {metadata.version("odradek"), chart["version"], chart["appVersion"], reported["version"]} == {__version__}
    assert reported["data_format"] == DATA_FORMAT
    assert f"## {__version__}\n\nData format {DATA_FORMAT}.\n\n### Breaking changes\n" in text_of("CHANGELOG.md")
    assert f"\n| {DATA_FORMAT} | " in text_of("docs/upgrade.md")


@pytest.mark.parametrize(("recorded", "expected"), [("50a76464", "50a76464"), ("$Format:%H$", "unknown")])
def test_source_archive_does_not_ask_git_for_its_commit(recorded, expected, tmp_path, monkeypatch):
    monkeypatch.delattr(subprocess, "run")
    package = tmp_path / "src/odradek"
    package.mkdir(parents=True)
    (package / "commit.txt").write_text(f"{recorded}\n")

    assert commit_of(package) == expected


@pytest.mark.parametrize("python", ["3.14", "3.15"])
def test_lock_file_pins_every_requirement_within_its_range(python):
    project = tomllib.loads(text_of("pyproject.toml"))["project"]
    declared = [Requirement(line) for lines in (project["dependencies"], *project["optional-dependencies"].values()) for line in lines]

    def applies(requirement):
        return requirement.marker is None or requirement.marker.evaluate({"python_version": python, "python_full_version": f"{python}.0"})

    pins = {}
    for line in text_of("constraints.txt").splitlines():
        if not line.startswith("#") and applies(Requirement(line)):
            name, version = line.split()[0].split("==")
            pins.setdefault(name, []).append(version)

    def is_pinned(requirement):
        versions = pins.get(canonicalize_name(requirement.name))
        return versions and all(version in requirement.specifier for version in versions)

    assert [str(one) for one in declared if one.name != "odradek" and applies(one) and not is_pinned(one)] == [], "run `make lock`"


@pytest.mark.parametrize("library", LIBRARIES_WITH_USED_INTERNALS)
def test_library_whose_internals_we_use_has_an_upper_bound(library):
    project = tomllib.loads(text_of("pyproject.toml"))["project"]
    declared = [Requirement(line) for lines in (project["dependencies"], *project["optional-dependencies"].values()) for line in lines]
    bounds = [bound for requirement in declared if requirement.name == library for bound in requirement.specifier]

    assert "<" in {bound.operator for bound in bounds}
