"""The types that only `connect.name` marks are read with the writer's meaning, or rejected."""

from dataclasses import make_dataclass
from datetime import UTC, date, datetime, time
from decimal import Decimal

import pytest

from odradek.records.record import Header
from odradek.serde import AvroSerde, SerdeError
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.serde.resolution import Resolver
from odradek.values.model import Type
from tests.serde.scripted_registry import ScriptedRegistry

AT = datetime(2026, 3, 1, 10, tzinfo=UTC)
AT_MS = 1_772_359_200_000


@pytest.fixture(scope="module")
def url():
    with ScriptedRegistry() as registry:
        yield registry.url


def marked(avro_type, name):
    return {"type": avro_type, "connect.name": f"io.debezium.{name}"}


def record(avro_type):
    return {"type": "record", "name": "Row", "fields": [{"name": "a", "type": avro_type}]}


def read(url, written, value, declared):
    data = AvroSerde(url, record(written)).serialize("rows", {"a": value})
    if isinstance(declared, dict):
        return AvroSerde(url, record(declared)).deserialize("rows", data)["a"]
    return AvroSerde(url, make_dataclass("Row", [("a", declared)])).deserialize("rows", data).a


@pytest.mark.parametrize(
    ("written", "value", "declared", "expected"),
    [
        (marked("long", "time.Timestamp"), AT_MS, datetime, AT),
        (marked("long", "time.Timestamp"), AT_MS, int, AT_MS),
        (marked("long", "time.Timestamp"), AT_MS, marked("long", "time.MicroTimestamp"), AT_MS * 1_000),
        (marked("long", "time.Timestamp"), AT_MS, {"type": "long", "logicalType": "local-timestamp-micros"}, AT.replace(tzinfo=None)),
        (marked("long", "time.NanoTimestamp"), AT_MS * 10**6, datetime, AT),
        ({"type": "long", "connect.name": "org.apache.kafka.connect.data.Timestamp"}, AT_MS, datetime, AT),
        (marked("int", "time.Date"), 20_513, datetime, AT.replace(hour=0)),
        (marked("int", "time.Date"), 20_513, datetime | date, AT.date()),
        (marked("long", "time.NanoTime"), 60 * 10**9, time, time(0, 1)),
        (marked("string", "time.ZonedTime"), "08:00:00Z", time, time(8, tzinfo=UTC)),
        (marked("string", "time.ZonedTimestamp"), "infinity", str, "infinity"),
    ],
)
def test_value_keeps_its_meaning(url, written, value, declared, expected):
    assert read(url, written, value, declared) == expected


@pytest.mark.parametrize(
    ("written", "value", "declared"),
    [
        (marked("int", "time.Year"), 2024, date),
        (marked("int", "time.Time"), 1_000, date),
        (marked("int", "time.Time"), 86_400_000, time),
        (marked("long", "time.MicroTime"), 1_000, datetime),
        (marked("long", "time.MicroDuration"), 1_000, datetime),
        (marked("long", "time.MicroTimestamp"), 2**63 - 1, datetime),
        (marked("string", "time.ZonedTimestamp"), "infinity", datetime),
        (marked("bytes", "data.Bits"), b"a", str),
        (marked("bytes", "data.Bits"), b"a", Decimal),
    ],
)
def test_type_that_would_change_the_value_is_rejected(url, written, value, declared):
    with pytest.raises(SerdeError, match=f"{written['connect.name']}.*change the field's type"):
        read(url, written, value, declared)


def test_assumed_unit_is_reported(url, caplog):
    assert read(url, "long", AT_MS * 1_000, datetime) == AT
    assert "has no time unit" in caplog.text


def test_placeholder_is_reported_once(url, caplog):
    serde = AvroSerde(url, {"type": "record", "name": "shop.Envelope", "fields": [{"name": "after", "type": record("string")}]})
    for text in ("short", "__debezium_unavailable_value", "__debezium_unavailable_value"):
        serde.deserialize("toasted", serde.serialize("toasted", {"after": {"a": text}}))
    assert [one.column for one in caplog.records if "REPLICA IDENTITY FULL" in one.message] == ["a"]


def test_tools_convert_a_unit_that_a_migration_has_changed():
    written, wanted = (Type("int", encoding="long", properties=marked("long", name)) for name in ("time.Timestamp", "time.MicroTimestamp"))
    assert Resolver().resolution(written, wanted)(AT_MS) == AT_MS * 1_000


def test_event_with_a_substitute_logs_its_columns(url, caplog):
    serde = AvroSerde(url, record("int") | {"name": "shop.Envelope"})
    serde.deserialize("odd", serde.serialize("odd", {"a": 0}), headers=[("__odradek.substitutes", b"a")])
    assert [line.columns for line in caplog.records if "null or zero" in line.msg] == ["a"]


def test_the_reader_of_converters_and_tools_logs_a_substitute(url, caplog):
    data = AvroSerde(url, record("int")).serialize("copied", {"a": 0})
    reader = RecordReader(RegistryClient(url), lambda codec: len, is_key=False)
    reader.read("copied", data, [Header("__odradek.substitutes", b"a")])
    assert [line.columns for line in caplog.records if "null or zero" in line.msg] == ["a"]


def test_text_is_not_read_as_the_bytes_of_a_decimal(url):
    with pytest.raises(SerdeError, match="text was written, and the reader expects decimal"):
        read(url, "string", "$12.34", Decimal | None)
