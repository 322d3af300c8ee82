"""`odradek schema import` and `export`: the schemas of one registry come to another in every form that people save them in."""

from __future__ import annotations

import io
import json
import zipfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import fastavro
import pytest

from odradek.cli.problems import CommandFailed, ExitCode
from odradek.cli.schema.import_schemas import read_saved_schemas
from tests.cli.schema_files import ORDER, WITH_NOTE, Registry
from tests.registry.asking import record
from tests.registry.registry_server import RegistryServer
from tests.support.node_in_process import NodeInProcess

LIST = record("List", first="Order")
RECORD_OF_KARAPACE = fastavro.parse_schema(
    {
        "type": "record",
        "name": "Record",
        "fields": [
            {"name": "key", "type": ["bytes", "null"]},
            {"name": "value", "type": ["bytes", "null"]},
            {"name": "offset", "type": "long"},
        ],
    }
)


@pytest.fixture
def new_registry(node: NodeInProcess, request: pytest.FixtureRequest) -> Iterator[Callable[[str], Registry]]:
    servers = []

    def start(name: str) -> Registry:
        server = RegistryServer(f"127.0.0.1:{node.port}", topic=f"{request.node.name}-{name}"[:200].replace("[", ".").replace("]", "."))
        servers.append(server.__enter__())
        return Registry(server.url)

    yield start
    for server in servers:
        server.__exit__(None, None, None)


def everything(registry: Registry) -> Any:
    schemas: Any = registry.client.ask("GET", "/schemas?deleted=true")
    return [{name: value for name, value in one.items() if name != "ts"} for one in schemas]


@pytest.mark.parametrize("form", ["schemas", "records", "karapace", "apicurio"])
def test_other_registry_has_the_same_ids_when_it_imported_an_export(
    new_registry: Callable[[str], Registry], tmp_path: Path, capsys: pytest.CaptureFixture[str], form: str
) -> None:
    first, second, path = new_registry("first"), new_registry("second"), tmp_path / "saved"
    ask = first.client.ask
    ask("POST", "/subjects/gone/versions", {"schema": '"int"'})
    ask("DELETE", "/subjects/gone?permanent=false")
    for schema in (ORDER, WITH_NOTE):
        ask("POST", "/subjects/orders%2F%C3%BC/versions", {"schema": json.dumps(schema)})
    reference = {"name": "Order", "subject": "orders/ü", "version": 2}
    # Apicurio does not know metadata.
    metadata = {} if form == "apicurio" else {"metadata": {"properties": {"a": "b"}}}
    ask("POST", "/subjects/a-list/versions", {"schema": json.dumps(LIST), "references": [reference], **metadata})
    ask("DELETE", "/subjects/orders%2F%C3%BC/versions/1")
    ask("PUT", "/config/a-list", {"compatibility": "FULL"})

    assert first("export", str(path), "--form", form) == ExitCode.DONE
    if form != "apicurio":
        # As an editor on Windows saves it.
        path.write_bytes(path.read_text(encoding="utf-8").replace("\n", "\r\n").encode("utf-8-sig"))
    assert second("import", str(path), "--dry-run") == ExitCode.DONE
    assert everything(second) == []
    assert second("import", str(path), "--yes") == ExitCode.DONE

    assert everything(second) == everything(first)
    assert len(everything(second)) == 4
    if form != "schemas":
        assert second.client.ask("GET", "/config/a-list") == {"compatibilityLevel": "FULL"}
    capsys.readouterr()
    assert second("import", str(path), "--yes", "-o", "json") == ExitCode.DONE
    assert {json.loads(line)["result"] for line in capsys.readouterr().out.splitlines()} == {"as it was"}
    # The mode in which ids are taken is over.
    added: Any = second.client.ask("POST", "/subjects/new/versions", {"schema": '"long"'})
    assert added["id"] == 5


def test_subject_is_left_alone_when_the_registry_has_another_one_of_its_name(
    new_registry: Callable[[str], Registry], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    registry, path = new_registry("one"), tmp_path / "schemas.json"
    registry.client.ask("POST", "/subjects/orders/versions", {"schema": '"int"'})
    path.write_text(json.dumps({"subject": "orders", "version": 1, "id": 7, "schema": '"long"'}))

    assert registry("import", str(path), "--yes") == ExitCode.REFUSED
    assert "version 1 of orders has the id 1 in the registry, and 7 in the file" in capsys.readouterr().err
    assert [one["schema"] for one in everything(registry)] == ['"int"']


def test_export_for_glue_has_ids_and_leaves_out_what_glue_cannot_say(
    new_registry: Callable[[str], Registry], tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    first, second, path = new_registry("first"), new_registry("second"), tmp_path / "saved"
    first.client.ask("POST", "/subjects/gone/versions", {"schema": '"int"'})
    first.client.ask("DELETE", "/subjects/gone")
    first.client.ask("POST", "/subjects/orders%2F%C3%BC/versions", {"schema": json.dumps(ORDER)})
    reference = {"name": "Order", "subject": "orders/ü", "version": 1}
    first.client.ask("POST", "/subjects/z-list/versions", {"schema": json.dumps(LIST), "references": [reference]})

    assert first("export", str(path), "--form", "glue") == ExitCode.DONE
    assert "skipped: version 1 of z-list has references" in capsys.readouterr().err
    assert second("import", str(path), "--yes") == ExitCode.DONE

    assert everything(second) == everything(first)[:2]


def test_answers_of_glue_get_new_ids(new_registry: Callable[[str], Registry], tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    path = tmp_path / "glue.json"
    arn = "arn:aws:glue:eu-west-1:123456789012:schema/shop/orders"
    answers = [
        {"SchemaVersionId": "0", "SchemaDefinition": json.dumps(schema), "DataFormat": "AVRO", "SchemaArn": arn, "VersionNumber": number}
        for number, schema in ((2, WITH_NOTE), (1, ORDER))
    ]
    # Each answer of the command line was appended to the file.
    path.write_text("\n".join(json.dumps(one, indent=4) for one in answers))
    registry = new_registry("one")

    assert registry("import", str(path), "--yes") == ExitCode.DONE
    assert "the ids are new" in capsys.readouterr().err
    assert [(one["version"], json.loads(one["schema"])) for one in everything(registry)] == [(1, ORDER), (2, WITH_NOTE)]


KEY, VALUE = {"keytype": "SCHEMA", "subject": "s", "version": 1, "magic": 1}, {"subject": "s", "version": 1, "id": 7, "schema": '"int"'}
GONE = KEY | {"subject": "gone"}


def backup_of_version_3() -> bytes:
    data = b""
    for key, value in ((KEY, VALUE), (GONE, None)):
        file = io.BytesIO()
        row = {"key": json.dumps(key).encode(), "value": None if value is None else json.dumps(value).encode(), "offset": 300}
        fastavro.schemaless_writer(file, RECORD_OF_KARAPACE, row)
        data += len(file.getvalue()).to_bytes(4) + file.getvalue()
    return data


def export_of_apicurio() -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("content/abc.Content.json", json.dumps({"contentId": 7, "artifactType": None, "serializedReferences": None}))
        archive.writestr("content/abc.Content.data", '"int"')
        version = {
            "globalId": 9,
            "groupId": None,
            "artifactId": "s",
            "version": "1",
            "versionId": 0,
            "artifactType": "AVRO",
            "contentId": 7,
        }
        archive.writestr("groups/default/artifacts/s/versions/1.ArtifactVersion.json", json.dumps(version))
    return file.getvalue()


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("answer", json.dumps(VALUE).encode()),
        ("console.txt", f"{json.dumps(KEY)}\t{json.dumps(VALUE)}\n{json.dumps(GONE)}\tnull\n".encode()),
        ("console.txt", f"{json.dumps(GONE)}|\r\n\r\n{json.dumps(KEY)}|{json.dumps(VALUE)}\r\n".encode("utf-8-sig")),
        ("kcat.json", json.dumps({"topic": "_schemas", "key": json.dumps(KEY), "payload": json.dumps(VALUE)}).encode()),
        ("odradek.json", json.dumps({"topic": "_schemas", "key": json.dumps(KEY), "value": VALUE}).encode()),
        ("karapace-1", json.dumps([[json.dumps(KEY), json.dumps(VALUE)], [json.dumps(GONE), "null"]]).encode()),
        ("karapace-2", f"/V2\n{json.dumps(KEY).encode().hex().upper()}\t{json.dumps(VALUE).encode().hex().upper()}\n".encode()),
        ("_schemas:0.data", backup_of_version_3()),
        ("apicurio.zip", export_of_apicurio()),
    ],
    ids=["response", "console", "console on Windows", "kcat", "odradek", "karapace 1", "karapace 2", "karapace 3", "apicurio"],
)
def test_saved_schema_is_the_same_in_every_form(tmp_path: Path, name: str, data: bytes) -> None:
    path = tmp_path / name
    path.write_bytes(data)
    (found,) = read_saved_schemas(path).versions
    assert (found.subject, found.version, found.id, found.body["schema"], found.is_deleted) == ("s", 1, 7, '"int"', False)


@pytest.mark.parametrize("data", [b"", b"schemas", b"{}", b"[1]", b"/V3\n", b"/V2\nxyz\tnull", b"PK\3\4", b'{"a": 1}'])
def test_file_is_refused_by_name_when_it_has_no_schemas(tmp_path: Path, data: bytes) -> None:
    path = tmp_path / "file"
    path.write_bytes(data)
    with pytest.raises(CommandFailed, match="is not in a supported export format"):
        read_saved_schemas(path)
