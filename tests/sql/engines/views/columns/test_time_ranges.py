"""Views over records whose dates and times do not fit their SQL types, in rows and in columns."""

import io
import json
import struct
from collections import Counter

import fastavro
import pytest

from odradek.schema.parsed_schema import SchemaType
from odradek.serde.registered_schema import Schema
from odradek.sql.engines.views.encoding import order_encoder
from odradek.sql.engines.views.relations import SortKey, Variable
from odradek.sql.errors import FormatError
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import TIMESTAMP_TZ, ArrayType
from tests.sql.engines.views.columns.comparison import DeclaredTopics
from tests.sql.engines.views.columns.records import Topic

STANDARD = {"ksql.dialect": "standard"}
MILLISECONDS = {"type": "long", "logicalType": "timestamp-millis"}
LOCAL_MILLISECONDS = {"type": "long", "logicalType": "local-timestamp-millis"}
DAYS = {"type": "int", "logicalType": "date"}
CLOCK = {"type": "int", "logicalType": "time-millis"}


def framed(schema_id, payload):
    return struct.pack(">bi", 0, schema_id) + payload


def avro_schema(avro_type):
    fields = [{"name": "id", "type": "long"}, {"name": "t", "type": avro_type}]
    return Schema(json.dumps({"type": "record", "name": "Row", "fields": fields}), SchemaType.AVRO)


def avro_longs(*numbers):
    """An `int` has the same encoding, so this can write one that is too large."""
    out = io.BytesIO()
    for number in numbers:
        fastavro.schemaless_writer(out, "long", number)
    return out.getvalue()


def result_of(query, settings, avro_type, sql_type, counts):
    """Return the view's only row, and its processing log. The `id` of a record is its position in `counts`."""
    registry = MemoryRegistry(checks_compatibility=False)
    schema_id = registry.register("events-value", avro_schema(avro_type))
    records = [(0, 0, None, framed(schema_id, avro_longs(index, count)), ()) for index, count in enumerate(counts)]
    declaration = f"CREATE STREAM events (id BIGINT, t {sql_type}) WITH (KAFKA_TOPIC='events', VALUE_FORMAT='AVRO', KEY_FORMAT='NONE')"
    case = DeclaredTopics(settings, registry, [Topic("events", declaration, 1, records)])
    plan, sink = case.plan(f"CREATE MATERIALIZED VIEW v WITH (PARTITIONS=1, VALUE_FORMAT='JSON') AS {query}")
    in_rows, in_columns = (case.outcome(plan, sink, Counter(), uses_columns=uses_columns) for uses_columns in (False, True))
    assert in_rows == in_columns
    assert "failure" not in in_rows
    (row,) = (json.loads(value) for name, value in in_rows.items() if name[0] == sink.name)
    return tuple(row.values()), [text for name, texts in in_rows.items() if name[0] == "log" for text in texts]


@pytest.mark.parametrize(("first_ms", "start_ms"), [(10_000, 9_000), (0, -1_000), (-10_000, -11_000)])
def test_bins_with_an_origin_are_the_same_in_columns(first_ms, start_ms):
    bins = "SELECT date_bin('5 seconds', t, '2000-01-01 00:00:04+00') AS b, count(*) AS n FROM events GROUP BY 1"
    query = f"SELECT (extract(epoch FROM min(b)) * 1000)::bigint AS first, count(*) AS bins, max(n) AS most FROM ({bins}) b"

    row, log = result_of(query, STANDARD, MILLISECONDS, "TIMESTAMPTZ", range(first_ms, first_ms + 20_000, 200))

    assert (row, log) == ((start_ms, 5, 25), [])


@pytest.mark.parametrize(
    ("settings", "avro_type", "sql_type", "order", "count"),
    [
        (STANDARD, MILLISECONDS, "TIMESTAMPTZ", "t", 2**62),
        (STANDARD, MILLISECONDS, "TIMESTAMPTZ", "t", 2**63 // 1_000 + 1),
        (STANDARD, LOCAL_MILLISECONDS, "TIMESTAMP WITHOUT TIME ZONE", "t", 2**62),
        (STANDARD, DAYS, "TIMESTAMPTZ", "t", 2**31 - 1),
        (STANDARD, CLOCK, "TIME WITHOUT TIME ZONE", "t", 2**62),
        ({}, DAYS, "DATE", "CAST(t AS TIMESTAMP)", 2**62),
        ({}, DAYS, "DATE", "DATE_TRUNC('day', t)", 2**62),
    ],
)
def test_view_skips_and_reports_a_record_whose_time_does_not_fit(settings, avro_type, sql_type, order, count):
    query = f"SELECT ARG_MIN(id, {order}) AS earliest, ARG_MAX(id, {order}) AS latest FROM events"

    row, log = result_of(query, settings, avro_type, sql_type, [*range(1, 99), count, -count])

    assert row == (0, 97)
    assert ["out of range" in text for text in log] == [True, True]


@pytest.mark.parametrize("count", [-1, 86_400_000])
def test_view_skips_and_reports_a_time_outside_its_day(count):
    query = "SELECT ARG_MIN(id, t) AS earliest, ARG_MAX(id, t) AS latest FROM events"

    row, log = result_of(query, {}, CLOCK, "TIME", [*range(98), 86_399_999, count])

    assert row == (0, 98)
    assert ["less than 86400000" in text for text in log] == [True]


def test_extreme_counts_of_milliseconds_are_infinite():
    query = "SELECT ARG_MIN(id, t) AS earliest, ARG_MAX(id, t) AS latest, COUNT(*) FILTER (WHERE NOT isfinite(t)) AS n FROM events"

    assert result_of(query, STANDARD, MILLISECONDS, "TIMESTAMPTZ", [5, 2**63 - 1, -(2**63), 2**63 // 1_000]) == ((2, 1, 2), [])


def test_view_that_does_not_read_the_time_keeps_the_record():
    assert result_of("SELECT SUM(id) AS total FROM events", STANDARD, MILLISECONDS, "TIMESTAMPTZ", [5, 2**62, 5]) == ((3,), [])


CONNECT_TIME = {"type": "integer", "title": "io.debezium.time.Timestamp", "connect.type": "int64"}
JSON_SCHEMA = Schema(json.dumps({"type": "object", "properties": {"t": CONNECT_TIME}}), SchemaType.JSON)
PROTOBUF_SCHEMA = Schema(
    'syntax = "proto3"; import "google/protobuf/timestamp.proto"; message Row { google.protobuf.Timestamp t = 1; }', SchemaType.PROTOBUF
)


@pytest.mark.parametrize(
    ("name", "schema", "sql_type", "payload"),
    [
        ("AVRO", avro_schema({"type": "array", "items": MILLISECONDS}), ArrayType(TIMESTAMP_TZ), avro_longs(0, 1, 2**62, 0)),
        ("JSON_SR", JSON_SCHEMA, TIMESTAMP_TZ, b'{"t": %d}' % 2**62),
        # The first message, with 2**49 seconds.
        ("PROTOBUF", PROTOBUF_SCHEMA, TIMESTAMP_TZ, b"\0\x0a\x09\x08" + b"\x80" * 7 + b"\1"),
    ],
    ids=["AVRO", "JSON_SR", "PROTOBUF"],
)
def test_each_format_with_a_schema_rejects_a_time_that_does_not_fit(name, schema, sql_type, payload):
    registry = MemoryRegistry(checks_compatibility=False)
    schema_id = registry.register("events-value", schema)
    read = Formats(registry).reader(FormatSpec(name), [Column("T", sql_type)], "events", False)

    with pytest.raises(FormatError, match="out of range"):
        read(framed(schema_id, payload), ())


def test_time_that_an_earlier_release_has_stored_keeps_its_sort_key_or_names_the_remedy():
    time = Variable("T", number=0, type=TIMESTAMP_TZ)
    ascending, descending = (order_encoder([SortKey(time, descending=is_descending)], [time]) for is_descending in (False, True))

    assert ascending((2**62 * 1_000,)).hex() == "fb8000000000000000"
    with pytest.raises(OverflowError, match="Recompute the view"):
        descending((2**62 * 1_000,))
