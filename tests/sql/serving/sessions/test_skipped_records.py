"""An unreadable record fails the reads that need it, until the owner accepts its omission."""

import json
import re
import time
from itertools import islice

import psycopg
import pytest

from odradek.client import NewTopic
from odradek.client.blocking import Admin, Producer
from odradek.sql import SqlError, connect, subscribe
from odradek.sql.engines.unread_spans import SPANS_MAX
from tests.support.polling import eventually
from tests.support.sql_server import sql_server

TRUNCATED = b'{"page": "/sh'
HOUR_MS = 3_600_000
TOTAL = "SELECT sum(n) AS n FROM clicks"


class Platform:
    def __init__(self, broker, topic, sql):
        self.broker, self.topic, self.sql = broker, topic, sql

    def send(self, *values, key=None, partition=0, age_ms=0, now_ms=None):
        """A number is a click with that `n`."""
        with Producer(self.broker.bootstrap) as producer:
            for value in values:
                data = value if isinstance(value, bytes) else json.dumps({"page": "/", "n": value})
                timestamp_ms = (now_ms or time.time_ns() // 1_000_000) - age_ms
                producer.send(self.topic, data, key=key, partition=partition, timestamp_ms=timestamp_ms)

    def declare(self, more=""):
        self.sql.execute(f"CREATE STREAM clicks (page text, n int) WITH (KAFKA_TOPIC = '{self.topic}', FORMAT = 'JSON'{more})")

    def create_view(self, name, query):
        self.sql.execute(f"CREATE MATERIALIZED VIEW {name} WITH (KAFKA_TOPIC = '{self.topic}-{name}', ENCODING = 'STANDARD') AS {query}")

    def read(self, query):
        """Return the rows, or the error as text. A right result has no warning."""
        try:
            rows = list(result := self.sql.execute(query))
        except SqlError as error:
            return str(error)
        return [*rows, *result.warnings]

    def view(self, name):
        self.sql.execute(f"REFRESH MATERIALIZED VIEW {name} TIMEOUT 90 SECONDS")
        return self.read(f"SELECT * FROM {name}")

    def published(self, name):
        """The last `n` in a view's topic. A view without a key can delete its former row after it writes the new one."""
        return self.read(f'SELECT rowvalue FROM "{self.topic}-{name}" WHERE rowvalue IS NOT NULL ORDER BY rowoffset DESC LIMIT 1')

    def accept(self, error):
        """Run the statement that an error prints, and return its offsets."""
        statement, records = re.search(r"(ALTER \S+ \S+ SKIP UNREADABLE RECORDS \((.*?)\);)", error).groups()
        self.sql.execute(statement)
        return records

    def delete_topic(self):
        with Admin(self.broker.bootstrap) as admin:
            admin.delete_topics([self.topic]).all()

    def recreate_topic(self):
        self.delete_topic()
        with Admin(self.broker.bootstrap) as admin:
            admin.create_topics({self.topic: NewTopic(2)}).all()


@pytest.fixture
def server(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path / "first", service, postgres_port=0) as server:
        yield server


@pytest.fixture
def platform(broker, server):
    with connect(server.url, dialect="standard") as sql:
        yield Platform(broker, broker.create_topic(partitions=2), sql)


def test_every_reader_follows_the_statement_that_an_error_prints(platform, broker, service, tmp_path):
    platform.declare()
    platform.send(1, TRUNCATED, 2)
    platform.create_view("total", TOTAL)
    platform.create_view("doubled", "SELECT 2 * n AS n FROM total")
    platform.sql.execute("CREATE STREAM copied AS SELECT n FROM clicks")

    errors = [platform.read(TOTAL), platform.view("total"), platform.view("doubled")]
    eventually(lambda: "SKIP UNREADABLE" in platform.read("SELECT sum(n) FROM copied"), True)
    errors.append(platform.read("SELECT sum(n) FROM copied"))
    with pytest.raises(SqlError) as pushed:
        list(islice(platform.sql.execute("SELECT n FROM clicks EMIT CHANGES"), 2))
    for error in (*errors, str(pushed.value)):
        assert "partition 0, offset 1" in error
        assert "ALTER STREAM clicks SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 1);" in error
    assert platform.published("total") != [('{"n":3}',)]

    platform.accept(errors[1])

    assert [platform.read(TOTAL), platform.read("SELECT * FROM total"), platform.view("doubled")] == [[(3,)], [(3,)], [(6,)]]
    eventually(lambda: platform.read("SELECT sum(n) FROM copied"), [(3,)])
    assert list(islice(platform.sql.execute("SELECT n FROM clicks EMIT CHANGES"), 2)) == [(1,), (2,)]
    eventually(lambda: [platform.published("total"), platform.published("doubled")], [[('{"n":3}',)], [('{"n":6}',)]])
    platform.create_view("later", TOTAL)
    assert platform.view("later") == [(3,)]
    with sql_server(broker.bootstrap, tmp_path / "second", service) as second, connect(second.url, dialect="standard") as sql:
        other = Platform(broker, platform.topic, sql)
        assert [other.read(TOTAL), other.view("total")] == [[(3,)], [(3,)]]


def subscribed(server, name):
    """The rows of a subscription's first batch, or its error as text."""
    try:
        with subscribe(server.url, name) as subscription:
            batch = next(iter(subscription))
    except SqlError as error:
        return str(error)
    return [*(tuple(row.values()) for row in batch.inserted), *batch.warnings]


def test_subscription_of_a_view_fails_until_the_omission_is_accepted(platform, server):
    platform.declare()
    platform.send(1, TRUNCATED, 2)
    platform.create_view("total", TOTAL)
    platform.view("total")

    platform.accept(subscribed(server, "total"))

    eventually(lambda: subscribed(server, "total"), [(3,)])


def test_open_subscription_continues_past_a_skipped_record(platform, server):
    platform.declare(", ON_ERROR = 'SKIP'")
    platform.send(1)
    platform.create_view("total", TOTAL)
    platform.view("total")

    with subscribe(server.url, "total") as subscription:
        batches = iter(subscription)
        assert list(next(batches).inserted) == [{"n": 1}]
        platform.send(TRUNCATED, 2)
        batch = next(batch for batch in batches if {"n": 3} in [*batch.inserted, *(new for _, new in batch.updated)])
    assert not batch.warnings


@pytest.mark.parametrize("statement", ["SKIP UNREADABLE RECORDS", "SET"])
@pytest.mark.parametrize("key", [None, b'{"id": 9}'])
def test_every_reader_of_a_debezium_table_follows_a_decision(platform, server, statement, key):
    def event(number):
        return json.dumps({"op": "c", "before": None, "after": {"id": number, "n": number}, "source": {}}).encode()

    platform.topic = platform.broker.create_topic(partitions=2, settings={"retention.ms": -1})
    properties = f"KAFKA_TOPIC = '{platform.topic}', FORMAT = 'JSON', ENVELOPE = 'DEBEZIUM'"
    platform.send(event(1), key=b'{"id": 1}')
    platform.sql.execute(f"CREATE TABLE clicks (id int PRIMARY KEY, n int) WITH ({properties})")
    platform.send(TRUNCATED, key=key)
    platform.send(event(2), key=b'{"id": 2}')
    platform.create_view("total", TOTAL)

    def results():
        pushed = platform.read("SELECT id, n FROM clicks EMIT CHANGES LIMIT 2")
        return [platform.read(TOTAL), platform.view("total"), pushed, subscribed(server, "clicks")]

    for error in results():
        assert "ALTER TABLE clicks SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 1);" in error
    platform.sql.execute(re.search(rf"ALTER TABLE clicks {statement} .*?;", error)[0])

    assert [sorted(rows, key=str) for rows in results()] == [[(3,)], [(3,)], [(1, 1), (2, 2)], [(1, 1), (2, 2)]]
    assert platform.read("SELECT rowoffset, is_accepted FROM skipped_records.clicks") == [(1, True)]
    eventually(lambda: platform.published("total"), [('{"n":3}',)])


def test_decision_covers_only_its_records(platform):
    platform.declare()
    platform.create_view("total", TOTAL)
    platform.send(1, TRUNCATED)
    platform.accept(platform.view("total"))
    platform.send(2, TRUNCATED, partition=1)

    assert "partition 1, offset 1" in platform.read(TOTAL)
    assert platform.accept(platform.view("total")) == "PARTITION 1 OFFSET 1"
    assert [platform.read(TOTAL), platform.view("total")] == [[(3,)], [(3,)]]


def test_decision_does_not_apply_to_a_recreated_topic(platform):
    platform.declare()
    platform.create_view("total", TOTAL)
    platform.send(1, TRUNCATED)
    platform.accept(platform.view("total"))
    assert platform.read(TOTAL) == [(1,)]

    platform.recreate_topic()
    platform.send(2, TRUNCATED)

    assert "partition 0, offset 1" in platform.read(TOTAL)
    eventually(lambda: "partition 0, offset 1" in platform.read("SELECT * FROM total"), True)
    platform.create_view("later", TOTAL)
    platform.accept(platform.view("later"))
    assert [platform.read(TOTAL), platform.view("later")] == [[(2,)], [(2,)]]


def test_one_statement_accepts_many_records_and_keeps_those_between(platform):
    count = 3 * SPANS_MAX
    platform.declare()
    platform.send(*[TRUNCATED, 1] * count)
    platform.create_view("total", TOTAL)

    error = platform.view("total")
    platform.accept(error)

    assert f"skipped: {count}," in error
    assert [platform.read(TOTAL), platform.view("total")] == [[(count,)], [(count,)]]


def test_new_view_follows_more_decisions_than_it_has_spans(platform):
    count = 3 * SPANS_MAX
    platform.declare()
    platform.send(*[TRUNCATED, 1] * count)
    offsets = ", ".join(f"PARTITION 0 OFFSET {2 * index}" for index in range(count))
    platform.sql.execute(f"ALTER STREAM clicks SKIP UNREADABLE RECORDS ({offsets})")
    platform.create_view("total", TOTAL)

    assert platform.view("total") == [(count,)]


def test_dirty_stream_skips_counts_and_lists_its_records(platform, server):
    platform.declare(", ON_ERROR = 'SKIP'")
    platform.create_view("total", TOTAL)
    platform.send(1, TRUNCATED, b'{"n": "many"}', 2)

    assert [platform.read(TOTAL), platform.view("total")] == [[(3,)], [(3,)]]
    with psycopg.connect(f"host=127.0.0.1 port={server.postgres_port} dbname=standard", autocommit=True) as connection:
        listed = connection.execute("SELECT rowoffset, cause, is_accepted, rowvalue, reason FROM skipped_records.clicks").fetchall()
    assert [row[:-1] for row in listed] == [(1, "unreadable", True, TRUNCATED), (2, "unreadable", True, b'{"n": "many"}')]
    assert "truncated" in listed[0][-1]
    assert platform.read("SELECT count(*) FROM skipped_records.clicks") == [(2,)]

    platform.sql.execute("ALTER STREAM clicks SET (ON_ERROR = 'FAIL')")
    platform.send(TRUNCATED)
    assert platform.read("SELECT bool_or(is_accepted) FROM skipped_records.clicks") == [(False,)]
    assert "partition 0, offset 4" in platform.view("total")

    platform.sql.execute("ALTER STREAM clicks SET (ON_ERROR = 'SKIP')")
    assert platform.read("SELECT * FROM total") == [(3,)]


def test_undeclared_topic_has_its_own_decisions(platform):
    platform.send(1, TRUNCATED, 2, 4)
    total = f'SELECT sum(n) AS n, count(*) AS c FROM "{platform.topic}"'
    platform.create_view("total", total)
    platform.declare()

    error = platform.read(total)
    assert f"ALTER TOPIC '{platform.topic}' SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 1);" in platform.view("total")
    assert platform.read(f"{total} WHERE rowoffset <> 1") == [(7, 3)]
    listing = re.search(r"SELECT \* FROM skipped_records\.\S+;", error)[0]
    assert [row[:2] for row in platform.read(listing)] == [(0, 1)]

    platform.accept(error)

    assert [platform.read(total), platform.view("total")] == [[(7, 3)], [(7, 3)]]
    assert "ALTER STREAM clicks" in platform.read(TOTAL)
    platform.sql.execute(f"ALTER TOPIC '{platform.topic}' SET (ON_ERROR = 'SKIP')")
    platform.send(b"[", 8)
    assert [platform.read(total), platform.view("total")] == [[(15, 4)], [(15, 4)]]


def test_table_keeps_the_earlier_row_of_a_skipped_record(platform):
    platform.topic += "-compacted"
    properties = f"KAFKA_TOPIC = '{platform.topic}', VALUE_FORMAT = 'JSON', PARTITIONS = 1"
    platform.sql.execute(f"CREATE TABLE clicks (k text PRIMARY KEY, n int) WITH ({properties})")
    platform.send(1, TRUNCATED, key="a")
    platform.send(TRUNCATED, 2, key="b")
    platform.create_view("total", TOTAL)
    platform.create_view("of_b", f"{TOTAL} WHERE k = 'b'")
    platform.create_view("of_twos", f"{TOTAL} WHERE n = 2")

    assert [platform.read(f"{TOTAL} WHERE k = 'b'"), platform.view("of_b")] == [[(2,)], [(2,)]]
    assert "ALTER TABLE clicks SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 1);" in platform.read(TOTAL)
    assert "partition 0, offset 1" in platform.view("of_twos")
    assert platform.accept(platform.view("total")) == "PARTITION 0 OFFSET 1"
    assert [platform.read(TOTAL), platform.view("total")] == [[(3,)], [(3,)]]


@pytest.mark.parametrize(
    ("condition", "is_harmless"),
    [
        ("rowtime > now() - interval '15 minutes'", True),
        ("rowtime BETWEEN now() - interval '15 minutes' AND now() + interval '1 hour'", True),
        ("rowoffset <> 0", True),
        ("page = '/'", True),
        ("rowtime > now() - interval '3 hours'", False),
        ("rowtime > now() - interval '15 minutes' OR n > 0", False),
        ("page <> '/other'", False),
        ("n > 0", False),
    ],
)
def test_record_fails_only_the_results_that_it_could_affect(platform, condition, is_harmless):
    platform.declare()
    platform.send(b'{"page": "/old", "n": "many"}', age_ms=2 * HOUR_MS)
    platform.send(1, 2)
    platform.create_view("total", f"{TOTAL} WHERE {condition}")

    for result in (platform.read(f"{TOTAL} WHERE {condition}"), platform.view("total")):
        assert result == [(3,)] if is_harmless else "partition 0, offset 0" in result


def test_view_recovers_when_the_clock_has_passed_the_record(platform):
    platform.declare()
    platform.create_view("total", f"{TOTAL} WHERE rowtime > now() - interval '1 hour'")
    platform.send(3)
    platform.send(TRUNCATED, age_ms=HOUR_MS - 2_000)

    eventually(lambda: platform.view("total"), [(3,)])
    eventually(lambda: platform.published("total"), [('{"n":3}',)])


@pytest.mark.parametrize(
    ("statement", "message"),
    [
        ("ALTER STREAM clicks SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 1)", "has no record at partition 0, offset 1"),
        ("ALTER STREAM clicks SKIP UNREADABLE RECORDS (PARTITION 7 OFFSET 0)", "has no record at partition 7"),
        ("ALTER STREAM clicks SKIP UNREADABLE RECORDS (PARTITION 0 OFFSET 1 TO 0)", "cannot end before its start"),
        ("ALTER STREAM clicks SET (ON_ERROR = 'IGNORE')", "expected one of SKIP, FAIL"),
        ("ALTER STREAM clicks SET (PARTITIONS = 2)", "PARTITIONS"),
        ("ALTER TOPIC missing SET (ON_ERROR = 'SKIP')", "does not exist"),
        ("ALTER TABLE total SET (ON_ERROR = 'SKIP')", "materialized view cannot be skipped"),
    ],
)
def test_invalid_decision_is_rejected(platform, statement, message):
    platform.declare()
    platform.send(1)
    if "total" in statement:
        platform.create_view("total", TOTAL)

    with pytest.raises(SqlError, match=message):
        platform.sql.execute(statement)


def test_view_of_a_topic_skips_the_same_records_as_its_query(platform):
    usual = b'{"n": 1, "part": 0.5, "at": "2026-01-05T10:00:00Z", "day": "2026-01-05", "sizes": [1]}'
    misfits = b'{"n": "7"}', b'{"part": "7.5"}', b'{"at": 0}', b'{"day": 3}', b'{"sizes": ["3"]}'
    platform.send(*[usual] * 30, *misfits, b'{"part": "Infinity"}')
    platform.sql.execute(f"ALTER TOPIC '{platform.topic}' SET (ON_ERROR = 'SKIP')")
    query = f'SELECT rowoffset AS position, n, part, at, day, sizes FROM "{platform.topic}" WHERE rowoffset >= 30'

    platform.create_view("fitting", query)

    assert platform.view("fitting") == platform.read(query) == [(35, None, float("inf"), None, None, None)]


def test_array_in_a_text_column_is_its_json(platform):
    platform.send(b'{"page": ["a, b", "3", null], "n": 1}')
    platform.declare()
    platform.create_view("declared", "SELECT page FROM clicks")
    platform.sql.execute("CREATE STREAM copied AS SELECT page FROM clicks")
    expected = [('["a, b","3",null]',)]

    assert platform.read("SELECT page FROM clicks WHERE page IS JSON") == expected
    assert platform.view("declared") == platform.read("SELECT page FROM copied") == expected
    assert list(islice(platform.sql.execute("SELECT page FROM clicks EMIT CHANGES"), 1)) == expected
    platform.sql.execute("SET 'ksql.dialect' = 'ksqldb'")
    assert platform.read("SELECT page FROM clicks") == [("[a, b, 3, null]",)]


@pytest.mark.slow
def test_late_record_is_counted_and_listed_although_a_partition_is_idle(platform):
    platform.declare()
    platform.sql.execute("ALTER STREAM clicks ADD WATERMARK FOR rowtime AS rowtime - INTERVAL '1 minute'")
    for n, age_minutes in ((1, 30), (0, 20), (2, 20), (4, 30), (8, 0)):
        platform.send(n, age_ms=age_minutes * 60_000)
    platform.sql.execute("SET 'watermark.idle.partition.ms' = '100'")
    query = "SELECT sum(n) AS n FROM clicks GROUP BY date_trunc('minute', rowtime) EMIT ON WINDOW CLOSE"
    platform.sql.execute(f"CREATE MATERIALIZED VIEW sums AS {query}")

    eventually(lambda: sorted(platform.sql.execute("SELECT n FROM sums")), [(1,), (2,)])
    warning, *others = platform.view("sums")[2:]
    assert others == []
    assert "Late records of clicks, which the view lacks: 1." in warning
    listing = warning.partition("To list them: ")[2].replace("*", "rowoffset")
    assert [platform.read(listing), platform.read(TOTAL)] == [[(3,)], [(15,)]]
    assert "Run SELECT * FROM skipped_records.clicks WHERE" in platform.read("SELECT * FROM skipped_records.sums")
    assert "held back by partition" in str(platform.read("EXPLAIN sums"))

    platform.send(16, partition=1, age_ms=25 * 60_000)
    assert "Of these, 1 arrived in a partition that had been idle" in platform.view("sums")[-1]
    assert sorted(platform.read(listing)) == [(0,), (3,)]

    platform.sql.execute("SET 'watermark.idle.partition.ms' = '600000'")
    # The old view would give a partition that is behind the time of the other. The new one would then wait until it is idle too.
    now_ms = time.time_ns() // 1_000_000
    platform.send(32, 64, partition=1, now_ms=now_ms)
    platform.send(128, 256, now_ms=now_ms)
    platform.sql.execute(f"CREATE OR REPLACE MATERIALIZED VIEW sums AS {query}")
    assert {(1,), (2,), (16,)} <= set(platform.view("sums"))


@pytest.mark.slow
def test_remedy_of_the_warning_about_late_records_ends_it(platform):
    platform.declare()
    platform.sql.execute("ALTER STREAM clicks ADD WATERMARK FOR rowtime AS rowtime - INTERVAL '1 minute'")
    for n, age_minutes in ((1, 20), (2, 20), (4, 30)):
        platform.send(n, age_ms=age_minutes * 60_000)
    definition = "MATERIALIZED VIEW sums AS SELECT sum(n) AS n FROM clicks GROUP BY date_trunc('minute', rowtime)"
    platform.sql.execute(f"CREATE {definition}")
    assert "ALTER STREAM clicks ADD WATERMARK" in platform.view("sums")[-1]

    platform.sql.execute("ALTER STREAM clicks ADD WATERMARK FOR rowtime AS rowtime - INTERVAL '1 hour'")
    platform.sql.execute(f"CREATE OR REPLACE {definition}")

    assert sum(n for (n,) in platform.view("sums")) == 7


@pytest.mark.slow
def test_replacement_of_a_final_view_switches_only_after_its_partitions_are_idle_too(platform):
    platform.declare()
    platform.sql.execute("ALTER STREAM clicks ADD WATERMARK FOR rowtime AS rowtime - INTERVAL '1 minute'")
    for n, age_minutes in ((1, 30), (2, 20), (4, 0)):
        platform.send(n, age_ms=age_minutes * 60_000)
    platform.sql.execute("SET 'watermark.idle.partition.ms' = '100'")
    query = "SELECT {} AS n FROM clicks GROUP BY date_trunc('minute', rowtime) EMIT ON WINDOW CLOSE"
    platform.sql.execute(f"CREATE MATERIALIZED VIEW sums AS {query.format('sum(n)')}")
    eventually(lambda: sorted(platform.sql.execute("SELECT n FROM sums")), [(1,), (2,)])

    platform.sql.execute("SET 'watermark.idle.partition.ms' = '8000'")
    platform.sql.execute(f"CREATE OR REPLACE MATERIALIZED VIEW sums AS {query.format('10 * sum(n)')}")

    assert sorted(platform.view("sums")) == [(10,), (20,)]
