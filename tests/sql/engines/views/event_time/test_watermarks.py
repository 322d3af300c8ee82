"""Declarations, plans and results of views with watermarks, through the statements that users write."""

import re
from dataclasses import replace
from datetime import UTC, datetime

import pytest

from odradek.sql.engines.views.encoding import row_decoder
from odradek.sql.engines.views.event_time.late_records import ViewLateness, late_check
from odradek.sql.errors import SqlError
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.rows.source_rows import record_reader
from odradek.sql.language.syntax.formatting import format_statement
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.runtime.ddl.sink_commands import plan_sink_statement
from odradek.sql.runtime.ddl.view_query import view_plan_of
from odradek.sql.runtime.ddl.watermarks import late_listings
from odradek.sql.testing.engine import MemoryEngine
from tests.sql.engines.views.comparison.streaming_syntax import FUNCTIONS

START_MS = int(datetime(2026, 1, 1, tzinfo=UTC).timestamp() * 1_000)
WATERMARK = "WATERMARK FOR ts AS ts - INTERVAL '1 minute'"
FIVES = "SELECT window_start, window_end, count(*) AS n FROM TUMBLE(orders, ts, INTERVAL '5 minutes') GROUP BY 1, 2"
UNPAID = """SELECT o.id FROM orders o WHERE NOT EXISTS
  (SELECT 1 FROM payments p WHERE p.id = o.id AND p.ts BETWEEN o.ts AND o.ts + INTERVAL '15 minutes')"""


def new_engine(zone="UTC", properties=""):
    engine = MemoryEngine(Dialect(True, zone).settings, now_ms=START_MS + 86_400_000)
    for name in ("orders", "payments"):
        columns = f"id bigint, ts timestamptz, {WATERMARK}"
        engine.run(f"CREATE STREAM {name} ({columns}) WITH (KAFKA_TOPIC = '{name}', FORMAT = 'JSON'{properties})")
    engine.run("CREATE STREAM plain (id bigint, ts timestamptz) WITH (KAFKA_TOPIC = 'plain', FORMAT = 'JSON')")
    engine.run("CREATE TABLE names (id bigint PRIMARY KEY, name text) WITH (KAFKA_TOPIC = 'names', FORMAT = 'JSON')")
    return engine


@pytest.fixture
def engine():
    return new_engine()


def send(engine, topic, *minutes, key=1):
    for minute in minutes:
        time_ms = "null" if minute is None else START_MS + round(minute * 60_000)
        engine.produce(topic, None, f'{{"id": {key}, "ts": {time_ms}}}'.encode(), engine.now_ms)


def latest_entries(engine, name, store):
    suffix = f"{engine.catalog.materializing(name).id}-{store}-changelog"
    records = [record for topic in engine.topics if topic.endswith(suffix) for record in engine.topics[topic].records]
    return {key: value for key, value in {record.key: record.value for record in records}.items() if value is not None}


def selected_rows(engine, name):
    """SELECT reads the store."""
    view = engine.catalog.source(name)
    positions = [(*view.schema.keys, *view.schema.values).index(column) for column in view.visible_columns]
    read_key, read_value = (row_decoder(column.type for column in part) for part in (view.schema.keys, view.schema.values))
    rows = [(*read_key(key), *read_value(value)) for key, value in latest_entries(engine, name, "rows").items()]
    return [tuple(row[position] for position in positions) for row in rows]


def in_minutes(engine, name):
    rows = selected_rows(engine, name)
    return [tuple((value // 1_000 - START_MS) // 60_000 if value > START_MS else value for value in row) for row in rows]


def plan_of(engine, name):
    return view_plan_of(engine.catalog.materializing(name)).view


def state_size(engine, name):
    entries = latest_entries(engine, name, "state")
    assert entries
    return len(entries)


@pytest.mark.parametrize("properties", ["", ", TIMESTAMP = 'ts'"])
def test_window_is_published_once_when_the_watermark_reaches_its_end(properties):
    engine = new_engine(properties=properties)
    engine.run(f"CREATE MATERIALIZED VIEW v AS {FIVES} EMIT ON WINDOW CLOSE")
    send(engine, "orders", 0, 1, 5.99, 4.99)
    assert engine.rows("V") == []

    send(engine, "orders", 6, 4.99, 5)
    assert in_minutes(engine, "V") == [(0, 5, 3)]
    assert len(engine.topics["V"].records) == 1
    assert [failure.message for failure in engine.failures] == ["Dropped the late record at offset 5 of orders-0"]


def test_alert_for_an_unpaid_order_is_never_taken_back(engine):
    engine.run(f"CREATE MATERIALIZED VIEW v AS {UNPAID} EMIT ON WINDOW CLOSE")
    send(engine, "orders", 0, key=1)
    send(engine, "orders", 0, key=2)
    send(engine, "orders", 30, 30, key=3)
    send(engine, "payments", 15, 16, key=1)
    assert engine.rows("V") == []

    send(engine, "payments", 16.01, 3, key=2)
    assert [record.value for record in engine.topics["V"].records] == [b'{"id":2}']


@pytest.mark.parametrize("minutes", [(0, 1, 55, 2), (10**6, 0, 1, 2), (0, 10**6, 1, 10**6, 2), (0, 1, 10**6, 10**6, 10**6, 2)])
def test_future_times_make_no_record_late(engine, minutes):
    engine.run(f"CREATE MATERIALIZED VIEW v AS {FIVES} EMIT ON WINDOW CLOSE")
    send(engine, "orders", *minutes, 7, 7)

    assert (in_minutes(engine, "V"), engine.failures) == ([(0, 5, 3)], [])


def test_late_records_can_be_listed_from_the_topic(engine):
    send(engine, "orders", 0, 10, 9, 8.99, None)
    source = engine.catalog.source("ORDERS")
    read, reason_of = record_reader(source, engine.formats), late_check(source)

    assert [reason_of(record, read(record)) for record in engine.topics["orders"].records] == [
        *[None] * 3,
        "Its time is more than 1 minute before that of an earlier record in its partition.",
        "Its time is NULL.",
    ]


def test_late_records_of_a_view_with_an_earlier_watermark_are_listed(engine):
    send(engine, "orders", 0, 10, 10, 8)
    view = ViewLateness("v", engine.catalog.source("ORDERS").watermark, {})
    engine.run("ALTER STREAM orders DROP WATERMARK")
    source = engine.catalog.source("ORDERS")
    read, reason_of = record_reader(source, engine.formats), late_check(source, [view])

    assert [record.offset for record in engine.topics["orders"].records if reason_of(record, read(record))] == [3]


def test_view_names_the_streams_that_list_its_late_records(engine):
    engine.run(f"CREATE MATERIALIZED VIEW v AS {UNPAID} EMIT ON WINDOW CLOSE; CREATE MATERIALIZED VIEW w AS SELECT count(*) FROM v")
    engine.run("CREATE MATERIALIZED VIEW total AS SELECT count(*) FROM orders")

    listings = [f"SELECT * FROM skipped_records.{stream} WHERE cause = 'late';" for stream in ("orders", "payments")]
    assert [late_listings(view, engine.catalog) for view in ("V", "W", "TOTAL")] == [listings, listings, []]


@pytest.mark.parametrize(("query", "is_replaced"), [(FIVES, True), ("SELECT count(*) FROM orders", False)])
def test_another_idle_time_replaces_a_view_with_watermarks(engine, query, is_replaced):
    text = f"CREATE OR REPLACE MATERIALIZED VIEW v AS {query}"
    engine.run(text)
    command = plan_command(engine.parse(text), text, engine.catalog, replace(engine.environment, idle_partition_ms="600000"), 1)

    assert (command.start is not None) == is_replaced
    for setting in ("600000", None):
        assert (
            plan_command(engine.parse(text), text, command.catalog, replace(engine.environment, idle_partition_ms=setting), 2).start is None
        )


def test_view_that_cannot_use_the_watermark_drops_nothing_and_has_the_plan_without_it(engine):
    engine.run("CREATE MATERIALIZED VIEW v AS SELECT id, count(*) AS n FROM orders GROUP BY id; ALTER STREAM orders DROP WATERMARK")
    engine.run("CREATE MATERIALIZED VIEW w AS SELECT id, count(*) AS n FROM orders GROUP BY id")
    send(engine, "orders", 30, 31, 0, None)

    assert engine.rows("V") == [(1, 4)]
    assert plan_of(engine, "V").fingerprint == plan_of(engine, "W").fingerprint


def test_added_watermark_applies_after_a_replacement(engine):
    view = f"MATERIALIZED VIEW v AS {FIVES.replace('orders', 'plain')}"
    engine.run(f"CREATE {view}")
    assert "to bound it, run ALTER STREAM PLAIN ADD WATERMARK FOR" in plan_of(engine, "V").explain()

    engine.run(f"ALTER STREAM plain ADD {WATERMARK}")
    assert not plan_of(engine, "V").has_watermarks
    engine.run(f"CREATE OR REPLACE {view}")
    assert "until the watermark reaches WINDOW_START + 5 minutes" in plan_of(engine, "V").explain()


@pytest.mark.parametrize(
    "text",
    [
        f"CREATE STREAM s (ts timestamp, {WATERMARK}) WITH (KAFKA_TOPIC = 's', FORMAT = 'JSON')",
        "CREATE STREAM s (WATERMARK FOR rowtime AS rowtime) WITH (KAFKA_TOPIC = 's', FORMAT = 'AVRO')",
        "CREATE MATERIALIZED VIEW v AS SELECT id FROM orders EMIT ON WINDOW CLOSE",
    ],
)
@pytest.mark.parametrize("is_standard", [False, True])
def test_formatted_statement_means_the_same(text, is_standard):
    engine = MemoryEngine(Dialect(is_standard, "UTC").settings)
    statement = engine.parse(text)
    formatted = engine.parse(format_statement(statement))

    assert getattr(formatted, "watermark", None) == getattr(statement, "watermark", None)
    assert getattr(formatted, "is_final", True)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"ALTER TABLE names ADD {WATERMARK}", "A table cannot have a watermark"),
        ("ALTER STREAM plain ADD WATERMARK FOR t AS t", "which PLAIN does not have"),
        ("ALTER STREAM plain ADD WATERMARK FOR ts AS ts + INTERVAL '1 minute'", "its column minus a constant"),
        ("ALTER STREAM plain ADD WATERMARK FOR ts AS ts - INTERVAL '1 month'", "without months"),
        ("ALTER STREAM plain ADD WATERMARK FOR ts AS ts - INTERVAL '-1 minute'", "from 0 to"),
        ("CREATE STREAM s (ts text, WATERMARK FOR ts AS ts) WITH (KAFKA_TOPIC = 's', FORMAT = 'JSON')", "needs a timestamp"),
        (f"CREATE STREAM s (ts timestamp, {WATERMARK}, {WATERMARK}) WITH (KAFKA_TOPIC = 's')", "only one WATERMARK"),
        ("CREATE VIEW v AS SELECT id FROM orders EMIT ON WINDOW CLOSE", "A plain view has no EMIT"),
    ],
)
def test_invalid_declaration_is_rejected(engine, text, message):
    with pytest.raises(SqlError, match=message):
        engine.run(text)


@pytest.mark.parametrize(
    ("query", "reason"),
    [
        (FIVES.replace("orders", "plain"), "PLAIN has no watermark"),
        ("SELECT id, count(*) FROM orders GROUP BY id", "step AGGREGATE"),
        ("SELECT o.id FROM orders o LEFT JOIN payments p ON p.id = o.id AND p.ts >= o.ts", "step JOIN"),
        ("SELECT ts, name FROM orders JOIN names USING (id)", "a row of NAMES can change"),
        ("SELECT id FROM orders WHERE ts > now() - INTERVAL '1 hour'", "NOW"),
        ("SELECT id, lead(id) OVER (ORDER BY ts) FROM orders", "step WINDOW"),
        ("SELECT DISTINCT ON (id) id, ts FROM orders ORDER BY id, ts DESC", "step TOP"),
    ],
)
def test_query_that_is_never_final_is_rejected_with_the_reason(engine, query, reason):
    with pytest.raises(SqlError, match=f"needs rows that stop changing, but .*{reason}"):
        engine.run(f"CREATE MATERIALIZED VIEW v AS {query} EMIT ON WINDOW CLOSE")


def test_full_join_is_final_with_the_time_that_its_rejection_names(engine):
    join = "FROM orders o FULL JOIN payments p ON p.id = o.id AND p.ts BETWEEN o.ts AND o.ts + INTERVAL '1 minute'"
    with pytest.raises(SqlError, match="no time of the result") as rejection:
        engine.run(f"CREATE MATERIALIZED VIEW v AS SELECT o.id {join} EMIT ON WINDOW CLOSE")
    assert "COALESCE(a.ts, b.ts)" in rejection.value.hint

    engine.run(f"CREATE MATERIALIZED VIEW v AS SELECT o.id, COALESCE(o.ts, p.ts) AS ts {join} EMIT ON WINDOW CLOSE")
    send(engine, "orders", 0, 30, 30, key=1)
    send(engine, "payments", 1, 30, 30, key=2)
    assert len(engine.rows("V")) == 2


def test_replacement_never_rewrites_the_topic_of_final_rows(engine):
    engine.run(f"CREATE MATERIALIZED VIEW v AS {FIVES} EMIT ON WINDOW CLOSE")

    with pytest.raises(SqlError, match="cannot change the rows of EMIT ON WINDOW CLOSE"):
        engine.run(f"CREATE OR REPLACE MATERIALIZED VIEW v WITH (KAFKA_TOPIC = 'V') AS {FIVES}")


def run_sink_statement(engine, text, catalog=None):
    engine.catalog = plan_sink_statement(engine.parse(text), catalog or engine.catalog, "0" * 8, None).catalog


@pytest.mark.parametrize("copied", ["v", "hours"])
def test_replacement_that_would_make_a_sink_repeat_final_rows_is_rejected(engine, copied):
    engine.run(f"CREATE MATERIALIZED VIEW v AS {FIVES} EMIT ON WINDOW CLOSE")
    engine.run("CREATE MATERIALIZED VIEW hours AS SELECT date_trunc('hour', window_start), sum(n) FROM v GROUP BY 1 EMIT ON WINDOW CLOSE")
    create_sink = f"CREATE SINK hook FROM {copied} INTO 'http://127.0.0.1/alerts'"
    replace_view = f"CREATE OR REPLACE MATERIALIZED VIEW v WITH (RETENTION = '1 HOURS') AS {FIVES} EMIT ON WINDOW CLOSE"
    run_sink_statement(engine, create_sink)

    with pytest.raises(SqlError, match="send the final rows again: HOOK") as rejection:
        engine.run(replace_view)

    run_sink_statement(engine, re.search(r"DROP SINK \w+", rejection.value.hint)[0])
    pending = plan_command(engine.parse(replace_view), replace_view, engine.catalog, engine.environment, 9).catalog
    with pytest.raises(SqlError, match="V is being replaced"):
        run_sink_statement(engine, create_sink, pending)
    engine.run(replace_view)
    run_sink_statement(engine, create_sink)


def test_retention_deletes_final_rows_from_the_view_but_writes_no_tombstones(engine):
    text = f"CREATE MATERIALIZED VIEW v WITH (RETENTION = '1 HOURS') AS {UNPAID.replace('payments', 'orders')} EMIT ON WINDOW CLOSE"
    text = text.replace("p.id = o.id", "p.id = -o.id")
    topic = plan_command(engine.parse(text), text, engine.catalog, engine.environment, 0).create_topic
    engine.run(text)
    for number in range(10):
        send(engine, "orders", 30 * number, key=number + 1)
    send(engine, "orders", 270, key=11)

    assert [record.value for record in engine.topics["V"].records] == [b'{"id":%d}' % key for key in range(1, 10)]
    assert selected_rows(engine, "V") == [(8,), (9,)]
    assert topic.settings == {"cleanup.policy": "delete", "retention.ms": str((7 * 24 + 1) * 3_600_000)}


def test_view_over_final_rows_closes_its_windows_and_ignores_their_expiry(engine):
    engine.run(f"CREATE MATERIALIZED VIEW v WITH (RETENTION = '10 MINUTES') AS {FIVES} EMIT ON WINDOW CLOSE")
    engine.run("CREATE MATERIALIZED VIEW w AS SELECT date_trunc('hour', window_start), sum(n)::int FROM v GROUP BY 1 EMIT ON WINDOW CLOSE")
    send(engine, "orders", *range(127))

    assert in_minutes(engine, "V") == [(115, 120, 5), (120, 125, 5)]
    assert in_minutes(engine, "W") == [(0, 60), (60, 60)]


@pytest.mark.parametrize("emit", ["", "EMIT ON WINDOW CLOSE"])
@pytest.mark.parametrize(
    "query",
    [
        "SELECT o.ts, p.id FROM orders o JOIN payments p ON p.id = o.id AND p.ts BETWEEN o.ts AND o.ts + INTERVAL '2 minutes'",
        f"SELECT window_start, sum(n) OVER (ORDER BY window_start) AS n FROM ({FIVES}) f",
        f"SELECT date_bin('10 minutes', window_start, '2000-01-01') AS w, max(n) AS n FROM ({FIVES}) f GROUP BY 1",
        "SELECT ts, id FROM orders QUALIFY row_number() OVER (PARTITION BY id, date_trunc('minute', ts) ORDER BY ts) = 1",
    ],
)
def test_retention_keeps_state_level_and_changes_no_row_that_stays(engine, query, emit):
    engine.run(f"CREATE MATERIALIZED VIEW v WITH (RETENTION = '10 MINUTES') AS {query} {emit}")
    engine.run(f"CREATE MATERIALIZED VIEW whole AS {query} {emit}")
    sizes = []
    for minute in range(100, 200):
        send(engine, "orders", minute)
        send(engine, "payments", minute)
        if minute in (129, 199):
            sizes.append(state_size(engine, "V"))

    assert sizes[1] <= 1.2 * sizes[0]
    kept, whole = set(in_minutes(engine, "V")), set(in_minutes(engine, "WHOLE"))
    assert kept
    assert {row for row in whole if row[0] >= 188} <= kept <= {row for row in whole if row[0] >= 180}


@pytest.mark.parametrize("calls", ["count(*)", "count(DISTINCT ts)"])
def test_sessions_with_a_filter_close_after_their_last_row_and_leave_no_state(engine, calls):
    sessions = "SESSION(orders, ts, INTERVAL '2 minutes') WHERE id = 1 GROUP BY 1, 2"
    engine.run(f"CREATE MATERIALIZED VIEW v AS SELECT window_start, window_end, {calls} FROM {sessions} EMIT ON WINDOW CLOSE")
    for start in range(0, 200, 10):
        for minute, key in enumerate([2, 2 if start else 1, 2, 2]):
            send(engine, "orders", start + minute, key=key)

    assert (in_minutes(engine, "V"), state_size(engine, "V") < 25) == ([(0, 5, 1)], True)


def test_interval_join_matches_many_and_repeated_rows_of_one_key(engine):
    pairs = "orders o JOIN payments p ON p.id = o.id AND p.ts BETWEEN o.ts AND o.ts + INTERVAL '15 minutes'"
    engine.run(f"CREATE MATERIALIZED VIEW v AS SELECT count(*) FROM {pairs}")
    for _ in range(2):
        send(engine, "orders", *[0] * 70)
        send(engine, "payments", *[15] * 10, 15.5)
    send(engine, "orders", 0, key="null")
    send(engine, "payments", 15, key="null")

    assert in_minutes(engine, "V") == [(140 * 20,)]


def test_day_that_is_longer_in_a_time_zone_stays_open():
    engine, day = new_engine("Europe/Berlin"), (datetime(2026, 10, 24, 22, tzinfo=UTC).timestamp() * 1_000 - START_MS) // 60_000
    engine.now_ms += 365 * 86_400_000
    engine.run("CREATE MATERIALIZED VIEW v AS SELECT date_trunc('day', ts), count(*) FROM orders GROUP BY 1 EMIT ON WINDOW CLOSE")
    send(engine, "orders", *(day + 30 * half_hour for half_hour in range(56)))

    assert in_minutes(engine, "V") == [(day, 50)]


def test_long_partition_keys_leave_no_state(engine):
    keys = "date_trunc('minute', ts), repeat(id::text, 600)"
    engine.run(f"CREATE MATERIALIZED VIEW v AS SELECT id, count(*) OVER (PARTITION BY {keys}) FROM orders EMIT ON WINDOW CLOSE")
    send(engine, "orders", *range(40))

    assert (len(engine.rows("V")), state_size(engine, "V") < 15) == (38, True)


def test_stored_results_of_a_python_function_are_removed():
    engine = new_engine()
    engine.functions = FUNCTIONS
    engine.run(f"CREATE MATERIALIZED VIEW v AS SELECT window_start, halved(n::int) FROM ({FIVES}) f EMIT ON WINDOW CLOSE")
    send(engine, "orders", *range(102))

    assert (in_minutes(engine, "V")[-1], state_size(engine, "V") < 20) == ((95, 2), True)
