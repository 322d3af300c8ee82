"""A record means the same in every tool."""

import json
import re
from datetime import UTC, datetime
from decimal import Decimal
from types import SimpleNamespace

import pyarrow as pa
import pytest
from pyarrow import parquet

from odradek.cli import records
from odradek.client import ConsumerRecord, Header
from odradek.connect.converters.choice import converter_for
from odradek.iceberg.registered_values import RegisteredValues
from odradek.serde import AvroSerde, JsonSchemaSerde, RegistryClient, RegistryRefused, Schema, SerdeError
from odradek.serde.reader import RecordReader
from odradek.serde.writer import RecordWriter
from odradek.sql.engines.streaming.serdes import FormatSerde
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import HttpRegistry
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT
from odradek.streams.context import TaskContext
from odradek.streams.processors.source_restoration import as_changelog
from odradek.streams.serdes.primitives import STRING
from odradek.streams.serdes.registry import RegistrySerde
from odradek.streams.serdes.serde import SerdeUse
from odradek.tables.catalog import catalog_properties
from odradek.tables.iceberg_table import IcebergTable
from odradek.tables.layout import Form
from odradek.tables.log_position import LogPosition
from odradek.tables.record_columns import RAW_SCHEMA
from odradek.values import primitives
from tests.console.harness import Session, console
from tests.registry.registry_server import RegistryServer
from tests.serde.scripted_registry import ScriptedRegistry
from tests.support.node_in_process import NodeInProcess
from tests.support.shell_line import run_line
from tests.tables.test_late_types import committed
from tests.values.matrix.__main__ import compare

PRICE = {"type": "bytes", "logicalType": "decimal", "precision": 9, "scale": 2}
AT = {"type": "long", "logicalType": "timestamp-micros"}


def record(**types):
    fields = [{"name": name, "type": ["null", one], "default": None} for name, one in types.items()]
    return json.dumps({"type": "record", "name": "Row", "fields": fields})


def raw(*values):
    return pa.Table.from_pylist([{"partition": 0, "offset": 0, "value": one, "headers": []} for one in values], RAW_SCHEMA)


@pytest.fixture(scope="module")
def bootstrap():
    with NodeInProcess({"num.partitions": "1"}) as node:
        yield f"127.0.0.1:{node.port}"


@pytest.fixture(scope="module")
def url(bootstrap):
    with RegistryServer(bootstrap) as server:
        yield server.url


@pytest.fixture
def registry(bootstrap, url, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_CONFIG_HOME", str(tmp_path))
    run(f"context add test -b {bootstrap} --set schema.registry.url={url}")
    with RegistryClient(url) as registry:
        yield registry


def run(command, text=""):
    ran = run_line(f"odradek {command}", text.encode())
    assert ran.code == 0, ran.err
    return ran


def consumed(topic, options=""):
    return [(one["key"], one["value"]) for one in map(json.loads, run(f"consume {topic} -e -o json {options}").out.splitlines())]


def test_every_reader_and_writer_agrees_with_confluent_kafka(url, tmp_path):
    counts, differences = compare(range(45), url, tmp_path, ["types"])
    assert differences == {}
    assert min(counts.values()) > 100


def test_every_reader_resolves_old_records_as_fastavro_and_protobuf_do(url, tmp_path):
    counts, differences = compare(range(24), url, tmp_path, ["evolution"])
    assert differences == {}
    assert len(counts) == 9


def test_export_keeps_the_types_of_keys_and_values_when_it_resumes(registry, url):
    registry.register("sales-key", Schema('"long"'))
    registry.register("sales-value", Schema(record(price=PRICE, at=AT)))
    line, export = '7={"price": 19.99, "at": "2026-01-31T12:00:00.000001Z"}\n', f"topic export sales --registry {url} --to"
    run("produce sales -K = --keys schema --schema-in-header", line)
    assert "--values schema keeps them" in run(f"{export} text").err
    run("topic export sales --to typed --values schema")
    run("produce sales -K = --keys schema --values schema", line)
    run(f"{export} typed --resume")

    value = {"price": Decimal("19.99"), "at": datetime(2026, 1, 31, 12, 0, 0, 1, UTC)}
    assert parquet.read_table("typed", columns=["key", "value"]).to_pylist() == [{"key": 7, "value": value}] * 2
    assert parquet.read_table("text")["value"].to_pylist() == [{"price": "19.99", "at": "2026-01-31T12:00:00.000001+00:00"}]
    assert "without --values schema" in run_line(f"odradek {export} text --resume --values schema").err
    assert "need a registry" in run_line("odradek topic export sales --to typed --resume").err


def test_typed_iceberg_table_gains_fields_and_keeps_misfits_as_bytes(registry, tmp_path):
    old, new = AvroSerde(registry, record(id="int")), AvroSerde(registry, record(id="long", price=PRICE))
    values, table = RegisteredValues(registry), IcebergTable(catalog_properties(str(tmp_path), "", {}), "kafka", "grown", "id")
    data = [old.serialize("grown", {"id": 1}), *(new.serialize("grown", {"id": one, "price": Decimal("0.10")}) for one in (2, 2**40))]
    for end, rows in enumerate((raw(data[0]), raw(*data[1:], b"text", None)), 1):
        positions = table.positions()
        layout = table.layout or values.layout("grown", [rows], keys=Form.SCHEMA, values=Form.SCHEMA, is_iceberg=True)
        table.append(values.arranged("grown", layout, rows, may_grow=True), positions, {0: LogPosition(end)})

    found = [(one["value"], one["value_bytes"]) for one in table.table.scan().to_arrow().to_pylist()]
    fitting = [({"id": 1, "price": None}, None), ({"id": 2, "price": Decimal("0.10")}, None)]
    assert sorted(found, key=str) == sorted(
        [*fitting, ({"id": 2**40, "price": Decimal("0.10")}, None), (None, b"text"), (None, None)], key=str
    )


def test_typed_iceberg_column_becomes_text_for_a_decimal_of_over_38_digits(registry, tmp_path):
    decimal = {"type": "bytes", "logicalType": "decimal", "precision": 50, "scale": 2}
    serde = AvroSerde(registry, record(total=decimal, parts={"type": "map", "values": decimal}, fee=decimal))
    totals = ["1.25", "9" * 45 + ".75"]
    values = [serde.serialize("long", {"total": Decimal(text), "parts": {"a": Decimal(text)}, "fee": Decimal(1)}) for text in totals]

    _, rows = committed(tmp_path, *values, registered=RegisteredValues(registry), form=Form.SCHEMA, topic="long")

    assert rows["value"].to_pylist() == [{"total": text, "parts": [("a", text)], "fee": Decimal(1)} for text in totals]


def test_typed_iceberg_column_becomes_text_for_nanoseconds(registry, tmp_path):
    nanos = {"type": "long", "logicalType": "timestamp-nanos"}
    serde = AvroSerde(registry, record(at=nanos, coarse=nanos))
    values = [serde.serialize("fine", {"at": count, "coarse": 2_000}) for count in (1_000, 1_001)]

    _, rows = committed(tmp_path, *values, registered=RegisteredValues(registry), form=Form.SCHEMA, topic="fine")

    times = [(row["at"], row["coarse"].microsecond) for row in rows["value"].to_pylist()]
    assert times == [("1970-01-01T00:00:00.000001+00:00", 2), ("1970-01-01T00:00:00.000001001+00:00", 2)]
    assert rows["value_bytes"].null_count == 2


@pytest.mark.parametrize("form", [Form.AUTO, Form.SCHEMA])
def test_iceberg_table_follows_a_rename_and_warns_about_a_new_default(registry, tmp_path, caplog, form):
    options = {"registered": RegisteredValues(registry), "form": form, "topic": (topic := f"renamed-{form}")}
    old = AvroSerde(registry, record(amount="int")).serialize(topic, {"amount": 10})
    committed(tmp_path, None, old, **options)
    fields = [{"name": "cents", "type": ["null", "long"], "aliases": ["amount"]}, {"name": "unit", "type": "string", "default": "EUR"}]
    new = AvroSerde(registry, {"type": "record", "name": "Row", "fields": fields}).serialize(topic, {"cents": 2**40, "unit": "CZK"})
    values = committed(tmp_path, new, old, **options)[1]["value"].to_pylist()
    assert values == [None, {"amount": 10, "unit": None}, {"amount": 2**40, "unit": "CZK"}, {"amount": 10, "unit": "EUR"}]
    assert [one.columns for one in caplog.records if "default" in one.message] == ["value.unit"]


def test_typed_column_never_drops_a_property_that_the_schema_lacks(registry):
    serde, values = JsonSchemaSerde(registry, {"type": "object", "properties": {"id": {"type": "integer"}}}), RegisteredValues(registry)
    rows = raw(serde.serialize("open", {"id": 1}), extra := serde.serialize("open", {"id": 2, "note": "x"}))
    table = values.arranged("open", values.layout("open", [rows], keys=Form.AUTO, values=Form.SCHEMA), rows)
    assert (table["value"].to_pylist(), table["value_bytes"].to_pylist()) == ([{"id": 1}, {"id": 2}], [None, extra])


def test_export_fails_when_the_registry_denies_access():
    with ScriptedRegistry(faults=[(401, {"error_code": 401, "message": "Unauthorized"})]) as server, pytest.raises(RegistryRefused):
        RegisteredValues(RegistryClient(server.url)).as_json("denied", raw(b"\0\0\0\0\1\2"))


def test_produce_rejects_a_record_that_lacks_its_registered_schema(registry):
    registry.register("guarded-value", Schema(record(id="int")))
    registry.register("guarded-key", Schema('"string"'))

    for options, remedy in (("", "--values schema"), ("--values schema -k anna", "--keys schema")):
        rejected = run_line(f"odradek produce guarded {options}", b'{"id": 1}\n')
        assert (rejected.code, remedy in rejected.err) == (2, True)
    run("produce guarded --values schema", '{"id": 2}\n')
    saved = run("consume guarded -e -o json --decode none").out
    run("produce guarded --format records", saved)
    run("produce guarded --values text", "{}\n")
    run("produce unregistered", "{}\n")

    assert [value for _, value in consumed("guarded", "")] == [{"id": 2}, {"id": 2}, {}]


def test_commands_write_and_read_primitive_formats(registry):
    run("produce counts -K = --keys int --values long", "1=-2\n")
    assert consumed("counts", "--keys int --values long") == [(1, -2)]
    assert "has 4 bytes, not 8" in run_line("odradek consume counts -e --values int").err
    assert "is not a valid short" in run_line("odradek produce counts --values short", b"40000\n").err
    assert records.BINARY_PRIMITIVES == primitives.BINARY_PRIMITIVES


def test_console_writes_with_the_registered_schemas_by_default(registry, bootstrap, url, tmp_path):
    registry.register("forms-key", Schema('"long"'))
    registry.register("forms-value", Schema(record(id="int", price=PRICE)))
    run("topic create forms")
    with console(tmp_path, "-b", bootstrap, "--registry", url) as address:
        session = Session(f"{address}/c/local/")
        form, page = (session.client.get(f"topic/forms/{name}").text for name in ("produce", "records"))
        selected = dict(re.findall(r'<select[^>]*name="(\w+_encoding)".*?value="(\w+)" selected', form, re.DOTALL))
        checked = dict(re.findall(r'name="(\w*schema)" value="(1)" checked', page))
        assert "The key does not fit" in session.post("topic/forms/produce", {**selected, "key": "x", "value": "{}"}).text
        session.post("topic/forms/produce", {**selected, "key": "1", "value": '{"price": 1.5}'})
        session.post("topic/forms/import", {**checked, "format": "csv", "key_field": "id", "file": "id,price\n2,3\n"})
        for view in ("auto", "hex"):
            exported = session.client.get("topic/forms/export", params={"view": view}).text
            assert "nothing was written" not in session.post("topic/forms/import", {**checked, "format": "records", "file": exported}).text
        session.client.close()
    assert sorted(consumed("forms"), key=str) == [(1, {"id": None, "price": "1.50"})] * 4 + [(2, {"id": 2, "price": "3.00"})] * 4


def test_map_key_named_null_is_not_a_union_tag(registry):
    registered = registry.register("tags-value", Schema(record(tags={"type": "map", "values": ["null", "int"]})))
    for value in ({"tags": {"null": 1}}, {"tags": {"null": None}}):
        assert AvroSerde(registry).deserialize("tags", RecordWriter(registry, registered, "tags", is_key=False).write(value, [])) == value


def test_connect_schema_is_the_latest_when_the_value_is_resolved_to_it(registry, url):
    data = AvroSerde(registry, record(id="int")).serialize("latest", {"id": 1})
    registry.register("latest-value", Schema(record(id="long", note="string")))
    settings = {"": "io.confluent.connect.avro.AvroConverter", ".schema.registry.url": url, ".use.latest.version": "true"}
    value, schema = converter_for("value", {f"value.converter{name}": one for name, one in settings.items()}, {}).read("latest", data, ())
    assert (value, [one.schema.type for one in schema.fields]) == ({"id": 1, "note": None}, ["int64", "string"])


def test_reader_builds_one_decoder_per_schema_and_runs_its_rules(registry):
    rule = {"name": "positive", "kind": "CONDITION", "type": "CEL", "mode": "READ", "expr": "message.count > 0"}
    registry.ask("POST", "/subjects/ruled-value/versions", {"schema": record(count="int"), "ruleSet": {"domainRules": [rule]}})
    serde, built = AvroSerde(registry, settings={"use.latest.version": True}), []
    reader = RecordReader(registry, lambda codec: built.append(codec) or codec.decoder(), is_key=False)
    assert [reader.read("ruled", serde.serialize("ruled", {"count": one}), ()) for one in (1, 2)] == [{"count": 1}, {"count": 2}]
    assert len(built) == 1
    with pytest.raises(SerdeError, match="positive"):
        reader.read("ruled", serde.serialize("ruled", {"count": 0}), ())


def test_schema_id_header_of_an_input_reaches_neither_the_output_nor_a_store(registry, url):
    headers, context = [Header("trace", b"1")], TaskContext("test", "", 0, lambda: 0)
    data = AvroSerde(registry, record(id="long"), {"value.schema.id.serializer": "header"}).serialize("input", {"id": 1}, headers=headers)
    streams = RegistrySerde(AvroSerde(registry, record(id="long")))
    for serde in (streams, FormatSerde(Formats(HttpRegistry(url)), FormatSpec("AVRO"), [Column("ID", BIGINT)])):
        context.headers = headers
        serde.decoder(SerdeUse("input", False, context))(data)
        assert context.headers == [Header("trace", b"1")]

    table = SimpleNamespace(key_serde=STRING, value_serde=streams, timestamp_extractor=None)
    (restored,) = as_changelog("input", [ConsumerRecord("input", 0, 0, 0, b"k", data, headers)], table, table, context, may_skip=False)
    assert streams.decoder(SerdeUse("input", False))(restored.value) == {"id": 1}
