"""`odradek version` names the release and how each module runs."""

from __future__ import annotations

import json

import pytest

from odradek.base.interpreted import hot_modules
from odradek.cli.main import main


def test_version_names_every_hot_module_and_how_it_runs(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["version", "-o", "json"]) == 0

    result = json.loads(capsys.readouterr().out)
    assert sorted(result["compiled"] + result["interpreted"]) == sorted(hot_modules())
    assert result["kafka"] == "4.4"


def test_version_is_one_line_for_people(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["version"]) == 0

    (line,) = capsys.readouterr().out.splitlines()
    assert line.startswith("odradek ")
    assert "compiled" in line or "interpreted" in line


def test_verbose_version_counts_the_modules(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["version", "-v"]) == 0

    printed = capsys.readouterr().out
    assert f" of {len(hot_modules())} modules are compiled" in printed
    assert not all(name in printed for name in hot_modules())
