"""Continues generated views from the state that a release wrote, and compares their final rows with DuckDB's.

    python -m tests.sql.engines.views.released_views CHECKOUT [--views 200] [--first SEED] [--keep FILE]

This file also runs in the release's checkout, with that release's code and generator. There it processes half of each history, and
stops with changes still in the repartition topic. `--keep` saves the recording for `test_released_views.py`.
"""

import argparse
import lzma
import os
import pickle
import random
import subprocess
import sys
from collections import defaultdict
from itertools import count
from pathlib import Path

from odradek.client import partition_of_key
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.runtime.positions.offset_metadata import encode_offset_metadata
from odradek.streams.testing.driver import TopicRecord
from tests.sql.engines.views.comparison.cases import Case, Change, Source, View
from tests.sql.engines.views.comparison.oracle import differences, expected_rows
from tests.sql.engines.views.comparison.planning import Planned
from tests.sql.engines.views.comparison.queries import generate

# The oracle evaluates NOW() at `clocks.END_MS`. The oldest release lacks that module.
NOW_MS = 1_635_643_800_000


class Cluster:
    """The records, and each view's committed offsets with their metadata, as plain data."""

    def __init__(self, case, logs=(), offsets=()):
        # A release's `Planned` has no such argument.
        self.case, self.planned = case, Planned(case, has_state=True) if offsets else Planned(case)
        self.logs, self.offsets = defaultdict(list, logs), dict(offsets)

    def write(self, changes):
        for one in changes:
            self.logs[one.source, one.partition].append((one.time_ms, *self.case.sources[one.source].encode(one), ()))

    def records(self, topic, partition):
        return [TopicRecord(topic, partition, offset, *one) for offset, one in enumerate(self.logs[topic, partition])]

    def run(self, name, rounds_max=10_000):
        topology, tasks = self.planned.application(name).topology(), {}
        for part in topology.sub_topologies():
            (topic,) = part.source_topics
            for partition in range(self.planned.topics.get(topic, self.planned.plans[name].partitions)):
                task = tasks[topic, partition] = Task(topology, part, partition, TaskEnvironment(now_ms=lambda: NOW_MS))
                for store, changelog in part.changelogs.items():
                    task.restore(store, self.records(changelog, partition))
                task.context.offset_metadata.update(self.offsets.setdefault((name, topic, partition), (0, {}))[1])
                task.start()
        for _ in range(rounds_max):
            for partition, task in tasks.items():
                self._commit(name, *partition, task)
            if all(self.offsets[name, *one][0] == len(self.logs[one]) for one in tasks):
                break

    def _commit(self, name, topic, partition, task):
        records = self.records(topic, partition)
        task.context.is_interrupted = False
        task.process(topic, remaining := iter(records[self.offsets[name, topic, partition][0] :]))
        task.flush()
        self.offsets[name, topic, partition] = len(records) - len(list(remaining)), dict(task.context.offset_metadata)
        for output, index, key, value, time_ms, headers, _ in task.take_output():
            index = partition_of_key(key, self.planned.topics[output]) if index is None else index
            self.logs[output, index].append((time_ms, key, value, headers))

    def rows(self, name):
        plan = self.planned.plans[name]
        records = [one for partition in range(plan.partitions) for one in self.records(plan.sink.topic, partition)]
        metadata = [encode_offset_metadata(-1, counts) for key, (_, counts) in self.offsets.items() if key[0] == name]
        return self.planned.rows(name, records, metadata)


def record(first_seed, view_count):
    for seed in count(first_seed):
        case = generate(seed)[0]
        case = case.only([name for name, rows in expected_rows(case).items() if rows])
        cluster, half = Cluster(case), len(case.changes) // 2
        for changes, rounds_max in ((case.changes[: half - 10], 10_000), (case.changes[half - 10 : half], 1)):
            cluster.write(changes)
            for view in case.views:
                cluster.run(view.name, rounds_max)
        parts = [list(map(tuple, part)) for part in (case.sources.values(), case.changes, case.views)]
        fingerprints = {name: plan.view.fingerprint for name, plan in cluster.planned.plans.items()}
        yield {"case": (seed, *parts), "logs": dict(cluster.logs), "offsets": cluster.offsets, "fingerprints": fingerprints}
        if (view_count := view_count - len(case.views)) <= 0:
            return


def case_of(recording):
    seed, sources, changes, views = recording["case"]
    return Case(seed, {one[0]: Source(*one) for one in sources}, [Change(*one) for one in changes], [View(*one) for one in views])


def continued(recording):
    """Return the differences after the second half of the history."""
    case = case_of(recording)
    cluster = Cluster(case, {key: list(log) for key, log in recording["logs"].items()}, recording["offsets"])
    cluster.write(case.changes[len(case.changes) // 2 :])
    results = dict(cluster.planned.rejected)
    for name in cluster.planned.plans:
        try:
            cluster.run(name)
            results[name] = cluster.rows(name)
        except Exception as error:
            results[name] = error
    return differences(case, expected_rows(case), results)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("checkout", type=Path)
    parser.add_argument("--views", type=int, default=200)
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30))
    parser.add_argument("--keep", type=Path)
    parser.add_argument("--record", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    checkout = options.checkout.resolve()
    if options.record:
        assert all(Path(sys.modules[one.__module__].__file__).is_relative_to(checkout) for one in (Task, Planned))
        return pickle.dump(list(record(options.first, options.views)), sys.stdout.buffer)
    command = [sys.executable, "-P", __file__, checkout, "--record", f"--views={options.views}", f"--first={options.first}"]
    data = subprocess.check_output(command, env=os.environ | {"PYTHONPATH": f"{checkout}/src:{checkout}"})
    if options.keep:
        options.keep.write_bytes(lzma.compress(data))
    recordings = pickle.loads(data)
    found = [(recording["case"][0], one) for recording in recordings for one in continued(recording)]
    total = sum(len(recording["fingerprints"]) for recording in recordings)
    print(*found, f"from seed {options.first}: {len(found)} of {total} views differ", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
