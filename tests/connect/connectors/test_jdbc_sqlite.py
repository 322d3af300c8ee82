"""The JDBC connectors with SQLite, where a value need not have the declared type of its column."""

import sqlite3
from contextlib import closing
from decimal import Decimal

import pytest

from odradek.connect.connectors.jdbc.sink import JdbcSink
from odradek.connect.connectors.jdbc.source import JdbcSource
from odradek.connect.converters.json_converter import JsonConverter, JsonSettings
from odradek.connect.data.logical_types import decimal_schema
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import struct_of
from odradek.connect.plugin.errors import ConnectError
from odradek.connect.plugin.harness import try_sink, try_source

# The smallest integer that a double rounds.
LONG = (1 << 53) + 1


@pytest.fixture
def path(tmp_path):
    return tmp_path / "test.db"


def run(path, *statements):
    with closing(sqlite3.connect(path)) as connection, connection:
        return [connection.execute(statement).fetchall() for statement in statements][-1]


def read(path, count, settings):
    """The values that a consumer reads with JsonConverter, which checks them against their schemas."""
    converter = JsonConverter(JsonSettings())
    records = try_source(JdbcSource, {"connection.url": f"jdbc:sqlite:{path}", "topic.prefix": "p", **settings}, count=count).records
    return [converter.read("t", converter.write("t", one.value, one.value_schema, []), ())[0] for one in records]


def write(path, *values, schema=None):
    records = [ConnectRecord("t", value, value_schema=schema, partition=0, offset=offset) for offset, value in enumerate(values)]
    return [str(error) for _, error in try_sink(JdbcSink, {"connection.url": f"jdbc:sqlite:{path}"}, records).reported]


def test_source_keeps_long_integers_of_a_numeric_column(path):
    run(path, "CREATE TABLE t (id NUMERIC(20))", f"INSERT INTO t VALUES (1), ({LONG}), ({LONG + 2}), ({LONG + 3})")

    found = read(path, 4, {"mode": "incrementing", "incrementing.column.name": "id", "batch.max.rows": "1"})

    assert [one["id"] for one in found] == [1, LONG, LONG + 2, LONG + 3]


@pytest.mark.parametrize("settings", [{}, {"query": "SELECT n FROM t"}])
def test_source_does_not_declare_a_fraction_or_text_as_an_integer(path, settings):
    run(path, "CREATE TABLE t (n INTEGER)", "INSERT INTO t VALUES (10), (19.99), ('n/a'), (3)")

    assert [one["n"] for one in read(path, 4, {"mode": "bulk", **settings})] == [10, 19.99, "n/a", 3]


def test_source_rejects_text_as_the_incrementing_column(path):
    run(path, "CREATE TABLE t (id TEXT)", "INSERT INTO t VALUES ('9')")

    with pytest.raises(ConnectError, match="not an integer"):
        read(path, 1, {"mode": "incrementing", "incrementing.column.name": "id"})


@pytest.mark.parametrize("kind", ["INTEGER", "DATETIME"])
def test_source_fails_if_it_can_read_no_timestamp(path, kind):
    run(path, f"CREATE TABLE t (at {kind})", "INSERT INTO t VALUES (1700000000)")

    with pytest.raises(ConnectError, match="unixepoch"):
        read(path, 1, {"mode": "timestamp", "timestamp.column.name": "at"})


def test_source_reads_unix_time_that_a_query_converts(path):
    run(path, "CREATE TABLE t (at REAL)", "INSERT INTO t VALUES (NULL), (1700000000)")
    query = "SELECT rowid AS id, datetime(at, 'unixepoch') AS at FROM t"

    found = read(
        path, 1, {"mode": "timestamp+incrementing", "incrementing.column.name": "id", "timestamp.column.name": "at", "query": query}
    )

    assert found == [{"id": 2, "at": "2023-11-14 22:13:20"}]


def test_sink_keeps_long_integers_in_a_numeric_column(path):
    run(path, "CREATE TABLE t (n NUMERIC)")

    assert write(path, {"n": Decimal(LONG)}, schema=struct_of({"n": decimal_schema(0)})) == []
    assert write(path, {"n": -LONG}, {"n": 19.99}, {"n": None}, {"n": 1e30}) == []
    assert len(write(path, {"n": "many"})) == 1
    assert run(path, "SELECT n FROM t") == [(LONG,), (-LONG,), (19.99,), (None,), (1e30,)]


def test_sink_rejects_two_fields_for_one_column(path):
    run(path, "CREATE TABLE t (p REAL)")

    assert write(path, {"p": 1.5, "P": 2.5}, {"P": 3.5}) == [
        "several fields differ only in case and map to the column p: rename or omit one"
    ]
    assert run(path, "SELECT p FROM t") == [(3.5,)]


def test_sink_updates_and_deletes_by_a_long_numeric_key(path):
    run(path, "CREATE TABLE t (id NUMERIC PRIMARY KEY, n INTEGER)", f"INSERT INTO t VALUES ({LONG - 1}, 0), ({LONG}, 0), ({LONG + 2}, 0)")
    settings = {"connection.url": f"jdbc:sqlite:{path}", "insert.mode": "update", "pk.mode": "record_key", "delete.enabled": "true"}
    records = [ConnectRecord("t", {"n": 1}, {"id": LONG + 2}, offset=0), ConnectRecord("t", None, {"id": LONG}, offset=1)]

    assert try_sink(JdbcSink, settings, records).reported == []
    assert run(path, "SELECT * FROM t ORDER BY id") == [(LONG - 1, 0), (LONG + 2, 1)]


@pytest.mark.parametrize("settings", [{}, {"query": "SELECT at FROM t"}])
def test_source_waits_while_no_row_has_a_timestamp(path, settings):
    run(path, "CREATE TABLE t (at DATETIME)", "INSERT INTO t VALUES (NULL), ('')")

    assert read(path, 1, {"mode": "timestamp", "timestamp.column.name": "at", "poll.interval.ms": "0", **settings}) == []
