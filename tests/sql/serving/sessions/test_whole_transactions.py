"""Views with CONSISTENCY = 'TRANSACTION' on a server: their creation, their reads and their large commits."""

import asyncio
import json
import os
import threading
import time
from itertools import count

import psycopg
import pytest

from odradek import client
from odradek.client import TopicPartition
from odradek.client.blocking import Admin, Producer
from odradek.sql import SqlError, connect
from odradek.sql.engines.columnar.view_copy import ViewCopy
from odradek.sql.engines.views.publisher import Publisher
from odradek.sql.engines.views.transactions import gate
from odradek.sql.serving.reads import tables
from odradek.sql.serving.reads.local_table import LocalTable
from tests.support.polling import eventually, wait_until
from tests.support.sql_server import sql_server

CREATE = "CREATE MATERIALIZED VIEW v WITH (CONSISTENCY = 'TRANSACTION'{}) AS SELECT id, cents FROM accounts"
ROWS = 200


class Connector:
    def __init__(self, broker, producer, prefix):
        self.broker, self.producer, self.prefix, self._numbers = broker, producer, prefix, count(1)
        self.table, self.log = f"{prefix}.public.accounts", f"{prefix}.transaction"

    def transaction(self, cents, log_partition=0):
        """Return the records of a transaction that sets all rows."""
        number, source = next(self._numbers), {"name": self.prefix, "schema": "public", "table": "accounts"}
        records = [(self.log, log_partition, {"status": "BEGIN", "id": f"{number}:0"})]
        for key in range(ROWS):
            block = {"id": f"{number}:{key}", "total_order": key + 1}
            records.append((self.table, key % 3, {"op": "u", "after": {"id": key, "cents": cents}, "source": source, "transaction": block}))
        counts = [{"data_collection": "public.accounts", "event_count": ROWS}]
        return [*records, (self.log, log_partition, {"status": "END", "id": f"{number}:999", "data_collections": counts})]

    def write(self, records):
        for topic, partition, value in records:
            self.producer.send(topic, json.dumps(value), key=json.dumps({"id": value.get("after", value)["id"]}), partition=partition)
        self.producer.flush()


@pytest.fixture
def connector(broker, service):
    with Producer(broker.bootstrap) as producer:
        yield Connector(broker, producer, service["ksql.service.id"])


@pytest.fixture
def server(broker, service, tmp_path):
    with sql_server(broker.bootstrap, tmp_path, service, postgres_port=0) as server:
        yield server


@pytest.fixture
def sql(broker, server, connector):
    broker.create_topic(connector.table, partitions=3, settings={"cleanup.policy": "compact"})
    with connect(server.url) as sql:
        sql.execute(declaration("accounts", connector.table))
        yield sql


def declaration(name, topic):
    properties = f"KAFKA_TOPIC='{topic}', PARTITIONS=3, FORMAT='JSON', ENVELOPE='DEBEZIUM'"
    return f"CREATE TABLE {name} (id INT PRIMARY KEY, cents INT) WITH ({properties})"


def start(sql, connector):
    connector.broker.create_topic(connector.log, partitions=2)
    connector.write(connector.transaction(1))
    sql.execute(f"{CREATE.format('')}; REFRESH MATERIALIZED VIEW v")


def amounts(sql, query="SELECT cents FROM v"):
    return {cents for (cents,) in sql.execute(query)}


def warnings(sql):
    list(result := sql.execute("SELECT * FROM v"))
    return " ".join(result.warnings)


@pytest.mark.parametrize(("first_age_s", "is_warned"), [(0, True), (3_600, False)])
def test_creation_warns_while_the_connector_is_in_its_first_transactions(sql, connector, first_age_s, is_warned):
    connector.broker.create_topic(connector.log, partitions=1)
    first_ms = int((time.time() - first_age_s) * 1_000)
    connector.producer.send(connector.log, json.dumps({"status": "BEGIN", "id": "0:0"}), timestamp_ms=first_ms)
    connector.write(connector.transaction(1))

    created = sql.execute(CREATE.format(""))

    assert any("can briefly show a part" in warning for warning in created.warnings) == is_warned


def test_creation_fails_without_usable_metadata(sql, connector):
    def error_of(statement):
        with pytest.raises(SqlError) as raised:
            sql.execute(statement)
        return str(raised.value)

    create = CREATE.format("")
    assert f"the topic {connector.log} does not exist" in error_of(create)
    connector.broker.create_topic(connector.log, partitions=2)
    assert "must have one partition" in error_of(CREATE.format(", PARTITIONS = 2"))
    assert "applies only with" in error_of("CREATE MATERIALIZED VIEW v WITH (TRANSACTION_TOPIC = 'x') AS SELECT * FROM accounts")
    sql.execute(f"{declaration('other', 'erp.public.other')}; CREATE MATERIALIZED VIEW plain AS SELECT * FROM other")
    assert "the tables of one connector" in error_of(f"{create} UNION SELECT * FROM other")
    assert "PLAIN is not one" in error_of(f"{create} UNION SELECT * FROM plain")
    topic, partition, event = connector.transaction(1)[1]
    connector.write([(topic, partition, event | {"transaction": None})])
    assert f"the newest changes in {connector.table} have none" in error_of(create)
    assert "does not have transaction metadata" in error_of(CREATE.format(f", TRANSACTION_TOPIC = '{connector.table}'"))
    connector.write(connector.transaction(1, log_partition=1))
    assert "over 2 partitions" in error_of(create)


def test_changes_without_metadata_fail_a_standard_read_until_the_connector_writes_it_again(sql, connector):
    start(sql, connector)
    sql.execute("SET 'ksql.dialect' = 'standard'")
    connector.write((topic, partition, event | {"transaction": None}) for topic, partition, event in connector.transaction(2)[1:-1])

    with pytest.raises(SqlError, match=r"would be wrong.*provide\.transaction\.metadata=true"):
        amounts(sql, "REFRESH MATERIALIZED VIEW v; SET 'ksql.query.pull.catch.up.ms' = '60000'; SELECT cents FROM v")

    connector.write(connector.transaction(3))
    assert amounts(sql, "REFRESH MATERIALIZED VIEW v; SELECT cents FROM v") == {3}


def test_creation_warns_of_a_store_that_the_view_cannot_use(sql, connector):
    connector.broker.create_topic(connector.log)
    connector.write(connector.transaction(1))
    sql.execute("SET 'state.backend' = 'rocksdb'")
    assert "always has state.backend=sqlite" in " ".join(sql.execute(CREATE.format("")).warnings)


def test_large_transaction_is_published_in_one_commit_when_it_is_complete(sql, connector, monkeypatch):
    monkeypatch.setattr(gate, "STEP_BYTES", 1)
    monkeypatch.setattr(gate, "_WARNING_AFTER_MS", 0)
    start(sql, connector)
    # The first read waits for the view to catch up, which it cannot do during an incomplete transaction.
    assert amounts(sql) == {1}
    *first, last, end = connector.transaction(2)
    connector.write([*first, end])
    wait_until(lambda: "waits for events of the transaction 2" in warnings(sql))
    assert amounts(sql) == {1}
    connector.write([last])
    sql.execute("REFRESH MATERIALIZED VIEW v")
    assert amounts(sql) == {2}
    eventually(lambda: warnings(sql), "")
    with Admin(connector.broker.bootstrap) as admin:
        # Each commit has one marker.
        assert list(admin.log_end_offsets([TopicPartition(f"{connector.prefix}V", 0)]).values()) == [2 * (ROWS + 1)]
    connector.write(connector.transaction(3, log_partition=1))
    with pytest.raises(SqlError, match="the order of commits is unknown"):
        sql.execute("REFRESH MATERIALIZED VIEW v")


@pytest.mark.parametrize("uses_copy", [False, True])
def test_statement_sees_one_commit_while_the_view_advances(sql, connector, monkeypatch, uses_copy):
    start(sql, connector)
    sql.execute("CREATE INDEX by_cents ON v (cents)")
    read, updates = tables.Tables._read, []

    async def read_and_advance(self, *arguments):
        page = await read(self, *arguments)
        if updates:
            connector.write(connector.transaction(updates.pop()))
            await self._queries.catch_up(["V"])
        return page

    async def copy_and_advance(self):
        batches = await read_copy(self) if uses_copy else None
        while batches and updates:
            connector.write(connector.transaction(updates.pop()))
            await readers[0]._queries.catch_up(["V"])
        return batches

    read_copy, within, readers = ViewCopy.read, tables.Tables.within, []
    monkeypatch.setattr(tables.Tables, "within", lambda self, snapshots: readers.append(self) or within(self, snapshots))
    monkeypatch.setattr(ViewCopy, "read", copy_and_advance)
    monkeypatch.setattr(tables, "_PAGE_ENTRIES", 50)
    monkeypatch.setattr(tables.Tables, "_read", read_and_advance)
    unions = ["UNION SELECT MAX(cents) FROM v", "UNION SELECT cents FROM v WHERE id < 3", "WHERE id < 3 UNION SELECT cents FROM v"]
    for cents, rest in enumerate(["", "WHERE id IN (1, 2)", "WHERE id > 5", "WHERE cents > 0", *unions], 1):
        # An index read that needs several pages starts again after the first.
        updates += [10 * cents, 10 * cents + 1]
        assert (len(amounts(sql, f"SELECT cents FROM v {rest}")), updates) == (1, []), rest


def test_replacement_adds_the_option_only_to_a_view_with_one_partition(sql, connector):
    connector.broker.create_topic(connector.log)
    connector.write(connector.transaction(1))
    replace = CREATE.format("").replace("CREATE", "CREATE OR REPLACE")
    for name, partitions in (("v", 1), ("wide", 2)):
        sql.execute(f"CREATE MATERIALIZED VIEW {name} WITH (PARTITIONS = {partitions}) AS SELECT id, -cents AS cents FROM accounts")
    with pytest.raises(SqlError, match=r"(?s)must have one partition.*set KAFKA_TOPIC to a new topic"):
        sql.execute(replace.replace(" v ", " wide "))
    sql.execute(f"{replace}; REFRESH MATERIALIZED VIEW v")
    assert amounts(sql) == {1}


def test_index_returns_only_committed_rows(server, sql, connector, monkeypatch):
    def counts(cents):
        """The rows of the result, and the rows that the store has returned for it."""
        fetched.clear()
        return len(list(sql.execute(f"SELECT id FROM v WHERE cents = {cents} AND id < 3"))), len(fetched)

    async def held_commit(self):
        while published and not released.is_set():
            held.set()
            await asyncio.sleep(0.01)
        await commit(self)

    fetched, published, held, released = [], [], threading.Event(), threading.Event()
    decode, write, commit = tables._rows, Publisher._publish_page, client.Producer.commit_transaction
    find = LocalTable.find

    def counting_find(*arguments):
        rows = find(*arguments)
        fetched.extend(rows or ())
        return rows

    # A repeated query finds its rows without waiting.
    monkeypatch.setattr(LocalTable, "find", counting_find)
    monkeypatch.setattr(tables, "_rows", lambda running, entries: fetched.extend(entries) or decode(running, entries))
    monkeypatch.setattr(gate, "_WARNING_AFTER_MS", 0)
    start(sql, connector)
    sql.execute("CREATE INDEX by_cents ON v (cents, id)")
    eventually(lambda: counts(1), (3, 3))

    *first, last, end = connector.transaction(2)
    connector.write([*first, end])
    wait_until(lambda: "waits for events of the transaction 2" in warnings(sql))
    assert (counts(1), counts(2)) == ((3, 3), (0, 0))

    # Now the store has the new rows, but their Kafka transaction is open.
    monkeypatch.setattr(Publisher, "_publish_page", lambda self, keys, rows: published.extend(keys) or write(self, keys, rows))
    monkeypatch.setattr(client.Producer, "commit_transaction", held_commit)
    try:
        connector.write([last])
        wait_until(held.is_set)
        assert (counts(1), counts(2)) == ((3, 3), (0, 0))
        assert amounts(sql) == {1}
        with psycopg.connect(host="127.0.0.1", port=server.postgres_port, user="ada", autocommit=True) as reader:
            assert [reader.execute("SELECT cents FROM v WHERE id = %s", [key]).fetchall() for key in range(9)] == [[(1,)]] * 9
    finally:
        released.set()
    eventually(lambda: (counts(1), counts(2)), ((0, 0), (3, 3)))
    assert amounts(sql) == {2}


def test_size_limit_of_a_row_is_that_of_the_views_topic(sql, connector):
    topic = connector.broker.create_topic(settings={"cleanup.policy": "compact", "max.message.bytes": 300_000})
    sql.execute(f"CREATE TABLE pages (id INT PRIMARY KEY, body STRING) WITH (KAFKA_TOPIC='{topic}-in', FORMAT='JSON', PARTITIONS=1)")
    sql.execute(f"INSERT INTO pages VALUES (1, '{os.urandom(80_000).hex()}'), (2, 'a')")
    sql.execute(f"CREATE MATERIALIZED VIEW v WITH (KAFKA_TOPIC = '{topic}') AS SELECT id, body || body AS body FROM pages")
    wait_until(lambda: "too large for a record and are missing from the view: 1" in warnings(sql))
    assert list(sql.execute("SELECT * FROM v")) == [(2, "aa")]
    sql.execute("INSERT INTO pages VALUES (1, 'b'); REFRESH MATERIALIZED VIEW v")
    assert sorted(sql.execute("SELECT * FROM v")) == [(1, "bb"), (2, "aa")]
    wait_until(lambda: "large" not in warnings(sql) and "bytes" not in warnings(sql))
