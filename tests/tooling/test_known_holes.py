"""No library with a published hole is installed here, or comes with Odradek: by `tools/known_holes.txt`, without a network; and what
`tools.known_holes` makes of the answers of a vulnerability service.
"""

from __future__ import annotations

import re
import threading
import tomllib
from collections.abc import Mapping
from pathlib import Path

import pytest
from packaging.requirements import Requirement
from packaging.utils import canonicalize_name
from packaging.version import Version

from tests.connect.scripted_http import Answer, Asked, ScriptedServer
from tools import known_holes
from tools.known_holes import Hole, installed, listed, present

PROJECT = Path(__file__).resolve().parents[2]
# What only developers install is held against the list as it is installed.
OF_DEVELOPERS = {"build", "dev", "test", "testing"}
HOLE = {
    "id": "GHSA-1",
    "aliases": ["CVE-2026-1"],
    "affected": [
        {
            "package": {"name": "PyTest"},
            "ranges": [{"type": "ECOSYSTEM", "events": [{"introduced": "0"}, {"fixed": "1"}, {"fixed": "9999"}]}],
        }
    ],
}


def requirements() -> list[Requirement]:
    """What users install."""
    project = tomllib.loads((PROJECT / "pyproject.toml").read_text())["project"]
    extras = [texts for extra, texts in project["optional-dependencies"].items() if extra not in OF_DEVELOPERS]
    return [Requirement(text) for texts in (project["dependencies"], *extras) for text in texts]


def test_no_library_that_is_installed_has_a_hole_that_is_listed() -> None:
    assert present(listed(), installed()) == []


@pytest.mark.parametrize(
    "hole", [hole for hole in listed() if hole.library in {canonicalize_name(one.name) for one in requirements()}], ids=str
)
def test_library_comes_with_odradek_only_from_the_release_on_that_is_mended(hole: Hole) -> None:
    asked = [one.specifier for one in requirements() if canonicalize_name(one.name) == hole.library]
    lowest = [Version(part.version) for specifier in asked for part in specifier if part.operator == ">="]

    assert len(lowest) == len(asked), f"{hole.library} has no lower bound"
    assert hole.mended is not None
    assert min(lowest) >= hole.mended, f"{hole.name}, see {hole.source}"


def test_list_has_one_row_for_each_library_that_is_installed_and_says_when_it_was_looked_through() -> None:
    libraries = [hole.library for hole in listed()]

    assert libraries == sorted(set(libraries))
    assert set(libraries) - set(installed()) == set(), "not needed any more: take their rows away"
    assert re.search(r"Looked through on \d{4}-\d\d-\d\d\.", known_holes.LIST.read_text())


def service(*described: Mapping[str, object]) -> ScriptedServer:
    """Knows holes of pytest."""

    def answer(asked: Asked) -> Answer:
        if asked.method == "GET":
            return Answer(content=next(one for one in described if asked.path.endswith(f"/vulns/{one['id']}")))
        found = {"vulns": [{"id": one["id"]} for one in described]}
        return Answer(content={"results": [found if library == "pytest" else {} for library in installed()]})

    return ScriptedServer(answer)


def test_scan_fails_with_library_release_and_source_when_the_service_knows_a_hole(capsys: pytest.CaptureFixture[str]) -> None:
    with service({**HOLE, "id": "PYSEC-1", "affected": []}, HOLE) as server:
        assert known_holes.main(["--ask", "--service", server.url]) == 1

    version = installed()["pytest"]
    assert capsys.readouterr().err == (
        f"error: pytest {version} has a known hole, CVE-2026-1\n"
        "  help: install pytest 9999 or newer; see https://osv.dev/vulnerability/GHSA-1\n"
    )


def test_scan_only_tells_of_a_hole_when_no_release_mends_it(capsys: pytest.CaptureFixture[str]) -> None:
    with service({**HOLE, "affected": []}, {**HOLE, "id": "GHSA-2", "withdrawn": "2026-01-01T00:00:00Z"}) as server:
        assert known_holes.main(["--ask", "--service", server.url]) == 0

    assert "CVE-2026-1, which no release mends yet" in capsys.readouterr().err


def test_scan_says_so_when_the_service_cannot_be_reached(capsys: pytest.CaptureFixture[str]) -> None:
    with ScriptedServer() as server:
        gone = server.url
    is_over = threading.Event()
    with ScriptedServer(lambda asked: Answer(content={"waited": is_over.wait()})) as silent:
        outcomes = [known_holes.main(["--ask", "--service", url, "--seconds", "0.2"]) for url in (gone, silent.url)]
        is_over.set()

    assert outcomes == [0, 0]
    refused, unanswered = capsys.readouterr().err.splitlines()
    assert refused.startswith(f"note: {gone} was not asked, it cannot be reached from here (")
    assert "no answer within 0.2 s" in unanswered
