"""Compares views over streams with watermarks with DuckDB over the records that were not reported as late.

The streams are disordered, and have late records, records without a time, far-future times, and idle partitions that can resume.
Each run also checks which records are late, that no final row changes or precedes its view's committed time, and that each step's state
is within the bound that EXPLAIN shows: at the end, and without `--mode simulated` also after each commit.

python -m tests.sql.engines.views.comparison.event_time [--mode simulated] [--seeds 100] [--first SEED]
"""

import argparse
import asyncio
import logging
import random
import re
import sys
import tempfile
import time
from collections import Counter, defaultdict
from contextlib import ExitStack
from datetime import timedelta
from pathlib import Path
from unittest.mock import patch

from odradek.client import TopicPartition
from odradek.sql.engines.views.encoding import unpack
from odradek.sql.engines.views.event_time.idleness import FINAL_TIME, IDLE_STREAM_MS, Committed, IdleWatch
from odradek.sql.engines.views.event_time.late_records import late_count
from odradek.sql.engines.views.event_time.lateness import in_ms
from odradek.sql.engines.views.event_time.steps import IntervalJoinStep
from odradek.sql.engines.views.plan import ReadStep
from odradek.sql.engines.views.problems import total_counts
from odradek.sql.language.rows.source_rows import record_reader, source_columns
from odradek.sql.language.types.sql_types import TIMESTAMP_US
from odradek.sql.runtime.running.idle_partitions import IdlePartitions
from odradek.streams.errors import FatalError
from tests.simulator.cluster_simulation import ClusterPlan, cluster_scene
from tests.simulator.machine.world import World
from tests.simulator.record_simulation import run_scenario
from tests.simulator.streams_simulation import NODE_SETTINGS
from tests.sql.engines.views.circuits import SlowPacer
from tests.sql.engines.views.comparison import shuffled, simulated
from tests.sql.engines.views.comparison.cases import EPOCH, Case, Change, Source, View
from tests.sql.engines.views.comparison.histories import interleaved
from tests.sql.engines.views.comparison.oracle import differences, expected_rows
from tests.sql.engines.views.comparison.planning import DEFAULTS, Planned
from tests.sql.engines.views.comparison.state_bounds import LAST_ROWS_MAX, StateBounds
from tests.streams.plain_loop.runs import SINGLE_NODE

START_MS = 1_600_000_020_000
MINUTE_MS = 60_000
KEYS = (0, 1, 2)
# The last records of a stream have this key, which every query rejects. They close all windows.
END_KEY = -1
END_MS = START_MS + 3 * 86_400_000
FUTURE_MS = START_MS + 400 * 86_400_000
FINAL = "{ EMIT ON WINDOW CLOSE~}"
SMALL_LIMITS = shuffled.SMALL_LIMITS | {f"event_time.{name}.PAGE_ROWS": 2 for name in ("closers", "results", "session_aggregate")}
SMALL_LIMITS |= {f"event_time.interval_join.{name}": 2 for name in ("_BLOCK_ROWS", "_JOB_ROWS", "_BLOCKS_PER_PAGE", "_PAIRS_PER_PAGE")}


class TimedSource(Source):
    lateness_ms = 0

    @property
    def declaration(self):
        return super().declaration.replace(") WITH (", f", WATERMARK FOR t AS t - INTERVAL '{self.lateness_ms} milliseconds') WITH (")


def generate(seed):
    rng, sources, sequences = random.Random(seed), {}, []
    for name in ("a", "b"):
        source = sources[name] = TimedSource(name, "STREAM", {"id": "INT", "k": "INT", "x": "INT", "t": "TIMESTAMP"}, 0, rng.randint(1, 3))
        source.lateness_ms = rng.choice((0, 30_000, 2 * MINUTE_MS))
        sequences.append(list(_changes(rng, source)))
    views, is_standard = [], rng.random() < 0.7
    for number, (text, can_be_final) in enumerate(rng.sample(_queries(rng, is_standard=is_standard), 8)):
        is_final = can_be_final and rng.random() < 0.6
        views.append(View(f"v{number}", text + FINAL * is_final, f"PARTITIONS={rng.choice((1, 2, 3))}"))
    return Case(seed, sources, interleaved(rng, sequences), views, {"ksql.dialect": "standard" if is_standard else "ksqldb"})


def _changes(rng, source):
    """Times are multiples of 15 seconds, or a millisecond less, so that many are at the boundaries of windows and of the lateness."""
    partitions, time_ms = range(rng.randint(1, source.partitions)), START_MS

    def change(partition, values, at_ms):
        return Change(source.name, partition, min(at_ms or 0, END_MS), (), (*values, at_ms and EPOCH + timedelta(milliseconds=at_ms)))

    for number in range(rng.randint(30, 70)):
        time_ms += rng.choice((0, 15_000, 15_000, 30_000, MINUTE_MS)) + 120 * MINUTE_MS * (rng.random() < 0.02)
        delay_ms = rng.choice((0, 0, 0, 1, 15_000, source.lateness_ms, source.lateness_ms, source.lateness_ms + 1, 5 * MINUTE_MS))
        values, partition = (number, rng.choice(KEYS), rng.choice((None, 1, 2, 3, 5))), rng.choice(partitions)
        yield from [change(partition, values, None if rng.random() < 0.02 else time_ms - delay_ms)] * rng.choice((1, 1, 1, 1, 2))
        if number in (0, 20) and rng.random() < 0.5:
            yield change(partition, (number, END_KEY, 0), FUTURE_MS)
    # The other partitions are idle.
    yield from [change(partitions[0], (0, END_KEY, 0), END_MS)] * 2


def _queries(rng, *, is_standard):
    """Return queries, each with whether its rows can be final."""
    a, b = (f"(SELECT * FROM {name} WHERE k >= 0)" for name in rng.choice(("ab", "ba", "aa")))
    span, gap = f"INTERVAL '{rng.choice((1, 2, 5))} minutes'", rng.choice((30, 60))
    size = rng.choice((1, 2, 5))
    binned = f"{{DATE_BIN('{size} minutes', t, TIMESTAMP '2000-01-01')~time_bucket(INTERVAL '{size} minutes', t)}}"
    bucket = binned if is_standard else "DATE_TRUNC('minute', t)"
    calls = rng.choice(("COUNT(*) AS n, SUM(x) AS s", "COUNT(DISTINCT x) AS n, MAX(x) AS s", "COUNT(x) AS n, MEDIAN(x) AS s"))
    tumbling = f"SELECT k, {bucket} AS w, {calls} FROM {a} a GROUP BY k, {bucket}"
    near = rng.choice(
        (f"b.t BETWEEN a.t AND a.t + {span}", f"b.t > a.t - {span} AND b.t < a.t + {span}", f"b.t <= a.t AND a.t - {span} <= b.t")
    )
    on = f"a.k = b.k AND {near}"
    by_time = "PARTITION BY k ORDER BY t, id"
    frame = rng.choice(("2 PRECEDING AND CURRENT ROW", "UNBOUNDED PRECEDING AND CURRENT ROW", "3 PRECEDING AND 1 PRECEDING"))
    rank = rng.choice(("ROW_NUMBER", "RANK", "DENSE_RANK"))
    by_count = "n DESC, k" if rank == "ROW_NUMBER" else "n DESC"
    hops = f"(SELECT k, x, (epoch_ms(t) // 60000 - i) * 60000 AS WINDOWSTART FROM {a} a, range(3) r (i))"
    opens = f"CASE WHEN t - LAG(t) OVER (PARTITION BY k ORDER BY t) <= INTERVAL '{gap} seconds' THEN 0 ELSE 1 END"
    visits = f"(SELECT *, SUM(o) OVER (PARTITION BY k ORDER BY t) AS visit FROM (SELECT *, {opens} AS o FROM {a}))"
    timed = f"(SELECT k, x, t, UNIX_TIMESTAMP(t) AS ROWTIME FROM {a} a) a"
    hopping = f"{timed} WINDOW HOPPING (SIZE 3 MINUTES, ADVANCE BY 1 MINUTE) GROUP BY k"
    sessions = f"{timed} WINDOW SESSION ({gap} SECONDS) GROUP BY k"
    start, special = "WINDOWSTART", []
    if is_standard:
        start = "{(extract(epoch FROM window_start) * 1000)::bigint~WINDOWSTART}"
        hopping = f"HOP({a}, t, INTERVAL '1 minute', INTERVAL '3 minutes') GROUP BY k, window_start, window_end"
        sessions = f"SESSION(TABLE {a} PARTITION BY k, DESCRIPTOR(t), INTERVAL '{gap} seconds') GROUP BY k, window_start, window_end"
        filtered = sessions.replace(" GROUP BY", " WHERE x > 1 AND 6 / (x - 1) < 6 GROUP BY")
        ended = f"(SELECT *, MAX(t) OVER (PARTITION BY k, visit) + INTERVAL '{gap} seconds' AS window_end FROM {visits})"
        tumbled = f"TUMBLE({a}, t, INTERVAL '{size} minutes') GROUP BY window_end"
        special = [
            (f"SELECT k, window_end, {calls} FROM {{{filtered}~{ended} WHERE x > 2 GROUP BY k, window_end}}", True),
            (f"SELECT a.id, b.t FROM {a} a ASOF LEFT JOIN {b} b ON a.k = b.k AND a.t {rng.choice(('>', '>='))} b.t", True),
            (f"SELECT {{window_end~{bucket} + INTERVAL '{size} minutes'}} AS w, {calls} FROM {{{tumbled}~{a} GROUP BY 1}}", True),
        ]
    return [
        *special * 2,
        (tumbling, True),
        (f"SELECT COUNT(*) AS n FROM {a} a GROUP BY {bucket}", True),
        (f"SELECT DATE_TRUNC('hour', w) AS h, SUM(n) AS n, MAX(s) AS s FROM ({tumbling}) t GROUP BY DATE_TRUNC('hour', w)", True),
        (
            f"SELECT k, {start} AS w, {calls} FROM {{{hopping}~{hops} GROUP BY 1, 2}}",
            True,
        ),
        (f"SELECT k, MIN(t) AS w, {calls} FROM {{{sessions}~{visits} GROUP BY k, visit}}", True),
        (f"SELECT a.id, b.id AS other FROM {a} a JOIN {b} b ON {on}", True),
        (f"SELECT a.id, a.t, b.x FROM {a} a LEFT JOIN {b} b ON {on}", True),
        (f"SELECT COALESCE(a.t, b.t) AS t, a.id, b.x FROM {a} a FULL JOIN {b} b ON {on}", True),
        (f"SELECT a.id FROM {a} a WHERE NOT EXISTS (SELECT 1 FROM {b} b WHERE {on} AND b.x > 1)", True),
        (f"SELECT {bucket} AS w, COUNT(*) AS n FROM (SELECT a.t FROM {a} a LEFT JOIN {b} b ON {on}) j GROUP BY {bucket}", True),
        (f"SELECT l.w, l.k, r.k AS other FROM ({tumbling}) l JOIN ({tumbling}) r ON l.w = r.w AND l.n > r.n", True),
        (
            f"SELECT {bucket} AS w, COUNT(*) AS n FROM (SELECT t FROM {a} a UNION ALL SELECT t + {span} FROM {b} b) u GROUP BY {bucket}",
            True,
        ),
        (f"SELECT id, t FROM {a} a QUALIFY ROW_NUMBER() OVER (PARTITION BY k, {bucket} ORDER BY t, id) = 1", True),
        (
            f"SELECT k, w, n FROM ({tumbling}) t QUALIFY {rank}() OVER (PARTITION BY w ORDER BY {by_count}) <= 2",
            True,
        ),
        (f"SELECT id, SUM(x) OVER (PARTITION BY k, {bucket}) AS s FROM {a} a", True),
        (f"SELECT id, NTILE(2) OVER (PARTITION BY {bucket} ORDER BY id) AS s FROM {a} a", True),
        (f"SELECT id, LAG(x, {rng.randint(1, 3)}) OVER ({by_time}) AS s FROM {a} a", True),
        (f"SELECT id, LEAD(x, 2) OVER ({by_time}) AS s, {rank}() OVER ({by_time}) AS r FROM {a} a", False),
        (f"SELECT id, SUM(x) OVER ({by_time} ROWS BETWEEN {frame}) AS s FROM {a} a", True),
        (f"SELECT id, MAX(x) OVER (PARTITION BY k ORDER BY t RANGE BETWEEN {span} PRECEDING AND {span} FOLLOWING) AS s FROM {a} a", True),
        (f"SELECT k, w, SUM(n) OVER (PARTITION BY k ORDER BY w) AS s FROM ({tumbling}) t", True),
    ]


class Outcome:
    """What one view has reported and written."""

    def __init__(self, planned, name, settings=None):
        self.late, self.name, self.plan = set(), name, planned.plans[name]
        # The records that arrive after their partition can have been idle.
        self.delayed = set()
        self.built = self.plan.build(name, DEFAULTS.streams | (settings or {}), planned._environment, log=self._log)
        self.readers = [step for step in self.plan.view.steps if isinstance(step, ReadStep) and step.time]

    def _log(self, failure):
        dropped = re.fullmatch(r"Dropped the late record at offset (\d+) of (\w+)-(\d+)", failure.message)
        assert dropped, failure.message
        offset, topic, partition = dropped.groups()
        self.late.add((topic, int(partition), int(offset)))

    def problems(self, case, planned, topic_records, state_records, metadata):
        on_time = []
        for position, change in _positions(case):
            if position not in self.late:
                on_time.append(change)
        kept = case._replace(changes=on_time).only([self.name])
        in_us = [column.type == TIMESTAMP_US for column in self.plan.sink.visible_columns]
        rows = [
            tuple(value // 1_000 if is_in_us and value else value for value, is_in_us in zip(row, in_us, strict=True))
            for row in planned.rows(self.name, topic_records, [])
        ]
        found = [f"{difference.symptom}: {difference.details}" for difference in differences(kept, expected_rows(kept), {self.name: rows})]
        expected_late = {position for position in _late_positions(case) if position[0] in self.plan.topics}
        expected_late |= self.late & self._overtaken(case)
        if self.late != expected_late or late_count(total_counts(metadata)) != len(expected_late):
            found.append(f"wrong late records: {sorted(self.late ^ expected_late)}")
        if self.plan.sink.view.is_final and len(rows) != len(topic_records):
            found.append("a final row was changed")
        return found + list(self._leaks(state_records))

    def _overtaken(self, case):
        """The delayed records that precede an earlier record of the view's streams by more than their lateness."""
        times = {position: change.values[-1] for position, change in _positions(case) if change.source in self.plan.topics}
        newest = max((time for position, time in times.items() if time and position not in self.delayed), default=EPOCH)
        limits = {name: newest - timedelta(milliseconds=source.lateness_ms) for name, source in case.sources.items()}
        return {position for position in self.delayed if times[position] and times[position] < limits[position[0]]}

    def early_final_times(self, planned, records, final_times_ms):
        """`final_times_ms` has the time that the view has committed, by the number of records that it had written."""
        sink = self.plan.sink
        if sink.watermark is None:
            return
        read, index = record_reader(sink, planned._environment.formats), source_columns(sink).index(sink.event_time)
        times_ms = in_ms([read(record)[index] for record in records], sink.event_time.type)
        for count, final_ms in final_times_ms.items():
            if min(times_ms[count:], default=final_ms) < final_ms:
                yield f"a row precedes the committed time {final_ms}"

    def _leaks(self, records):
        entries = {(record.partition, record.key): record.value for record in records}
        counts = Counter(unpack(key[:1]) for (_, key), value in entries.items() if value is not None)
        for step in self.plan.view.steps:
            shown = step.state()
            # Each task stores the step's watermark, and the number of an interval join's last block.
            allowed = self.plan.partitions * (1 + isinstance(step, IntervalJoinStep)) + LAST_ROWS_MAX * len(KEYS) * ("last rows" in shown)
            if "until the watermark" in shown and counts[step.number] > allowed:
                yield f"a leak: {step.id} has {counts[step.number]} entries"
            if "without limit" in shown and step.kind != "VIEW":
                yield f"no bound: {step.id} {shown}"


def _positions(case):
    ends = Counter()
    for change in case.changes:
        yield (change.source, change.partition, ends[change.source, change.partition]), change
        ends[change.source, change.partition] += 1


def _late_positions(case):
    """A time counts if it is at most the lateness after one that counts, or is the earlier or the near later of two jumps in a row."""
    counted, jumps = defaultdict(list), {}
    for position, change in _positions(case):
        moment, partition = change.values[-1], position[:2]
        newest, previous = max(counted[partition], default=None), jumps.get(partition)
        lateness = timedelta(milliseconds=case.sources[change.source].lateness_ms)
        if moment is None or (newest and newest - moment > lateness):
            yield position
            continue
        jumps.pop(partition, None)
        if newest and moment - newest <= lateness:
            counted[partition].append(moment)
        else:
            is_ahead_of_timestamp = newest and previous == moment == EPOCH + timedelta(milliseconds=FUTURE_MS)
            if previous is not None and not is_ahead_of_timestamp:
                counted[partition] += [time for time in (previous, moment) if time - min(previous, moment) <= lateness]
            if moment not in counted[partition]:
                jumps[partition] = moment


class _Tasks(shuffled._Tasks):
    """Partitions become idle while others are still being read. The last records of one can arrive only after that."""

    def watch(self, outcome):
        self._watch, self._observed_ms = IdleWatch(outcome.readers, outcome.built.view.times, 5_000), 0
        self._read, self._output_topic, self.final_times_ms = Counter(), outcome.plan.sink.topic, {}
        self.bounds, self._changelog = StateBounds(outcome.plan.view.steps, len(KEYS)), f"{outcome.name}-state-changelog"
        topic, partition = self._delayed_from = self._rng.choice(sorted(log for log in self._owners if log.topic in outcome.plan.topics))
        log = self._logs[topic, partition]
        self._delayed = log[self._rng.randint(0, len(log)) :] if self._rng.random() < 0.4 else []
        del log[len(log) - len(self._delayed) :]
        outcome.delayed = {(topic, partition, record.offset) for record in self._delayed}

    def append_delayed(self):
        """The other partitions then need their last observations again."""
        if self._delayed:
            self._logs[self._delayed_from] += self._delayed
            self._delayed, self._rounds = [], 0

    def _started(self, task_id, metadata):
        task = super()._started(task_id, metadata)
        process = task.process

        def counting(topic, records):
            batch = list(records) if not topic.endswith("-repartition") else None
            self._read[TopicPartition(topic, task_id.partition)] += len(batch or ())
            process(topic, records if batch is None else batch)

        task.process = counting
        return task

    def _commit(self, task):
        super()._commit(task)
        if FINAL_TIME in task.context.offset_metadata:
            self.final_times_ms[len(self._logs[self._output_topic, 0])] = task.context.offset_metadata[FINAL_TIME]
        if task.stores:
            self.bounds.check(task.context.partition, self._logs[self._changelog, task.context.partition])
        elif self._rng.random() < 0.3:
            self._observe()
            if self._rng.random() < 0.2:
                self.append_delayed()

    def _observe(self):
        self._observed_ms += IDLE_STREAM_MS
        self._times_ms[0] += 5_000
        committed = {
            partition: Committed(self._read[partition], self._tasks[task_id].context.offset_metadata)
            for partition, task_id in self._owners.items()
        }
        ends = {partition: len(self._logs[partition]) for partition in self._owners}
        self._watch.observe(self._observed_ms, committed, ends, wall_clock_ms=END_MS + self._observed_ms)

    def _pass_time(self):
        """The last commits follow three observations, after which all partitions have the time of their stream."""
        self._rounds = getattr(self, "_rounds", 0) + 1
        if self._rounds > 3 and self._delayed:
            self.append_delayed()
            return dict.fromkeys(self._tasks)
        if self._rounds > 3:
            return {}
        self._observe()
        for task_id, task in self._tasks.items():
            self._tasks[task_id] = self._started(task_id, task.context.offset_metadata)
        self._times_ms[0] += 5_000
        return dict.fromkeys(self._tasks)


def run_shuffled(case, counts):
    planned, logs, found = Planned(case), defaultdict(list), {}
    for change in case.changes:
        shuffled._append(logs, change.source, change.partition, change.time_ms, *case.sources[change.source].encode(change), ())
    with ExitStack() as stack:
        for name, limit in SMALL_LIMITS.items() if case.seed % 2 else ():
            stack.enter_context(patch(f"odradek.sql.engines.views.{name}", limit))
        if case.seed % 3 == 0:
            stack.enter_context(patch("odradek.sql.engines.views.reader.COLUMN_RECORDS_MIN", 1))
        for name, plan in planned.plans.items():
            outcome, pacer = Outcome(planned, name), SlowPacer() if case.seed % 4 == 2 else None
            tasks = _Tasks(outcome.built.app, planned.topics, logs, random.Random(f"{case.seed} {name}"), pacer=pacer)
            tasks.watch(outcome)
            try:
                tasks.run(counts)
            except FatalError as error:
                found[name] = [f"the view failed: {error}"]
                tasks.append_delayed()
                continue
            written, state = (
                [record for index in range(plan.partitions) for record in logs[topic, index]]
                for topic in (plan.sink.topic, f"{name}-state-changelog")
            )
            found[name] = outcome.problems(case, planned, written, state, tasks.offset_metadata())
            found[name] += outcome.early_final_times(planned, written, tasks.final_times_ms)
            found[name] += sorted(tasks.bounds.problems)
            counts.update({"late records": len(outcome.late), "late and delayed records": len(outcome.late & outcome.delayed)})
            counts.update({"checks of a bound": tasks.bounds.check_count, "records written": len(written)})
    return found | {name: [f"rejected: {error}"] for name, error in planned.rejected.items()}


class _Cluster(simulated.Cluster):
    """Runs one view. Its servers share what their polls find."""

    async def _view(self, name):
        self._planned.application = lambda name, settings: self._application(name, settings)
        self._planned.rows = lambda name, records, metadata: (records, metadata)
        await super()._view(name)
        self._polling.cancel()
        del self._planned.rows
        if isinstance(self.results[name], Exception):
            self.results[name] = [repr(self.results[name])]
            return
        (records, metadata), changelog = self.results[name], f"{name}-state-changelog"
        self._planned.topics[changelog] = self._outcome.plan.partitions
        self.results[name] = self._outcome.problems(self._case, self._planned, records, await self._read(changelog), metadata)

    def _application(self, name, settings):
        self._outcome = Outcome(self._planned, name, settings)
        idle = IdlePartitions(self._admin, name, self._outcome.built.view, 5_000, lambda topic: None)

        async def poll():
            await idle.poll()
            await idle.run()

        self._polling = asyncio.ensure_future(poll())
        return self._outcome.built.app

    async def _caught_up(self, name, servers):
        await super()._caught_up(name, servers)
        await asyncio.sleep(IDLE_STREAM_MS / 1_000 + 10)
        return await super()._caught_up(name, servers)


def run_simulated(case, counts):
    """Runs the first view on the real runtime, with up to three servers that are killed."""
    world, case = World(case.seed), case.only(["v0"])
    scene = cluster_scene(world, ClusterPlan(brokers_count=1), NODE_SETTINGS | SINGLE_NODE | {"log.retention.ms": "-1"})
    with tempfile.TemporaryDirectory() as directory:
        cluster = _Cluster(case, scene, Path(directory))
        failure = run_scenario(world, cluster.run(), scene).failure
    counts.update({name: count for name, count in scene.counts.items() if "kills" in name or "servers" in name})
    return cluster.results if failure is None else {"v0": [failure[-1_500:]]}


def problems_of(seed, run=run_shuffled, counts=None):
    case, counts = generate(seed), Counter() if counts is None else counts
    found = run(case, counts)
    counts["queries"] += len(found)
    return [f"seed {seed}: {problem}\n  {view.statement}" for view in case.views for problem in found.get(view.name, ())]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mode", choices=("shuffled", "simulated"), default="shuffled")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; random by default")
    options, counts = parser.parse_args(), Counter()
    logging.disable(logging.WARNING)
    for seed in range(options.first, options.first + options.seeds):
        for problem in problems_of(seed, run_shuffled if options.mode == "shuffled" else run_simulated, counts):
            counts["problems"] += 1
            print(problem, flush=True)
    summary = ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))
    print(f"{options.seeds} seeds from {options.first} ({time.process_time():.0f} CPU s): {summary}")
    return bool(counts["problems"])


if __name__ == "__main__":
    sys.exit(main())
