"""`odradek schema lint`: flaws by their rule and place."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from tests.cli.schema_files import saved


def found(capsys: pytest.CaptureFixture[str]) -> list[tuple[str, str]]:
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    return [(row["rule"], row["path"]) for row in rows]


def test_flaws_of_an_avro_schema_are_found_at_their_places(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    kind = {"type": "enum", "name": "Kind", "symbols": ["A"]}
    fields = [{"name": "id", "type": "int", "doc": "d"}, {"name": "ID", "type": ["null", kind], "default": None}]
    path = str(saved(tmp_path / "order.avsc", {"type": "record", "name": "Order", "doc": "d", "fields": fields}))

    assert main(["schema", "lint", path, "-o", "json"]) == ExitCode.REFUSED
    assert found(capsys) == [
        ("NAMES_DIFFER_IN_CASE", "/"),
        ("NO_DEFAULT", "/fields/0"),
        ("NO_DOC", "/fields/1"),
        ("ENUM_WITHOUT_DEFAULT", "/fields/1/type/1"),
    ]
    assert main(["schema", "lint", path, "-o", "json", "--allow", "no_doc"]) == ExitCode.REFUSED
    assert ("NO_DOC", "/fields/1") not in found(capsys)


def test_open_json_schema_with_an_optional_property_is_found(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    inner = {"type": "object", "properties": {"a": {}}}
    closed = {"properties": {"lines": {"items": inner}}, "additionalProperties": False}

    assert main(["schema", "lint", str(saved(tmp_path / "a.json", closed)), "-o", "json"]) == ExitCode.REFUSED
    assert found(capsys) == [("OPEN_WITH_OPTIONAL", "/properties/lines/items")]
    inner["required"] = ["a"]
    assert main(["schema", "lint", str(saved(tmp_path / "a.json", closed))]) == ExitCode.DONE


def test_text_that_is_no_schema_does_not_hide_the_flaws_of_others(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    wrong = saved(tmp_path / "wrong.avsc", {"type": "recrod"})
    flawed = saved(tmp_path / "flawed.json", {"properties": {"a": {}}})

    assert main(["schema", "lint", str(wrong), str(flawed)]) == ExitCode.REFUSED
    out, err = capsys.readouterr()
    assert out.startswith(f"{flawed}: /: it is open, and a may be missing")
    assert err.startswith(f"error: {wrong} is not a valid AVRO schema: ")
    assert err.endswith(f"error: {flawed} has 1 problem\n")
