"""Runs views on one to three `odradek sql serve` processes with default settings, kills one with SIGKILL, and reads them with SELECT."""

import random
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from odradek.client.blocking import Producer
from odradek.sql import connect
from odradek.sql.errors import SqlError
from odradek.testing import Kafka
from tests.sql.engines.views.comparison import clocks
from tests.sql.engines.views.comparison.planning import check_warnings
from tests.support.sql_server import BROKER_SETTINGS, ServerProcess


def run(case, counts):
    rng, results, third = random.Random(case.seed), {}, len(case.changes) // 3 + 1
    with tempfile.TemporaryDirectory() as directory, Kafka(BROKER_SETTINGS) as kafka, ExitStack() as stack:
        producer = stack.enter_context(Producer(kafka.bootstrap))

        def write(changes):
            for one in changes:
                key, value = case.sources[one.source].encode(one)
                producer.send(one.source, value, key=key, partition=one.partition, timestamp_ms=one.time_ms)
            producer.flush()

        def start(name):
            return stack.enter_context(ServerProcess(kafka.bootstrap, Path(directory, str(name))))

        def for_each_view(server, action):
            with connect(server.url, dialect="ksqldb") as sql:
                for view in (one for one in case.views if not isinstance(results.get(one.name), Exception)):
                    try:
                        results[view.name] = action(sql, view)
                    except (SqlError, AssertionError) as error:
                        results[view.name] = error

        for source in case.sources.values():
            kafka.create_topic(source.name, partitions=source.partitions)
        write(case.changes[:third])
        servers = [start(number) for number in range(1 + case.seed % 3)]
        with connect(servers[0].url, dialect="ksqldb") as sql:
            sql.execute(";".join(one.declaration for one in case.sources.values() if one.kind != "TOPIC"))
        stop_s = int(time.time()) + 10
        case = clocks.stopping_at(case, stop_s * 1_000)
        for_each_view(servers[0], lambda sql, view: sql.execute(view.statement))
        for_each_view(servers[0], _refresh)
        write(case.changes[third : 2 * third])
        time.sleep(rng.uniform(0.05, 0.5))
        servers.pop(0).kill()
        counts.update({"kills": 1, f"views on {len(servers) + 1} servers": len(case.views)})
        write(case.changes[2 * third :])
        if not servers or rng.random() < 0.5:
            servers.append(start(rng.choice((0, "empty"))))
        time.sleep(max(0, stop_s - time.time()))
        for_each_view(rng.choice(servers), _rows)
    return results


def _refresh(sql, view):
    sql.execute(f"REFRESH MATERIALIZED VIEW {view.name} TIMEOUT 180 SECONDS")


def _rows(sql, view):
    _refresh(sql, view)
    result = sql.execute(f"SELECT * FROM {view.name}")
    rows = [row for batch in result.raw_batches() for row in batch]
    check_warnings(result.warnings)
    return rows
