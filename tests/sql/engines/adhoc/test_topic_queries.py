"""Ad hoc queries against a broker: inference, pruning, isolation, limits, cancellation and errors."""

import asyncio
import re
import threading

import pytest

from odradek.client import Producer
from odradek.sql.errors import LimitExceeded, SqlError
from odradek.sql.language.formats.spec import format_spec
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, STRING
from odradek.sql.serving.reads.running import run_query

COUNT = 6000
START_MS = 1_700_000_000_000


@pytest.fixture(scope="module", autouse=True)
def orders(cluster):
    values = [{"id": n, "country": ("DE", "FR", "US")[n % 3], "amount": n / 2, "customer": {"name": f"c{n % 10}"}} for n in range(COUNT)]
    cluster.fill("orders", values, partitions=2, keys=[f"k{n}" for n in range(COUNT)], timestamps=[START_MS + n for n in range(COUNT)])


def test_topic_is_queried_without_a_declaration(cluster):
    rows = cluster.query("SELECT country, COUNT(*) FROM orders WHERE id > 1 GROUP BY country ORDER BY 2 DESC, 1 LIMIT 2")

    assert rows == [("US", 2000), ("DE", 1999)]
    assert cluster.query("SELECT * FROM orders WHERE customer.name = 'c3' ORDER BY id LIMIT 1") == [("k3", 3, "DE", 1.5, {"NAME": "c3"})]
    assert [f"{one.name} {one.type.base}" for one in cluster.columns] == [
        *("ROWKEY STRING", "ID BIGINT", "COUNTRY STRING", "AMOUNT DOUBLE", "CUSTOMER STRUCT")
    ]


@pytest.mark.parametrize(
    ("condition", "count", "scanned"),
    [
        ("ROWPARTITION = 1", 3000, "1 of 2 partitions, 3,000 of"),
        ("ROWPARTITION IN (0, 7) AND ROWOFFSET BETWEEN 10 AND 19", 10, "1 of 2 partitions, 10 of"),
        ("2.5 > ROWOFFSET", 6, "2 of 2 partitions, 6 of"),
        (f"ROWTIME > {START_MS + 5989}", 10, "2 of 2 partitions, 10 of"),
        ("ROWTIME >= '2023-11-14T22:13:25.990'", 10, "2 of 2 partitions, 10 of"),
        (f"ROWTIME > {START_MS + COUNT}", 0, "0 of 2 partitions, 0 of"),
        ("ROWOFFSET = 1 OR id = 100", 3, "2 of 2 partitions, 6,000 of"),
    ],
)
def test_scan_skips_what_the_condition_excludes(cluster, condition, count, scanned):
    assert cluster.query(f"SELECT COUNT(*) FROM orders WHERE {condition}") == [(count,)]
    assert scanned in cluster.explain(f"SELECT COUNT(*) FROM orders WHERE {condition}")


def test_time_range_finds_records_that_are_out_of_order(cluster):
    cluster.fill("late", [{"n": n} for n in range(4)], timestamps=[START_MS + n for n in (1, 90, 5, 2)])

    assert cluster.query(f"SELECT n FROM late WHERE ROWTIME BETWEEN {START_MS + 2} AND {START_MS + 5}") == [(2,), (3,)]


def test_metadata_columns_have_headers_and_missing_timestamps(cluster):
    cluster.fill("traced", [])

    async def send(_):
        async with Producer(cluster.kafka.bootstrap) as producer:
            await producer.send("traced", b"a", headers=[("trace", b"1"), ("é", None)], timestamp_ms=5)
            await producer.send("traced", None, timestamp_ms=-1)

    cluster.run(send)
    first = ("a", 5, [{"KEY": "trace", "VALUE": b"1"}, {"KEY": "é", "VALUE": None}])
    assert cluster.query("SELECT ROWVALUE, ROWTIME, ROWHEADERS FROM traced") == [first, (None, -1, [])]
    assert cluster.query("SELECT ROWVALUE, ROWTIME, ROWHEADERS FROM traced WHERE ROWOFFSET = 0") == [first]


def test_records_that_do_not_fit_are_kept_and_reported(cluster):
    values = [{"n": 1}] * 3000
    values[1400:1404] = [{"n": 1.5}, b"{broken", None, {"n": 1, "extra": 2}]
    cluster.fill("misfits", values)

    assert cluster.query("SELECT COUNT(*), SUM(n) FROM misfits") == [(3000, 2998.5)]
    assert (
        "do not fit the inferred schema and have NULL instead: 1. First: partition 0, offset 1401: the value '{broken'"
        in cluster.warnings[0]
    )
    assert cluster.query("SELECT ROWVALUE FROM misfits WHERE n IS NULL") == [("{broken",), (None,)]


def test_values_that_are_not_json_objects_have_one_column(cluster):
    cluster.fill("text-lines", [b"one", b"two"])
    cluster.fill("binary.data", [b"\xff\x00"])
    cluster.fill("empty", [])

    assert cluster.query("SELECT * FROM `text-lines`") == [("one",), ("two",)]
    assert cluster.query("SELECT * FROM binary.data") == [(b"\xff\x00",)]
    assert cluster.query("SELECT * FROM empty") == []


@pytest.mark.parametrize("name", ["AVRO", "PROTOBUF", "JSON_SR"])
def test_columns_come_from_the_registry(cluster, name):
    columns, topic = (Column("ITEM", STRING), Column("N", BIGINT)), name.lower()
    spec = format_spec(name, {}, columns=2)
    cluster.formats.register(spec, columns, topic, False)
    write = cluster.formats.writer(spec, columns, topic, False)
    cluster.fill(topic, [write(("tea", 2)), write(("tea", 3)), b"not framed"])

    assert cluster.query(f"SELECT item, SUM(n) FROM {topic} GROUP BY 1 ORDER BY 1") == [("tea", 5), (None, None)]
    assert "NULL instead: 1." in cluster.warnings[0]


def test_aborted_and_open_transactions_are_not_read(cluster):
    cluster.fill("payments", [{"n": 1}])

    async def work(context):
        async with Producer(cluster.kafka.bootstrap, {"transactional.id": "payments"}) as producer:
            for number, end in ((2, producer.abort_transaction), (3, producer.commit_transaction), (4, None)):
                started = producer.begin_transaction()
                if started is not None:
                    await started
                await producer.send("payments", b'{"n": %d}' % number)
                if end is not None:
                    await end()
            rows = [row async for batch in await run_query(parse_statement("SELECT n FROM payments").query, context) for row in batch]
            await producer.abort_transaction()
            return rows

    assert cluster.run(work) == [(1,), (3,)]


def test_query_ends_at_the_offsets_of_its_start(cluster):
    cluster.fill("growing", [{"n": 1}])

    async def work(context):
        rows = await run_query(parse_statement("SELECT n FROM growing").query, context)
        async with Producer(cluster.kafka.bootstrap) as producer:
            await producer.send("growing", b'{"n": 2}')
        return [row async for batch in rows for row in batch]

    assert cluster.run(work) == [(1,)]


@pytest.mark.parametrize(
    "text", ["SELECT a.id, b.id FROM orders a, orders b ORDER BY a.id + b.id", "SELECT REPEAT(country, 9000) FROM orders"]
)
def test_query_fails_when_it_exceeds_its_limits(cluster, text):
    with pytest.raises(LimitExceeded, match="needs more than"):
        cluster.query(text, memory_bytes=100_000, spill_bytes=0)


def test_aggregates_see_the_records_in_order_after_a_join(cluster):
    text = (
        "SELECT LATEST_BY_OFFSET(b.id), EARLIEST_BY_OFFSET(b.id, 2), COUNT(DISTINCT b.id) FROM orders a JOIN orders b ON a.id = 5999 - b.id"
    )

    assert cluster.query(text) == [(5999, [0, 2], COUNT)]


def test_subquery_can_repeat_a_grouping_expression(cluster):
    text = "SELECT id % 2, (SELECT country FROM orders WHERE id = {}) FROM orders o GROUP BY id % 2 ORDER BY 1"

    assert cluster.query(text.format("o.id % 2")) == [(0, "DE"), (1, "FR")]
    with pytest.raises(SqlError, match="must appear in GROUP BY"):
        cluster.query(text.format("o.id"))


def test_limit_stops_the_scan(cluster):
    assert "[6,000 rows]" not in cluster.explain("SELECT id FROM orders WHERE LEN(country) = 2 LIMIT 1")
    plan = cluster.explain("SELECT a.id, b.amount FROM orders a, orders b WHERE a.id = b.id LIMIT 1")
    assert int(re.search(r"ID  \[([\d,]+) rows", plan)[1].replace(",", "")) <= 3000


def test_quotes_in_literals_and_names_stay_data(cluster):
    assert cluster.query("SELECT '''; --\\' AS `\"; --`, '\u00a0\0'") == [("'; --\\", "\u00a0\0")]


def test_top_rows_need_no_memory_for_the_others(cluster):
    assert cluster.query("SELECT id FROM orders ORDER BY amount DESC LIMIT 2 OFFSET 1", memory_bytes=100_000) == [(5998,), (5997,)]


def test_cancelled_query_reports_progress_and_stops_its_thread(cluster):
    text = "SELECT COUNT(*) FROM orders a, orders b, orders c WHERE a.id + b.id + c.id < 0"
    progress = []

    async def work(context):
        reading = asyncio.create_task(anext(await run_query(parse_statement(text).query, context)))
        while not any(line.startswith("scanned") for line in progress):
            await asyncio.sleep(0.05)
        reading.cancel()
        await asyncio.wait([reading])
        for thread in threading.enumerate():
            if thread.name.startswith("odradek sql query"):
                await asyncio.to_thread(thread.join, 30)
                assert not thread.is_alive()

    cluster.run(work, on_progress=progress.append)


def test_windows_and_table_functions(cluster):
    text = "SELECT WINDOWSTART, COUNT(*) FROM orders WINDOW HOPPING (SIZE 4 SECONDS, ADVANCE BY 2 SECONDS) GROUP BY 1 ORDER BY 1"

    assert cluster.query(text) == [(START_MS - 2000, 2000), (START_MS, 4000), (START_MS + 2000, 4000), (START_MS + 4000, 2000)]
    assert cluster.query("SELECT EXPLODE(ARRAY[1, 2]) * 2") == [(2,), (4,)]


def test_failed_expression_is_null_and_reported(cluster):
    assert cluster.query("SELECT 1 / (id - 1) FROM orders WHERE id = 1") == [(None,)]
    assert cluster.warnings[0].startswith("Expressions that failed and became NULL: 1.")


@pytest.mark.parametrize(
    ("text", "token", "message"),
    [
        ("SELECT contry FROM orders", "contry", "Did you mean `COUNTRY`?"),
        ("SELECT 1 FROM ordrs", "ordrs", "Did you mean `orders`?"),
        ("SELECT amount, COUNT(*) FROM orders GROUP BY country", "amount", "must appear in GROUP BY"),
        ("SELECT country, GROUP_CONCAT(amount) FROM orders GROUP BY country", "GROUP_CONCAT", "any functions with the name 'GROUP_CONCAT'"),
        ("SELECT 1 FROM orders WHERE SUM(id) > 1", "SUM", "Use HAVING"),
        ("SELECT amount FROM orders a JOIN orders b ON a.id = b.id", "amount", "ambiguous"),
        ("SELECT id FROM orders ORDER BY 2", "2", "out of range"),
        ("SELECT 1 FROM orders WHERE rank() OVER () = 1", "rank", "Use QUALIFY"),
        ("SELECT * FROM read_csv('a.csv')", "read_csv", "not allowed in FROM"),
        ("SELECT current_setting('threads')", "current_setting", "Can't find any functions"),
        ("SELECT kurtosis(1) OVER ()", "kurtosis", "Can't find any functions"),
        ("SELECT * FROM duckdb_tables", "duckdb_tables", "does not exist"),
    ],
)
def test_error_points_at_the_token(cluster, text, token, message):
    with pytest.raises(SqlError) as caught:
        cluster.query(text)

    assert message in str(caught.value)
    assert caught.value.position.column == text.index(token) + 1


def test_ctes_cannot_multiply_the_plan(cluster):
    ctes = ", ".join(f"t{n + 1} AS (SELECT * FROM t{n} UNION ALL SELECT * FROM t{n})" for n in range(30))

    with pytest.raises(LimitExceeded, match="more than 500"):
        cluster.query(f"WITH t0 AS (SELECT 1 AS a), {ctes} SELECT * FROM t30")
