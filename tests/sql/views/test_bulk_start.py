"""A generated view that starts from the copies of its tables ends with the state of one that reads every record."""

import os
import random
import re
from collections import Counter, defaultdict
from decimal import Decimal

import pytest

from odradek.client import partition_of_key
from odradek.sql.sources import copied_rows
from odradek.sql.views.encoding import pack, unpack
from odradek.sql.views.operators.change_table import ChangeTable
from odradek.sql.views.plan import AggregateStep, TableStep
from odradek.sql.views.problems import PENDING, ROWS_LOADED, ROWS_TO_LOAD, warnings_of
from odradek.streams.errors import FatalError
from odradek.streams.processors.node import TaskEnvironment
from odradek.streams.processors.task import Task
from odradek.streams.runtime.offset_metadata import GIVEN_START
from odradek.streams.testing.driver import TopicRecord
from tests.sampling import random_seed
from tests.sql.views.comparison.cases import View
from tests.sql.views.comparison.clocks import END_MS
from tests.sql.views.comparison.planning import Planned, without_documented_rejections
from tests.sql.views.comparison.queries import generate
from tests.sql.views.comparison.shuffled import SMALL_LIMITS
from tests.sql.views.table_copies import answer

CASES = int(os.environ.get("CASES", "2"))


def append(logs, topic, partition, time_ms, key, value, headers=()):
    logs[topic, partition].append(TopicRecord(topic, partition, len(logs[topic, partition]), time_ms, key, value, headers))


def exact_value(slot):
    """An exact sum is stored as text, and keeps the trailing zeros of values that were removed again."""
    if isinstance(slot, str) and re.fullmatch(r"-?[\d.]+(E[-+]\d+)?", slot):
        return Decimal(slot)
    return pack(slot)


class Backfill:
    """Runs a view's tasks in a random order, and kills some before their commits. `starts` are the offsets of the copies."""

    def __init__(self, planned, name, logs, starts, rng):
        self._plan, self._rng, self._partition_counts = planned.plans[name], rng, planned.topics
        built = planned.build(name)
        built.view.start.request = self._answer
        self._topology, self._changelog = built.app.topology(), f"{name}-state-changelog"
        self.logs = defaultdict(list, {address: list(records) for address, records in logs.items()})
        counts = {topic: planned.topics[topic] for topic in self._plan.topics} | {f"{name}-changes-repartition": self._plan.partitions}
        self._offsets = {(topic, index): starts.get((topic, index), 0) for topic, count in counts.items() for index in range(count)}
        self._metadata = {address: {GIVEN_START: offset} if offset else {} for address, offset in self._offsets.items()}
        self._tasks = {}
        self.kills_during_loads = 0
        while ready := [address for address in self._offsets if self._has_work(address)]:
            self._step(rng.choice(ready))

    def _answer(self, request):
        """Each copy has other offsets, as those of different servers do."""
        topic = request.step.source.topic
        logs = [self.logs[topic, index] for index in range(self._partition_counts[topic])]
        answer(request, [log[: self._rng.randint(request.offsets.get(index, 0), len(log))] for index, log in enumerate(logs)])

    def _has_work(self, address):
        return address not in self._tasks or self._offsets[address] < len(self.logs[address]) or self._metadata[address].get(PENDING)

    def _started(self, topic, partition):
        (part,) = (part for part in self._topology.sub_topologies() if topic in part.source_topics)
        task = Task(self._topology, part, partition, TaskEnvironment(now_ms=lambda: END_MS))
        for store, changelog in part.changelogs.items():
            task.restore(store, self.logs[changelog, partition])
        task.context.offset_metadata.update(self._metadata[topic, partition])
        task.start()
        return task

    def _step(self, address):
        task = self._tasks.pop(address, None) or self._started(*address)
        records = self.logs[address][self._offsets[address] :][: self._rng.randint(1, 12)]
        task.process(address[0], iter(records))
        # NOW() must not advance, so every punctuator runs early.
        for schedule in list(task.nodes["Compute"].wall_clock_punctuations.take_due(END_MS + 100)) if task.stores else ():
            schedule.callback(END_MS)
        task.flush()
        values = task.context.offset_metadata
        if self._rng.random() < (0.15 if ROWS_TO_LOAD in values else 0.01):
            self.kills_during_loads += bool(self._metadata[address].get(ROWS_LOADED))
            return
        for topic, index, key, value, time_ms, headers, _ in task.take_output():
            append(self.logs, topic, partition_of_key(key, self._plan.partitions) if index is None else index, time_ms, key, value, headers)
        self._tasks[address], self._metadata[address] = task, dict(values)
        self._offsets[address] += len(records)

    def _compacted(self, topic):
        latest = {(index, record.key): record.value for index in range(self._plan.partitions) for record in self.logs[topic, index]}
        return {key: value for key, value in latest.items() if value is not None}

    def outcome(self):
        """The rows, the warnings and the steps' entries. A copy has no replaced or deleted rows, so a table's entry counts by its row."""
        tables = {pack(step.number) for step in self._plan.view.steps if isinstance(step, TableStep)}
        groups = {pack(step.number) + pack(0) for step in self._plan.view.steps if isinstance(step, AggregateStep)}
        entries = {}
        for (partition, key), value in self._compacted(self._changelog).items():
            if key[:2] in groups:
                entries[partition, key] = list(map(exact_value, unpack(value)))
            elif key[:1] not in (*tables, pack(0)):
                entries[partition, key] = value
            elif key[:1] in tables and key[1]:
                entries[partition, key] = unpack(value)[1]
            elif key[:1] in tables and unpack(value)[-1][2]:
                entries[partition, key] = unpack(value)[-1]
        counts = Counter()
        for values in self._metadata.values():
            counts.update(values)
        assert ROWS_TO_LOAD not in counts
        warnings = [text for text in warnings_of(counts) if "retention" not in text]
        return self._compacted(self._plan.sink.topic), warnings, entries


def compare(case, more_records=()):
    """Return the number of kills during loads, and the last view's warnings."""
    sources = {name: source._replace(kind="DEBEZIUM") if source.key_count else source for name, source in case.sources.items()}
    planned = Planned(without_documented_rejections(case._replace(sources=sources), Counter()))
    rng, logs, kills = random.Random(case.seed), defaultdict(list), 0
    for record in more_records:
        append(logs, *record)
    for change in case.changes:
        append(logs, change.source, change.partition, change.time_ms, *sources[change.source].encode(change))
    ends = {address: len(records) for address, records in logs.items() if sources[address[0]].key_count}
    assert not planned.rejected
    for name in planned.plans:
        starts = {address: rng.choice([end, rng.randint(min(len(more_records), end), end)]) for address, end in ends.items()}
        bulk, by_row = Backfill(planned, name, logs, starts, rng), Backfill(planned, name, logs, {}, rng)
        for found, expected in zip(bulk.outcome(), by_row.outcome(), strict=True):
            assert found == expected, f"seed {case.seed}, {case.only([name]).views[-1].statement}"
        kills, logs = kills + bulk.kills_during_loads, by_row.logs
    return kills, bulk.outcome()[1]


@pytest.fixture(autouse=True)
def small_slices(monkeypatch):
    monkeypatch.setattr(copied_rows, "SLICE_ROWS", 3)


@pytest.mark.parametrize("number", range(CASES))
def test_state_equals_that_of_a_backfill_by_rows(number, monkeypatch):
    for name, limit in SMALL_LIMITS.items() if number % 2 else ():
        monkeypatch.setattr(f"odradek.sql.views.{name}", limit)
    compare(generate(random_seed() + number)[0])


def case_of(*queries):
    return generate(1)[0]._replace(views=[View(f"v{number}", text, "PARTITIONS=2") for number, text in enumerate(queries)])


def test_every_operator_survives_kills_during_a_load():
    case = case_of(
        "SELECT i.s, COUNT(DISTINCT p.a) AS n, MAX(p.m) AS m, MEDIAN(p.d) AS d FROM items i FULL JOIN pairs p ON i.a = p.id GROUP BY i.s",
        "SELECT id, SUM(b) OVER (ORDER BY id) AS total FROM items WHERE t < NOW()",
        "SELECT id, m FROM captured WHERE a IN (SELECT a FROM items) ORDER BY m, id LIMIT 3",
        "SELECT EXPLODE(l) AS item FROM pairs",
    )
    assert compare(case)[0] > 0


def test_keys_and_values_that_do_not_fit_give_the_same_warnings():
    records = [
        ("items", 0, 1, b'{"id":"x"}', b'{"op":"c","after":{"id":"x"},"source":{}}'),
        ("items", 0, 1, b'{"id":99}', b'{"op":"c","after":{"id":99,"a":"x","b":"x"},"source":{}}'),
    ]
    assert compare(case_of("SELECT id, a FROM items"), records)[1]


def test_a_view_fails_if_a_copy_is_no_longer_usable(monkeypatch):
    monkeypatch.setattr(Backfill, "_answer", lambda _, request: setattr(request, "failure", "its topic was truncated"))
    with pytest.raises(FatalError, match="cannot load the rows of ITEMS from the table's copy: its topic was truncated"):
        compare(case_of("SELECT id, a FROM items"))


def test_a_loaded_row_that_replaces_a_later_change_is_found(monkeypatch):
    monkeypatch.setattr(ChangeTable, "load", lambda table, keys, versions, _: table.accept(0, list(zip(keys, versions, strict=True))))
    with pytest.raises(AssertionError, match="seed 1"):
        compare(case_of(*["SELECT id, a, b, s FROM items"] * 8))
