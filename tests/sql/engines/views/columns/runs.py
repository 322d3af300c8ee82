"""Runs one view or persistent query on the production tasks without a broker, and kills tasks between batches.

The schedule depends only on the seed. With an odd seed, the tasks that read sources share a transaction, as those of a worker do.
After each commit of a task that reads a source, the other tasks catch up, so both paths pass
through the same states. A killed task loses its uncommitted output and log entries, and restores its stores from the changelogs.
"""

import random
from collections import Counter, defaultdict
from typing import NamedTuple

from odradek.client import partition_of_key
from odradek.client.consumer.core.record_block import RecordBlock
from odradek.records.batch import iterate_batches
from odradek.records.builder import encode_batch
from odradek.records.record import Record
from odradek.streams.assignment.partitions import lay_out_tasks
from odradek.streams.errors import error_handler
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.records import RunIterator
from odradek.streams.runtime.group.topology_topics import subtopology_topics
from odradek.streams.settings import StreamsSettings
from odradek.streams.testing.driver import TopicRecord
from odradek.tables.gathering import gather

NOW_MS = 1_800_000_000_000
HANDLERS = {"on_deserialization_error": "deserialization", "on_processing_error": "processing", "on_serialization_error": "production"}


class Commit(NamedTuple):
    offsets: dict
    metadata: dict
    partition_times: dict


def as_fetched(partition, records):
    """Return the records as the consumer delivers a backlog."""
    if any(record.timestamp_ms < 0 for record in records):
        return records
    encoded = [Record(0, record.timestamp_ms, record.key, record.value, tuple(record.headers)) for record in records]
    data = encode_batch(encoded, base_offset=records[0].offset)
    (gathered,) = gather(data, iterate_batches(data), first_offset=0, until_offset=records[-1].offset + 1)
    return RecordBlock.of(partition, gathered)


class Run:
    """`build` takes the function that receives the processing log, and returns the application."""

    def __init__(self, build, topics, partition_counts, seed):
        self.logs = defaultdict(list)
        # The committed entries of the processing log, by task.
        self.failures = defaultdict(list)
        self.kill_count = 0
        self._uncommitted_failures, self._current = defaultdict(list), None
        self._app = build(lambda failure: self._uncommitted_failures[self._current].append(failure))
        self._topology, self._seed = self._app.topology(), seed
        for topic in topics:
            for record in topic.records:
                self._append(topic.name, *record)
        parts = subtopology_topics(self._topology, StreamsSettings(self._app.application_id, {}))
        self._inputs = lay_out_tasks(parts, partition_counts).inputs
        self._owners = {partition: task_id for task_id, partitions in sorted(self._inputs.items()) for partition in sorted(partitions)}
        self._counts = dict(Counter(partition.topic for partition in self._owners)) | partition_counts
        self._sources = [partition for partition in self._owners if partition.topic in partition_counts]
        self.source_tasks = {self._owners[partition] for partition in self._sources}
        self.commits = {task_id: Commit(dict.fromkeys(partitions, 0), {}, {}) for task_id, partitions in self._inputs.items()}
        self._positions, self._tasks = {}, {}
        for task_id in self._inputs:
            self._start(task_id)

    def _append(self, topic, partition, *fields):
        self.logs[topic, partition].append(TopicRecord(topic, partition, len(self.logs[topic, partition]), *fields))

    def _start(self, task_id):
        part = next(part for part in self._topology.sub_topologies() if part.id == task_id.subtopology)
        names = {field: f"{kind}.exception.handler" for field, kind in HANDLERS.items()}
        handlers = {field: error_handler(name, self._app.settings[name]) for field, name in names.items()}
        group = self if self._seed % 2 and task_id in self.source_tasks else None
        environment = TaskEnvironment(now_ms=lambda: NOW_MS, partition_count=self._counts.__getitem__, commit_group=group, **handlers)
        task, commit = Task(self._topology, part, task_id.partition, environment), self.commits[task_id]
        self._current = task_id
        for store, topic in part.changelogs.items():
            task.restore(store, self.logs[topic, task_id.partition][: commit.offsets.get((topic, task_id.partition))])
        task.context.offset_metadata.update(commit.metadata)
        for topic, time_ms in commit.partition_times.items():
            task.set_partition_time(topic, time_ms)
        task.start()
        self._tasks[task_id] = task
        self._positions |= commit.offsets
        self._uncommitted_failures.pop(task_id, None)

    def _kill(self, task_id):
        self._tasks[task_id].close()
        self._start(task_id)
        self.kill_count += 1

    def _process(self, partition, count):
        self._current, start = self._owners[partition], self._positions[partition]
        task, batch = self._tasks[self._current], self.logs[partition][start : start + count]
        task.context.is_interrupted = False
        if partition.topic in self._topology.raw_input_topics() and start % 3 != 1:
            batch = as_fetched(partition, batch)
        task.process(partition.topic, remaining := RunIterator(batch), batch)
        self._positions[partition] += len(batch) - len(list(remaining))

    def _commit(self, task_id):
        self._current, task = task_id, self._tasks[task_id]
        task.flush()
        for topic, partition, key, value, time_ms, headers, _ in task.take_output():
            chosen = partition_of_key(key or b"", self._counts[topic]) if partition is None else partition
            self._append(topic, chosen, time_ms, key, value, tuple(headers))
        offsets = {partition: self._positions[partition] for partition in self._inputs[task_id]}
        self.commits[task_id] = Commit(offsets, dict(task.context.offset_metadata), dict(task.partition_times))
        self.failures[task_id] += self._uncommitted_failures.pop(task_id, [])

    def _waiting(self, partitions):
        return [partition for partition in partitions if self._positions[partition] < len(self.logs[partition])]

    def _catch_up(self, rng):
        internal = [partition for partition in self._owners if partition not in self._sources]
        while waiting := self._waiting(internal):
            for partition in waiting:
                while self._waiting([partition]):
                    self._process(partition, len(self.logs[partition]))
                if rng.random() < 0.1:
                    self._kill(self._owners[partition])
                else:
                    self._commit(self._owners[partition])

    def finish(self, batch_max):
        rng = random.Random(self._seed)
        while waiting := self._waiting(self._sources):
            partition = rng.choice(waiting)
            self._process(partition, rng.choice((1, rng.randint(1, batch_max), batch_max)))
            chance, later_rng = rng.random(), random.Random(rng.random())
            together = sorted(self.source_tasks) if self._seed % 2 else [self._owners[partition]]
            if chance < 0.12:
                for task_id in together:
                    self._kill(task_id)
            elif chance < 0.4 or not self._waiting([partition]):
                for task_id in together:
                    self._commit(task_id)
                self._catch_up(later_rng)
        for task_id in self._tasks:
            self._commit(task_id)
        self._catch_up(rng)
        return self
