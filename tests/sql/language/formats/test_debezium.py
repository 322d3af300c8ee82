"""A Debezium topic as a table of its current rows."""

import io
import json
from decimal import Decimal

import fastavro
import pytest

from odradek.serde import Schema
from odradek.sql.errors import FormatError, IncompleteChange, SqlError
from odradek.sql.testing.engine import MemoryEngine
from odradek.streams import StreamsError

PLACEHOLDER = "__debezium_unavailable_value"
DECIMAL = {"type": "bytes", "name": "org.apache.kafka.connect.data.Decimal", "parameters": {"scale": "2"}}


def table(columns="id INT PRIMARY KEY, v STRING"):
    engine = MemoryEngine()
    engine.run(f"CREATE TABLE t ({columns}) WITH (KAFKA_TOPIC='t', VALUE_FORMAT='JSON', ENVELOPE='DEBEZIUM');")
    return engine


def change(engine, op, key, after=None, schema=None):
    event = {"before": None, "after": after and key | after, "op": op, "source": {}}
    if schema:
        event = {"schema": {"fields": [{"field": "after", "fields": [schema | {"field": "v"}]}]}, "payload": event}
        key = {"schema": {"fields": [{"field": "id", "type": "int32"}]}, "payload": key}
    engine.produce("t", key and json.dumps(key).encode(), json.dumps(event).encode(), 0)


@pytest.mark.parametrize("schema", [None, {"type": "string"}])
def test_updates_deletes_and_key_changes_reach_a_view(schema):
    engine = table()
    engine.run("CREATE MATERIALIZED VIEW w AS SELECT v, MAX(id) AS id FROM t GROUP BY v;")
    for op, key, text in [("r", 1, "a"), ("c", 9, "b"), ("u", 1, "c"), ("d", 9, None), ("c", 3, "b")]:
        change(engine, op, {"id": key}, text and {"v": text}, schema)

    assert (sorted(engine.rows("T")), sorted(engine.rows("W"))) == ([(1, "c"), (3, "b")], [("b", 3), ("c", 1)])


@pytest.mark.parametrize(
    ("kind", "schema", "written", "read"),
    [
        ("DECIMAL(6, 2)", DECIMAL, "B88=", Decimal("19.99")),
        ("DECIMAL(9, 2)", DECIMAL, "1234", Decimal("-26588.24")),
        ("ARRAY<DOUBLE>", {"items": DECIMAL}, ["B88=", None], [19.99, None]),
        ("DECIMAL(6, 2)", None, "19.99", Decimal("19.99")),
        ("DECIMAL(6, 2)", None, {"scale": 1, "value": "B88="}, Decimal("199.9")),
        ("TIMESTAMP", {"name": "io.debezium.time.MicroTimestamp"}, 5_000_000, 5_000),
        ("TIME", {"name": "io.debezium.time.MicroTime"}, 5_000_000, 5_000),
        ("TIMESTAMP", None, 1_767_225_600_123_000, 1_767_225_600_123),
        ("TIMESTAMP", None, "1970-01-01T00:00:05.000000Z", 5_000),
    ],
)
def test_logical_types_keep_their_values(kind, schema, written, read):
    change(engine := table(f"id INT PRIMARY KEY, v {kind}"), "c", {"id": 1}, {"v": written}, schema)

    assert engine.rows("T") == [(1, read)]


@pytest.mark.parametrize(
    ("kind", "op", "key", "value", "error", "message"),
    [
        ("TIMESTAMP", "c", {"id": 1}, 5_000_000, FormatError, "unit of a time is unknown"),
        ("DECIMAL(6, 2)", "c", {"id": 1}, "B88=", FormatError, "decimal.handling.mode"),
        ("STRING", None, {"id": 1}, "a", FormatError, "not a Debezium change event"),
        ("STRING", "c", {"id": 1, "tenant": 2}, "a", IncompleteChange, "PRIMARY KEY"),
        ("STRING", "u", {"id": 1}, PLACEHOLDER, IncompleteChange, "REPLICA IDENTITY FULL"),
        ("ARRAY<STRING>", "u", {"id": 1}, [PLACEHOLDER], IncompleteChange, "TOAST"),
        ("ARRAY<INT>", "u", {"id": 1}, list(PLACEHOLDER.encode()), IncompleteChange, "TOAST"),
    ],
)
def test_an_event_that_does_not_determine_its_row_is_an_error(kind, op, key, value, error, message):
    change(engine := table(f"id INT PRIMARY KEY, v {kind}"), op, key, {"v": value})

    with pytest.raises(error, match=message):
        engine.rows("T")


def test_a_view_ignores_a_placeholder_in_an_unused_column_but_fails_on_a_truncate():
    engine = table()
    engine.run("CREATE MATERIALIZED VIEW w AS SELECT COUNT(*) FROM t;")
    change(engine, "u", {"id": 1}, {"v": PLACEHOLDER})
    assert engine.rows("W") == [(1,)]

    with pytest.raises((StreamsError, IncompleteChange), match="TRUNCATE"):
        change(engine, "t", None)


def test_avro_supplies_the_key_and_the_columns():
    engine = MemoryEngine()
    declaration = "CREATE TABLE t {} WITH (KAFKA_TOPIC='t', FORMAT='AVRO', ENVELOPE='DEBEZIUM');"
    engine.run("""
        CREATE STREAM events (a INT KEY, b INT KEY, op STRING, after STRUCT<a INT, b INT, v STRING>) WITH (KAFKA_TOPIC='t', FORMAT='AVRO');
        INSERT INTO events VALUES (1, 1, 'c', STRUCT(v := 'x')), (1, 2, 'c', STRUCT(v := 'y')), (1, 1, 'd', NULL);
    """)
    with pytest.raises(SqlError, match=r"have the fields \(A, B\)"):
        engine.run(declaration.format("(a INT PRIMARY KEY)"))

    engine.run(declaration.format("") + "CREATE MATERIALIZED VIEW w AS SELECT COUNT(*) FROM t;")

    assert (engine.rows("T"), engine.rows("W")) == ([(1, 2, "y")], [(1,)])


def avro_table(columns, key, row):
    """`key` and `row` have the Avro type and the value of each field. Returns the engine after one create event."""
    engine = MemoryEngine()

    def struct(name, fields):
        return {"type": "record", "name": name, "fields": [{"name": one, "type": kind} for one, (kind, _) in fields.items()]}

    def framed(part, schema, fields):
        fastavro.schemaless_writer(output := io.BytesIO(), schema, {name: value for name, (_, value) in fields.items()})
        return b"\0" + engine.formats.registry.register(f"t-{part}", Schema(json.dumps(schema))).to_bytes(4) + output.getvalue()

    event = {"op": ("string", "c"), "after": (["null", struct("Value", key | row)], {name: one[1] for name, one in (key | row).items()})}
    record = framed("key", struct("Key", key), key), framed("value", struct("Envelope", event), event)
    engine.run(f"CREATE TABLE t {columns} WITH (KAFKA_TOPIC='t', FORMAT='AVRO', ENVELOPE='DEBEZIUM');")
    engine.produce("t", *record, 0)
    return engine


def time_type(name, base="long"):
    return {"type": base, "connect.name": f"io.debezium.time.{name}"}


def test_avro_times_are_inferred_as_times_unless_that_loses_digits():
    row = {
        "days": ({"type": "array", "items": time_type("Date", "int")}, [-1]),
        "coarse": (["null", time_type("Timestamp")], 5),
        "clock": (time_type("Time", "int"), 6),
        "fine": (time_type("MicroTimestamp"), 7_001),
    }
    engine = avro_table("", {"d": (time_type("Date", "int"), 32)}, row)
    engine.run("CREATE MATERIALIZED VIEW w AS SELECT DATE_TRUNC('month', d) AS m, FROM_UNIXTIME(fine) AS f FROM t;")

    types = [str(one.type) for one in engine.catalog.sources["T"].schema.columns]
    assert (types, engine.rows("T")) == (["DATE", "ARRAY<DATE>", "TIMESTAMP", "TIME", "BIGINT"], [(32, [-1], 5, 6, 7_001)])
    assert engine.rows("W") == [(31 * 86_400_000, 7)]


def test_a_zoned_avro_timestamp_can_be_declared_as_a_timestamp():
    row = {"v": (["null", time_type("ZonedTimestamp", "string")], "1970-01-01T01:00:05.000000+01:00")}

    assert avro_table("(id INT PRIMARY KEY, v TIMESTAMP)", {"id": ("int", 1)}, row).rows("T") == [(1, 5_000)]


@pytest.mark.parametrize(
    ("name", "base", "whole", "finer"),
    [
        ("MicroTimestamp", "long", 5_000_000, 5_000_100),
        ("NanoTimestamp", "long", 5_000_000_000, 5_000_000_001),
        ("ZonedTimestamp", "string", "1970-01-01T00:00:05.000000Z", "1970-01-01T00:00:05.000010Z"),
    ],
)
@pytest.mark.parametrize("is_avro", [False, True])
def test_a_key_is_never_truncated_because_that_would_merge_rows(is_avro, name, base, whole, finer):
    def rows(time):
        columns = "t TIMESTAMP PRIMARY KEY, v INT"
        if is_avro:
            return avro_table(f"({columns})", {"t": (time_type(name, base), time)}, {"v": ("int", 1)}).rows("T")
        key = {"schema": {"fields": [{"field": "t", "name": f"io.debezium.time.{name}"}]}, "payload": {"t": time}}
        (engine := table(columns)).produce("t", json.dumps(key).encode(), b'{"op": "c", "after": {"v": 1}}', 0)
        return engine.rows("T")

    assert rows(whole) == [(5_000, 1)]
    with pytest.raises(IncompleteChange, match="would merge rows"):
        rows(finer)


@pytest.mark.parametrize(
    ("kind", "value", "read"),
    [
        ({"type": "long", "logicalType": "timestamp-millis"}, 5, 5),
        (time_type("Timestamp"), -5, -5),
        (time_type("Date", "int"), 1, 86_400_000),
    ],
)
def test_a_key_with_a_coarse_time_is_exact(kind, value, read):
    assert avro_table("(t TIMESTAMP PRIMARY KEY)", {"t": (kind, value)}, {"v": ("int", 1)}).rows("T") == [(read, 1)]


@pytest.mark.parametrize("columns", ["", "(id INT PRIMARY KEY, v DECIMAL(20, 6))"])
def test_a_plain_numeric_is_a_decimal(columns):
    fields = [{"name": "scale", "type": "int"}, {"name": "value", "type": "bytes"}]
    numeric = {"type": "record", "name": "io.debezium.data.VariableScaleDecimal", "fields": fields}
    engine = avro_table(columns, {"id": ("int", 1)}, {"v": (numeric, {"scale": 1, "value": b"\x0f"})})
    engine.run("CREATE MATERIALIZED VIEW w AS SELECT SUM(v) FROM t;")

    assert engine.rows("W") == [(Decimal("1.5"),)]
