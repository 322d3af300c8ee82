"""Compares the final table of generated persistent queries with DuckDB's batch result over the same records.

Each query runs on three partitions and restarts once. Every tenth seed uses the real runtime and a broker. The others drive the production
tasks directly, which is much faster.

python -m tests.sql.planner.batch_comparison [COUNT [FIRST_SEED]]
"""

import logging
import random
import sys
from collections import Counter, defaultdict, deque

import duckdb

from odradek.client.producer.core.partitioner import partition_of_key
from odradek.sql.planner.source_rows import key_reader
from odradek.streams.processors.task import Task
from odradek.streams.testing.driver import TopicRecord
from tests.sql.planner.broker_runs import run_on_broker
from tests.sql.planner.generated_cases import PARTITIONS, generate

BROKER_EVERY = 10


class Tasks:
    def __init__(self, driver):
        self.topology, self.environment = driver.topology, driver.task.environment
        self.environment.partition_count = lambda topic: PARTITIONS
        self.logs = defaultdict(list)
        self.restart()

    def restart(self):
        self.readers = {}
        for part in self.topology.sub_topologies():
            for partition in range(PARTITIONS):
                task = Task(self.topology, part, partition, self.environment)
                for store, changelog in part.changelogs.items():
                    task.restore(store, self.logs[changelog, partition])
                task.start()
                self.readers |= {(topic, partition): task for topic in part.source_topics}

    def send(self, topic, key, value, timestamp):
        waiting = deque([(topic, None, key, value, timestamp, ())])
        while waiting:
            topic, chosen, key, value, timestamp, headers, *_ = waiting.popleft()
            partition = partition_of_key(key or b"", PARTITIONS) if chosen is None else chosen
            log = self.logs[topic, partition]
            log.append(TopicRecord(topic, partition, len(log), timestamp, key, value, tuple(headers)))
            if task := self.readers.get((topic, partition)):
                task.process(topic, log[-1:])
                task.flush()
                waiting += task.take_output()


def run_tasks(seed, case):
    tasks, restart_at = Tasks(next(iter(case.engine.queries.values())).driver), random.Random(-seed - 1).randrange(len(case.records))
    for index, record in enumerate(case.records):
        if index == restart_at:
            tasks.restart()
        tasks.send(*record)
    return [one for partition in range(PARTITIONS) for one in tasks.logs["RESULT", partition]]


def final_table(case, output):
    formats, sink = case.engine.formats, case.engine.catalog.sources["RESULT"]
    read_key, read_value = key_reader(sink, formats), formats.reader(sink.value_format, sink.schema.values, sink.topic, False)
    # EMIT FINAL must write each window once.
    latest = {(one.partition, one.key, one.offset if "EMIT FINAL" in case.streaming else 0): one for one in output}
    return Counter(repr(read_key(one.key, ()) + read_value(one.value)) for one in latest.values() if one.value is not None)


def difference(seed, oracle):
    case = generate(seed, has_watermarks=(uses_broker := seed % BROKER_EVERY == 0))
    expected, label = Counter(map(repr, oracle.execute(case.batch).fetchall())), f"seed {seed}, {case.formats}: {case.streaming}"
    try:
        case.engine.run(f"CREATE TABLE result WITH (FORMAT = 'JSON') AS {case.streaming}")
        output = run_on_broker(seed, case, lambda records: final_table(case, records) == expected) if uses_broker else run_tasks(seed, case)
    except Exception as error:
        return f"{label}\n  {error!r}"
    found = final_table(case, output)
    return None if found == expected else f"{label}\n  missing {list(expected - found)}\n  unexpected {list(found - expected)}"


def differences(seeds):
    with duckdb.connect(config={"threads": 1}) as oracle:
        return [found for seed in seeds if (found := difference(seed, oracle))]


def main(count=2000, first=None):
    logging.disable(logging.WARNING)
    first = random.randrange(1 << 32) if first is None else first
    found = differences(range(first, first + count))
    print(*sorted(found, key=len)[:10], f"seeds from {first}: {len(found)} of {count} queries differ", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
