"""A generated history of a table with every column type leaves each real target equal to PostgreSQL, or its status reports why not."""

import json
import random
import re
import struct
from contextlib import ExitStack

import pytest

from odradek.client import blocking
from odradek.testing import Kafka
from tests.connect import clickhouse_engine
from tests.connect.cdc.catalog import every_type
from tests.connect.cdc.catalog.every_type import GeneratedTable, texts, words
from tests.connect.cdc.catalog.followed import Followed
from tests.connect.connectors.restorable_servers import Restorable
from tests.connect.scripted_http import ScriptedServer
from tests.connect.sinks import targets
from tests.connect.worker_server import WorkerServer
from tests.registry.registry_server import RegistryServer
from tests.sampling import random_seed
from tests.support import database_server, redis_server, search_node
from tests.support.polling import wait_until
from tests.support.shared_broker import NO_RETENTION

pytestmark = [pytest.mark.timeout(600), pytest.mark.slow]

# The source replaces these values, or an index has no form for them. Both warn, which other tests check.
REPLACED = {"'NaN'", "'Infinity'", "'-Infinity'", "'{{1},{2}}'"}
NEAR_TIMES = [*every_type.TIMESTAMPS, *words("1969-12-31 23:59:58.75")]
TYPES = {kind: [value for value in values if value not in REPLACED] for kind, values in every_type.POSTGRES.items()}
TYPES |= {"timestamp(6)": NEAR_TIMES, "timestamp(2)": NEAR_TIMES, "near_date": NEAR_TIMES}
# Events have a time's instant without its offset.
TYPES |= {"timetz": words("00:00+00|23:59:59.5+00")}
SETUP = (*every_type.POSTGRES_SETUP, "CREATE DOMAIN near_date AS date")
COMPACT_NOW = {"max.compaction.lag.ms": "1", "min.compaction.lag.ms": "0", "min.cleanable.dirty.ratio": "0"}


def input_text(value, kind, target):
    """A target's value as PostgreSQL's input for its column."""
    if value is None:
        return None
    if kind.endswith("[]"):
        return [input_text(item, kind[:-2], target) for item in (targets.parsed(value) if isinstance(value, str) else value)]
    if kind == "bytea":
        return "\\x" + target.binary(value).hex()
    if kind.startswith("bit"):
        return f"{int({'true': 1, 'false': 0}.get(value, value)):0{9 if kind == 'bit(9)' else 1}b}"
    if kind.startswith(("date", "timestamp")) and (far := re.fullmatch(r"([+-]\d+)(-.*)", value)):
        return f"{int(far[1])}{far[2]}" if int(far[1]) > 0 else f"{1 - int(far[1]):04}{far[2]} BC"
    return str(value)


def is_adjacent_float(expected, found, kind):
    """ClickHouse's parser can be wrong in the last bit, which the manual states."""
    if kind not in ("real", "float8") or None in (expected, found):
        return False
    bits = [int.from_bytes(struct.pack(">f" if kind == "real" else ">d", float(value))) for value in (expected, found)]
    return abs(bits[0] - bits[1]) <= 1


class History:
    def __init__(self, rng, source, copy, worker, admin):
        self.rng, self.source, self.copy, self.worker, self.admin = rng, source, copy, worker, admin
        self.topic, self.targets, self._next_id = f"{source.name}.public.t", {}, 0
        self.table = GeneratedTable(rng, "t", TYPES.items(), texts(*every_type.TEXTS))
        self.kinds = {"id": "int", **{f"c{index}": kind for index, kind in enumerate(TYPES)}, "tag": "text"}
        for database in (source, copy):
            database.sql("SET timezone = 'UTC'", *SETUP, self.table.create())
        source.sql("CREATE TEMPORARY TABLE found AS SELECT * FROM t")

    def insert(self, count):
        self.source.sql(self.table.insert(range(self._next_id, self._next_id + count)))
        self._next_id += count

    def change(self):
        for _ in range(12):
            self.source.sql(self.table.update(f"id % 3 = {self.rng.randrange(3)}"))
        self.source.sql(f"UPDATE t SET id = -id - 1 WHERE id >= 0 AND id % 7 = {self.rng.randrange(7)}")
        doomed = self.rng.sample([number for (number,) in self.source.sql("SELECT id FROM t ORDER BY id")], 4)
        self.source.sql(f"DELETE FROM t WHERE id IN {tuple(doomed)}")
        self.insert(6)
        self.source.barrier()

    def compact(self, is_done):
        self.admin.alter_topic_settings([self.topic], COMPACT_NOW).all()
        wait_until(lambda: is_done(self.source.records(self.topic)), "the compaction", timeout_s=120)
        self.admin.alter_topic_settings([self.topic], dict.fromkeys(COMPACT_NOW)).all()

    def control(self, action, *states):
        for name in self.targets:
            self.worker(f"PUT /connectors/{name}/{action}")
        for name in self.targets:
            self.worker.wait_for(name, *states)

    def warnings(self, name):
        tasks = self.worker(f"GET /connectors/{name}/status")[1]["tasks"]
        assert all(task["state"] != "FAILED" for task in tasks), tasks[0]["trace"]
        return " ".join(task.get("trace", "") for task in tasks)

    def _rows(self, database, table):
        rows = [targets.parsed(text) for (text,) in database.sql(f"SELECT to_jsonb({table})::text FROM {table}")]
        return {(row["id"], name): value for row in rows for name, value in row.items()}

    def differences(self, name):
        """PostgreSQL parses the target's values, so only their meaning is compared."""
        self.warnings(name)
        target, expected = self.targets[name], self._rows(self.source, "t")
        if isinstance(target, targets.Postgres):
            found = self._rows(self.copy, "t")
        else:
            casts = [f"%s::text{'[]' * kind.endswith('[]')}::{kind}" for kind in self.kinds.values()]
            rows = [[input_text(row.get(column), kind, target) for column, kind in self.kinds.items()] for row in target.rows()]
            self.source.sql("TRUNCATE found")
            self.source.connection.cursor().executemany(f"INSERT INTO found VALUES ({', '.join(casts)})", rows)
            found = self._rows(self.source, "found")
        if isinstance(target, targets.ClickHouse):
            # An array cannot be null there.
            expected = {key: value or [] if self.kinds[key[1]].endswith("[]") else value for key, value in expected.items()}
            found |= {
                key: expected[key]
                for key in found.keys() & expected.keys()
                if is_adjacent_float(expected[key], found[key], self.kinds[key[1]])
            }
        differing = [key for key in expected.keys() | found.keys() if expected.get(key, "missing") != found.get(key, "missing")]
        return {self.kinds[column]: (number, expected.get((number, column)), found.get((number, column))) for number, column in differing}

    def assert_equal(self):
        for name in self.targets:
            wait_until(lambda name=name: self.differences(name), f"an equal copy in {name}", accept=lambda found: not found, timeout_s=120)
            assert "remain" not in self.warnings(name)


@pytest.fixture
def history(tmp_path):
    for reason in (database_server.missing_reason("postgresql"), redis_server.missing_reason(), clickhouse_engine.missing_reason()):
        if reason:
            pytest.skip(reason)
    if reason := search_node.missing_reason():
        pytest.skip(f"no OpenSearch: {reason}")
    print(f"seed {random_seed()}")
    with ExitStack() as stack:
        start = stack.enter_context
        kafka = start(Kafka(NO_RETENTION | {"group.initial.rebalance.delay.ms": "0", "log.cleaner.backoff.ms": "200"}))
        registry, postgres = start(RegistryServer(kafka.bootstrap)), start(Restorable("postgresql"))
        worker = start(WorkerServer(kafka.bootstrap, {"schema.registry.url": registry.url, "offset.flush.interval.ms": "500"}))
        source, copy = (Followed(postgres, kafka.bootstrap, worker, registry.url) for _ in range(2))
        stack.callback(source.connection.close)
        stack.callback(copy.connection.close)
        history = History(random.Random(random_seed()), source, copy, worker, start(blocking.Admin(kafka.bootstrap)))
        webhook = targets.Webhook()
        webhook.config["http.url"] = start(ScriptedServer(webhook.answer)).url
        history.targets = {
            "postgres": targets.Postgres(copy),
            "redis": targets.RedisHashes(start(redis_server.RedisServer()).url, "t"),
            "webhook": webhook,
            "clickhouse": targets.ClickHouse(start(clickhouse_engine.clickhouse()), source.name, history.kinds),
            "search": targets.Search(start(search_node.SearchNode(tmp_path)).url, history.topic),
        }
        yield history


def test_every_target_equals_its_source_or_reports_the_deletes_that_it_has_missed(history):
    history.insert(25)
    history.source.start()
    history.source.settled()
    for name, target in history.targets.items():
        status, body = history.worker(f"PUT /connectors/{name}/config", {"topics": history.topic, **targets.AVRO, **target.config})
        assert status == 201, json.dumps(body)
    history.assert_equal()
    history.change()
    history.assert_equal()

    # Compaction leaves only the tombstones of the deletes.
    history.control("pause", "PAUSED", "PAUSED")
    history.change()
    history.compact(lambda records: len(records) == len({record.key for record in records}))
    history.control("resume", "RUNNING", "RUNNING")
    history.assert_equal()

    # It removes the new tombstones too. The earlier ones keep their delete horizon.
    last_read = history.source.records(history.topic)[-1].offset
    history.control("stop", "STOPPED")
    history.admin.alter_topic_settings([history.topic], {"delete.retention.ms": "0"}).all()
    history.change()
    history.compact(lambda records: all(record.value is not None for record in records if record.offset > last_read))
    history.control("resume", "RUNNING", "RUNNING")
    for name in history.targets:
        wait_until(lambda name=name: history.warnings(name), name, accept=lambda text: "was compacted while" in text)
        assert history.differences(name)
