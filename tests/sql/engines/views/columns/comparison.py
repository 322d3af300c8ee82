"""Runs generated views and persistent queries with and without columns, and compares their bytes. A seed has twelve queries.

python -m tests.sql.engines.views.columns.comparison [--seeds 200] [--first SEED]

For a view, it compares the final contents of the topic and of both stores, the committed counts of problems, and the processing log
of the reader tasks. For a persistent query, it compares every record of every topic, the partition times and the whole processing log.
A query that fails has to fail alike on both paths, and the last line lists such failures.
"""

import argparse
import logging
import random
import sys
import time
from collections import Counter, defaultdict
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from unittest.mock import patch

from odradek.sql.engines.adhoc import read_ahead
from odradek.sql.engines.streaming.environment import Environment, TopicInfo
from odradek.sql.engines.streaming.topology import build
from odradek.sql.engines.views import reader
from odradek.sql.engines.views.columns import decoding, routes, stages, states
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.catalog import Catalog
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.codecs import Formats
from odradek.sql.language.formats.registry import MemoryRegistry
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.language.types.sql_types import HEADERS_TYPE
from odradek.sql.runtime.ddl.commands import plan_command
from odradek.sql.runtime.ddl.view_query import ViewQueryPlan
from odradek.sql.runtime.server.settings import VIEW_SETTINGS, SqlSettings
from odradek.streams.errors import ProcessingError, SerializationError
from tests.sql.engines.views.columns.queries import Queries
from tests.sql.engines.views.columns.records import generate_topics
from tests.sql.engines.views.columns.runs import Run

VIEW_COUNT = 10
PERSISTENT_COUNT = 2
# One seed in so many has the default limits, and enough records for them.
LARGE_ONE_IN = 9
SMALL_LIMITS = {
    "sql.engines.views.reader.COLUMN_RECORDS_MIN": 2,
    "sql.engines.adhoc.bulk_decoding.RUN_RECORDS": 64,
    "sql.engines.adhoc.bulk_decoding.PIECE_RECORDS": 16,
    "sql.engines.views.columns.routes.VIEW_HELD_BYTES_MAX": 24 << 10,
    "sql.engines.views.columns.routes.UNCOMBINED_BYTES_MAX": 8 << 10,
    "sql.engines.views.columns.routes._ITEMS_PER_DELIVERY": 20,
    "streams.processors.task.READ_AHEAD_RECORDS_MIN": 2,
}
# What shows that a part of the column path has run: a function, and the test of its result.
EVIDENCE = {
    "decoded runs": (decoding.SourceDecoder, "_decode", lambda batch: batch is not None),
    "declined runs": (decoding.SourceDecoder, "_decode", lambda batch: batch is None),
    "batches staged in columns": (stages.ColumnStages, "apply", lambda staged: staged.is_finished),
    "batches left to the loop": (stages.ColumnStages, "apply", lambda staged: not staged.is_finished),
    "aggregated batches": (states.ColumnStates, "partials", lambda partials: partials is not None),
    "sums of doubles": (states, "_double_sums", bool),
    "sums of decimals": (states, "_decimal_sums", bool),
    "ranked batches": (routes, "leading_rows", len),
    "pooled batches": (routes.ColumnRoute, "_pooled_routes", lambda pooled: len(pooled) > 1),
    "runs of tables": (reader.TableReader, "_process_columns", lambda _: True),
    "runs read ahead": (read_ahead._ValueRows, "_decode", lambda pairs: pairs is not None),
}


class DeclaredTopics:
    """Plans and runs queries of these topics. `given` has the settings."""

    def __init__(self, given, registry, topics, *, seed=0, is_large=False):
        self.seed, self.is_large = seed, is_large
        self._settings = SqlSettings(VIEW_SETTINGS | {"ksql.dialect": "ksqldb"} | given)
        self._topics = topics
        self._partitions = {topic.name: topic.partitions for topic in self._topics}
        formats = Formats(registry).with_dialect(Dialect.of(given))
        self._environment = Environment(formats, Functions(), self._topic, self._settings.planning, infer_stream=self._inferred)
        self._catalog = Catalog()
        for topic in self._topics:
            self._catalog = self._command(topic.declaration).catalog
        self.declarations = [str(given), *(topic.declaration for topic in self._topics)]

    def _topic(self, name):
        return TopicInfo(self._partitions[name], 1) if name in self._partitions else None

    def _inferred(self, name):
        if name.lower() != "plain":
            return None
        events = self._catalog.source("EVENTS")
        schema = Schema((*events.schema.columns, Column("ROWHEADERS", HEADERS_TYPE, "headers")))
        return replace(events, name="plain", schema=schema, timestamp=None)

    def _command(self, text):
        statement = parse_statement(text, dialect=Dialect.of(self._environment.settings))
        return plan_command(statement, text, self._catalog, self._environment, 0)

    def plan(self, statement):
        """Raises SqlError."""
        command = self._command(statement)
        return command.start.plan, command.create_topic

    def outcome(self, plan, sink, counts, *, uses_columns):
        """Return what has to be equal on both paths, by name."""
        environment = replace(self._environment, open_read_ahead=read_ahead.open_read_ahead) if uses_columns else self._environment
        is_view = isinstance(plan, ViewQueryPlan)

        def application(log):
            arguments = "query", self._settings.streams, environment
            return (plan.build(*arguments, log=log) if is_view else build(plan, *arguments, log=log)).app

        with ExitStack() as stack:
            stack.enter_context(patch.object(reader, "has_column_libraries", lambda: uses_columns))
            for name, limit in () if self.is_large else SMALL_LIMITS.items():
                stack.enter_context(patch(f"odradek.{name}", limit))
            run = Run(application, self._topics, self._partitions | {sink.name: sink.partitions}, self.seed)
            try:
                run.finish(2_000 if self.is_large else 100)
            except (ProcessingError, SerializationError) as error:
                return {"failure": repr(error.__cause__)}
        counts["kills"] += run.kill_count * uses_columns
        counts["entries of the processing log"] += sum(map(len, run.failures.values())) * uses_columns
        written = {place: records for place, records in run.logs.items() if records and place[0] not in self._partitions}
        return _view_outcome(run, plan, written) if is_view else {"commits": run.commits, "log": repr(dict(run.failures))} | written


class Case(DeclaredTopics):
    def __init__(self, seed):
        rng, registry = random.Random(seed), MemoryRegistry(checks_compatibility=False)
        is_large, is_standard = seed % LARGE_ONE_IN == 0, rng.random() < 0.6
        given = {"ksql.dialect": "standard", "ksql.timezone": rng.choice(("UTC", "UTC", "Asia/Kathmandu"))} if is_standard else {}
        topics = generate_topics(rng, registry, 6_000 if is_large else 400, is_standard=is_standard)
        super().__init__(given, registry, topics, seed=seed, is_large=is_large)
        queries = Queries(rng, has_key=" KEY," in topics[0].declaration)
        self.statements = [queries.view(f"v{number}") for number in range(VIEW_COUNT)]
        self.statements += [queries.persistent_query(f"p{number}") for number in range(PERSISTENT_COUNT)]


def _view_outcome(run, plan, written):
    found = {}
    for (topic, partition), records in written.items():
        if not topic.endswith("-repartition"):
            latest = {record.key: record.value for record in records}
            found |= {(topic, partition, key): value for key, value in latest.items() if value is not None}
    for task_id, commit in run.commits.items():
        found["counts", task_id] = {name: count for name, count in commit.metadata.items() if count}
    entries = defaultdict(list)
    for task_id in run.source_tasks:
        for failure in run.failures[task_id]:
            entries["log", task_id, failure.kind, failure.step].append(repr(failure))
    # The flows into one step take turns by batch, and the two paths have different batches.
    shared_steps = {step.id for step in plan.view.steps if sum(len(side.flows) for side in step.inputs) > 1}
    return found | {name: sorted(texts) if name[-1] in shared_steps else texts for name, texts in entries.items()}


@contextmanager
def counted_evidence(counts):
    def counting(name, function, is_evidence):
        def call(*arguments):
            result = function(*arguments)
            counts[name] += bool(is_evidence(result))
            return result

        return call

    with ExitStack() as stack:
        for name, (owner, attribute, is_evidence) in EVIDENCE.items():
            stack.enter_context(patch.object(owner, attribute, counting(name, getattr(owner, attribute), is_evidence)))
        yield


def differences(seed, counts):
    """Yield a description of each query of a seed whose paths differ."""
    case = Case(seed)
    for statement in case.statements:
        try:
            plan, sink = case.plan(statement)
        except SqlError:
            counts["rejected queries"] += 1
            continue
        on_rows, on_columns = Counter(), Counter()
        with counted_evidence(on_rows):
            expected = case.outcome(plan, sink, on_rows, uses_columns=False)
        with counted_evidence(on_columns):
            actual = case.outcome(plan, sink, on_columns, uses_columns=True)
        assert not +on_rows, f"the row path has used columns: {on_rows}"
        counts.update(on_columns)
        counts["queries"] += 1
        if "failure" in expected:
            counts[f"queries that fail in rows with {expected['failure']}"] += 1
        counts["queries that used columns"] += bool(on_columns["decoded runs"] or on_columns["runs read ahead"])
        if differing := [name for name in expected | actual if expected.get(name) != actual.get(name)]:
            shown = (
                f"{differing[0]}\n  rows:    {_shown(expected, actual, differing[0])}\n  columns: {_shown(actual, expected, differing[0])}"
            )
            yield "\n".join([f"seed {seed}: {len(differing)} differences", *case.declarations, statement, shown])


def _shown(outcome, other_outcome, name):
    value, other = outcome.get(name), other_outcome.get(name)
    if isinstance(value, list) and isinstance(other, list):
        value = next((value[index:] for index, item in enumerate(value) if other[index : index + 1] != [item]), [])
    return repr(value)[:600]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seeds", type=int, default=200, help="how many seeds to run")
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; random by default")
    options = parser.parse_args()
    logging.disable(logging.WARNING)
    print(f"seeds from {options.first}", flush=True)
    counts, differing = Counter(), 0
    for seed in range(options.first, options.first + options.seeds):
        for description in differences(seed, counts):
            differing += 1
            print(description, end="\n\n", flush=True)
    print(f"{differing} of {counts.pop('queries')} queries differ ({time.process_time():.0f} CPU s);", dict(sorted(counts.items())))
    return bool(differing)


if __name__ == "__main__":
    sys.exit(main())
