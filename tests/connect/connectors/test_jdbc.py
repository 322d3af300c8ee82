"""Topics into tables and tables into topics, with PostgreSQL, MariaDB and SQLite themselves."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterator
from datetime import UTC, date, datetime, time
from decimal import Decimal
from functools import cache, partial
from pathlib import Path
from typing import Any

import pytest
import sqlalchemy

from odradek.base import long_numbers
from odradek.base.errors import OdradekError, SettingError
from odradek.connect.connectors.jdbc import new_rows
from odradek.connect.connectors.jdbc.column_schemas import schema_of_column, struct_value
from odradek.connect.connectors.jdbc.debezium_sink import DebeziumJdbcSink
from odradek.connect.connectors.jdbc.settings import JdbcSinkSettings, JdbcSourceSettings
from odradek.connect.connectors.jdbc.sink import JdbcSink
from odradek.connect.connectors.jdbc.source import JdbcSource
from odradek.connect.connectors.jdbc.values import ColumnValues
from odradek.connect.converters.json_converter import LenientValues
from odradek.connect.data import debezium_types as debezium
from odradek.connect.data import logical_types as logical
from odradek.connect.data.record import ConnectRecord
from odradek.connect.data.schema import BOOLEAN, BYTES, FLOAT64, INT32, INT64, STRING, Schema, array_of, struct_of
from odradek.connect.databases.database import Database
from odradek.connect.plugin.errors import ConnectError, RetriableError
from odradek.connect.plugin.harness import SourceRun, try_sink, try_source
from odradek.connect.plugin.settings import settings_from
from tests.support.database_server import DatabaseServer, missing_reason

pytestmark = [pytest.mark.timeout(240)]
ODD_NAMES = (
    "per%cent%s", "%(name)s", ":colon", "with space", 'double"quote', "single'quote", "back`tick", "select", "Capital", "a.b", "a?b",
    "back\\slash", "[brackets]", "{braces}", "a,b", "(parens)", "größe", "-- x", "key x", "new x", "x::int", "$1", "1st",
)  # fmt: skip
KEYED = {"insert.mode": "upsert", "pk.mode": "record_key", "pk.fields": "id", "auto.create": "true"}


@pytest.fixture(scope="module", params=["sqlite", "postgresql", "mariadb"])
def url(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[str]:
    if request.param == "sqlite":
        yield f"jdbc:sqlite:{tmp_path_factory.mktemp('database') / 'test.db'}"
        return
    if reason := missing_reason(request.param):
        pytest.skip(reason)
    with DatabaseServer(request.param) as server:
        yield server.jdbc_url
        database_at(server.jdbc_url).close()


@cache
def database_at(url: str) -> Database:
    """One for all tests: the first connection to a server costs more than most statements."""
    return Database(url, None, None)


def run(url: str, *statements: str) -> list[tuple[Any, ...]]:
    """Rows of the last statement."""
    with database_at(url).engine.begin() as connection:
        results = [connection.execute(sqlalchemy.text(statement)) for statement in statements]
        return [tuple(row) for row in results[-1]] if results[-1].returns_rows else []


def record(topic: str, value: Any, key: Any = None, offset: int = 0, **more: Any) -> ConnectRecord:
    return ConnectRecord(topic, value, key, partition=0, offset=offset, **more)


def test_table_is_made_changed_and_widened_by_plain_records(url: str) -> None:
    first = [
        record("plain", {"n": 1, "text": "a"}, "k1"),
        record("plain", {"n": 2, "text": "ü%s"}, "k1", 1),
        record("plain", {"n": 3, "text": "c"}, "k2", 2),
    ]
    second = [record("plain", {"n": 4, "more": 1.5}, "k3", 3), record("plain", None, "k2", 4)]
    settings = {"connection.url": url, **KEYED, "auto.evolve": "true", "delete.enabled": "true"}

    runs = [try_sink(JdbcSink, settings, first, second), try_sink(JdbcSink, settings, first[:2])]

    assert [one.reported for one in runs] == [[], []]
    assert run(url, "SELECT id, n, text, more FROM plain ORDER BY id") == [("k1", 2, "ü%s", None), ("k3", 4, None, 1.5)]


def test_rows_are_made_changed_deleted_and_read_when_names_are_odd(url: str) -> None:
    """Names hold what means something to a database, its driver or SQLAlchemy."""
    if "sqlite" in url:
        # Earlier versions reject a SQLite column named %(name)s.
        pytest.importorskip("sqlalchemy", minversion="2.1.2")
    topic, key = 'an "odd" `table`: 100% it\'s :x', 'the :key% of "it"'

    def write(mode: str, *records: tuple[int, dict[str, int] | None]) -> list[Exception]:
        settings = {
            "connection.url": url, "insert.mode": mode, "pk.mode": "record_key", "delete.enabled": "true", "auto.create": "true",
            "auto.evolve": "true",
        }  # fmt: skip
        sent = [record(topic, value, {key: number}, place) for place, (number, value) in enumerate(records)]
        return [error for _, error in try_sink(JdbcSink, settings, sent).reported]

    def content(number: int) -> dict[str, int]:
        return {name: number + place for place, name in enumerate(ODD_NAMES)}

    few = {"per%cent%s": 1, "%(name)s": 2}
    assert write("insert", (1, few)) == []
    assert write("insert", (2, content(20)), (3, content(30))) == []
    assert write("upsert", (1, content(10)), (4, content(40))) == []
    assert write("update", (2, content(200)), (4, few)) == []
    assert write("upsert", (3, None)) == []

    source = {"connection.url": url, "topic.prefix": "", "mode": "incrementing", "incrementing.column.name": key, "table.whitelist": topic}
    found = try_source(JdbcSource, source, count=3).records
    expected = [{key: 1, **content(10)}, {key: 2, **content(200)}, {key: 4, **content(40), **few}]
    assert [(one.topic, one.value) for one in found] == [(topic, row) for row in expected]


def test_row_comes_back_with_all_its_types(url: str) -> None:
    schema = struct_of(
        {
            "id": INT32,
            "big": INT64,
            "flag": BOOLEAN,
            "ratio": FLOAT64,
            "name": STRING.as_optional(),
            "raw": BYTES,
            "day": logical.DATE,
            "at": logical.TIME,
            "moment": logical.TIMESTAMP,
            "Mixed Case": STRING,
        },
        name="typed",
    )
    value = {
        "id": 1, "big": 1 << 40, "flag": True, "ratio": 0.5, "name": None, "raw": b"\x00\xff", "day": date(2024, 2, 29),
        "at": time(1, 2, 3), "moment": datetime(2024, 2, 29, 12, 0, 0, 250_000, tzinfo=UTC), "Mixed Case": "x",
    }  # fmt: skip
    settings = {"connection.url": url, "auto.create": "true", "pk.mode": "record_value", "pk.fields": "id", "db.timezone": "Europe/Berlin"}
    sunk = try_sink(JdbcSink, settings, [record("typed", value, value_schema=schema)])
    assert sunk.reported == []

    source = {"connection.url": url, "topic.prefix": "from-", "table.whitelist": "typed", "mode": "bulk", "db.timezone": "Europe/Berlin"}
    (found,) = try_source(JdbcSource, source, count=1).records

    assert (found.topic, found.value) == ("from-typed", value)
    assert found.value_schema is not None
    assert found.value_schema.by_name["moment"] == logical.TIMESTAMP


def test_moments_of_plain_json_are_understood_by_their_columns(url: str) -> None:
    run(url, "CREATE TABLE happened (id INT, at TIMESTAMP NULL, price NUMERIC(10, 2))")
    values = [{"id": 1, "at": "2024-02-29T12:00:00Z", "price": "1.50"}, {"ID": 2, "at": 1_709_208_000_000, "price": 2}]
    assert try_sink(JdbcSink, {"connection.url": url}, [record("happened", value) for value in values]).reported == []
    moment = datetime(2024, 2, 29, 12)
    assert run(url, "SELECT COUNT(*) FROM happened WHERE at = '2024-02-29 12:00:00' OR at = '2024-02-29 12:00:00.000000'") == [(2,)]
    rows = try_source(
        JdbcSource, {"connection.url": url, "topic.prefix": "", "table.whitelist": "happened", "mode": "bulk"}, count=2
    ).records
    assert [(one.value["id"], one.value["at"], one.value["price"]) for one in rows] == [
        (1, moment.replace(tzinfo=UTC), Decimal("1.50")),
        (2, moment.replace(tzinfo=UTC), Decimal("2.00")),
    ]


def test_rows_at_fault_are_reported_and_the_others_written(url: str) -> None:
    run(url, "CREATE TABLE strict_ones (id INT PRIMARY KEY, name VARCHAR(20) NOT NULL)")
    values = [{"id": 1, "name": "a"}, {"id": 2, "name": None}, {"id": 1, "name": "again"}, {"id": 3, "name": "c"}, "no fields"]
    found = try_sink(JdbcSink, {"connection.url": url}, [record("strict_ones", value, offset=n) for n, value in enumerate(values)])
    assert sorted(one.offset or 0 for one, _ in found.reported) == [1, 2, 4]
    assert run(url, "SELECT id, name FROM strict_ones ORDER BY id") == [(1, "a"), (3, "c")]


def test_rejected_row_does_not_take_later_rows_with_it_when_its_ddl_is_rolled_back(url):
    created = [record("rolled_back", {"id": one}, offset=n, value_schema=struct_of({"id": INT32})) for n, one in enumerate((None, 1, 2))]
    found = try_sink(JdbcSink, {"connection.url": url, "auto.create": "true"}, created)
    assert [one.offset for one, _ in found.reported] == [0]
    assert run(url, "SELECT id FROM rolled_back ORDER BY id") == [(1,), (2,)]


def test_rejected_connection_fails_the_task_and_reports_no_record(url):
    wrong = url.replace("/test.db", "/absent/test.db").replace("/postgres?", "/absent?").replace("/test?", "/absent?")
    with pytest.raises(ConnectError, match="cannot connect"):
        try_sink(JdbcSink, {"connection.url": wrong, "auto.create": "true"}, [record("any", {"n": 1})])


def test_rows_are_retried_while_the_database_is_read_only(url):
    if "postgresql" not in url:
        pytest.skip("the session option is PostgreSQL's")
    run(url, "CREATE TABLE standby (n INT)")
    settings = {"connection.url": f"{url}&options=-c%20default_transaction_read_only%3Don", "max.retries": "0"}
    with pytest.raises(ConnectError, match=r"read-only.*tried 1 times"):
        try_sink(JdbcSink, settings, [record("standby", {"n": 1})])


def test_fraction_is_not_rounded_into_an_integer_column(url):
    records = [record("whole", {"n": one}, offset=n) for n, one in enumerate((1, 1.5))]
    found = try_sink(JdbcSink, {"connection.url": url, "auto.create": "true"}, records)
    expected = ([], [(1,), (1.5,)]) if "sqlite" in url else ([1], [(1,)])
    assert ([one.offset for one, _ in found.reported], run(url, "SELECT n FROM whole ORDER BY n")) == expected


def test_default_converter_carries_a_long_decimal_to_its_column(url):
    if "sqlite" in url:
        pytest.skip("SQLite stores decimals as floats")
    run(url, "CREATE TABLE amounts (amount NUMERIC(30, 2))")
    amount, converter = Decimal("12345678901234567890.12"), LenientValues()
    value, _ = converter.read("amounts", converter.write("amounts", {"amount": amount}, None, []), ())
    assert try_sink(JdbcSink, {"connection.url": url}, [record("amounts", value)]).reported == []
    assert run(url, "SELECT amount FROM amounts") == [(amount,)]


@pytest.mark.parametrize("parse", [long_numbers.loads, Decimal])
def test_long_decimal_fails_in_a_floating_point_column_unless_the_loss_is_accepted(url, parse):
    table = f"doubles_{parse.__name__.lower()}"
    run(url, f"CREATE TABLE {table} (amount DOUBLE PRECISION)")
    # C prints the double 0.1 with 17 digits.
    printed, long = ([record(table, {"amount": parse(text)})] for text in ("0.10000000000000001", "0.20000000000000000001"))
    assert try_sink(JdbcSink, {"connection.url": url}, printed).reported == []
    assert "lossy.writes.enabled" in str(try_sink(JdbcSink, {"connection.url": url}, long).reported)
    assert try_sink(JdbcSink, {"connection.url": url, "lossy.writes.enabled": "true"}, long).reported == []
    assert run(url, f"SELECT amount FROM {table} ORDER BY amount") == [(0.1,), (0.2,)]


def test_string_key_may_be_a_guid_or_an_envelope(url):
    envelope = '{"schema":{"type":"struct","fields":[{"field":"id","type":"string"}]},"payload":{"id":"b"}}'
    records = [record("braces", {"n": 1}, "{3F2504E0-4F89}"), record("braces", {"n": 2}, envelope, 1)]
    assert try_sink(JdbcSink, {"connection.url": url, **KEYED}, records).reported == []
    assert run(url, "SELECT id, n FROM braces ORDER BY n") == [("{3F2504E0-4F89}", 1), ("b", 2)]


def test_last_record_wins_when_the_collation_makes_keys_equal(url):
    records = [record("folded", {"n": n}, key, n) for n, key in enumerate("aAa")]
    assert try_sink(JdbcSink, {"connection.url": url, **KEYED}, records).reported == []
    assert run(url, "SELECT n FROM folded WHERE id = 'a'") == [(2,)]


def test_debezium_sink_creates_temporal_columns(url):
    schema = struct_of({"day": debezium.DATE, "at": debezium.MICRO_TIMESTAMP, "zoned": debezium.ZONED_TIMESTAMP, "doc": debezium.JSON})
    value = {"day": 19_782, "at": 1_709_208_000_000_001, "zoned": "2024-02-29T13:00:00+01:00", "doc": '{"a": 1}'}
    settings = {"connection.url": url, "schema.evolution": "basic"}
    assert try_sink(DebeziumJdbcSink, settings, [record("evolved", value, value_schema=schema)]).reported == []
    (found,) = try_source(JdbcSource, {"connection.url": url, "table.whitelist": "evolved", "mode": "bulk"}, count=1).records
    noon = datetime(2024, 2, 29, 12, tzinfo=UTC)
    assert found.value == {"day": noon.date(), "at": noon.replace(microsecond=1), "zoned": noon, "doc": '{"a": 1}'}


@pytest.mark.parametrize("mode", ["incrementing", "timestamp+incrementing"])
def test_rows_that_share_a_number_are_all_read(url, mode):
    """A join repeats the incrementing column, and a batch may end between such rows. A row without a number is not read."""
    table = f"joined_{len(mode)}"
    rows = ", ".join(f"({number}, {line}, '2024-01-01 00:00:00')" for line, number in enumerate((1, 2, 2, 3, 3, 3, 4, "NULL")))
    run(url, f"CREATE TABLE {table} (id INT, line INT, at TIMESTAMP NULL)", f"INSERT INTO {table} VALUES {rows}")
    settings = {
        "connection.url": url, "table.whitelist": table, "mode": mode, "incrementing.column.name": "id", "timestamp.column.name": "at",
        "batch.max.rows": "2",
    }  # fmt: skip
    found = try_source(JdbcSource, settings, count=7).records
    assert sorted(one.value["line"] for one in found) == list(range(7))
    assert [one.source_offset["incrementing"] for one in found] == [1, 1, 2, 2, 2, 3, 4]


async def settled_poll(source):
    """One poll, which is repeated while it waits for a list of the open transactions."""
    while not (records := await source.poll()) and any(target.horizon for target in source._targets):
        pass
    return records


def polled(config, *steps):
    """The ids of the rows that a source returns. It polls once after each step, which is a function."""

    async def read():
        source = JdbcSource(settings_from(JdbcSourceSettings, config), SourceRun(config))
        await source.open()
        records = []
        for step in steps:
            step()
            records += await settled_poll(source)
        await source.close()
        return [one.value["id"] for one in records]

    return asyncio.run(read())


@pytest.mark.parametrize(
    ("kind", "zone", "steps"),
    [
        # Each step has the time in UTC and the timestamp of a new row.
        ("TIMESTAMP", "UTC", [("01-01 12:00:00.3", "01-01 12:00:00"), ("01-01 12:00:00.7", "01-01 12:00:00")]),
        ("DATE", "America/New_York", [("01-02 01:00:00", "01-01"), ("01-02 02:00:00", "01-01")]),
        ("TIMESTAMP", "Europe/Berlin", [("10-27 00:51:00", "10-27 02:50:00"), ("10-27 01:11:00", "10-27 02:10:00")]),
    ],
    ids=["same second", "same day", "end of daylight saving time"],
)
def test_offset_does_not_pass_a_timestamp_that_a_new_row_can_still_get(url, monkeypatch, kind, zone, steps):
    run(url, "DROP TABLE IF EXISTS stamped", f"CREATE TABLE stamped (id INT, at {kind} NULL)")
    config = {
        "connection.url": url, "table.whitelist": "stamped", "mode": "timestamp", "timestamp.column.name": "at", "db.timezone": zone,
        "poll.interval.ms": "0",
    }  # fmt: skip

    def insert(number, now, stamp):
        monkeypatch.setattr(new_rows, "database_time", lambda *_: datetime.fromisoformat(f"2024-{now}+00:00"))
        run(url, f"INSERT INTO stamped VALUES ({number}, '2024-{stamp}')".replace(":", "\\:"))

    later = ("12-31 00:00:00", "12-31" if kind == "DATE" else "12-31 23:00:00")
    assert sorted(polled(config, *(partial(insert, number, *step) for number, step in enumerate([*steps, later])))) == [0, 1]


def test_delay_is_measured_by_the_clock_of_the_database(url):
    if "mariadb" not in url:
        pytest.skip("only MariaDB can set the clock of a session")
    run(url, "CREATE TABLE lagging (id INT, at DATETIME)", "INSERT INTO lagging VALUES (1, '2001-09-09 01:40'), (2, '2001-09-09 01:46')")
    config = {
        # The server's clock shows 01:46:40.
        "connection.url": f"{url}&init_command=SET%20time_zone%3D'%2B00:00',timestamp%3D1000000000", "table.whitelist": "lagging",
        "mode": "timestamp", "timestamp.column.name": "at", "timestamp.delay.interval.ms": "60000",
    }  # fmt: skip
    assert polled(config, lambda: None) == [1]


@pytest.mark.parametrize("selection", [{"table.whitelist": "unusual"}, {"query": "SELECT * FROM unusual"}])
def test_mysql_columns_keep_their_schemas_and_their_unusual_values(url, selection):
    if "mariadb" not in url:
        pytest.skip("these are MySQL's types")
    run(
        url,
        "CREATE OR REPLACE TABLE unusual (n BIGINT UNSIGNED, day DATE, span TIME)",
        f"INSERT INTO unusual VALUES (NULL, NULL, NULL), (5, '2024-01-01', '01:00:00'), ({2**64 - 1}, '0000-00-00', '-25:00:00')",
    )
    config = {"connection.url": url, "mode": "bulk", **selection}
    empty, usual, unusual = try_source(JdbcSource, config, count=3).records
    assert empty.value_schema == usual.value_schema
    assert [LenientValues().write("t", one.value, one.value_schema, []) for one in (usual, unusual)] == [
        b'{"n":5,"day":"2024-01-01","span":"01:00:00"}',
        b'{"n":18446744073709551615,"day":"0000-00-00","span":"-25:00:00"}',
    ]
    assert [one.schema.type for one in unusual.value_schema.fields] == ["bytes", "string", "string"]
    config["connection.url"] += "&zeroDateTimeBehavior=CONVERT_TO_NULL"
    assert try_source(JdbcSource, config, count=3).records[2].value["day"] is None


def test_source_resumes_at_the_offset_of_confluents_connector(url):
    run(url, "CREATE TABLE migrated (id INT PRIMARY KEY)", "INSERT INTO migrated VALUES (1), (2)")
    table = "public.migrated" if "postgresql" in url else "test.migrated" if "mariadb" in url else "migrated"
    config = {"connection.url": url, "table.whitelist": "migrated", "mode": "incrementing"}
    found = try_source(JdbcSource, config, count=1, offsets=[({"protocol": "1", "table": table}, {"incrementing": 1})])
    assert [one.value for one in found.records] == [{"id": 2}]


def test_binary_key_can_be_the_primary_key_of_a_new_table(url):
    assert try_sink(JdbcSink, {"connection.url": url, **KEYED}, [record("binary_key", {"n": 1}, b"\xff\x00")]).reported == []


def test_debezium_sink_writes_a_row_whose_columns_are_named_like_event_fields(tmp_path):
    url = f"jdbc:sqlite:{tmp_path / 'test.db'}"
    row = {"source": "git", "ddl": "DROP", "before": "a", "after": "b", "op": "d"}
    event = {"source": {"db": "shop"}, "databaseName": "shop", "ddl": "DROP"}
    found = try_sink(DebeziumJdbcSink, {"connection.url": url, "schema.evolution": "basic"}, [record("log", one) for one in (row, event)])
    assert (found.reported, run(url, "SELECT * FROM log")) == ([], [tuple(row.values())])


def test_tinyint_is_not_flattened_to_true():
    with pytest.raises(ValueError, match="neither 0 nor 1"):
        struct_value(5, BOOLEAN, ColumnValues(UTC))


def test_rows_are_changed_and_keyed_as_the_settings_say(url: str) -> None:
    run(url, "CREATE TABLE known (id INT PRIMARY KEY, n INT, m INT)", "INSERT INTO known VALUES (1, 1, 1)")
    changed = [record("known", {"n": 5}, '{"id": 1}'), record("known", {"n": 6}, '{"id": 2}', 1)]
    settings = {"connection.url": url, "insert.mode": "update", "pk.mode": "record_key"}
    assert try_sink(JdbcSink, settings, changed).reported == []
    assert run(url, "SELECT * FROM known") == [(1, 5, 1)]

    places = {
        "connection.url": url,
        "pk.mode": "kafka",
        "insert.mode": "upsert",
        "auto.create": "true",
        "table.name.format": "all_of_${topic}",
    }
    for _ in range(2):
        assert try_sink(JdbcSink, places, [record("x", {"n": 1}, offset=7)]).reported == []
    assert run(url, "SELECT __connect_topic, __connect_partition, __connect_offset, n FROM all_of_x") == [("x", 0, 7, 1)]


@pytest.mark.parametrize(
    ("settings", "told"),
    [({}, "auto.create=true"), ({"table.name.format": "narrow"}, "no column b; auto.evolve=true")],
)
def test_sink_says_what_to_set_when_something_is_missing(url: str, settings: dict[str, str], told: str) -> None:
    run(url, "CREATE TABLE IF NOT EXISTS narrow (a INT)")
    with pytest.raises(ConnectError, match=told):
        try_sink(JdbcSink, {"connection.url": url, **settings}, [record("absent", {"a": 1, "b": 2})])


@pytest.mark.parametrize("mode", ["incrementing", "timestamp", "timestamp+incrementing"])
def test_new_rows_are_read_once_across_restarts(url: str, mode: str) -> None:
    """Rows of one moment, some in the same answer and some not."""
    table = f"new_{mode.replace('+', '_')}"
    moments = ("2024-01-01 00:00:00", "2024-01-02 00:00:00", "2024-01-02 00:00:00", "2024-01-03 00:00:00")
    rows = ", ".join(f"({number}, '{moment}')" for number, moment in enumerate(moments, 1))
    run(url, f"CREATE TABLE {table} (id INT PRIMARY KEY, at TIMESTAMP NULL)", f"INSERT INTO {table} VALUES {rows}")
    config = {"connection.url": url, "topic.prefix": "", "table.whitelist": table, "mode": mode, "poll.interval.ms": "0"}
    config |= {} if mode == "incrementing" else {"timestamp.column.name": "at"}
    # An answer that ends inside of a moment, one that holds less than it, and one with everything.
    sizes = ("2", "1", "100") if "sqlite" in url else ("2",)
    firsts = [try_source(JdbcSource, {**config, "batch.max.rows": size}, count=4) for size in sizes]
    run(url, f"INSERT INTO {table} VALUES (5, '2024-01-04 00:00:00')")
    second = try_source(JdbcSource, config, count=1, offsets=firsts[0].next_offsets)
    assert [[one.value["id"] for one in first.records + second.records] for first in firsts] == [[1, 2, 3, 4, 5]] * len(sizes)


def test_query_is_read_like_a_table(url: str) -> None:
    run(url, "CREATE TABLE asked (id INT, name VARCHAR(20))", "INSERT INTO asked VALUES (1, 'a:b'), (2, NULL), (3, 'c')")
    query = "SELECT id AS n, name FROM asked WHERE id <> 3 AND 'x:y' <> '';"
    config = {
        "connection.url": url, "topic.prefix": "topic", "query": query, "mode": "incrementing", "incrementing.column.name": "n",
        "poll.interval.ms": "0",
    }  # fmt: skip
    found = try_source(JdbcSource, config, count=2).records
    assert [(one.topic, one.value, one.source_offset) for one in found] == [
        ("topic", {"n": 1, "name": "a:b"}, {"incrementing": 1, "row_count": 1}),
        ("topic", {"n": 2, "name": None}, {"incrementing": 2, "row_count": 2}),
    ]


@pytest.mark.parametrize(
    ("column_type", "mapping", "schema", "value", "read"),
    [
        (sqlalchemy.ARRAY(sqlalchemy.Integer()), "none", array_of(INT32.as_optional()), [1, None], [1, None]),
        (sqlalchemy.JSON(), "none", STRING, {"a": 1}, '{"a":1}'),
        (sqlalchemy.Numeric(10, 2), "none", logical.decimal_schema(2), Decimal("1.5"), Decimal("1.50")),
        (sqlalchemy.Numeric(10, 2), "best_fit", FLOAT64, Decimal("1.5"), 1.5),
        (sqlalchemy.Numeric(10, 0), "precision_only", INT64, Decimal("7"), 7),
        (sqlalchemy.Numeric(), "none", logical.decimal_schema(127, precision=1000), Decimal("1.5"), Decimal("1.5")),
        (sqlalchemy.Numeric(30, 2), "best_fit", logical.decimal_schema(2), Decimal("1.5"), Decimal("1.50")),
    ],
)
def test_column_has_the_schema_that_its_values_fit(column_type: Any, mapping: str, schema: Schema, value: Any, read: Any) -> None:
    found = schema_of_column(column_type, is_nullable=False, numeric_mapping=mapping, is_sqlite=False)
    assert (found, struct_value(value, found, ColumnValues(UTC))) == (schema, read)


def test_source_follows_columns_that_are_added_and_dropped(url: str) -> None:
    run(url, "CREATE TABLE growing (id INT PRIMARY KEY, old INT)", "INSERT INTO growing VALUES (1, 1)")
    config = {"connection.url": url, "topic.prefix": "", "mode": "incrementing", "table.whitelist": "growing", "poll.interval.ms": "0"}
    steps = (
        ("ALTER TABLE growing ADD coupon TEXT", "INSERT INTO growing VALUES (2, 2, 'spring')"),
        ("ALTER TABLE growing DROP COLUMN old", "INSERT INTO growing VALUES (3, 'fall')"),
    )

    async def read() -> list[Any]:
        source = JdbcSource(settings_from(JdbcSourceSettings, config), SourceRun(config))
        await source.open()
        records = [*await settled_poll(source)]
        for statements in steps:
            run(url, *statements)
            records += [*await settled_poll(source), *await settled_poll(source)]
        await source.close()
        return [one.value for one in records]

    assert asyncio.run(read()) == [{"id": 1, "old": 1}, {"id": 2, "old": 2, "coupon": "spring"}, {"id": 3, "coupon": "fall"}]


@pytest.mark.parametrize(
    "selection", [{"table.whitelist": "sales.twin"}, {"table.include.list": "sales[.].*", "table.exclude.list": ".*secret"}]
)
def test_source_reads_the_table_of_the_schema_that_is_named(url: str, selection: dict[str, str]) -> None:
    if "postgresql" not in url:
        pytest.skip("only PostgreSQL has schemas within a database")
    tables = {"public.twin": 1, "sales.twin": 2, "sales.secret": 3}
    run(url, "CREATE SCHEMA IF NOT EXISTS sales", *(f"CREATE TABLE IF NOT EXISTS {name} AS SELECT {n} AS id" for name, n in tables.items()))
    config = {"connection.url": url, "topic.prefix": "", "mode": "incrementing", "incrementing.column.mapping": ".*:id", **selection}

    assert asyncio.run(JdbcSource.task_configs(settings_from(JdbcSourceSettings, config), 5)) == [{"tables": "twin"}]
    (found,) = try_source(JdbcSource, config, count=1).records
    assert (found.value, found.source_partition) == ({"id": 2}, {"protocol": "1", "table": "postgres.sales.twin"})


@pytest.mark.parametrize("zone", ["America/New_York", "Europe/Berlin"])
def test_query_reads_each_row_once_when_the_server_is_not_in_utc(url: str, zone: str) -> None:
    if "postgresql" not in url:
        pytest.skip("only PostgreSQL has timestamptz")
    run(url, "DROP TABLE IF EXISTS zoned", "CREATE TABLE zoned AS SELECT n AS id, now() - (4 - n) * interval '1 minute' AS changed "
        "FROM generate_series(1, 3) n")  # fmt: skip
    config = {
        "connection.url": f"{url}&options=-c%20timezone%3D{zone}", "topic.prefix": "t", "query": "SELECT * FROM zoned", "mode": "timestamp",
        "timestamp.column.name": "changed", "batch.max.rows": "2", "poll.interval.ms": "0",
    }  # fmt: skip
    assert [one.value["id"] for one in try_source(JdbcSource, config, count=3).records] == [1, 2, 3]


def test_sink_reads_the_dates_and_json_of_debezium_without_a_schema(url: str) -> None:
    run(url, "CREATE TABLE born (day DATE, profile JSON)")
    assert try_sink(JdbcSink, {"connection.url": url}, [record("born", {"day": 7441, "profile": '{"city": "Oslo"}'})]).reported == []
    ((day, profile),) = run(url, "SELECT day, CAST(profile AS CHAR(16)) FROM born")
    assert (str(day), profile) == ("1990-05-17", '{"city": "Oslo"}')


def test_timestamp_granularity_keeps_microseconds(url: str) -> None:
    kind = "TIMESTAMP" if "postgresql" in url else "DATETIME(6)" if "mariadb" in url else "DATETIME"
    run(url, f"CREATE TABLE fine (at {kind})", "INSERT INTO fine VALUES ('1970-01-01 00\\:00\\:01.000002')")
    config = {"connection.url": url, "topic.prefix": "", "mode": "bulk", "table.whitelist": "fine", "timestamp.granularity": "nanos_long"}
    assert try_source(JdbcSource, config, count=1).records[0].value == {"at": 1_000_002_000}


def test_tables_are_shared_among_tasks(tmp_path: Path) -> None:
    url = f"jdbc:sqlite:{tmp_path / 'many.db'}"
    run(url, *(f"CREATE TABLE {name} (id INT)" for name in "abcd"))
    settings = settings_from(JdbcSourceSettings, {"connection.url": url, "topic.prefix": "", "mode": "bulk", "table.blacklist": "b"})
    assert asyncio.run(JdbcSource.task_configs(settings, 2)) == [{"tables": "a,d"}, {"tables": "c"}]


@pytest.mark.parametrize(
    ("selection", "expected"),
    [({}, "a"), ({"table.include.list": ".*"}, "a"), ({"table.whitelist": "odradek_sink_positions"}, "odradek_sink_positions")],
)
def test_the_tables_of_sinks_are_read_only_by_name(tmp_path: Path, selection: dict[str, str], expected: str) -> None:
    url = f"jdbc:sqlite:{tmp_path / 'shared.db'}"
    names = ("a", "odradek_sink_positions", "odradek_sink_state", "odradek_copy_rows", "odradek_copy_versions")
    run(url, *(f"CREATE TABLE {name} (id INT)" for name in names))
    settings = settings_from(JdbcSourceSettings, {"connection.url": url, "topic.prefix": "", "mode": "bulk", **selection})
    assert asyncio.run(JdbcSource.task_configs(settings, 1)) == [{"tables": expected}]


def test_rows_come_again_when_the_database_cannot_be_reached() -> None:
    settings = {"connection.url": "jdbc:postgresql://127.0.0.1:1/x?user=a&password=secret", "retry.backoff.ms": "10"}
    with pytest.raises(RetriableError, match="cannot be used now") as raised:
        try_sink(JdbcSink, settings, [{"a": 1}])
    assert raised.value.retry_s == 0.01
    assert "secret" not in str(raised.value)


@pytest.mark.parametrize(
    ("check", "names"),
    [
        (lambda: _problems({"delete.enabled": "true"}), {"delete.enabled"}),
        (lambda: _problems({"insert.mode": "upsert"}), {"pk.mode"}),
        (lambda: _problems({"connection.url": "jdbc:db2://h/x"}), {"connection.url"}),
        (lambda: _problems({"db.timezone": "Mars"}), {"db.timezone"}),
    ],
)
def test_settings_are_refused_when_they_contradict_each_other(check: Callable[[], dict[str, str]], names: set[str]) -> None:
    assert check().keys() == names


def _problems(settings: dict[str, str]) -> dict[str, str]:
    return dict(asyncio.run(JdbcSink.validate(settings_from(JdbcSinkSettings, {"connection.url": "jdbc:sqlite:x", **settings}))))


def test_whole_tables_are_refused_when_each_row_is_to_come_once() -> None:
    given = {"connection.url": "jdbc:sqlite:x", "topic.prefix": "", "exactly.once.support": "required"}
    found = {
        mode: asyncio.run(JdbcSource.validate(settings_from(JdbcSourceSettings, {**given, "mode": mode})))
        for mode in ("bulk", "incrementing")
    }
    assert [{*problems} for problems in found.values()] == [{"mode"}, set()]


def test_moments_with_more_digits_than_sqlite_compares_are_read_once(tmp_path: Path) -> None:
    url = f"jdbc:sqlite:{tmp_path / 'digits.db'}"
    rows = ", ".join(f"({number}, '2024-01-01 00:00:0{number}.123956')" for number in range(1, 4))
    run(
        url,
        "CREATE TABLE digits (id INT, at DATETIME, as_text TEXT)",
        f"INSERT INTO digits (id, at) VALUES {rows}",
        "UPDATE digits SET as_text = at",
    )
    for column in ("at", "as_text"):
        config = {
            "connection.url": url, "topic.prefix": "", "table.whitelist": "digits", "mode": "timestamp", "timestamp.column.name": column,
            "poll.interval.ms": "0",
        }  # fmt: skip
        first = try_source(JdbcSource, config, count=3)
        second = try_source(JdbcSource, config, count=1, offsets=first.next_offsets)
        assert [list(one.value) for one in first.records] == [["id", "at", "as_text"]] * 3
        assert [one.value["id"] for one in first.records + second.records] == [1, 2, 3]


def test_source_is_refused_when_its_mode_is_missing() -> None:
    with pytest.raises((SettingError, OdradekError), match="mode"):
        try_source(JdbcSource, {"connection.url": "jdbc:sqlite:x", "topic.prefix": ""}, count=1)
