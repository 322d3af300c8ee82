"""Values with schemas on the command line: written from lines, objects and tables, and shown as what they say."""

from __future__ import annotations

import json
import socket
import sys
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path

import msgpack  # type: ignore[import-untyped]
import pytest

from odradek.base.identifiers import TopicPartition
from odradek.base.install_hint import install_command
from odradek.cli.records import record_printing
from odradek.client.blocking import Consumer, Producer
from odradek.serde.avro_serde import AvroSerde
from tests.registry.registry_server import RegistryServer
from tests.serde.scripted_registry import ScriptedRegistry
from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import run_line

ORDER = {
    "type": "record",
    "name": "Order",
    "fields": [
        {"name": "id", "type": "long"},
        {"name": "amount", "type": {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}},
        {"name": "at", "type": ["null", {"type": "long", "logicalType": "timestamp-millis"}], "default": None},
        {"name": "note", "type": ["null", "string"], "default": None},
    ],
}
PROTO = """syntax = "proto3";
package shop;
message Order { int64 id = 1; string note = 2; repeated int64 parts = 3; map<string, int64> counts = 4; }
"""
JSON_SCHEMA = {"type": "object", "properties": {"id": {"type": "integer"}}, "required": ["id"]}
AT = "2026-01-31T12:00:00Z"


@pytest.fixture(scope="module")
def node() -> Iterator[NodeInProcess]:
    with NodeInProcess({"num.partitions": "1"}) as node:
        yield node


@pytest.fixture(scope="module")
def registry(node: NodeInProcess) -> Iterator[str]:
    with RegistryServer(f"127.0.0.1:{node.port}") as server:
        yield server.url


@pytest.fixture(autouse=True)
def context(node: NodeInProcess, registry: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A context with a registry, and schemas in the working directory."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    (tmp_path / "order.avsc").write_text(json.dumps(ORDER))
    (tmp_path / "order.proto").write_text(PROTO)
    (tmp_path / "order.json").write_text(json.dumps(JSON_SCHEMA))
    assert run_line(f"odradek context add test -b 127.0.0.1:{node.port} --set schema.registry.url={registry}").code == 0


def lines(command: str) -> list[object]:
    ran = run_line(command)
    assert (ran.code, ran.err) == (0, "")
    return [json.loads(line) for line in ran.out.splitlines()]


@pytest.mark.parametrize("form", ["lines", "json"])
def test_long_decimals_keep_their_digits(form, registry, tmp_path):
    amount = {"type": "bytes", "logicalType": "decimal", "precision": 30, "scale": 2}
    fields = [{"name": "id", "type": "long"}, {"name": "amount", "type": amount}, {"name": "ratio", "type": "double"}]
    (tmp_path / "long.avsc").write_text(json.dumps({"type": "record", "name": "Long", "fields": fields}))
    given = b'{"id": 1, "amount": 12345678901234567890.12, "ratio": 0.10000000000000001}\n'
    for schema in ("long.avsc", "order.json"):
        assert run_line(f"odradek produce {form}-{schema} --schema {schema} --format {form}", given).code == 0
    assert "12345678901234567890.12" in run_line(f"odradek consume {form}-long.avsc --from start -n 1").out
    assert "12345678901234567890.12" in run_line(f"odradek consume {form}-order.json --from start -n 1").out


@pytest.mark.parametrize("place", ["", " --schema-in-header"])
def test_avro_is_written_from_json_and_shown_as_json(place: str, registry: str, node: NodeInProcess) -> None:
    topic = f"avro{len(place)}"
    given = f'{{"id": 7, "amount": 12.50, "at": "{AT}", "note": "tea"}}\n{{"id": 8, "amount": "3", "note": {{"string": "cup"}}}}\n'

    written = run_line(f"odradek produce {topic} --schema order.avsc{place}", given.encode())

    assert (written.code, written.err) == (0, "")
    first, second = {"id": 7, "amount": "12.50", "at": AT, "note": "tea"}, {"id": 8, "amount": "3.00", "at": None, "note": "cup"}
    assert lines(f"odradek consume {topic} -e") == [first, second]
    assert lines(f"odradek consume {topic} -e --where 'value.amount > 10 and value.at > \"2026\"'") == [first]
    assert lines(f"odradek consume {topic} -e --grep cup") == [second]
    (record, _) = lines(f"odradek consume {topic} -e -o json")
    assert isinstance(record, dict)
    assert (record["value"], record["headers"]) == (first, {})
    # Any client of a registry reads them.
    settings = {"auto.offset.reset": "earliest"}
    with Consumer(f"127.0.0.1:{node.port}", settings, value_deserializer=AvroSerde(registry)) as consumer:
        consumer.assign([TopicPartition(topic, 0)])
        found = consumer.get(timeout_s=20)
    assert found is not None
    assert (found.value["note"], found.value["amount"]) == ("tea", Decimal("12.50"))


def test_rows_of_a_table_get_the_types_of_the_schema(tmp_path: Path) -> None:
    (tmp_path / "orders.csv").write_text(f"id,amount,at,note\n007,1.5,{AT},\n")

    assert run_line("odradek produce rows orders.csv --schema order.avsc --key-from id").code == 0

    assert lines("odradek consume rows -e") == [{"id": 7, "amount": "1.50", "at": AT, "note": None}]


def test_protobuf_and_json_schema_are_written_and_shown() -> None:
    order = b'{"id": 9007199254740993, "parts": [1, 2], "counts": {"a": 3}}\n'
    assert run_line("odradek produce messages --schema order.proto", order).code == 0
    assert run_line("odradek produce objects --schema order.json --subject orders", b'{"id": 7}\n').code == 0

    assert lines("odradek consume messages -e --where 'value.id > 5'") == [
        {"id": 9007199254740993, "note": "", "parts": [1, 2], "counts": {"a": 3}}
    ]
    assert lines("odradek consume objects -e") == [{"id": 7}]


def test_message_of_a_file_with_several_is_named_by_the_user(tmp_path: Path) -> None:
    (tmp_path / "shop.proto").write_text(PROTO + "message Refund { message Reason { string text = 1; } int64 order = 1; }\n")
    refund = b'{"order": 7}\n'

    unnamed = run_line("odradek produce refunds --schema shop.proto", refund)
    unknown = run_line("odradek produce refunds --schema shop.proto --message Return", refund)
    unfit = run_line("odradek produce refunds --schema order.avsc --message Refund", refund)

    known = "  why:  shop.proto has shop.Order, shop.Refund"
    assert unnamed.err.splitlines() == ["error: the schema has several message types", known, "  help: select one with --message NAME"]
    assert unknown.err.splitlines() == ["error: the schema has no message Return", known]
    assert unfit.err.splitlines() == ["error: --message is for Protobuf, and order.avsc is AVRO"]
    assert [unnamed.code, unknown.code, unfit.code] == [2, 2, 2]
    assert run_line("odradek produce refunds --schema shop.proto --message Refund", refund).code == 0
    # What was registered is asked in the same way.
    assert "the schema has several message" in run_line("odradek produce refunds --subject refunds-value", refund).err
    assert run_line("odradek produce refunds --message shop.Refund.Reason", b'{"text": "cold"}\n').code == 0
    assert lines("odradek consume refunds -e") == [{"order": 7}, {"text": "cold"}]


def test_printed_records_are_written_with_the_newest_schema_again(registry: str) -> None:
    order = b'{"id": 7, "amount": 1, "note": "tea"}\n'
    assert run_line("odradek produce first --schema order.avsc", order).code == 0
    again = f"odradek produce again --format records --registry {registry} --subject first-value"

    assert run_line(f"odradek consume first -e -o json | {again}").code == 0

    assert lines("odradek consume again -e") == lines("odradek consume first -e")
    assert run_line("odradek consume again -e -o raw").out.startswith("\0")


def test_value_that_does_not_fit_is_named_and_those_before_it_are_written() -> None:
    given = b'{"id": 1, "amount": 1}\n{"id": "two", "amount": 1}\n'

    ran = run_line("odradek produce unfit --schema order.avsc", given)

    assert ran.code == 2
    assert "record 2 does not fit the schema: Order.id: 'two' is not a valid long" in ran.err
    assert "the preceding input was written: 1 record" in ran.err
    assert len(lines("odradek consume unfit -e")) == 1


def test_value_that_cannot_be_decoded_stays_as_it_is_and_the_reason_is_told_once(registry: str) -> None:
    # Java's numbers begin with zeros, as values with a schema do.
    assert run_line("odradek produce plain --format raw-lines", b"one\ntwo\n\0\0\0\0\7seven\n\0\0\0\0\7eight\n").code == 0

    quiet, told = run_line("odradek consume plain -e"), run_line(f"odradek consume plain -e --registry {registry}")

    assert quiet.out == told.out == "one\ntwo\n\0\0\0\0\7seven\n\0\0\0\0\7eight\n"
    assert [line.partition(":")[0] for line in quiet.err.splitlines()] == ["note"]
    assert "offset 2 of plain-0 is shown as raw bytes: schema 7 was not found" in quiet.err
    assert ["b'one' does not start with a schema id" in line for line in told.err.splitlines()] == [True, False]


def test_registry_that_is_away_keeps_no_record_from_being_shown() -> None:
    assert run_line("odradek produce away --format raw-lines", b"\0\0\0\0\1a\n\0\0\0\0\2b\n").code == 0
    with socket.socket() as taken:
        taken.bind(("127.0.0.1", 0))  # nobody listens there

        ran = run_line(f"odradek consume away -e --registry http://127.0.0.1:{taken.getsockname()[1]}")

    assert ran.out == "\0\0\0\0\1a\n\0\0\0\0\2b\n"
    assert len(ran.err.splitlines()) == 1


def test_filter_skips_no_record_for_which_the_registry_fails_or_is_missing():
    assert run_line("odradek produce denied --format raw-lines", b"\0\0\0\0\1a\n").code == 0
    consume = "odradek consume denied -e --where 'value.id > 1' --skip-errors"
    with ScriptedRegistry(faults=[(403, {"error_code": 40301, "message": "no permission"})] * 10) as denying:
        denied = run_line(f"{consume} --registry {denying.url}")
        searched = run_line(f"odradek consume denied -e --contains a --registry {denying.url}")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(record_printing, "registry_of", lambda options: None)
        missing = run_line(consume)

    assert all(ran.code != 0 for ran in (denied, searched, missing))
    assert "no permission" in denied.err
    assert "pass --registry" in missing.err


def test_message_pack_is_looked_into_and_printed_as_json_where_asked_for(node: NodeInProcess) -> None:
    with Producer(f"127.0.0.1:{node.port}") as producer:
        for amount in (5, 500):
            producer.send("packed", msgpack.packb({"amount": amount})).result()

    assert lines("odradek consume packed -e --decode msgpack") == [{"amount": 5}, {"amount": 500}]
    (record,) = lines("odradek consume packed -e --where 'value.amount > 100' -o json")
    assert isinstance(record, dict)
    assert record["value"] == {"base64": "gaZhbW91bnTNAfQ="}


def test_missing_library_is_named_with_what_installs_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(sys.modules, "odradek.serde.formats.avro", None)

    ran = run_line("odradek produce missing --schema order.avsc", b"{}\n")

    assert (ran.code, ran.err.splitlines()[-1]) == (1, f"  help: {install_command('serde')}")
