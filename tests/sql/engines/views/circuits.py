"""Runs the tasks of a view without a broker, so that a test can choose each delivery and read the changelog."""

import json
import random
from collections import Counter, defaultdict
from dataclasses import replace

from odradek.sql.engines.streaming.environment import Environment
from odradek.sql.engines.views.doubts import DOUBT
from odradek.sql.engines.views.planning import plan_view
from odradek.sql.engines.views.problems import faults_of, total_counts, warnings_of
from odradek.sql.engines.views.sources import declared
from odradek.sql.engines.views.stored_plan import dump_plan, load_plan
from odradek.sql.engines.views.topology import build_view
from odradek.sql.language.catalog.model import Source
from odradek.sql.language.formats.codecs import QUOTES_DOCUMENTS, Formats
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement, parse_type
from odradek.sql.language.types.schema import Column, Schema
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.pacer import Pacer
from odradek.streams.processors.task import Task
from odradek.streams.runtime.positions.offset_metadata import encode_offset_metadata
from odradek.streams.testing.driver import TopicRecord

JSON = FormatSpec("JSON")
OUTPUT = FormatSpec("JSON", {QUOTES_DOCUMENTS: "true"})
NOW_MS = 1_800_000_000_000
REPARTITION, STATE = "v-changes-repartition", "v-state-changelog"
COLUMNS = {"K": "INT", "X": "BIGINT", "T": "STRING", "F": "DOUBLE", "D": "DECIMAL(6, 2)", "M": "MAP<STRING, INT>"}


def find_source(reference):
    """A and B are tables, S is a stream, and INFERRED is an undeclared topic."""
    name = reference.name
    columns = (Column("ID", parse_type("BIGINT"), "key"), *(Column(one, parse_type(text)) for one, text in COLUMNS.items()))
    source = Source(name, "TABLE" if name in "AB" else "STREAM", Schema(columns), name.lower(), FormatSpec("JSON", unwrap=True), JSON)
    return replace(declared(source), is_declared=name != "INFERRED")


def plan_of(text, functions=None, sources=find_source, **options):
    functions = functions or Functions()
    return plan_view(parse_statement(text + ";", dialect=functions.dialect).query, sources, functions, **options)


class SlowPacer(Pacer):
    """Every piece of work takes a minute, so a step's time budget ends after each."""

    def __init__(self):
        super().__init__()
        self.is_due = True

    def pause(self):
        self.busy_s += 60


class RunningView:
    def __init__(self, text, partitions=3, seed=0, pacer=None, **options):
        self._pacer = pacer or Pacer()
        self.plan, self.failures, self.rng = load_plan(dump_plan(plan_of(text, **options))), [], random.Random(seed)
        sink = Source("V", "TABLE", self.plan.schema, "out", OUTPUT, OUTPUT)
        environment = Environment(Formats(), options.get("functions") or Functions(), lambda name: None)
        self.built = build_view(self.plan, sink, partitions, "v", {}, environment, log=self.failures.append)
        self.logs, self.waiting, self.tasks, self.largest_commit = defaultdict(list), defaultdict(list), {}, 0
        self.now_ms = NOW_MS
        for partition in range(partitions):
            self.restart(REPARTITION, partition)

    def restart(self, topic, partition):
        topology, previous = self.built.app.topology(), self.tasks.get((topic, partition))
        (part,) = (one for one in topology.sub_topologies() if topic in one.source_topics)
        task = self.tasks[topic, partition] = Task(
            topology, part, partition, TaskEnvironment(now_ms=lambda: self.now_ms, pacer=self._pacer)
        )
        for store, changelog in part.changelogs.items():
            task.restore(store, [one for one in self.logs[changelog] if one.partition == partition])
        task.context.offset_metadata.update(previous.context.offset_metadata if previous else {})
        task.start()
        self._commit(task)

    def send(self, topic, key, value, partition=None, time=0):
        if topic in self.plan.topics:
            data = value if value is None or isinstance(value, bytes) else json.dumps(value).encode()
            self._append(topic, key % 2 if partition is None else partition, b"%d" % key, data, time)

    def _append(self, topic, partition, key, value, time, headers=()):
        self.logs[topic].append(record := TopicRecord(topic, partition, len(self.logs[topic]), time, key, value, headers))
        if topic in (REPARTITION, *self.plan.topics):
            self.waiting[topic, partition].append(record)

    def _commit(self, task):
        task.punctuate_wall_clock()
        task.flush()
        self.largest_commit = max(self.largest_commit, len(task.context.output))
        for record in task.take_output():
            # The recorded formats lack the state that other headers cause.
            self._append(*record[:5], [header for header in record[5] if header == DOUBT])

    def at(self, now_ms):
        self.now_ms = now_ms
        for task in self.tasks.values():
            self._commit(task)
        return self

    def step(self, count=None, restarts=False, only=None):
        """Let one task process records and commit. Return False if none has any."""
        if not (ready := [one for one, records in self.waiting.items() if records and only in (None, one[0])]):
            return False
        if (chosen := self.rng.choice(ready)) not in self.tasks or restarts:
            self.restart(*chosen)
        self.tasks[chosen].process(chosen[0], records := iter(self.waiting[chosen][:count]))
        self.waiting[chosen][:count] = records
        self._commit(self.tasks[chosen])
        return True

    def compacted(self, topic):
        while self.step():
            pass
        return {key: value for key, value in {(one.partition, one.key): one.value for one in self.logs[topic]}.items() if value}

    def rows(self):
        return list(map(Formats().reader(OUTPUT, self.plan.columns, "out", False), self.compacted("out").values()))

    def counts(self):
        self.rows()
        counts = Counter()
        for step_id, count in self.built.counts().items():
            counts[step_id.partition("-")[0]] += count
        return counts

    def _counts(self):
        self.rows()
        return total_counts(encode_offset_metadata(-1, task.context.offset_metadata) for task in self.tasks.values())

    def warnings(self):
        return [one.partition(". ")[0] for one in warnings_of(self._counts())]

    def faults(self):
        return [fault.text.partition(". ")[0] for fault in faults_of(self._counts())]
