"""What the statements of sinks do to real connectors and databases."""

import re

import psycopg
import pytest

from odradek.client import TopicPartition
from odradek.client.blocking import Consumer, Producer
from tests.connect.copying.stack import WAIT_S, running_stack
from tests.support.database_server import missing_reason
from tests.support.polling import eventually, wait_until

pytestmark = [pytest.mark.timeout(900), pytest.mark.skipif(missing_reason("postgresql") is not None, reason="PostgreSQL is not installed")]

TYPES = "SELECT attname, format_type(atttypid, atttypmod) FROM pg_attribute WHERE attrelid = to_regclass('big') AND attnum > 0"


@pytest.fixture(scope="module")
def stack():
    with running_stack() as stack:
        yield stack


def test_sink_continues_after_a_replanned_view_a_pause_and_a_new_address(stack):
    source, target = stack.database("postgresql"), stack.database("postgresql")
    source.run("CREATE TABLE orders (id int PRIMARY KEY, cents int)", "INSERT INTO orders VALUES (1, 10), (2, 20)")
    queries = ("SELECT id, cents FROM orders", 'SELECT id, "inCents" FROM big')
    with stack.following(source):
        stack.sql(f'CREATE MATERIALIZED VIEW big AS SELECT id, cents AS "inCents" FROM {source.name}.orders')
        sink = stack.sink("big", target)
        sink.await_equal(source, target, queries)
        assert target.rows(TYPES) == [("id", "integer"), ("inCents", "integer")]

        source.run("ALTER TABLE orders ALTER cents TYPE bigint", "INSERT INTO orders VALUES (3, 5000000000)")
        sink.await_equal(source, target, queries)
        assert ("inCents", "bigint") in target.rows(TYPES)

        wait_until(lambda: stack.sql("SHOW SINKS")[0][4], "a staleness", timeout_s=WAIT_S)
        stack.sql(f"PAUSE SINK {sink.name}")
        eventually(lambda: stack.sql("SHOW SINKS")[0][3], "PAUSED", timeout_s=WAIT_S)
        row_versions = target.rows("SELECT id, xmin::text FROM big")
        source.run("INSERT INTO orders VALUES (4, 40)")
        stack.sql(f"CREATE OR REPLACE SINK {sink.name} FROM big INTO '{target.url.replace('127.0.0.1', 'localhost')}'")
        stack.sql(f"RESUME SINK {sink.name}")
        sink.await_equal(source, target, queries)
        assert target.rows("SELECT id, xmin::text FROM big WHERE id < 4") == row_versions

        stack.sql(f"DROP SINK {sink.name}")
        with pytest.raises(psycopg.Error, match="TAKE_OVER"):
            stack.sink("big", target)
        assert len(target.rows(queries[1])) == 4


def test_sink_of_a_view_waits_for_an_unreadable_record_until_its_omission_is_accepted(stack):
    target = stack.database("postgresql")
    stack.sql("CREATE STREAM clicks (page text, n int) WITH (KAFKA_TOPIC = 'clicks', FORMAT = 'JSON', PARTITIONS = 1)")
    stack.sql("CREATE MATERIALIZED VIEW visits AS SELECT page, sum(n) AS n FROM clicks GROUP BY page")
    stack.sink("visits", target)

    def send(*values):
        with Producer(stack.bootstrap) as producer:
            for value in values:
                producer.send("clicks", value)
        stack.sql("REFRESH MATERIALIZED VIEW visits")

    def await_copy(total):
        eventually(lambda: target.rows("SELECT page, n FROM visits"), [("/", total)], timeout_s=WAIT_S)

    send(b'{"page": "/", "n": 1}')
    await_copy(1)
    send(b'{"page": "/', b'{"page": "/", "n": 2}')
    wait_until(lambda: "lacks records" in str(stack.sql("SHOW SINKS")), "the sink's warning", timeout_s=WAIT_S)
    assert target.rows("SELECT n FROM visits") == [(1,)]

    with pytest.raises(psycopg.Error) as raised:
        stack.sql("SELECT * FROM visits")
    stack.sql(re.search(r"ALTER STREAM clicks SKIP .*?;", str(raised.value))[0])
    await_copy(3)

    stack.sql("ALTER STREAM clicks SET (ON_ERROR = 'SKIP')")
    send(b"{", b'{"page": "/", "n": 4}')
    await_copy(7)
    stack.sql("DROP STREAM clicks CASCADE")


def test_sinks_of_a_table_and_of_its_source_follow_its_skip_decisions(stack):
    source, *targets = (stack.database("postgresql") for _ in range(3))
    source.run("CREATE TABLE orders (id int PRIMARY KEY, cents int)", "INSERT INTO orders VALUES (1, 10)")
    queries, table = ("SELECT id, cents FROM orders",) * 2, f"{source.name}.orders"

    def await_all(sinks, phase, problem=""):
        for sink, target in zip(sinks, targets, strict=False):
            sink.await_status(phase, problem)
            eventually(lambda target=target: target.rows(queries[1]), source.rows(queries[0]), timeout_s=WAIT_S)

    with stack.following(source), Producer(stack.bootstrap) as producer:
        sinks = [stack.sink(table, targets[0])]
        await_all(sinks, "streaming")
        topic = sinks[0].status()["tables"][0]["topic"]
        with Consumer(stack.bootstrap, {"auto.offset.reset": "earliest"}) as consumer:
            consumer.assign([TopicPartition(topic, 0)])
            key = next(iter(consumer)).key

        def send_unreadable():
            producer.send(topic, b"not an event", key=key)
            producer.flush()

        send_unreadable()
        await_all(sinks, "differs", "a SELECT of the table prints the statement that skips it")
        with pytest.raises(psycopg.Error) as raised:
            stack.sql(f"SELECT * FROM {table}")
        stack.sql(re.search(r"ALTER TABLE \S+ SKIP .*?;", str(raised.value))[0])
        await_all(sinks, "streaming")

        # It reads the row and the skipped record of its key together.
        sinks.append(stack.sink(source.name, targets[1]))
        await_all(sinks, "streaming")

        send_unreadable()
        await_all(sinks, "differs", "cannot be decoded")
        stack.sql(f"ALTER TABLE {table} SET (ON_ERROR = 'SKIP')")
        await_all(sinks, "streaming")


@pytest.mark.skipif(missing_reason("mariadb") is not None, reason="MariaDB is not installed")
def test_mariadb_sink_may_use_the_server_of_its_source_but_not_its_database(stack):
    source, target = stack.database("mariadb"), stack.database("mariadb")
    source.run("CREATE TABLE orders (id int PRIMARY KEY)")
    with stack.following(source):
        alias = source.url.replace("127.0.0.1", "localhost")
        with pytest.raises(psycopg.Error, match="would feed its own source"):
            stack.sql(f"CREATE SINK back FROM {source.name} INTO '{alias}' WITH (TABLE_PREFIX = 'copy_')")
        stack.sink(source.name, target, "WITH (CHECK_ONLY = TRUE)")
