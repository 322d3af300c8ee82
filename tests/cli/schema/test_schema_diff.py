"""`odradek schema diff`, with files alone and with the versions of a registry."""

from __future__ import annotations

import codecs
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from odradek.schema.changes import Change, changes
from odradek.schema.formats import parse
from tests.cli.schema_files import ORDER, OTHER, WITH_NOTE, Registry, saved
from tests.registry.registry_server import RegistryServer
from tests.support.node_in_process import NodeInProcess


@pytest.fixture(scope="module")
def registry(node: NodeInProcess) -> Iterator[Registry]:
    with RegistryServer(f"127.0.0.1:{node.port}") as server:
        yield Registry(server.url)


def test_diff_of_two_files_says_what_changed_and_who_can_read_whom(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    old, new = saved(tmp_path / "old.avsc", ORDER), saved(tmp_path / "new.avsc", WITH_NOTE)

    assert main(["schema", "diff", str(old), str(new)]) == ExitCode.DONE
    assert capsys.readouterr().out.splitlines() == [
        f"from {old} to {new}",
        "change  path          old  new",
        'added   /fields/note    -  {"name": "note", "type": "string", "default": ""}',
        "",
        "the new schema reads old records: yes",
        "the old schema reads new records: yes",
    ]


def test_diff_for_programs_has_each_reason(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    old, new = saved(tmp_path / "old.avsc", ORDER), saved(tmp_path / "new.avsc", OTHER)

    assert main(["schema", "diff", str(old), str(new), "-o", "json"]) == ExitCode.DONE
    found = json.loads(capsys.readouterr().out)
    assert (found["new_reads_old"], found["old_reads_new"]) == (False, False)
    assert [(one["kind"], one["path"]) for one in found["new_cannot_read"]] == [("READER_FIELD_MISSING_DEFAULT_VALUE", "/fields/0")]
    assert [(one["change"], one["path"]) for one in found["changes"]] == [("removed", "/fields/number"), ("added", "/fields/total")]


@pytest.mark.parametrize(("mark", "encoding"), [(codecs.BOM_UTF8, "utf-8"), (b"", "utf-8")])
def test_file_is_read_as_editors_save_it(mark: bytes, encoding: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    clean, saved_otherwise = saved(tmp_path / "clean.avsc", ORDER), tmp_path / "ORDER.AVSC"
    saved_otherwise.write_bytes(mark + (json.dumps(ORDER, indent=2).replace("\n", "\r\n") + "\r\n\r\n").encode(encoding))

    assert main(["schema", "diff", str(clean), str(saved_otherwise)]) == ExitCode.DONE
    assert capsys.readouterr().out.splitlines()[1] == "nothing has changed"


def test_utf_16_without_a_mark_is_named(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "order.avsc"
    path.write_bytes(json.dumps(ORDER).encode("utf-16-le"))

    assert main(["schema", "diff", str(path), str(path)]) == ExitCode.REFUSED
    assert "line 1 is not UTF-8 text; save the file as UTF-8" in capsys.readouterr().err


def test_diff_with_a_subject_compares_versions_and_files(registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    subject = "diffed/ä-value"
    registry.register(subject, saved(tmp_path / "first.avsc", ORDER))
    registry.register(subject, saved(tmp_path / "second.avsc", WITH_NOTE))
    latest = str(tmp_path / "second.avsc")

    def names(*words: str) -> list[str]:
        assert registry("diff", "--subject", subject, "-o", "json", *words) == ExitCode.DONE
        found = json.loads(capsys.readouterr().out)
        return [found["old"], found["new"], *(one["path"] for one in found["changes"])]

    first, second = (f"version {version} of {subject}" for version in (1, 2))
    assert names() == [first, second, "/fields/note"]
    assert names(latest) == [second, latest]
    assert names(latest, "--version", "1") == [first, latest, "/fields/note"]
    assert registry("diff", "--subject", subject, "--version", "7") == ExitCode.REFUSED
    assert "it has 1, 2" in capsys.readouterr().err


@pytest.mark.parametrize("words", [[], ["one.avsc"], ["a.avsc", "b.avsc", "--subject", "s"], ["a.txt", "b.txt"], ["a.avsc", "b.avsc"]])
def test_diff_without_two_schemas_is_wrong_usage(words: list[str], capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["schema", "diff", *words]) == ExitCode.WRONG_USAGE
    assert capsys.readouterr().err.startswith("error: ")


def test_changes_in_a_json_schema_are_told_by_name_and_value() -> None:
    old = {"type": "object", "properties": {"a/b": {"type": "integer"}, "c": {"enum": [1, 2]}}, "required": ["c"]}
    new = {"type": "object", "properties": {"a/b": {"type": "number"}, "c": {"enum": [2, 1]}}, "required": ["a/b", "c"], "title": "T"}

    assert changes(*(parse("JSON", json.dumps(one), {}) for one in (old, new))) == [
        Change("changed", "/properties/a~1b/type", "integer", "number"),
        Change("moved", "/properties/c/enum", [1, 2], [2, 1]),
        Change("added", "/required", new="a/b"),
        Change("added", "/title", new="T"),
    ]


def test_changes_in_protobuf_are_told_in_a_sentence() -> None:
    texts = ('syntax = "proto3"; message Order { int32 number = 1; }', 'syntax = "proto3"; message Order { string number = 1; }')

    (change,) = changes(*(parse("PROTOBUF", text, {}) for text in texts))

    assert change.change == "field_scalar_kind_changed"
    assert "int32" in str(change.new)
