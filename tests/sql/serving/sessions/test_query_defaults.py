"""Without any setting, a new persistent query gives the result of its SELECT, or its statement fails and names the choices."""

import json
import random
import time
from bisect import bisect_right
from collections import Counter, defaultdict
from itertools import islice, takewhile

import httpx
import pytest
from confluent_kafka import Producer

from odradek.cli.main import main
from odradek.client import Consumer, TopicPartition
from odradek.sql import SqlError, connect
from odradek.sql.engines.streaming import ordered_join
from odradek.sql.runtime.ddl import commands
from tests.sampling import random_seed
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import DEFAULTS, ServerProcess, sql_server

DAY_MS = 86_400_000
KSQLDB = "SET 'ksql.dialect' = 'ksqldb'"
CATCH_UP = "SET 'ksql.query.pull.catch.up.ms' = '60000'"
PARTITIONERS = ("murmur2", "consistent", "fnv1a")
SUMS = "(SELECT id, SUM(n) AS n FROM b GROUP BY id) c"
PRICED = "CREATE STREAM priced AS SELECT o.id AS id, o.n AS n, p.n AS price FROM orders o LEFT JOIN prices p ON o.id = p.id"


@pytest.fixture
def server(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service | DEFAULTS) as running:
        yield running


@pytest.fixture
def sql(server):
    with connect(server.url) as connection:
        yield connection


def produce(broker, topic, records, partitioner="consistent"):
    """Each record is a key, the number `n` or None for a tombstone, and a timestamp."""
    producer = Producer({"bootstrap.servers": broker.bootstrap, "partitioner": partitioner, "enable.idempotence": True})
    for key, number, timestamp in records:
        producer.produce(topic, None if number is None else json.dumps({"n": number}), key=key, timestamp=timestamp)
    assert producer.flush(60) == 0


def definition(kind, name, topic, properties=""):
    key = "KEY" if kind == "STREAM" else "PRIMARY KEY"
    return f"{kind} {name} (id STRING {key}, n BIGINT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON'{properties})"


def declare(broker, sql, kind, name, records=(), *, partitions=3, properties="", partitioner="consistent"):
    topic = broker.create_topic(partitions=partitions, settings={"retention.ms": -1})
    produce(broker, topic, records, partitioner)
    sql.execute(f"CREATE {definition(kind, name, topic, properties)}")
    return topic


def rows(sql, query):
    return sorted(map(tuple, sql.execute(query)), key=repr)


def test_new_stream_has_the_existing_records(broker, sql):
    declare(broker, sql, "STREAM", "orders", [("a", 1, 1), ("b", 2, 2)])

    assert sql.execute("CREATE STREAM copied AS SELECT * FROM orders").warnings == []
    assert rows(sql, "SELECT * FROM copied") == [("a", 1), ("b", 2)]


def test_rest_client_of_ksqldb_starts_at_the_end(broker, server, sql):
    topic = declare(broker, sql, "STREAM", "orders", [("a", 1, 1)])
    (entity,) = httpx.post(f"{server.url}/ksql", json={"ksql": "CREATE STREAM copied AS SELECT * FROM orders;"}, timeout=60).json()
    produce(broker, topic, [("a", 2, 2)])

    assert "skips the records" in entity["warnings"][0]["message"]
    eventually(lambda: rows(sql, "SELECT * FROM copied"), [("a", 2)])


@pytest.mark.parametrize(("start", "expected"), [("earliest", [("a", 1), ("a", 2)]), ("latest", [("a", 2)])])
def test_insert_of_existing_records_must_state_its_start(broker, sql, start, expected):
    topic = declare(broker, sql, "STREAM", "orders", [("a", 1, 1)])
    declare(broker, sql, "STREAM", "unused")
    declare(broker, sql, "STREAM", "merged")
    sql.execute("INSERT INTO merged SELECT * FROM unused")

    with pytest.raises(SqlError, match=r"must state where it starts. The stream orders .* in merged"):
        sql.execute("INSERT INTO merged SELECT * FROM orders")
    sql.execute(f"SET 'auto.offset.reset' = '{start}'; INSERT INTO merged SELECT * FROM orders")
    produce(broker, topic, [("a", 2, 2)])

    eventually(lambda: rows(sql, "SELECT * FROM merged"), expected)


def test_recreated_stream_does_not_repeat_the_records_in_its_topic(broker, sql):
    declare(broker, sql, "STREAM", "orders", [("a", 1, 1)])
    sql.execute("CREATE STREAM copied AS SELECT * FROM orders")
    eventually(lambda: rows(sql, "SELECT * FROM copied"), [("a", 1)])
    sql.execute("DROP STREAM copied")

    with pytest.raises(SqlError, match="must state where it starts"):
        sql.execute("CREATE STREAM copied AS SELECT * FROM orders")


def test_setting_that_transactions_cannot_have_names_the_other_guarantee(broker, sql):
    declare(broker, sql, "STREAM", "orders")
    sql.execute("SET 'acks' = '1'")

    with pytest.raises(SqlError, match=r"(?s)cannot run exactly once.*at_least_once"):
        sql.execute("CREATE STREAM copied AS SELECT * FROM orders")
    sql.execute("SET 'processing.guarantee' = 'at_least_once'; CREATE STREAM copied AS SELECT * FROM orders")


def test_daily_window_takes_a_late_record_and_keeps_earlier_days(broker, sql):
    times = [10 * DAY_MS - 5_000, 10 * DAY_MS + 1, 10 * DAY_MS - 1, 15 * DAY_MS]
    declare(broker, sql, "STREAM", "sales", [("a", 1, timestamp) for timestamp in times], partitions=1)
    sql.execute(f"{KSQLDB}; CREATE TABLE daily AS SELECT id, COUNT(*) AS sales FROM sales WINDOW TUMBLING (SIZE 1 DAY) GROUP BY id")

    result = sql.execute("SELECT WINDOWSTART, sales FROM daily WHERE id = 'a'")
    assert (list(result), result.warnings) == ([(9 * DAY_MS, 2), (10 * DAY_MS, 1), (15 * DAY_MS, 1)], [])


def test_final_results_need_a_grace_period(broker, sql):
    declare(broker, sql, "STREAM", "sales")
    statement = "CREATE TABLE daily AS SELECT id, COUNT(*) AS sales FROM sales WINDOW TUMBLING (SIZE 1 DAY{}) GROUP BY id EMIT FINAL"
    sql.execute(KSQLDB)

    with pytest.raises(SqlError, match="EMIT FINAL needs a GRACE PERIOD"):
        sql.execute(statement.format(""))
    sql.execute(statement.format(", GRACE PERIOD 0 SECONDS"))


def test_dropped_late_record_fails_a_standard_read_also_after_a_restart(broker, service, tmp_path):
    window = "WINDOW TUMBLING (SIZE 1 SECOND, GRACE PERIOD 1 SECOND)"
    with sql_server(broker.bootstrap, tmp_path, service | DEFAULTS) as server, connect(server.url, dialect="ksqldb") as sql:
        declare(broker, sql, "STREAM", "sales", [("a", 1, 9_000), ("a", 1, 1_000)], partitions=1)
        sql.execute(f"CREATE TABLE counted AS SELECT id, COUNT(*) AS sales FROM sales {window} GROUP BY id")
        assert rows(sql, "SELECT sales FROM counted") == [(1,)]

    with sql_server(broker.bootstrap, tmp_path, service | DEFAULTS) as server, connect(server.url) as sql:
        wait_until(lambda: sql.execute("DESCRIBE counted").warnings)
        with pytest.raises(SqlError, match="their window had closed"):
            rows(sql, "SELECT sales FROM counted")
        sql.execute("SET 'ksql.query.allow.incomplete' = 'true'")
        assert rows(sql, "SELECT sales FROM counted") == [(1,)]


@pytest.mark.parametrize(("preload", "first_price"), [("TRUE", 7), ("FALSE", None)])
def test_stream_that_starts_before_its_table_needs_preload(broker, sql, preload, first_price):
    declare(broker, sql, "STREAM", "orders", [("a", 1, 1_000), ("a", 2, 3_000)])
    topic = declare(broker, sql, "TABLE", "prices", [("a", 7, 2_000)], partitioner="fnv1a")
    sql.execute(KSQLDB)

    with pytest.raises(SqlError, match=r"(?s)The stream orders starts before the table prices.*PRELOAD = TRUE.*PRELOAD = FALSE"):
        sql.execute(PRICED)
    sql.execute(f"CREATE OR REPLACE {definition('TABLE', 'prices', topic, f', PRELOAD = {preload}')}; {PRICED}")

    assert rows(sql, "SELECT n, price FROM priced") == [(1, first_price), (2, 7)]


@pytest.mark.parametrize(
    ("prices", "properties"),
    [
        ([("other", 1, 500), ("a", 7, 2_000)], ""),
        ([("a", 1, 500), ("a", 7, 2_000)], ""),
        ([("other", 500, 1), ("a", 2_000, 1)], ", TIMESTAMP='n'"),
    ],
)
def test_old_row_does_not_hide_that_the_table_is_newer_than_the_stream(broker, sql, prices, properties):
    declare(broker, sql, "STREAM", "orders", [("a", 1, 1_000)])
    declare(broker, sql, "TABLE", "prices", prices, properties=properties)

    with pytest.raises(SqlError, match="PRELOAD = TRUE"):
        sql.execute(f"{KSQLDB}; {PRICED}")


def test_timestamp_column_shows_that_the_table_is_older_than_the_stream(broker, sql):
    declare(broker, sql, "STREAM", "orders", [("a", 1, 1_000)])
    declare(broker, sql, "TABLE", "prices", [("a", 500, 9_000)], properties=", TIMESTAMP='n'")
    sql.execute(f"{KSQLDB}; {PRICED}")

    assert rows(sql, "SELECT price FROM priced") == [(500,)]


def test_start_of_a_stream_follows_its_timestamp_column_and_its_inputs(broker, sql):
    declare(broker, sql, "STREAM", "raw", [("a", 1_000, 9_000)], properties=", TIMESTAMP='n'")
    declare(broker, sql, "TABLE", "prices", [("a", 7, 2_000)])
    sql.execute(f"{KSQLDB}; CREATE STREAM orders AS SELECT * FROM raw")

    with pytest.raises(SqlError, match="starts before the table"):
        sql.execute(PRICED)


@pytest.mark.parametrize(("partitions", "properties", "count"), [(3, "", 2), (1, "", 0), (3, ", PARTITIONER='crc32'", 0)])
def test_join_repartitions_only_inputs_with_an_unknown_partitioner(broker, sql, partitions, properties, count):
    keys = [f"k{number}" for number in range(20)]
    declare(broker, sql, "TABLE", "prices", [(key, 7, 1) for key in keys], partitions=partitions, properties=properties)
    declare(broker, sql, "STREAM", "orders", [(key, 1, 2) for key in keys], partitions=partitions, properties=properties)
    query_id = sql.execute(f"{KSQLDB}; {PRICED}").entity["commandStatus"]["queryId"]

    assert rows(sql, "SELECT price FROM priced") == [(7,)] * 20
    assert sql.execute(f"EXPLAIN {query_id}").entity["queryDescription"]["executionPlan"].count("[ REKEY ]") == count


@pytest.mark.parametrize(
    ("left", "right", "statement"),
    [
        ("STREAM", "STREAM", "STREAM joined AS SELECT a.id, b.n AS n FROM a JOIN b WITHIN 1 HOUR ON a.id = b.id"),
        ("TABLE", "TABLE", "TABLE joined AS SELECT a.id, b.n AS n FROM a JOIN b ON a.id = b.id"),
        ("TABLE", "TABLE", "TABLE joined AS SELECT a.id, b.n AS n FROM a JOIN b ON 'k' + CAST(a.n AS STRING) = b.id"),
        ("STREAM", "TABLE", "STREAM joined AS SELECT b.id, b.n AS n FROM a JOIN b ON 'k' + CAST(a.n AS STRING) = b.id"),
        ("TABLE", "STREAM", f"TABLE joined AS SELECT a.id, c.n AS n FROM a JOIN {SUMS} ON a.id = c.id"),
        ("STREAM", "STREAM", f"STREAM joined AS SELECT a.id, c.n AS n FROM a JOIN {SUMS} ON a.id = c.id"),
    ],
)
def test_each_kind_of_join_matches_the_keys_of_other_partitioners(broker, sql, left, right, statement):
    declare(broker, sql, right, "b", [(f"k{number}", number, 1) for number in range(20)], partitioner="fnv1a")
    declare(broker, sql, left, "a", [(f"k{number}", number, 2) for number in range(20)], partitioner="consistent")
    sql.execute(f"{KSQLDB}; CREATE {statement}")

    eventually(lambda: sorted(number for (number,) in sql.execute("SELECT n FROM joined")), list(range(20)))


def test_several_joins_combine_declared_and_unknown_partitioners(broker, sql):
    keys = [f"k{number}" for number in range(20)]
    declare(broker, sql, "TABLE", "a", [(key, 1, 1) for key in keys], partitioner="fnv1a")
    declare(broker, sql, "TABLE", "b", [(key, 2, 1) for key in keys], properties=", PARTITIONER='crc32'")
    declare(broker, sql, "STREAM", "s", [(key, 4, 2) for key in keys], partitioner="murmur2", properties=", PARTITIONER='murmur2'")
    sql.execute(f"{KSQLDB}; CREATE STREAM sums AS SELECT s.id, s.n + a.n + b.n AS n FROM s JOIN a ON s.id = a.id JOIN b ON s.id = b.id")

    assert rows(sql, "SELECT n FROM sums") == [(7,)] * 20


def test_last_update_of_a_key_wins_whatever_its_timestamp(broker, sql):
    updates = [("a", 1, 500), ("a", 2, 400), ("b", 1, 100), ("b", None, 500), ("b", 2, 400), ("c", 1, 500), ("c", None, 400)]
    declare(broker, sql, "TABLE", "prices", updates)
    declare(broker, sql, "STREAM", "orders", [(key, 0, 600) for key in "abc"])
    sql.execute(f"{KSQLDB}; {PRICED}")

    assert rows(sql, "SELECT id, price FROM priced") == [("a", 2), ("b", 2), ("c", None)]


def keyed(number, timestamp):
    return [(f"k{index}", number, timestamp) for index in range(20)]


KEYED_QUERIES = {
    "copied": "SELECT id, n FROM a",
    "joined": "SELECT a.id AS id, a.n AS n FROM a JOIN b ON a.id = b.id",
    "referenced": "SELECT b.id AS id, a.n AS n FROM b JOIN a ON 'k' + CAST(b.n AS STRING) = a.id",
    "summed": "SELECT id, SUM(n) AS n FROM s GROUP BY id",
}


def create_keyed_queries(broker, sql, updates=()):
    """Return the topics of the table `a` and the stream `s`. `updates` are written to both with another partitioner."""
    topics = [declare(broker, sql, kind, name, keyed(1, 1_000)) for kind, name in (("TABLE", "a"), ("STREAM", "s"))]
    declare(broker, sql, "TABLE", "b", [(f"k{index}", index, 1_000) for index in range(20)])
    for topic in topics:
        produce(broker, topic, updates, "murmur2")
    for name, query in KEYED_QUERIES.items():
        sql.execute(f"{KSQLDB}; CREATE TABLE {name} AS {query}")
    sql.execute("SET 'ksql.dialect' = 'standard'")
    return topics


def assert_keyed_results(sql, latest, total):
    for name in KEYED_QUERIES:
        expected = [(key, number) for key, number, _ in keyed(total if name == "summed" else latest, 0)]
        assert (name, rows(sql, f"SELECT id, n FROM {name}")) == (name, sorted(expected, key=repr))
        assert [row for key, _ in expected for row in rows(sql, f"SELECT id, n FROM {name} WHERE id = '{key}'")] == expected


def test_keys_of_mixed_partitioners_meet_also_after_a_restart(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service | DEFAULTS) as server, connect(server.url) as sql:
        create_keyed_queries(broker, sql, keyed(100, 2_000))
        assert_keyed_results(sql, 100, 101)

    with sql_server(broker.bootstrap, tmp_path / "other", service | DEFAULTS) as server, connect(server.url) as sql:
        assert_keyed_results(sql, 100, 101)


def test_queries_adopt_a_partitioner_and_keep_their_state_when_another_appears(broker, sql):
    topics = create_keyed_queries(broker, sql)
    assert_keyed_results(sql, 1, 1)

    for topic in topics:
        produce(broker, topic, keyed(100, 2_000), "murmur2")
    sql.execute(CATCH_UP)
    assert_keyed_results(sql, 100, 101)


def test_foreign_key_join_owns_its_subscription_topics(broker, sql):
    def subscription_topics():
        return [name for (name, *_) in sql.execute("SHOW ALL TOPICS") if "_REFERRING_" in name and "SUBSCRIPTION" in name]

    declare(broker, sql, "TABLE", "a", keyed(1, 1_000))
    declare(broker, sql, "TABLE", "b", [("b", 0, 1_000)])
    sql.execute(f"{KSQLDB}; CREATE TABLE referring AS {KEYED_QUERIES['referenced']}; SET 'ksql.dialect' = 'standard'")

    assert rows(sql, "SELECT id, n FROM referring") == [("b", 1)]
    assert len(subscription_topics()) >= 2
    sql.execute("DROP TABLE referring")
    eventually(subscription_topics, [])


def test_late_rows_of_another_partitioner_leave_the_result_of_the_select(broker, sql):
    topic = declare(broker, sql, "TABLE", "a", keyed(1, 2_000) + keyed(None, 3_000)[:10])
    sql.execute(f"{CATCH_UP}; CREATE TABLE copied AS {KEYED_QUERIES['copied']}")
    assert len(rows(sql, "SELECT * FROM copied")) == 10

    for number, timestamp in ((7, 1_000), (8, 1_500)):
        produce(broker, topic, keyed(number, timestamp), "murmur2")
        assert rows(sql, "SELECT * FROM copied") == rows(sql, "SELECT * FROM a")


@pytest.mark.parametrize("late", [7, None])
@pytest.mark.parametrize("is_backfill", [False, True])
def test_late_record_revives_no_row_that_its_partition_has_replaced(broker, sql, late, is_backfill):
    topic = declare(broker, sql, "TABLE", "a", keyed(1, 2_000))
    query = KEYED_QUERIES["copied"]
    create = f"{CATCH_UP}; CREATE TABLE copied AS {query}; CREATE MATERIALIZED VIEW viewed AS {query}"
    if not is_backfill:
        sql.execute(create)
    produce(broker, topic, [*keyed(2, 3_000), *keyed(late, 1_000)], "murmur2")
    produce(broker, topic, keyed(3, 2_500), "fnv1a")
    produce(broker, topic, keyed(late, 1_100), "murmur2")
    if is_backfill:
        sql.execute(create)

    expected = sorted(((key, late) for key, _, _ in keyed(late, 0) if late), key=repr)
    for name in ("a", "viewed", "copied"):
        eventually(lambda name=name: rows(sql, f"SELECT id, n FROM {name}"), expected)


@pytest.mark.parametrize("query", [KEYED_QUERIES["copied"], f"{KSQLDB}; {KEYED_QUERIES['joined']}"], ids=["table", "join"])
def test_push_query_ends_with_the_rows_of_the_select_whatever_the_partitioners(broker, sql, query):
    topic = declare(broker, sql, "TABLE", "a", keyed(1, 2_000))
    declare(broker, sql, "TABLE", "b", [*keyed(1, 2_000), ("last", 1, 2_000)], partitioner="fnv1a")
    result = sql.execute(f"{query} EMIT CHANGES")
    changes = map(tuple, result)
    pushed = dict(islice(changes, 20))

    produce(broker, topic, keyed(7, 1_000), "murmur2")
    produce(broker, topic, [("last", 1, 3_000)])
    pushed.update(takewhile(lambda row: row[0] != "last", changes))

    assert result.warnings == []
    assert pushed | {"last": 1} == dict(rows(sql, "SELECT id, n FROM a"))


def test_push_join_waits_for_a_table_row_that_is_fetched_after_a_later_stream_record(broker, sql, monkeypatch):
    prices = declare(broker, sql, "TABLE", "prices", [("a", 1, 1)], partitions=1, properties=", PRELOAD=false")
    orders = declare(broker, sql, "STREAM", "orders", partitions=1)
    table, get_many, lag = TopicPartition(prices, 0), Consumer.get_many, Consumer.lag
    is_delayed = False

    async def get_the_order_first(consumer, *arguments, **options):
        nonlocal is_delayed
        records = await get_many(consumer, *arguments, **options)
        if not is_delayed:
            return records
        is_delayed = not any(record.topic == orders for record in records)
        if any(record.topic == prices for record in records):
            consumer.seek(table, 1)
        return [record for record in records if record.topic != prices]

    def lag_of_an_earlier_fetch(consumer):
        return lag(consumer) | ({table: 0} if consumer.positions().get(table) == 1 else {})

    monkeypatch.setattr(Consumer, "get_many", get_the_order_first)
    monkeypatch.setattr(Consumer, "lag", lag_of_an_earlier_fetch)
    result = iter(sql.execute(f"{KSQLDB}; {PRICED.partition(' AS ')[2]} EMIT CHANGES"))
    produce(broker, orders, [("a", 10, 2)])
    assert next(result) == ("a", 10, 1)

    is_delayed = True
    produce(broker, prices, [("a", 2, 3)])
    produce(broker, orders, [("a", 20, 4)])

    assert next(result) == ("a", 20, 2)


def test_windows_keep_their_state_when_another_partitioner_appears(broker, sql):
    topic = declare(broker, sql, "STREAM", "s", keyed(1, 1_000))
    sql.execute(f"{KSQLDB}; {CATCH_UP}")
    sql.execute("CREATE TABLE daily AS SELECT id, SUM(n) AS n FROM s WINDOW TUMBLING (SIZE 1 DAY) GROUP BY id")
    assert rows(sql, "SELECT n FROM daily") == [(1,)] * 20

    produce(broker, topic, keyed(100, 2_000), "murmur2")
    result = sql.execute("SELECT n FROM daily")
    assert (list(result), result.warnings) == ([(101,)] * 20, [])


@pytest.mark.parametrize("partitioner", ["consistent", "murmur2"])
def test_adopted_or_realigned_input_can_gain_partitions(broker, sql, partitioner):
    topic = declare(broker, sql, "STREAM", "s", keyed(1, 1_000))
    produce(broker, topic, keyed(10, 2_000), partitioner)
    created = sql.execute(f"{KSQLDB}; {CATCH_UP}; CREATE TABLE summed AS {KEYED_QUERIES['summed']}")
    assert rows(sql, "SELECT n FROM summed") == [(11,)] * 20

    assert main(["topic", "grow", topic, "5", "--yes", "-b", broker.bootstrap]) == 0
    sql.execute(f"REPARTITION {created.entity['commandStatus']['queryId']}")
    produce(broker, topic, keyed(100, 3_000))
    eventually(lambda: rows(sql, "SELECT n FROM summed"), [(111,)] * 20)


@pytest.mark.parametrize("properties", ["", ", PRELOAD = TRUE"])
def test_stream_finds_the_latest_row_of_mixed_partitioners(broker, sql, properties):
    topic = declare(broker, sql, "TABLE", "prices", keyed(1, 1_000), properties=properties)
    produce(broker, topic, keyed(100, 2_000), "murmur2")
    declare(broker, sql, "STREAM", "orders", keyed(0, 3_000))
    sql.execute(f"{KSQLDB}; {PRICED}")

    assert rows(sql, "SELECT price FROM priced") == [(100,)] * 20


def test_misplaced_key_of_an_older_query_fails_reads_until_it_is_created_again(broker, service, tmp_path, monkeypatch):
    statement = f"{KSQLDB}; CREATE TABLE summed AS {KEYED_QUERIES['summed']}; SET 'ksql.dialect' = 'standard'"
    with sql_server(broker.bootstrap, tmp_path, service | DEFAULTS) as server, connect(server.url) as sql:
        topic = declare(broker, sql, "STREAM", "s", keyed(1, 1_000))
        with monkeypatch.context() as patch:
            patch.setattr(commands, "keeps_state", lambda root: False)
            sql.execute(statement)
        assert rows(sql, "SELECT n FROM summed") == [(1,)] * 20

    for directory, updates in (("second", keyed(100, 2_000)), ("third", [])):
        with sql_server(broker.bootstrap, tmp_path / directory, service | DEFAULTS) as server, connect(server.url) as sql:
            produce(broker, topic, updates, "murmur2")
            with pytest.raises(SqlError, match=r"unexpected partition.*drop it with DELETE TOPIC"):
                rows(sql, "SELECT n FROM summed")
            if not updates:
                sql.execute(f"DROP TABLE summed DELETE TOPIC; {statement}")
                assert rows(sql, "SELECT n FROM summed") == [(101,)] * 20


def test_reader_waits_only_for_the_records_that_were_held():
    held, joined = "sql:held:1", "sql:joined:1"

    assert ordered_join.has_joined({}, {held: 9})
    assert not ordered_join.has_joined({held: 5}, {held: 5, joined: 4})
    assert ordered_join.has_joined({held: 5}, {held: 9, joined: 5})


def history(rng, count):
    """Orders and price updates with distinct, increasing times. A stretch of only one kind lets the other side run ahead."""
    keys, start_ms = [f"k{number}" for number in range(40)], int(time.time() * 1_000) - DAY_MS
    prices, orders = [(key, 0, start_ms) for key in keys], []
    for number in range(1, count):
        if number % 500 == 1:
            order_share = rng.choice([0.02, 0.5, 0.98])
        if rng.random() < order_share:
            orders.append((rng.choice(keys), number, start_ms + 100 * number))
        else:
            prices.append((rng.choice(keys), None if rng.random() < 0.05 else number, start_ms + 100 * number))
    return orders, prices


def priced_by_loop(orders, prices):
    versions = defaultdict(list)
    for key, price, timestamp in prices:
        versions[key].append((timestamp, price))
    return [(key, n, versions[key][bisect_right(versions[key], time_ms, key=lambda pair: pair[0]) - 1][1]) for key, n, time_ms in orders]


@pytest.mark.always
@pytest.mark.timeout(600)
def test_results_equal_a_plain_loop_under_kills_and_other_partitioners(broker, service, tmp_path):
    rng = random.Random(random_seed())
    orders, prices = history(rng, 12_000)
    partitioner = rng.choice(PARTITIONERS)
    settings = service | DEFAULTS | {"session.timeout.ms": "3000", "heartbeat.interval.ms": "300"}
    with ServerProcess(broker.bootstrap, tmp_path, settings) as server, connect(server.url) as sql:
        declare(broker, sql, "TABLE", "prices", prices, properties=", PRELOAD = FALSE", partitioner=rng.choice(PARTITIONERS))
        topic = declare(broker, sql, "STREAM", "orders", orders, partitioner=partitioner)
        sql.execute("CREATE STREAM copied AS SELECT * FROM orders")
        sql.execute(f"{KSQLDB}; CREATE TABLE totals AS SELECT id, SUM(n) AS total FROM orders GROUP BY id; {PRICED}")
        sinks = [service["ksql.output.topic.name.prefix"] + name for name in ("COPIED", "PRICED")]
        wait_until(lambda: broker.topic(sinks[0]).records())
    last_ms = max(orders[-1][2], prices[-1][2])
    for number in range(2):
        # The server restores its state from the changelogs, and dies right after it has written results for new records.
        with ServerProcess(broker.bootstrap, tmp_path / str(number), settings):
            before = len(broker.topic(sinks[1]).records())
            orders += (later := [(f"k{index % 40}", index, last_ms + 1_000 * (number + 1) + index) for index in range(500)])
            produce(broker, topic, later, partitioner)
            wait_until(lambda before=before: len(broker.topic(sinks[1]).records()) > before, timeout_s=120)

    with ServerProcess(broker.bootstrap, tmp_path, settings) as server, connect(server.url) as sql:
        for name, expected in (("copied", [order[:2] for order in orders]), ("priced", priced_by_loop(orders, prices))):
            count = len(expected)
            wait_until(lambda name=name, count=count: rows(sql, f"SELECT count(*) FROM {name}") >= [(count,)], timeout_s=120)
            result = sql.execute(f"SELECT * FROM {name}")
            found = Counter(map(tuple, result))
            assert (found - Counter(expected), Counter(expected) - found, result.warnings) == ({}, {}, [])
        eventually(lambda: rows(sql, "SELECT * FROM totals"), rows(sql, "SELECT id, sum(n)::bigint FROM orders GROUP BY id"))


def test_headless_query_keeps_the_defaults_of_its_first_start(broker, service, tmp_path):
    orders, prices = (broker.create_topic(partitions=3, settings={"retention.ms": -1}) for _ in range(2))
    statements = [f"CREATE {definition('STREAM', 'orders', orders)}", f"CREATE {definition('TABLE', 'prices', prices)}", PRICED]
    (path := tmp_path / "queries.sql").write_text(";".join(statements))

    def defaults():
        with sql_server(broker.bootstrap, tmp_path, service | DEFAULTS | {"ksql.queries.file": str(path)}) as server:
            (deployment,) = server.engine.services.state.deployments.values()
            return len(deployment.query.defaults), deployment.record.streams_properties

    assert defaults() == defaults() == (3, {"processing.guarantee": "exactly_once_v2"})


def test_rejected_start_is_not_logged_as_lost_records(broker, sql, caplog):
    source, target = broker.create_topic(), broker.create_topic()
    produce(broker, source, [("a", 1, time.time_ns() // 1_000_000)])
    sql.execute(f"CREATE {definition('STREAM', 'source', source)}; CREATE {definition('STREAM', 'target', target)}")

    with pytest.raises(SqlError, match="must state where it starts"):
        sql.execute("INSERT INTO target SELECT * FROM source")

    assert "not delivered" not in caplog.text
