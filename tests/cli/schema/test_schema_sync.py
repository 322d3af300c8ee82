"""`odradek schema sync`: a folder becomes the registry's schemas, and these become a folder."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from odradek.cli.problems import ExitCode
from odradek.cli.schema.report import markdown
from odradek.schema.changes import Change
from odradek.serde.registered_schema import Schema
from odradek.serde.subjects.plan import Step
from tests.cli.schema_files import ORDER, OTHER, WITH_NOTE, Registry, saved
from tests.registry.asking import record
from tests.registry.registry_server import RegistryServer
from tests.support.node_in_process import NodeInProcess

PROTO = 'syntax = "proto3";\r\n\r\nmessage Click {\r\n  string page = 1;\r\n}\r\n'


@pytest.fixture
def registry(node: NodeInProcess, request: pytest.FixtureRequest) -> Iterator[Registry]:
    """An empty one for each test."""
    with RegistryServer(f"127.0.0.1:{node.port}", topic=request.node.name) as server:
        registry = Registry(server.url)
        # It has to be elected before it writes; until then it is asked again.
        registry.client.ask("PUT", "/config", {"compatibility": "BACKWARD"})
        yield registry


def results(capsys: pytest.CaptureFixture[str]) -> dict[str, tuple[str, int | None]]:
    rows = [json.loads(line) for line in capsys.readouterr().out.splitlines()]
    return {row["subject"]: (row["result"], row["version"]) for row in rows}


def test_registry_follows_a_folder_and_a_new_folder_says_the_same(
    registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    folder = tmp_path / "schemas"
    folder.mkdir()
    # By name the one that refers comes first.
    saved(folder / "a%2Forders-value.avsc", record("Order", customer="Customer"))
    saved(folder / "a%2Forders-value.references.json", [{"name": "Customer", "subject": "kunden-ä"}])
    saved(folder / "kunden-ä.avsc", record("Customer", name="string"))
    (folder / "clicks.proto").write_bytes(PROTO.encode())
    saved(folder / "ratio.json", {"type": "number", "maximum": 1.5})
    (folder / "README.md").write_text("not a schema")
    (folder / ".hidden.json").write_text("neither")
    subjects = ("clicks", "kunden-ä", "ratio", "a/orders-value")

    assert registry("sync", str(folder), "--dry-run", "-o", "json") == ExitCode.DONE
    assert results(capsys) == dict.fromkeys(subjects, ("new", None))
    assert registry.client.ask("GET", "/subjects") == []
    assert registry("sync", str(folder), "--yes", "-o", "json") == ExitCode.DONE
    assert results(capsys) == dict.fromkeys(subjects, ("new", 1))
    assert registry("sync", str(folder), "--yes", "-o", "json") == ExitCode.DONE
    assert results(capsys) == dict.fromkeys(subjects, ("as it was", None))

    exported = tmp_path / "exported"
    assert registry("sync", str(exported), "--export", "--dry-run", "-o", "json") == ExitCode.DONE
    assert results(capsys) == dict.fromkeys(subjects, ("would be written", 1))
    assert not exported.exists()
    assert registry("sync", str(exported), "--export", "-o", "json") == ExitCode.DONE
    assert results(capsys) == dict.fromkeys(subjects, ("written", 1))
    assert {path.name for path in exported.iterdir()} == {path.name for path in folder.iterdir()} - {"README.md", ".hidden.json"}
    assert registry("sync", str(exported), "--dry-run", "-o", "json") == ExitCode.DONE
    assert results(capsys) == dict.fromkeys(subjects, ("as it was", None))
    assert registry("sync", str(exported), "--export", "-o", "json") == ExitCode.DONE
    assert results(capsys) == dict.fromkeys(subjects, ("as it was", 1))


def test_one_refused_schema_keeps_all_from_being_registered(registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    for subject in ("bad", "good"):
        registry.register(subject, saved(tmp_path / f"{subject}.avsc", ORDER))
    saved(tmp_path / "good.avsc", WITH_NOTE)
    saved(tmp_path / "bad.avsc", OTHER)
    plan, junit = tmp_path / "plan.md", tmp_path / "report.xml"

    assert registry("sync", str(tmp_path), "--yes", "--report", str(plan), "--junit", str(junit)) == ExitCode.REFUSED

    assert f"error: bad would reject {tmp_path / 'bad.avsc'}\n  why:  cannot read version 1: /fields/0: " in capsys.readouterr().err
    assert [registry.client.ask("GET", f"/subjects/{subject}/versions") for subject in ("bad", "good")] == [[1], [1]]
    text = plan.read_text(encoding="utf-8")
    assert text.startswith("### Schemas: 1 refused, 1 changed\n")
    assert "| `bad` | `bad.avsc` | refused |" in text
    assert "- added `/fields/note`: " in text
    assert ElementTree.parse(junit).getroot().get("failures") == "1"


def test_schema_that_is_an_old_version_is_not_said_to_be_in_force(
    registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    registry.register("orders", saved(tmp_path / "orders.avsc", ORDER))
    registry.register("orders", saved(tmp_path / "orders.avsc", WITH_NOTE))
    saved(tmp_path / "orders.avsc", ORDER)

    assert registry("sync", str(tmp_path), "--dry-run") == ExitCode.REFUSED
    assert "it is version 1, and registering it again does not make it the latest" in capsys.readouterr().err


def test_two_files_a_circle_a_missing_folder_and_no_confirmation_are_refused(
    registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    def error(*words: str) -> str:
        assert registry("sync", *words) != ExitCode.DONE
        return capsys.readouterr().err.partition("\n")[0]

    assert error(str(tmp_path / "none"), "--dry-run") == f"error: the folder {tmp_path / 'none'} does not exist"
    saved(tmp_path / "a.avsc", ORDER)
    saved(tmp_path / "a.json", {})
    assert error(str(tmp_path), "--dry-run") == "error: a has two schemas: a.avsc and a.json"
    (tmp_path / "a.json").unlink()
    saved(tmp_path / "a.references.json", [{"name": "b", "subject": "b"}])
    saved(tmp_path / "b.avsc", ORDER)
    saved(tmp_path / "b.references.json", [{"name": "a", "subject": "a"}])
    assert error(str(tmp_path), "--dry-run").startswith("error: circular schema references: ")
    monkeypatch.setattr("sys.stdin.isatty", lambda: False, raising=False)
    assert error(str(tmp_path)) == "error: this changes the registry and needs confirmation, but there is no terminal"


def test_what_a_schema_says_stays_text_in_the_report() -> None:
    step = Step(
        subject="a|b`c",
        file=Path("f.avsc"),
        schema=Schema("{}"),
        result="changed",
        changes=[Change("changed", "/doc", "`@all` <img>\n# x", "``")],
    )

    assert markdown([step]).splitlines() == [
        "### Schemas: 1 changed",
        "",
        "| subject | file | result |",
        "|---|---|---|",
        "| ``a\\|b`c`` | `f.avsc` | changed |",
        "",
        "``a|b`c``:",
        "",
        "- changed `/doc`: `` `@all` <img> # x `` → ``` `` ```",
    ]
