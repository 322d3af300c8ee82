"""`odradek schema check`: a registry's word on a schema, with every reason."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path
from xml.etree import ElementTree

import pytest

from odradek.cli.main import main
from odradek.cli.problems import ExitCode
from tests.cli.schema_files import ORDER, OTHER, WITH_NOTE, Registry, saved
from tests.registry.asking import record
from tests.registry.registry_server import RegistryServer
from tests.support.node_in_process import NodeInProcess


@pytest.fixture(scope="module")
def registry(node: NodeInProcess) -> Iterator[Registry]:
    with RegistryServer(f"127.0.0.1:{node.port}") as server:
        yield Registry(server.url)


def test_schema_that_fits_would_be_taken(registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    new = str(saved(tmp_path / "new.avsc", WITH_NOTE))

    assert registry("check", new, "--subject", "fitting") == ExitCode.DONE
    registry.register("fitting", saved(tmp_path / "old.avsc", ORDER))
    assert registry("check", new, "--subject", "fitting") == ExitCode.DONE
    assert capsys.readouterr().out == f"fitting would accept {new} (level BACKWARD)\n" * 2
    assert registry.client.latest("fitting").version == 1


def test_every_reason_of_every_version_is_told(registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    registry.register("refusing", saved(tmp_path / "first.avsc", ORDER))
    registry.register("refusing", saved(tmp_path / "second.avsc", WITH_NOTE))
    registry.client.ask("PUT", "/config/refusing", {"compatibility": "FULL_TRANSITIVE"})
    new, report = str(saved(tmp_path / "new.avsc", OTHER)), tmp_path / "report.xml"

    assert registry("check", new, "--subject", "refusing", "-o", "json", "--junit", str(report)) == ExitCode.REFUSED

    found = json.loads(capsys.readouterr().out)
    assert (found["level"], found["is_accepted"]) == ("FULL_TRANSITIVE", False)
    missing = "READER_FIELD_MISSING_DEFAULT_VALUE"
    assert [(one["version"], one["reader"], one["path"], one["kind"]) for one in found["reasons"]] == [
        (version, reader, "/fields/0", missing) for version in (2, 1) for reader in ("new", "old")
    ]
    (case,) = ElementTree.parse(report).getroot().findall("testcase")
    failure = case.find("failure")
    assert case.get("name") == "refusing"
    assert failure is not None
    assert failure.text is not None
    assert [missing in line for line in failure.text.splitlines()] == [True] * 4


def test_reasons_come_before_the_error_with_the_way_out(registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    registry.register("told", saved(tmp_path / "old.avsc", ORDER))
    new = saved(tmp_path / "new.avsc", OTHER)

    assert registry("check", str(new), "--subject", "told") == ExitCode.REFUSED
    out, err = capsys.readouterr()
    assert out.startswith("cannot read version 1: /fields/0: ")
    assert err == (
        f"error: told would reject {new} (level BACKWARD)\n  help: `odradek schema diff {new} --subject told` shows what has changed\n"
    )


def test_text_that_is_no_schema_and_a_subject_that_is_read_only_are_reasons(
    registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    wrong = saved(tmp_path / "wrong.avsc", record("Order", number="integer"))
    right = saved(tmp_path / "right.avsc", ORDER)
    registry.client.ask("PUT", "/mode/closed", {"mode": "READONLY"})

    def kinds(path: Path, subject: str) -> list[str]:
        assert registry("check", str(path), "--subject", subject, "-o", "json") == ExitCode.REFUSED
        return [one["kind"] for one in json.loads(capsys.readouterr().out)["reasons"]]

    assert kinds(wrong, "open") == ["INVALID_SCHEMA"]
    assert kinds(right, "closed") == ["READ_ONLY"]


def test_reference_beside_the_file_is_followed(registry: Registry, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    order = saved(tmp_path / "order.avsc", record("Order", customer="Customer"))
    assert registry("check", str(order), "--subject", "orders") == ExitCode.REFUSED
    registry.register("customers", saved(tmp_path / "customer.avsc", record("Customer", name="string")))
    saved(tmp_path / "order.references.json", [{"name": "Customer", "subject": "customers"}])

    assert registry("check", str(order), "--subject", "orders") == ExitCode.DONE
    assert registry("diff", str(order), str(order)) == ExitCode.DONE
    saved(tmp_path / "order.references.json", {"Customer": 1})
    capsys.readouterr()
    assert registry("check", str(order), "--subject", "orders") == ExitCode.REFUSED
    assert 'help: write them as [{"name": ' in capsys.readouterr().err


def test_registry_that_is_not_there_is_reported(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path, settings = saved(tmp_path / "order.avsc", ORDER), tmp_path / "registry.properties"
    settings.write_text("schema.registry.url=http://127.0.0.1:1\nmax.retries=0\n")

    assert main(["schema", "check", str(path), "--subject", "orders", "--registry-config", str(settings)]) == ExitCode.REFUSED
    assert capsys.readouterr().err.endswith("  help: use --registry URL for another address, or `odradek registry` to start one\n")
