"""Runs views on the production tasks without a broker. Partitions deliver in a random order, and tasks restart from their changelogs.

Each commit is also checked against `published`, which adds faults that end.
"""

import random
from collections import Counter, defaultdict
from contextlib import ExitStack
from unittest.mock import patch

from odradek.client import partition_of_key
from odradek.sql.engines.views.problems import HELD
from odradek.streams.assignment.partitions import lay_out_tasks
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.pacer import Pacer
from odradek.streams.processors.task import Task
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.runtime.positions.offset_metadata import encode_offset_metadata
from odradek.streams.settings import StreamsSettings
from odradek.streams.testing.driver import TopicRecord
from tests.sql.engines.views.circuits import SlowPacer
from tests.sql.engines.views.comparison import clocks, published
from tests.sql.engines.views.comparison.planning import Planned

NOW_MS = 1_800_000_000_000
TURNS_MAX = 100_000
# With these limits, a few rows are enough to interrupt a job and to queue input behind it.
SMALL_LIMITS = {"scheduling.ROWS_PER_RUN": 5, "operators.join._CHANGES_PER_JOB": 2, "operators.window.MARGIN_ROWS": 1}
SMALL_LIMITS |= {"operators.input_buffers.PAGE_KEYS": 2, "operators.aggregate.PAGE_KEYS": 2, "publisher._PAGE_ROWS": 2}
SMALL_LIMITS |= {f"operators.{name}.PAGE_ROWS": 2 for name in ("join", "top", "result", "aggregate", "clock", "window", "deferred")}


def run(case, counts):
    with ExitStack() as stack:
        for name, limit in SMALL_LIMITS.items() if case.seed % 2 and len(case.changes) < 1_000 else ():
            stack.enter_context(patch(f"odradek.sql.engines.views.{name}", limit))
        return _results(case, counts)


def _results(case, counts):
    planned, logs = Planned(case), defaultdict(list)
    for record in published.records_with_faults(case):
        _append(logs, *record, ())
    results = dict(planned.rejected)
    pacer = SlowPacer() if case.seed % 4 == 2 and len(case.changes) < 1_000 else Pacer()
    for name, plan in planned.plans.items():
        try:
            rng = random.Random(f"{case.seed} {name}")
            built, times_ms = planned.build(name), clocks.readings(rng) if plan.view.uses_clock else [NOW_MS]
            tasks = _Tasks(built.app, planned.topics, logs, rng, times_ms, pacer, published.Guard(built.view, plan.sink.topic, counts))
            tasks.run(counts)
            records = [one for index in range(plan.partitions) for one in logs[plan.sink.topic, index]]
            results[name] = planned.rows(name, records, tasks.offset_metadata())
        except Exception as error:
            results[name] = error
    return results


def _append(logs, topic, partition, *rest):
    logs[topic, partition].append(TopicRecord(topic, partition, len(logs[topic, partition]), *rest))


class _Tasks:
    def __init__(self, app, topics, logs, rng, times_ms=(NOW_MS,), pacer=None, guard=None):
        self._guard = guard
        self._pacer = pacer or Pacer()
        self._times_ms = list(times_ms)
        self._topology, self._logs, self._rng = app.topology(), logs, rng
        self._inputs = lay_out_tasks(subtopology_topics(self._topology, StreamsSettings(app.application_id, {})), topics).inputs
        self._owners = {partition: task for task, partitions in self._inputs.items() for partition in sorted(partitions)}
        self._counts = dict(Counter(one.topic for one in self._owners)) | topics
        self._cache_bytes = rng.choice((0, 3_000, 10 << 20, 10 << 20))
        self._tasks = {one: self._started(one, {}) for one in self._inputs}

    def _started(self, task_id, metadata):
        part = next(one for one in self._topology.sub_topologies() if one.id == task_id.subtopology)
        environment = TaskEnvironment(
            now_ms=lambda: self._times_ms[0], partition_count=self._counts.__getitem__, cache_bytes_max=self._cache_bytes, pacer=self._pacer
        )
        task = Task(self._topology, part, task_id.partition, environment)
        for store, topic in part.changelogs.items():
            task.restore(store, self._logs[topic, task_id.partition])
        task.context.offset_metadata.update(metadata)
        task.start()
        return task

    def run(self, counts):
        """Some tasks are much slower than others, so removals overtake their insertions."""
        rng, positions, uncommitted = self._rng, dict.fromkeys(self._owners, 0), dict.fromkeys(self._tasks)
        speeds = {one: rng.choice((1, 1, 8)) * (4 if one.topic.endswith("-repartition") else 1) for one in positions}
        batch_max = rng.choice((2, 5, 12)) + sum(len(self._logs[one]) for one in positions) // 50
        # For a clearance, the sources wait until all changes have had their effect.
        is_clearing = False
        for _ in range(TURNS_MAX):
            is_clearing = is_clearing or (self._guard is not None and bool(self._guard.requests) and rng.random() < 0.1)
            if len(self._times_ms) > 1 and rng.random() < 0.04:
                del self._times_ms[0]
            waiting = [partition for partition, offset in positions.items() if offset < len(self._logs[partition])]
            if waiting := [partition for partition in waiting if not is_clearing or partition.topic.endswith("-repartition")]:
                (partition,) = rng.choices(waiting, [speeds[one] for one in waiting])
                task_id, start = self._owners[partition], positions[partition]
                batch, task = self._logs[partition][start : start + rng.randint(1, batch_max)], self._tasks[task_id]
                task.context.is_interrupted, uncommitted[task_id] = False, None
                task.process(partition.topic, remaining := iter(batch))
                positions[partition] += len(batch) - len(list(remaining))
            elif not uncommitted and (is_clearing or self._holding_tasks()):
                assert self._guard.clear(self.offset_metadata()) or is_clearing, "the view holds its output for good"
                is_clearing, uncommitted = False, dict.fromkeys(self._tasks)
            elif not uncommitted and not (uncommitted := self._pass_time()):
                return
            if not waiting or rng.random() < 0.7:
                del uncommitted[task_id := rng.choice(list(uncommitted))]
                self._commit(task := self._tasks[task_id])
                if task.stores and rng.random() < 0.05:
                    self._tasks[task_id] = self._started(task_id, task.context.offset_metadata)
                    counts["restarts"] += 1
        raise AssertionError("the view has not caught up")

    def _holding_tasks(self):
        return [task for task in self._tasks.values() if HELD in task.context.offset_metadata]

    def _pass_time(self):
        """Advance the clock of idle tasks, and return those that have to follow it. The last time has no tick unless they restart."""
        behind = [one for one, task in self._tasks.items() if task.context.offset_metadata.get("view:clock", NOW_MS) < clocks.END_MS]
        if len(self._times_ms) > 1:
            del self._times_ms[0]
        else:
            self._tasks |= {one: self._started(one, self._tasks[one].context.offset_metadata) for one in behind}
        return dict.fromkeys(behind)

    def _commit(self, task):
        task.punctuate_wall_clock()
        task.flush()
        output = task.take_output()
        if self._guard is not None:
            self._guard.check_commit(task, output)
        for topic, index, key, value, time_ms, headers, _ in output:
            _append(self._logs, topic, partition_of_key(key, self._counts[topic]) if index is None else index, time_ms, key, value, headers)

    def offset_metadata(self):
        return [encode_offset_metadata(-1, task.context.offset_metadata) for task in self._tasks.values()]
