"""Migrates PostgreSQL tables under the real Debezium. Each copy of its topics must equal the table, or report that it does not."""

import sys
import tempfile
from contextlib import ExitStack
from decimal import Decimal
from functools import partial
from pathlib import Path

from odradek.streams.testing.driver import TopicRecord
from odradek.testing import Kafka
from tests.changes.copies import Iceberg, Jdbc, Query, View
from tests.connect.connectors.test_jdbc import database_at
from tests.connect.differential.servers import Postgres, Worker, wait

# The ALTER TABLE, and whether every copy can follow it once all rows were rewritten.
MIGRATIONS = {
    "unchanged": ("ADD other text", True),
    "wider_id": ("ALTER id TYPE bigint", True),
    "finer": ("ALTER v TYPE numeric(12, 4)", True),
    "plain": ("ALTER v TYPE numeric", True),
    "rounded": ("ALTER v TYPE int", True),
    "replaced": ("DROP v, ADD v numeric(9, 2) DEFAULT 7", True),
    "renamed": ("RENAME v TO amount", False),
    "wider_key": ("DROP CONSTRAINT wider_key_pkey, ADD PRIMARY KEY (id, n)", False),
}
CREATE = """
    CREATE TABLE {0} (id int PRIMARY KEY, v numeric(9, 2), n int, large text, placed timestamp);
    ALTER TABLE {0} ALTER large SET STORAGE EXTERNAL;
    INSERT INTO {0} SELECT id, id + 0.25, 0, repeat('x', 5000), now() FROM generate_series(1, 10) AS id"""
# The statements of each step, and the number of records after it.
STEPS = [
    ("SELECT 1", 10),
    ("ALTER TABLE {0} {1}; DELETE FROM {0} WHERE id > 8; UPDATE {0} SET n = n WHERE id < 3", 16),
    ("UPDATE {0} SET n = n", 24),
]


def _records(topic, count):
    found = sorted(topic.records(), key=lambda one: (one.partition, one.offset))
    return len(found) >= count and [TopicRecord("t", one.partition, one.offset, one.timestamp_ms, one.key, one.value, ()) for one in found]


def _outcome(copy, records, server, table):
    if copy.apply(records):
        return "reported"
    with server.connect() as connection:
        cursor = connection.execute(f"SELECT id, {'amount' if table == 'renamed' and len(records) < 10 else 'v'} FROM {table} ORDER BY id")
        rows = [(one["id"], one[cursor.description[1].name]) for one in copy.writer.values()] if isinstance(copy, Iceberg) else copy.rows()
        return "equal" if sorted((key, value and Decimal(value)) for key, value in rows) == cursor.fetchall() else "SILENT"


def main():
    with ExitStack() as stack:
        directory, kafka, server = map(stack.enter_context, (tempfile.TemporaryDirectory(), Kafka(), Postgres()))
        stack.callback(database_at(server.jdbc_url).close)
        worker = stack.enter_context(Worker("debezium", kafka.bootstrap, directory))
        server.run(map(CREATE.format, MIGRATIONS))
        topics = {name: kafka.create_topic(server.topic("postgres", name), partitions=3) for name in MIGRATIONS}
        included = {"table.include.list": ",".join(f"public.{name}" for name in MIGRATIONS)}
        worker.request("PUT", "/connectors/copies/config", server.connector("postgres", "debezium") | included)
        for topic in topics.values():
            wait(partial(_records, topic, STEPS[0][1]), "the snapshot")
        is_right = True
        for name, (alter, can_follow) in MIGRATIONS.items():
            copies, seen = [View("DECIMAL(20, 4)"), Query("DECIMAL(20, 4)"), Iceberg(Path(directory, name)), Jdbc(server.jdbc_url)], []
            for step, (statements, count) in enumerate(STEPS):
                server.run([statements.format(name, alter)])
                seen += (new := [one for one in wait(partial(_records, topics[name], count), name) if one not in seen])
                outcomes = {type(one).__name__: _outcome(one, new, server, name) for one in copies}
                print(name, step, outcomes, flush=True)
                is_right &= set(outcomes.values()) <= ({"equal"} if step == 0 or (step == 2 and can_follow) else {"equal", "reported"})
    return is_right


if __name__ == "__main__":
    sys.exit(not main())
