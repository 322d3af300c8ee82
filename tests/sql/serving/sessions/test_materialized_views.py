"""Materialized views on servers: reading, following, waiting, restarts and removal."""

import asyncio
import json
import re
from collections import Counter
from itertools import islice

import httpx
import psycopg
import pytest

from odradek.client import NewTopic, TopicPartition
from odradek.client.blocking import Admin, Producer
from odradek.sql import SqlError, Tombstone, connect
from odradek.sql.runtime.running.view_progress import ViewProgress
from odradek.sql.runtime.server.writer import Writer
from tests.support.polling import eventually
from tests.support.sql_server import FAST, sql_server

TOTALS = "CREATE MATERIALIZED VIEW totals WITH (PARTITIONS=2) AS SELECT SUM(n) AS total, g FROM t GROUP BY g"


@pytest.fixture
def topic(service):
    return f"{service['ksql.service.id']}in"


@pytest.fixture
def server(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path / "first", service, postgres_port=0) as server:
        yield server


@pytest.fixture
def sql(server, topic):
    with connect(server.url) as sql:
        sql.execute(f"CREATE TABLE t (id INT PRIMARY KEY, g STRING, n INT) WITH (KAFKA_TOPIC='{topic}', FORMAT='JSON', PARTITIONS=2)")
        sql.execute("INSERT INTO t VALUES (1, 'a', 1), (2, 'a', 2), (3, NULL, 4)")
        yield sql


def produce(broker, topic, *records):
    with Producer(broker.bootstrap) as producer:
        for key, value in records:
            producer.send(topic, value and json.dumps(value), key=key and json.dumps(key))


def refreshed(sql, view):
    sql.execute(f"REFRESH MATERIALIZED VIEW {view} TIMEOUT 90 SECONDS")
    return Counter(sql.execute(f"SELECT * FROM {view}"))


def warnings(sql, view):
    list(result := sql.execute(f"SELECT * FROM {view}"))
    return " ".join(result.warnings)


def wait_for_warning(sql, view, text):
    """A read fails if the view's query fails during it. The next one reads the view's topic."""

    def has_warning():
        try:
            return text in warnings(sql, view)
        except SqlError as error:
            if "is not available" not in str(error):
                raise
            return False

    eventually(has_warning, True)


def test_views_are_read_like_tables_on_every_server(sql, server, broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path / "second", service) as second, connect(second.url) as other:
        sql.execute(TOTALS)
        sql.execute("CREATE MATERIALIZED VIEW signs AS SELECT total > 0 AS positive FROM totals")
        for client in (other, sql):
            assert (refreshed(client, "signs"), warnings(client, "signs")) == ({(True,): 2}, "")
            assert list(client.execute("SELECT * FROM totals ORDER BY 1")) == [(3, "a"), (4, None)]
        assert list(sql.execute("SELECT * FROM totals WHERE NOT (g = 'a') OR g = NULL")) == []
        assert list(sql.execute("SELECT g FROM totals WHERE g >= 'a'")) == [("a",)]
        other.execute("SET 'ksql.query.pull.table.scan.enabled' = 'false'")
        assert list(other.execute("SELECT * FROM totals WHERE g IN ('a', 'b') OR g IS NULL")) == [(3, "a"), (4, None)]
        assert [(row[0], *row[2:]) for row in sql.execute("SHOW VIEWS")] == [(name, "RUNNING", "0", "100") for name in ("SIGNS", "TOTALS")]
        assert list(sql.execute("DESCRIBE signs")) == [("POSITIVE", "BOOLEAN")]
        assert re.fullmatch(r"VIEW_TOTALS_\d+: RUNNING", next(iter(sql.execute("EXPLAIN totals")))[0])
        with connect(bootstrap=broker.bootstrap, settings=service | {"state.dir": str(tmp_path)}) as embedded:
            assert (refreshed(embedded, "totals"), refreshed(embedded, "signs")) == ({(3, "a"): 1, (4, None): 1}, {(True,): 2})
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="reader", autocommit=True) as postgres:
            assert postgres.execute("REFRESH MATERIALIZED VIEW CONCURRENTLY totals").statusmessage == "REFRESH MATERIALIZED VIEW"
            assert postgres.execute("SELECT * FROM totals WHERE g = %s", ["a"]).fetchall() == [(3, "a")]
            assert postgres.execute("SELECT * FROM totals WHERE g = 'a' EMIT CHANGES LIMIT 1").fetchall() == [(3, "a", 1)]
            for listing in ("matviewname FROM pg_matviews", "relname FROM pg_class WHERE relkind = 'm'"):
                assert sorted(postgres.execute(f"SELECT {listing}")) == [("signs",), ("totals",)]


def test_followers_receive_removals_and_drop_leaves_nothing(sql, broker, topic, tmp_path):
    before = set(sql.execute("SHOW ALL TOPICS"))
    sql.execute(TOTALS)
    refreshed(sql, "totals")
    keyed, keyless, weighted = (iter(sql.execute(f"SELECT {one} FROM totals EMIT CHANGES")) for one in ("*", "total", "ROWWEIGHT, *"))
    assert [set(islice(rows, 2)) for rows in (keyed, keyless, weighted)] == [
        {(3, "a"), (4, None)},
        {(3, 1), (4, 1)},
        {(1, 3, "a"), (1, 4, None)},
    ]

    produce(broker, topic, (1, None))
    assert (next(keyed), next(keyless), next(keyless)) == ((2, "a"), (3, -1), (2, 1))
    produce(broker, topic, (2, None))
    assert (removal := next(keyed), type(removal), next(keyless)) == ((None, "a"), Tombstone, (2, -1))
    assert list(tmp_path.rglob("*VIEW_TOTALS*"))

    sql.execute("DROP MATERIALIZED VIEW totals")
    for rows in (keyed, keyless, weighted):
        with pytest.raises(SqlError):
            list(rows)
    eventually(lambda: [row for row in set(sql.execute("SHOW ALL TOPICS")) - before if not row[0].startswith("__")], [])
    assert list(tmp_path.rglob("*VIEW_TOTALS*")) == []
    sql.execute(TOTALS)
    assert refreshed(sql, "totals") == {(4, None): 1}


def test_readers_are_warned_of_a_backfill_and_a_pause(sql, broker, topic):
    with Producer(broker.bootstrap, {"transactional.id": topic}) as producer:
        # An open transaction keeps the view from reaching the end of its source.
        producer.begin_transaction()
        producer.send(topic, '{"g": "b", "n": 8}', key="4")
        producer.flush()
        sql.execute("SET 'ksql.query.pull.catch.up.ms' = '1'")
        sql.execute(TOTALS)
        assert "still backfilling" in warnings(sql, "totals")
        assert [row[2] for row in sql.execute("SHOW VIEWS")] == ["BACKFILLING"]
        with pytest.raises(SqlError, match="did not catch up"):
            sql.execute("REFRESH MATERIALIZED VIEW totals TIMEOUT 100 MILLISECONDS")
        producer.commit_transaction()
    eventually(lambda: [row[2] for row in sql.execute("SHOW VIEWS")], ["RUNNING"])

    sql.execute("PAUSE totals")
    assert "is paused" in warnings(sql, "totals")
    for statement, message in (("REFRESH MATERIALIZED VIEW totals", "is paused"), ("TERMINATE totals", "DROP MATERIALIZED VIEW")):
        with pytest.raises(SqlError, match=message):
            sql.execute(statement)
    sql.execute("RESUME totals")
    assert (8, "b") in refreshed(sql, "totals")


def test_a_topic_keeps_its_columns_and_its_warnings_through_a_restart(broker, service, topic, tmp_path):
    settings = FAST | service | {"state.dir": str(tmp_path)}
    produce(broker, topic, (None, {"n": 1}), (None, {"n": 1}), (None, None))
    with connect(bootstrap=broker.bootstrap, settings=settings) as sql:
        sql.execute(f"CREATE MATERIALIZED VIEW copy WITH (KAFKA_TOPIC='COPY') AS SELECT * FROM {topic}")
        produce(broker, topic, (None, {"n": "text", "m": 1}))
        assert refreshed(sql, "copy") == {(1,): 2, (None,): 1}
        assert "Failed to read offset 3" in warnings(sql, "copy")
    produce(broker, topic, (None, {"m": 5, "n": 2}))

    with connect(bootstrap=broker.bootstrap, settings=settings) as sql:
        assert refreshed(sql, "copy") == {(1,): 2, (None,): 1, (2,): 1}
        assert "cannot be read and were skipped: 1" in warnings(sql, "copy")
        assert Counter(sql.execute("SELECT * FROM `copy`")) == refreshed(sql, "copy")
        assert sql.execute("EXPLAIN copy").entity["queryDescription"]["recordCounts"]["dropped"] == {"deserialization-error": 1}
        with pytest.raises(SqlError, match="already has records"):
            sql.execute(f"CREATE MATERIALIZED VIEW other WITH (KAFKA_TOPIC='{topic}') AS SELECT * FROM copy")
        sql.execute(f"CREATE STREAM s (n INT) WITH (KAFKA_TOPIC='{topic}', VALUE_FORMAT='JSON')")
        with pytest.raises(SqlError, match=r"other data sources \(COPY\)"):
            sql.execute("DROP STREAM s DELETE TOPIC")
        sql.execute("SET 'processing.guarantee' = 'at_least_once'")
        with pytest.raises(SqlError, match="always runs exactly once"):
            sql.execute("CREATE MATERIALIZED VIEW other AS SELECT * FROM s")


def test_query_stream_warns_only_where_it_omits_deletions(server, sql):
    def warning(path, source):
        with httpx.stream("POST", server.url + path, json={"sql": f"SELECT * FROM {source} EMIT CHANGES;"}, timeout=90) as response:
            return response.raise_for_status().headers.get("x-odradek-warning", "")

    sql.execute(TOTALS)
    refreshed(sql, "totals")
    assert "omits the rows that are deleted" in warning("/query-stream", "t")
    assert warning("/query", "t") == warning("/query-stream", "totals") == ""


@pytest.mark.parametrize("change", ["reset", "deleted"])
def test_a_view_warns_of_reset_source_offsets_and_recovers_deleted_ones(broker, service, topic, tmp_path, change):
    settings = FAST | service | {"state.dir": str(tmp_path)}
    produce(broker, topic, (None, {"n": 1}), (None, {"n": 2}))
    with connect(bootstrap=broker.bootstrap, settings=settings) as sql:
        sql.execute(f"CREATE MATERIALIZED VIEW total AS SELECT SUM(n) FROM {topic}")
        assert (refreshed(sql, "total"), warnings(sql, "total")) == ({(3,): 1}, "")
    with Admin(broker.bootstrap) as admin:
        (group,) = (one.group_id for one in admin.list_groups() if re.search(f"{service['ksql.service.id']}.*VIEW_TOTAL", one.group_id))
        source = TopicPartition(topic, 0)
        # The broker rejects this until the member has left.
        eventually(
            lambda: admin.commit_offsets(group, {source: 0}) if change == "reset" else admin.delete_offsets(group, [source]), {source: None}
        )

    with connect(bootstrap=broker.bootstrap, settings=settings) as sql:
        if change == "deleted":
            assert (refreshed(sql, "total"), warnings(sql, "total")) == ({(3,): 1}, "")
            return
        assert refreshed(sql, "total") == {(6,): 1}
        eventually(lambda: re.findall(r"offsets were (\w+), so .*? counted twice: (\d+)", warnings(sql, "total")), [(change, "1")])


def test_a_follower_of_a_debezium_table_warns_of_new_partitions(server, broker, topic, monkeypatch):
    monkeypatch.setattr("odradek.sql.serving.reads.followers.following.PARTITIONS_CHECK_S", 0)
    with connect(server.url) as sql, Admin(broker.bootstrap) as admin, Producer(broker.bootstrap) as producer:
        sql.execute(
            f"CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{topic}', PARTITIONS=1, FORMAT='JSON', ENVELOPE='DEBEZIUM')"
        )
        result = sql.execute("SELECT * FROM t EMIT CHANGES LIMIT 3")
        rows = iter(result)
        # The first row can be part of the snapshot, and the partitions are checked only after that.
        for key in (1, 2, 3):
            producer.send(topic, json.dumps({"op": "c", "after": {"n": 5}}), key=json.dumps({"id": key}), partition=0)
            assert next(rows) == (key, 5)
            if key == 1:
                admin.add_partitions({topic: 2}).all()

        assert (list(rows), "has gained partitions" in " ".join(result.warnings)) == ([], True)


def test_a_truncate_fails_every_reader_of_a_debezium_table(server, broker, topic):
    produce(broker, topic, *(({"id": key}, {"op": op, "after": {"n": 5}}) for key, op in ((1, "r"), (2, "c"), (1, "d"))))
    with connect(server.url) as sql:
        sql.execute(f"CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{topic}', FORMAT='JSON', ENVELOPE='DEBEZIUM')")
        sql.execute("CREATE MATERIALIZED VIEW v AS SELECT * FROM t")
        assert (
            list(refreshed(sql, "v"))
            == list(sql.execute("SELECT * FROM t"))
            == list(sql.execute("SELECT * FROM t EMIT CHANGES LIMIT 1"))
            == [(2, 5)]
        )

        produce(broker, topic, ({"id": 3}, {"op": "c", "after": {"renamed": 5}}))
        refreshed(sql, "v")
        for statement in ("SELECT * FROM v", "SELECT * FROM t", "SELECT * FROM t EMIT CHANGES LIMIT 2"):
            list(result := sql.execute(statement))
            assert "The source has no column N" in " ".join(result.warnings)

        produce(broker, topic, (None, {"op": "t"}))

        for statement in ("SELECT COUNT(*) FROM t", "SELECT * FROM t EMIT CHANGES", "REFRESH MATERIALIZED VIEW v"):
            with pytest.raises(SqlError, match="has a TRUNCATE"):
                list(sql.execute(statement))
        assert re.search("failed: .* has a TRUNCATE", warnings(sql, "v"))


def test_a_view_follows_a_grown_topic_and_warns_of_a_recreated_one(sql, broker, topic):
    sql.execute(TOTALS)
    refreshed(sql, "totals")
    with Admin(broker.bootstrap) as admin:
        admin.add_partitions({topic: 3}).all()
        with Producer(broker.bootstrap) as producer:
            producer.send(topic, '{"g": "b", "n": 8}', key="4", partition=2)
        assert (8, "b") in refreshed(sql, "totals")
        assert warnings(sql, "totals") == ""

        admin.delete_topics([topic]).all()
        wait_for_warning(sql, "totals", f"The topic {topic} was deleted or recreated")
        admin.create_topics({topic: NewTopic(3, 1)}).all()
    refreshed(sql, "totals")
    wait_for_warning(sql, "totals", f"The topic {topic} was deleted or recreated")


def test_refresh_restarts_a_failed_view_without_waiting_for_its_backoff(broker, service, topic, tmp_path):
    an_hour = {"ksql.query.retry.backoff.initial.ms": "3600000", "ksql.query.retry.backoff.max.ms": "3600000"}
    settings = service | an_hour | {"ksql.streams.metadata.max.age.ms": "200"}
    with sql_server(broker.bootstrap, tmp_path, settings) as server, connect(server.url) as sql, Admin(broker.bootstrap) as admin:
        sql.execute(f"CREATE TABLE t (id INT PRIMARY KEY, g STRING, n INT) WITH (KAFKA_TOPIC='{topic}', FORMAT='JSON', PARTITIONS=2)")
        sql.execute(TOTALS)
        refreshed(sql, "totals")
        admin.delete_topics([topic]).all()
        wait_for_warning(sql, "totals", "source topics do not exist")
        with pytest.raises(SqlError, match=r"cannot catch up.*source topics do not exist"):
            refreshed(sql, "totals")

        admin.create_topics({topic: NewTopic(2, 1)}).all()
        produce(broker, topic, (1, {"g": "b", "n": 8}))

        assert refreshed(sql, "totals") == {(8, "b"): 1}
        assert f"The topic {topic} was deleted or recreated" in warnings(sql, "totals")


def test_a_corrected_expression_is_not_reported_with_another_problem(sql, broker, topic):
    sql.execute("CREATE MATERIALIZED VIEW ratios AS SELECT id, 8 / (n - 1) AS ratio FROM t")
    refreshed(sql, "ratios")
    assert "/ by zero" in warnings(sql, "ratios")

    produce(broker, topic, (1, None), (5, {"n": "text"}))

    refreshed(sql, "ratios")
    assert "Failed to read" in (text := warnings(sql, "ratios"))
    assert "/ by zero" not in text


def test_show_views_measures_all_views_concurrently(broker, service, topic, tmp_path, monkeypatch):
    started = []

    async def measure(progress):
        started.append(progress)
        await asyncio.sleep(0)
        return len(started), 0

    with connect(bootstrap=broker.bootstrap, settings=FAST | service | {"state.dir": str(tmp_path)}) as sql:
        sql.execute(f"CREATE TABLE t (id INT PRIMARY KEY, n INT) WITH (KAFKA_TOPIC='{topic}', FORMAT='JSON', PARTITIONS=1)")
        for name in ("first_copy", "second_copy"):
            sql.execute(f"CREATE MATERIALIZED VIEW {name} AS SELECT * FROM t")
        monkeypatch.setattr(ViewProgress, "measure", measure)

        assert [row[3] for row in sql.execute("SHOW VIEWS")] == ["2", "2"]


def test_dropped_view_is_not_read_as_a_topic_before_that_is_deleted(sql, server, monkeypatch):
    delete_topic, outcomes = Writer.delete_topic, []

    def read_view():
        with connect(server.url) as reader:
            try:
                return list(reader.execute("SELECT * FROM dropping"))
            except SqlError as error:
                return str(error)

    async def read_and_delete(writer, topic, subjects):
        outcomes.append(await asyncio.to_thread(read_view))
        await delete_topic(writer, topic, subjects)

    sql.execute("CREATE MATERIALIZED VIEW dropping WITH (KAFKA_TOPIC='DROPPING') AS SELECT g, SUM(n) AS total FROM t GROUP BY g")
    sql.execute("REFRESH MATERIALIZED VIEW dropping")
    monkeypatch.setattr(Writer, "delete_topic", read_and_delete)
    sql.execute("DROP MATERIALIZED VIEW dropping")
    (outcome,) = outcomes
    assert "does not exist" in outcome
