"""The types of the standard dialect in records."""

import io
import json
from datetime import UTC, date, datetime, time
from decimal import Decimal

import fastavro
import pytest

from odradek.changes.column_types import connect_type
from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema
from odradek.sql.errors import FormatError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.change_columns import ColumnRules
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.functions.standard.text_forms import formatter
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.schema import Column
from odradek.sql.serving.reads.running import run_query
from odradek.sql.testing.engine import MemoryEngine
from tests.sql.engines.adhoc.conftest import cluster  # noqa: F401

BERLIN = Dialect(True, "Europe/Berlin")
NOON, NOON_US = datetime(2024, 5, 2, 12, 0, 0, 123456), 1_714_651_200_123_456


@pytest.fixture
def topics(cluster):  # noqa: F811
    return cluster


def first_row(topics, text, **options):
    async def work(context):
        async with await run_query(parse_statement(text, dialect=BERLIN).query, context) as rows:
            await rows.settle()
            row, *_ = [row async for batch in rows for row in batch]
        topics.warnings = rows.warnings
        return {one.standard_name: formatter(one.type, BERLIN.zone)(value) for one, value in zip(rows.columns, row, strict=True)}

    return topics.run(work, functions=Functions(BERLIN.settings), **options)


@pytest.mark.parametrize("name", ["JSON", "JSON_SR", "AVRO", "PROTOBUF", "DELIMITED"])
def test_format_keeps_every_standard_type(name):
    formats, columns = Formats(MemoryRegistry()), [Column(base, one) for base, one in t.STANDARD_TYPES.items()]
    write, read = (open_(FormatSpec(name), columns, "t", False) for open_ in (formats.writer, formats.reader))
    for row in [(1, NOON_US, -1, "1 mon -00:00:00.000001", Decimal("1.50"), '{"b":1,"a":2}', '{"a": [2.0]}'), (None,) * 7]:
        assert repr(read(write(row))) == repr(row)


def record(name, fields):
    """Return the schema and the value of an Avro record, from those of its fields."""
    schema = {"type": "record", "name": name, "fields": [{"name": field, "type": one[0]} for field, one in fields.items()]}
    return schema, {field: one[1] for field, one in fields.items()}


def framed(formats, subject, schema, value):
    fastavro.schemaless_writer(payload := io.BytesIO(), schema, value)
    return b"\0" + formats.registry.register(subject, Schema(json.dumps(schema), SchemaType.AVRO)).to_bytes(4) + payload.getvalue()


def test_debezium_table_infers_times_and_numerics(topics):
    numeric, amount = record("N", {"scale": ("int", 2), "value": ("bytes", b"\x32")})
    key = {"seenAt": ({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}, NOON_US)}
    row = key | {
        "paid": ({"type": "string", "connect.name": "io.debezium.time.ZonedTimestamp"}, "2024-05-02T12:00:00Z"),
        "amount": (numeric | {"connect.name": "io.debezium.data.VariableScaleDecimal"}, amount),
    }
    event = {
        "after": record("V", row),
        "before": (["null", "V"], None),
        "source": record("S", {"ts_ms": ("long", 1)}),
        "op": ("string", "c"),
    }
    engine = MemoryEngine()
    topics.fill(
        "cdc", [framed(engine.formats, "cdc-value", *record("E", event))], keys=[framed(engine.formats, "cdc-key", *record("K", key))]
    )
    engine.run("SET 'ksql.dialect' = 'standard'; CREATE TABLE c WITH (KAFKA_TOPIC = 'cdc', FORMAT = 'AVRO', ENVELOPE = 'DEBEZIUM')")
    found = first_row(topics, "SELECT * FROM c", catalog=engine.catalog, formats=engine.formats)
    assert found == {"seenAt": "2024-05-02 12:00:00.123456", "paid": "2024-05-02 14:00:00+02", "amount": "0.50"}


def test_protobuf_timestamp_keeps_its_microseconds(topics):
    text = 'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message M { google.protobuf.Timestamp at = 1; }'
    schema_id = topics.formats.registry.register("proto-value", Schema(text, SchemaType.PROTOBUF))
    topics.fill("proto", [b"\0" + schema_id.to_bytes(4) + bytes.fromhex("00 0a05 0801 10e807")])
    assert first_row(topics, "SELECT * FROM proto") == {"at": "1970-01-01 01:00:01.000001+01"}


def test_avro_times_are_inferred_with_their_unit_and_zone(topics):
    instant = NOON.replace(tzinfo=UTC)
    fields = {
        "inMillis": ({"type": "long", "logicalType": "timestamp-millis"}, instant, "2024-05-02 14:00:00.123+02"),
        "micros": ({"type": "long", "logicalType": "timestamp-micros"}, instant, "2024-05-02 14:00:00.123456+02"),
        "nanos": ({"type": "long", "logicalType": "timestamp-nanos"}, NOON_US * 1000, "2024-05-02 14:00:00.123456+02"),
        "local": ({"type": "long", "logicalType": "local-timestamp-micros"}, NOON, "2024-05-02 12:00:00.123456"),
        "clock": ({"type": "long", "logicalType": "time-micros"}, time(1, 2, 3, 4), "01:02:03.000004"),
        "day": ({"type": "int", "logicalType": "date"}, date(2024, 5, 2), "2024-05-02"),
        "captured": ({"type": "long", "connect.name": "io.debezium.time.MicroTimestamp"}, NOON_US, "2024-05-02 12:00:00.123456"),
        "born": ({"type": "int", "connect.name": "io.debezium.time.Date"}, 1, "1970-01-02"),
        "zoned": ({"type": "string", "connect.name": "io.debezium.time.ZonedTimestamp"}, "2024-05-02T12:00:00Z", "2024-05-02 14:00:00+02"),
    }
    topics.fill("times", [framed(topics.formats, "times-value", *record("R", fields))] * 50)
    expected = {name: one[2] for name, one in fields.items()}
    assert first_row(topics, "SELECT * FROM times") == expected
    # These columns are decoded in bulk.
    assert first_row(topics, "SELECT inMillis, micros, local, clock, day, captured, born FROM times").items() <= expected.items()


def test_json_column_widens_to_a_time_that_the_sample_lacks(topics):
    usual = [{"day": "2024-05-01", "rare": None}] * 2500
    topics.fill("late", [*usual, {"day": "2024-05-02T12:00:00Z", "rare": "2024-05-02T12:00:00Z"}, *usual])
    for column in ("day", "rare"):
        assert first_row(topics, f"SELECT max({column}) FROM late") == {"max": "2024-05-02 14:00:00+02"}
        assert ["read as UTC" in one for one in topics.warnings] == [True] * (column == "day")


def test_date_column_rejects_a_time_of_day():
    with pytest.raises(FormatError):
        Formats().reader(FormatSpec("JSON"), [Column("D", t.ISO_DATE)], "t", False)(b'{"d": "2024-01-01T23:30:00-05:00"}')


@pytest.mark.parametrize("is_json", [True, False])
@pytest.mark.parametrize(
    ("name", "value", "declared", "text"),
    [
        ("time.MicroTimestamp", NOON_US, t.TIMESTAMP_US, "2024-05-02 12:00:00.123456"),
        ("time.MicroTimestamp", 9223372036825200000, t.TIMESTAMP_US, "infinity"),
        ("time.Timestamp", -1, t.TIMESTAMP_US, "1969-12-31 23:59:59.999"),
        ("time.ZonedTimestamp", "2024-05-02T12:00:00.123456Z", t.TIMESTAMP_TZ, "2024-05-02 14:00:00.123456+02"),
        ("time.MicroTime", 1, t.TIME_US, "00:00:00.000001"),
        ("time.MicroDuration", 86_400_000_001, t.INTERVAL, "1 day 00:00:00.000001"),
        ("time.Interval", "P1Y2M3DT4H5M6.78S", t.INTERVAL, "1 year 2 mons 3 days 04:05:06.78"),
        ("data.Json", '{"b":1,"a":2}', t.JSONB, '{"a": 2, "b": 1}'),
    ],
)
def test_change_event_column_keeps_its_meaning(name, value, declared, text, is_json):
    written = connect_type({"type": "string" if isinstance(value, str) else "int64", "name": f"io.debezium.{name}"})
    assert formatter(declared, BERLIN.zone)(ColumnRules(is_json, False).conversion(written, declared)(value)) == text


@pytest.mark.parametrize("is_json", [True, False])
def test_change_event_time_beyond_64_bits_of_microseconds_does_not_fit(is_json):
    """No table copy could store it, so it would stop the views that do not read its column."""
    written = connect_type({"type": "int64", "name": "io.debezium.time.Timestamp"})
    convert = ColumnRules(is_json, False).conversion(written, t.TIMESTAMP_US)
    last_day_of_postgres_ms = 9_224_317_929_600_000

    with pytest.raises(ValueError, match="does not fit"):
        convert(last_day_of_postgres_ms)
