"""Replaces views on one or two server processes, which are killed during the backfill and during the switch.

Each view first runs its query over copies of the sources that have only a part of the history. For every other pair of seeds, the
sources do not change during the replacement, and a view's topic must then get exactly one record for each row that differs.
"""

import random
import re
import tempfile
import time
from contextlib import ExitStack
from pathlib import Path

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import TopicPartition
from odradek.client.blocking import Consumer, Producer
from odradek.sql import connect
from odradek.testing import Kafka
from tests.sql.engines.views.comparison import clocks
from tests.sql.engines.views.comparison.planning import Planned
from tests.sql.engines.views.comparison.processes import _rows
from tests.support.polling import wait_until
from tests.support.sql_server import BROKER_SETTINGS, ServerProcess


def run(case, counts):
    rng, case, is_idle = random.Random(case.seed), clocks.stopping_at(case, int(time.time()) * 1_000), case.seed % 4 < 2
    half, partitions = len(case.changes) // 2, Planned(case).topics
    with tempfile.TemporaryDirectory() as directory, Kafka(BROKER_SETTINGS) as kafka, ExitStack() as stack:
        producer = stack.enter_context(Producer(kafka.bootstrap))

        def write(changes, suffix=""):
            for one in changes:
                key, value = case.sources[one.source].encode(one)
                producer.send(one.source + suffix, value, key=key, partition=one.partition, timestamp_ms=one.time_ms)
            producer.flush()

        def over_copies(text):
            return re.sub(rf"\b({'|'.join(case.sources)})\b", r"\1_old", text)

        def start(name):
            server = stack.enter_context(ServerProcess(kafka.bootstrap, Path(directory, str(name))))
            return name, server, stack.enter_context(connect(server.url, dialect="ksqldb"))

        def states():
            return [row[2] for row in servers[0][2].execute("SHOW VIEWS") if row[2].startswith("REPLACEMENT")]

        def kill():
            counts.update(["kills", *(f"killed in {state}" for state in states())])
            name, server, _ = servers.pop(0)
            server.kill()
            servers.append(start(rng.choice((name, f"{name}-empty"))))

        def records(view):
            return _records(kafka.bootstrap, view.name.upper(), partitions[view.name.upper()])

        servers = [start(number) for number in range(1 + case.seed % 2)]
        sql = servers[0][2]
        for source in case.sources.values():
            for name in (source.name, over_copies(source.name)):
                kafka.create_topic(name, partitions=source.partitions)
            if source.kind != "TOPIC":
                sql.execute(f"{source.declaration}; {over_copies(source.declaration)}")
        write(case.changes[:half], "_old")
        write(case.changes if is_idle else case.changes[:half])
        for statement in [
            *(over_copies(one.statement) for one in case.views),
            *(f"REFRESH MATERIALIZED VIEW {one.name}" for one in case.views),
        ]:
            sql.execute(statement)
        before = {view: records(view) for view in case.views if is_idle and not any(view.reads(one.name) for one in case.views)}
        for view in case.views:
            sql.execute(view.statement.replace("CREATE", "CREATE OR REPLACE", 1))
        kill()
        wait_until(lambda: not (found := states()) or "REPLACEMENT SWITCHING" in found, timeout_s=300)
        write([] if is_idle else case.changes[half:])
        time.sleep(rng.uniform(0, 2))
        kill()
        results = {}
        for view in case.views:
            try:
                results[view.name] = _rows(rng.choice(servers)[2], view)
                if view in before:
                    counts["records in checked differences"] += _check_difference(before[view], records(view))
            except Exception as error:
                results[view.name] = error
    return results


def _check_difference(before, after):
    old, new = dict(before), dict(after)
    differing = sum(old.get(key) != value for key, value in new.items())
    assert len(after) - len(before) == differing, "the topic got more than the difference"
    return differing


def _records(bootstrap, topic, count):
    with Consumer(bootstrap, {"isolation.level": "read_committed", "auto.offset.reset": "earliest"}) as consumer:
        consumer.assign([TopicPartition(topic, one) for one in range(count)])
        ends, found = consumer.offsets_at(LATEST_TIMESTAMP), []
        while any(consumer.positions().get(one, 0) < end for one, end in ends.items()):
            found += [(one.key, one.value) for one in consumer.get_many(timeout_s=0.05)]
        return found
