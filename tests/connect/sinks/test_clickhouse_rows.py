"""ClickHouse stores the values and deletes of a topic, or the sink reports that it cannot."""

from datetime import UTC, datetime
from decimal import Decimal
from itertools import count

import pytest

from odradek.base import long_numbers
from odradek.connect.connectors.clickhouse import ClickHouseSink
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data.schema import INT32, array_of, struct_of
from odradek.connect.data.target_differences import Difference
from tests.connect.connectors.test_connector_faults import clickhouse as clickhouse
from tests.connect.connectors.test_connector_faults import clickhouse_config
from tests.connect.sinks.differences import event, record, written

MARCH_S = 1_772_359_200
REPLACING = "version UInt64, is_deleted UInt8) ENGINE = ReplacingMergeTree(version, is_deleted)"
numbers = count()


@pytest.fixture
def table(clickhouse):
    url, _, sql = clickhouse
    name = f"rows{next(numbers)}"

    class Table:
        is_lossy = False

        def sql(self, statement):
            return " ".join(sql(statement.format(name)))

        def write(self, *batches):
            lossy = {"lossy.writes.enabled": "true"} if self.is_lossy else {}
            return written(ClickHouseSink, clickhouse_config(url, topic2TableMap=f"t={name}") | lossy, *batches)

        def store(self, column_type, value, schema):
            self.sql(f"CREATE TABLE {{}} (id Int32, c {column_type}) ENGINE = MergeTree ORDER BY id")
            return self.write([record(0, None, {"id": 1, "c": value}, schema and struct_of({"id": INT32, "c": schema}))])

    return Table()


@pytest.mark.parametrize(
    ("column_type", "value", "schema", "stored"),
    [
        ("DateTime('UTC')", MARCH_S * 10**6, debezium.MICRO_TIMESTAMP, "2026-03-01 10:00:00"),
        ("DateTime64(6, 'UTC')", MARCH_S * 10**3 + 5, debezium.TIMESTAMP, "2026-03-01 10:00:00.005000"),
        ("DateTime64(3, 'Asia/Tokyo')", MARCH_S * 10**3, debezium.TIMESTAMP, "2026-03-01 19:00:00.000"),
        ("DateTime64(3, 'UTC')", MARCH_S * 10**3, None, "2026-03-01 10:00:00.000"),
        ("Int64", MARCH_S * 10**6, debezium.MICRO_TIMESTAMP, str(MARCH_S * 10**6)),
        ("String", 20_513, debezium.DATE, "2026-03-01"),
        ("Array(Date32)", [-1], array_of(debezium.DATE), "['1969-12-31']"),
        ("Nullable(Decimal(10, 2))", {"scale": 2, "value": b"\x07\xcf"}, debezium.VARIABLE_SCALE_DECIMAL, "19.99"),
        ("UInt64", 2**64 - 1, None, str(2**64 - 1)),
        ("Int32 DEFAULT 7", None, None, "7"),
        ("Array(Int8) DEFAULT []", None, None, "[]"),
    ],
)
def test_a_value_keeps_its_meaning(table, column_type, value, schema, stored):
    assert table.store(column_type, value, schema) == ([], {})
    assert table.sql("SELECT c FROM {}") == stored


@pytest.mark.parametrize(
    ("column_type", "value", "schema"),
    [
        ("Int32", 5_000_000_000, None),
        ("UInt8", -1, None),
        ("Int8", "300", None),
        ("Int32", Decimal("1.5"), None),
        ("Array(LowCardinality(Nullable(String)))", 1, None),
        ("Map(LowCardinality(String), Array(Int8))", {"a": [128]}, None),
        ("Decimal(4, 2)", Decimal(100), None),
        ("Float32", 1e39, None),
        ("Date", -1, debezium.DATE),
        ("DateTime", datetime(2107, 1, 1, tzinfo=UTC), None),
        ("DateTime", MARCH_S * 10**3, None),
        ("DateTime64(9)", "2270-01-01T00:00:00Z", None),
        ("DateTime64(6)", 2**63 - 1, debezium.MICRO_TIMESTAMP),
        ("Date32", 3_000_000, debezium.DATE),
    ],
)
def test_a_value_outside_its_column_is_rejected(table, column_type, value, schema):
    errors, _ = table.store(column_type, value, schema)
    assert (len(errors), table.sql("SELECT count() FROM {}")) == (1, "0")


@pytest.mark.parametrize(
    ("column_type", "value", "schema"),
    [
        ("DateTime", 1, debezium.TIMESTAMP),
        ("Date", 1_000, debezium.TIMESTAMP),
        ("Decimal(4, 1)", Decimal("0.25"), None),
        ("Int8", None, None),
        ("Array(Int8)", None, None),
        ("Array(Array(Int8))", [None], None),
        ("Map(String, Int8)", None, None),
        ("Tuple(a Int8)", None, None),
        ("Float64", long_numbers.loads("0.10000000000000000001"), None),
        ("Float64", Decimal("0.10000000000000000001"), None),
    ],
)
def test_lost_digits_and_nulls_fail_the_record_unless_they_are_accepted(table, column_type, value, schema):
    (error,), _ = table.store(column_type, value, schema)
    assert ("lossy.writes.enabled" in error, table.sql("SELECT count() FROM {}")) == (True, "0")
    table.sql("DROP TABLE {}")
    table.is_lossy = True
    errors, differences = table.store(column_type, value, schema)
    assert (errors, list(differences)) == ([], [Difference.CHANGED_VALUE])


def test_a_field_without_a_column_fails_the_record_unless_that_is_accepted(table):
    table.sql("CREATE TABLE {} (id Int32, note String) ENGINE = MergeTree ORDER BY id")
    assert table.write([record(0, None, {"ID": 1, "note": "a", "__op": "c"})]) == ([], {})
    assert "lacks remark" in table.write([record(1, None, {"id": 2, "remark": "b"})])[0][0]
    table.is_lossy = True
    _, differences = table.write([record(1, None, {"id": 2, "remark": "b"})])
    assert "lacks remark" in differences[Difference.MISSING_COLUMN]


@pytest.mark.parametrize("key", [lambda n: {"id": n}, lambda n: f'{{"id":{n}}}', str, int])
@pytest.mark.parametrize("rest", [REPLACING, "__deleted String) ENGINE = ReplacingMergeTree"])
def test_a_tombstone_deletes_its_row_until_the_key_returns(table, key, rest):
    table.sql(f"CREATE TABLE {{}} (id Int32, n Int32, {rest} ORDER BY id")
    rows = [record(number, key(number), {"id": number, "n": 1}) for number in range(3)]
    assert table.write(rows, [record(3, key(0), None), record(4, key(1), None)], [record(5, key(1), {"id": 1, "n": 2})]) == ([], {})
    assert table.sql("SELECT id, n FROM {} FINAL" + " WHERE __deleted != 'true'" * ("__" in rest) + " ORDER BY id") == "1 2 2 1"


def test_change_events_need_no_transformation_and_no_schema(table):
    table.sql(f"CREATE TABLE {{}} (id Int32, at DateTime64(3, 'UTC'), {REPLACING} ORDER BY id")
    events = [event("c", {"id": 1, "at": 0}), event("c", {"id": 2, "at": MARCH_S * 10**6}), event("d", {"id": 1, "at": None}), None]
    assert table.write([record(offset, {"id": 2 if offset == 1 else 1}, value) for offset, value in enumerate(events)]) == ([], {})
    assert table.sql("SELECT id, at FROM {} FINAL") == "2 2026-03-01 10:00:00.000"


@pytest.mark.parametrize(("kind", "value"), [("UUID", "0" * 32), ("Enum8('a' = 1)", "a"), ("IPv4", "10.0.0.1")])
def test_a_delete_applies_although_a_required_column_has_empty_text(table, kind, value):
    table.sql(f"CREATE TABLE {{}} (id String, other {kind}, {REPLACING} ORDER BY id")
    events = [event("c", {"id": "", "other": value}), event("c", {"id": "b", "other": value}), event("d", {"id": "", "other": ""})]
    records = [record(offset, {"id": "b" if offset == 1 else ""}, change) for offset, change in enumerate(events)]
    assert table.write(records) == ([], {})
    assert table.sql("SELECT id FROM {} FINAL") == "b"


def test_a_log_of_change_events_keeps_its_format(table):
    table.sql("CREATE TABLE {} (op String, before Nullable(String), after Nullable(String), source String) ENGINE = Log")
    assert table.write([record(0, "1", event("d", {"id": 1})), record(1, "1", None)]) == ([], {})
    assert table.sql("SELECT op, before FROM {}") == 'd {"id":1}'


@pytest.mark.parametrize(
    ("rest", "key", "remedy"),
    [
        ("version UInt64) ENGINE = ReplacingMergeTree ORDER BY id", {"id": 1}, "is_deleted"),
        (f"{REPLACING} ORDER BY (n, id)", {"id": 1}, "key lacks n"),
        (f"{REPLACING} PARTITION BY n ORDER BY id", {"id": 1}, "key lacks n"),
        (f"{REPLACING} ORDER BY id", "7", "key lacks id"),
        (f"{REPLACING} ORDER BY id", {"id": 1}, "no value for version"),
    ],
)
def test_a_delete_that_cannot_be_applied_fails_unless_that_is_accepted(table, rest, key, remedy):
    table.sql(f"CREATE TABLE {{}} (id Int32, n Int32, {rest}")
    row, tombstone = [record(0, key, {"id": 1, "n": 1, "version": 5})], [record(1, key, None)]
    assert remedy in table.write(row, tombstone)[0][0]
    table.is_lossy = True
    assert remedy in table.write(row, tombstone)[1][Difference.SKIPPED_DELETE]
    assert list(table.write(tombstone)[1]) == [Difference.SKIPPED_DELETE]
