"""Compares maintainers with each other and with DuckDB, after every batch of changes. A seed stands for one history and about ten views.

The maintainers of a view have different limits, and must agree in the bytes of their rows and in their counts of problems. Some apply the
changes, one recomputes in Python, and one recomputes in DuckDB. Those with random limits also apply changes in parts, and are stopped
and killed between batches. The generator's streams become tables here. A seed also selects a variant:

    plain     the rows must also equal those of a plain DuckDB query
    wide      the same, with decimals as wide as those of followed tables
    failing   some expressions divide by zero or overflow
    standard  the standard dialect, wide decimals and failing expressions, for the queries that it accepts

python -m tests.sql.engines.maintenance.comparison [--cases generated] [--seeds 200] [--first SEED]
"""

import argparse
import gc
import logging
import random
import re
import sys
import tempfile
import time
import traceback
from collections import Counter
from contextlib import ExitStack
from datetime import timedelta
from decimal import Decimal
from pathlib import Path

from odradek.sql.engines.maintenance.bulk import evaluation
from odradek.sql.engines.maintenance.limits import Limits
from odradek.sql.engines.maintenance.maintainer import can_maintain
from odradek.sql.engines.views.encoding import normalized
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.standard.revisions import FIRST_REVISION, LATEST_REVISION
from tests.sql.engines.maintenance.memory_tables import KSQLDB, STANDARD, MaintainedView, MemoryTable, planned, schema_of
from tests.sql.engines.views.comparison import clocks
from tests.sql.engines.views.comparison.cases import EPOCH, Case, as_number
from tests.sql.engines.views.comparison.histories import has_spike
from tests.sql.engines.views.comparison.oracle import Difference, differences, expected_rows
from tests.sql.engines.views.comparison.queries import generate
from tests.sql.engines.views.comparison.tpch import tpch_case

CASES = {"generated": lambda seed: generate(seed)[0], "tpch": tpch_case}
VARIANTS = ("plain", "wide", "failing", "standard")
BATCH_COUNT = 6
NEVER = 10**12
IN_PYTHON = Limits(duckdb_rows_min=NEVER, facts_per_group_min=NEVER)
IN_DUCKDB = Limits(duckdb_rows_min=0, facts_per_group_min=NEVER)


def random_limits(rng):
    return Limits(
        group_rows_max=rng.choice((0, 2, 5, NEVER, NEVER)),
        hot_rows_min=rng.choice((1, 2, 4, 256)),
        change_rows_max=rng.choice((20, 200, NEVER, NEVER, NEVER)),
        duckdb_rows_min=rng.choice((0, 15, NEVER, NEVER)),
        facts_per_group_min=rng.choice((0, 0, 1, NEVER)),
        spare_top_rows=rng.choice((0, 2, 1_000)),
        batch_rows=rng.choice((1, 3, 4_096)),
        state_memory_bytes=rng.choice((1_000, NEVER, NEVER, NEVER)),
        spool_memory_bytes=rng.choice((0, NEVER)),
        part_rows=rng.choice((4, 20, NEVER)),
    )


def as_tables(case):
    """Give the rows of each stream a key."""
    streams = {name for name, source in case.sources.items() if not source.key_count}
    sources = {
        name: source._replace(columns={"serial": "BIGINT"} | source.columns, key_count=1) if name in streams else source
        for name, source in case.sources.items()
    }
    changes = [change._replace(key=(number,)) if change.source in streams else change for number, change in enumerate(case.changes)]
    return case._replace(sources=sources, changes=changes)


def with_failures(text, rng):
    def failing(match):
        return rng.choice((f"(6 / {match[0]})", f"({match[0]} * 2000000000)", *[match[0]] * 8))

    return re.sub(r"\br\d+\.[ab]\b", failing, text)


def query_of(view):
    return view.statement.partition(") AS ")[2]


def at_time(view, now_ms):
    """Return the view whose batch query has this time. A bound of ROWTIME is a number there."""
    text = re.sub(r"(ROWTIME [<>]=? \{[^~]*~)(\d+)", lambda match: f"{match[1]}{int(match[2]) + now_ms - clocks.END_MS}", view.text)
    return view._replace(text=clocks.with_time(text, f"TIMESTAMP '{EPOCH + timedelta(milliseconds=now_ms)}'"))


class History:
    """The tables of a case, after a growing part of its changes."""

    def __init__(self, case, is_wide):
        self.schemas, self._rows = {}, {name: {} for name in case.sources}
        for name, source in case.sources.items():
            columns = {column: re.sub(r"DECIMAL\(\d+", "DECIMAL(64", kind) if is_wide else kind for column, kind in source.columns.items()}
            self.schemas[name.upper()] = schema_of(columns, source.key_count)

    def apply(self, changes):
        for change in changes:
            self._rows[change.source].pop(change.key, None)
            if change.values is not None:
                pairs = zip(self.schemas[change.source.upper()].columns, (*change.key, *change.values), strict=True)
                row = [normalized(column.type, value) if isinstance(value, Decimal) else as_number(value) for column, value in pairs]
                self._rows[change.source][change.key] = (*row, change.time_ms)
        return {name.upper(): MemoryTable(self.schemas[name.upper()], list(rows.values())) for name, rows in self._rows.items()}


def plans_of(case, variant, functions, schemas, counts):
    """Return the plans by view. `schemas` gets those of the views."""
    rng, plans = random.Random(case.seed), {}
    for view in case.views:
        text = with_failures(query_of(view), rng) if variant in ("failing", "standard") else query_of(view)
        try:
            plan = planned(text, schemas, functions)
        except SqlError, KeyError:
            # The comparison of Streams applications checks what the planner accepts.
            plan = None
        if plan is None or "RETENTION" in view.properties or not can_maintain(plan):
            counts["skipped"] += 1
        else:
            plans[view.name], schemas[view.name.upper()] = plan, plan.schema
    return plans


def disagreement(reference, other):
    expected, found = reference.result.weights(), other.result.weights()
    if expected != found:
        rows = reference.result.changes | other.result.changes
        wrong = [(rows[data][0], expected.get(data, 0), found.get(data, 0)) for data in rows if expected.get(data) != found.get(data)]
        return "other rows", f"rows with their expected and found weights: {wrong!s:.600}"
    expected, found = reference.maintainer.problem_counts, other.maintainer.problem_counts
    if expected != found:
        return "other problems", f"expected {expected}, found {found}"
    return None


def run(case, counts, variant=None):
    """Return the differences."""
    variant, case = variant or VARIANTS[case.seed % len(VARIANTS)], as_tables(case)
    rng = random.Random(case.seed)
    functions = STANDARD.with_settings({}, rng.randint(FIRST_REVISION, LATEST_REVISION)) if variant == "standard" else KSQLDB
    history = History(case, variant in ("wide", "standard"))
    plans = plans_of(case, variant, functions, history.schemas, counts)
    counts["views"] += len(plans)
    # The first version has many rows, so that the methods are chosen for real sizes.
    ends = sorted(rng.sample(range(rng.choice((0, len(case.changes) // 2)), len(case.changes)), BATCH_COUNT - 2))
    ends = sorted([*ends, ends[-1] + 1, len(case.changes)])
    times_ms = [*sorted(rng.sample(clocks.readings(rng), BATCH_COUNT - 1)), clocks.END_MS]
    restart_rng = random.Random(f"{case.seed} restarts")
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        maintained = {}
        for name, plan in plans.items():
            limit_rng = random.Random(f"{case.seed} {name}")
            limits = [IN_PYTHON, IN_DUCKDB, IN_PYTHON, random_limits(limit_rng), random_limits(limit_rng)]
            maintained[name] = [(each, MaintainedView(plan, functions, directory, each)) for each in limits]
            for _, view in maintained[name]:
                stack.callback(view.close)
        for start, end, now_ms in zip([0, *ends], ends, times_ms, strict=False):
            tables = history.apply(case.changes[start:end])
            for name, views in maintained.items():
                if difference := check_view(name, views, tables, now_ms, is_first=start == 0):
                    return [difference]
                for _, view in views[3:]:
                    interrupt(view, restart_rng, counts)
                tables[name.upper()] = views[0][1].as_table()
                counts["results with problems"] += bool(views[0][1].maintainer.problem_counts)
            if variant in ("plain", "wide"):
                found = check_oracle(case._replace(changes=case.changes[:end]), maintained, now_ms, counts)
                if found:
                    return found
        for views in maintained.values():
            for _, view in views:
                counts.update(view.outcomes)
    return []


def interrupt(view, rng, counts):
    """After a kill, the next change leads from an earlier version to the next one."""
    event = rng.choice(("nothing", "checkpoint", "clean stops", "kills"))
    if event in ("checkpoint", "clean stops"):
        view.save()
    if event in ("clean stops", "kills") and view.is_saved:
        view.restart()
        counts[event] += 1


def check_view(name, views, tables, now_ms, is_first):
    """The first two maintainers recompute, and the others advance."""
    for number, (limits, view) in enumerate(views):
        method = view.recompute if is_first or number < 2 else view.advance
        try:
            method(tables, now_ms)
            found = disagreement(views[0][1], view)
        except Exception as error:
            found = f"{type(error).__name__}: {error!s:.60}", "".join(traceback.format_exception(error)[-7:])
        if found:
            return Difference(name, found[0], f"{method.__name__} with {limits}: {found[1]}")
    return None


def check_oracle(case, maintained, now_ms, counts):
    """DuckDB's sums are not exact, so it cannot judge a version with a spike."""
    if any(has_spike(change.values) for change in case.final_changes() if "d" in case.sources[change.source].columns):
        return []
    views = [at_time(view, now_ms) for view in case.views if view.name in maintained]
    case = Case(case.seed, case.sources, case.changes, views)
    counts["comparisons with the oracle"] += len(views)
    return differences(case, expected_rows(case), {name: each[0][1].rows() for name, each in maintained.items()})


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--cases", choices=CASES, default="generated")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; random by default")
    parser.add_argument("--variant", choices=VARIANTS, help="by default, the seed selects it")
    options = parser.parse_args()
    gc.freeze()
    gc.set_threshold(100_000)
    counts = Counter()
    evaluation.log.setLevel(logging.INFO)
    evaluation.log.addFilter(lambda record: counts.update([f"jobs failed with {record.args[0]:.70}"]))
    for seed in range(options.first, options.first + options.seeds):
        case = CASES[options.cases](seed)
        for difference in run(case, counts, options.variant):
            counts["differences"] += 1
            (view,) = (view for view in case.views if view.name == difference.view)
            print(f"seed {seed}, {view.name}: {difference.symptom}\n{query_of(view)}\n{difference.details}\n", flush=True)
    summary = ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))
    print(f"seeds {options.first} to {seed} ({time.process_time():.0f} CPU s): {summary}")
    return bool(counts["differences"])


if __name__ == "__main__":
    sys.exit(main())
