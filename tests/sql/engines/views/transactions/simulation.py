"""A connector over SQLite and the tasks of a view, without a broker. A test chooses the deliveries, kills and compactions."""

import json
import sqlite3
from collections import Counter, defaultdict
from contextlib import closing
from dataclasses import replace

from odradek.client import TopicPartition
from odradek.sql.engines.views.plan import TransactionLog
from odradek.sql.engines.views.problems import has_stored_work, total_counts, warnings_of
from odradek.sql.testing.engine import MemoryEngine
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.runtime.positions.offset_metadata import GIVEN_START, encode_offset_metadata
from odradek.streams.testing.driver import TopicRecord
from tests.sql.engines.views.circuits import JSON, REPARTITION
from tests.sql.engines.views.transactions.workload import COLUMNS, TABLES, first_rows, result

LOG, PARTITIONS = "shop.transaction", 3
COMPUTE = TopicPartition(REPARTITION, 0)


def capture(query, transactions, is_postgres=True):
    """Return the query's result after each commit, and the records of the snapshot and of each transaction."""
    changes, batches, results = [], [], []
    with closing(sqlite3.connect(":memory:")) as database:
        database.create_function("changed", 5, lambda *change: changes.append(change))
        for table in TABLES:
            written, deleted = f"SELECT changed('{table}', 'u', new.id, new.k, new.x)", f"SELECT changed('{table}', 'd', old.id, 0, 0)"
            database.execute(f"CREATE TABLE {table} ({COLUMNS})")
            for event, body in {"INSERT": written, "DELETE": deleted, "UPDATE": f"{deleted} WHERE old.id <> new.id; {written}"}.items():
                database.execute(f"CREATE TRIGGER {table}_{event} AFTER {event} ON {table} BEGIN {body}; END")
        for number, statements in enumerate([map(first_rows, TABLES), *transactions]):
            changes.clear()
            database.executescript(";".join(statements))
            results.append(result(database.execute(query)))
            batches.append(list(_transaction(number, changes, is_postgres) if number else _snapshot(changes)))
    return results, batches


def _event(change, **source):
    table, operation, *row = change
    after = None if operation == "d" else dict(zip(("id", "k", "x"), row, strict=True))
    return {"op": operation, "before": None, "after": after, "source": {"db": "shop", "table": table, "sequence": None, **source}}


def _snapshot(changes):
    for change, following in zip(changes, [*changes[1:], None], strict=True):
        phase = "last" if following is None else "true" if following[0] == change[0] else "last_in_data_collection"
        yield change[0], change[2], _event(change, snapshot=phase) | {"op": "r"}


def _transaction(number, changes, is_postgres):
    def id_at(order):
        return f"{number}:{number * 1_000 + order}" if is_postgres else f"3e11fa47-71ca:{number}"

    yield LOG, 0, {"status": "BEGIN", "id": id_at(0), "ts_ms": number}
    for order, change in enumerate(changes, 1):
        yield change[0], change[2], _event(change, ts_ms=number) | {"transaction": {"id": id_at(order), "total_order": order}}
        if change[1] == "d":
            yield change[0], change[2], None
    counts = [{"data_collection": f"shop.{table}", "event_count": count} for table, count in Counter(one[0] for one in changes).items()]
    yield LOG, 0, {"status": "END", "id": id_at(999), "ts_ms": number, "data_collections": counts}


class Simulation:
    """`results` has the rows of the view's topic after each commit that wrote to it."""

    def __init__(self, query, rng, history_ms=-1, is_original=True):
        engine = MemoryEngine()
        for table in TABLES:
            engine.run(f"CREATE TABLE {table} ({COLUMNS}) WITH (KAFKA_TOPIC='{table}', PARTITIONS=1, FORMAT='JSON', ENVELOPE='DEBEZIUM');")
        engine.run(f"CREATE MATERIALIZED VIEW v WITH (CONSISTENCY = 'TRANSACTION') AS {query};")
        plan = engine.catalog.materializing("V").plan
        log = TransactionLog(LOG, JSON, {table: f"shop.{table}" for table in plan.topics}, history_ms, is_original)
        built = replace(plan, view=replace(plan.view, transactions=log)).build("v", {}, engine.environment, log=print)
        built.view.fences.request = self._request
        self.output = built.view.output
        self.decoding = built.view.decoding
        self._topology, self._sources, self._rng = built.app.topology(), built.view.plan.topics, rng
        self.logs, self._ends, self._positions = defaultdict(list), Counter(), Counter()
        self.now_ms, self.is_unsettled, self.results = 0, False, []
        self._tasks, self._rows, self._fence = {}, {}, iter(())
        # The readers that have yet to commit the offsets at which they start.
        self._unstarted = []

    def skip_transactions(self, until_ms):
        """Call this before the first step. The newest record of the transaction topic is always read."""
        address = TopicPartition(LOG, 0)
        records = self.logs[address]
        self._positions[address] = sum(record.timestamp_ms < min(until_ms, records[-1].timestamp_ms) for record in records)
        self._unstarted = [address] if self._positions[address] else []

    def write(self, records, headers=()):
        for topic, key, value in records:
            self.now_ms += 2_000
            self._append(topic, key % PARTITIONS, b'{"id":%d}' % key, value and json.dumps(value).encode(), self.now_ms, headers)

    def _append(self, topic, partition, key, value, time_ms, headers):
        address = TopicPartition(topic, partition or 0)
        self.logs[address].append(TopicRecord(*address, self._ends[address], time_ms, key, value, headers))
        self._ends[address] += 1

    def write_markers(self):
        self._ends.update(one for one in self.logs if one.topic in self._sources)

    def compact(self):
        for address, records in self.logs.items():
            if address.topic in TABLES:
                latest = {record.key: record for record in records}
                records[:] = [record for record in records if latest[record.key] is record]

    def _request(self, fence):
        self._fence = self._answer(fence)

    def _answer(self, fence):
        while self.is_unsettled or self._unstarted:
            yield
        rounds = []
        for topics in (self._sources, self._sources, [REPARTITION]):
            rounds.append({address: end for address, end in self._ends.items() if address.topic in topics})
            while any(self._positions[address] < end for address, end in rounds[-1].items()):
                yield
        fence.ends = rounds[1]

    def _start(self, address):
        (part,) = (one for one in self._topology.sub_topologies() if address.topic in one.source_topics)
        task = Task(self._topology, part, address.partition, TaskEnvironment(now_ms=lambda: self.now_ms))
        for store, changelog in part.changelogs.items():
            task.restore(store, self.logs[TopicPartition(changelog, 0)])
        if address in self._tasks:
            task.context.offset_metadata.update(self._tasks[address].context.offset_metadata)
        if address in self._unstarted:
            self._unstarted.remove(address)
            task.context.offset_metadata[GIVEN_START] = self._positions[address]
        self._tasks[address] = task
        task.start()

    def _lagging(self):
        return [one for one, end in self._ends.items() if one.topic in (*self._sources, REPARTITION) and self._positions[one] < end]

    def step(self, count=None, restarts=False):
        """Let one task process records and commit."""
        self.now_ms += 400
        address = self._rng.choice([*self._lagging(), *self._unstarted, COMPUTE])
        if restarts or address not in self._tasks:
            self._start(address)
        task, unread = self._tasks[address], [one for one in self.logs[address] if one.offset >= self._positions[address]]
        task.process(address.topic, taken := iter(unread[:count]))
        unread[:count] = taken
        self._positions[address] = unread[0].offset if unread else self._ends[address]
        task.punctuate_wall_clock()
        task.flush()
        for record in (output := task.take_output()):
            self._append(*record[:6])
        if published := {key: value for topic, _, key, value, *_ in output if topic == "V"}:
            self._rows |= published
            self.results.append(result(json.loads(value).values() for value in self._rows.values() if value))
        next(self._fence, None)

    def settle(self, refreshed_until=None):
        """Run until nothing has happened for a while. Return whether REFRESH would return, and the warnings."""
        idle_steps = 0
        while idle_steps < 30:
            idle_steps = 0 if self._lagging() or self._unstarted else idle_steps + 1
            self.step()
        metadata = encode_offset_metadata(-1, self._tasks[COMPUTE].context.offset_metadata)
        return not has_stored_work(metadata, refreshed_until or self._ends[COMPUTE]), warnings_of(total_counts([metadata]))
