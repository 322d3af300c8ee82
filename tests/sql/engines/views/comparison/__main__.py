"""Compares materialized views with DuckDB. A seed stands for one history and about ten queries.

A rejected query counts as a difference, unless `planning.DOCUMENTED_REJECTIONS` lists it.

python -m tests.sql.engines.views.comparison [--mode simulated] [--cases generated] [--seeds 200] [--first SEED]

Rows must be equal, except that the doubles of a query with an average, a variance or a quotient may differ by one part in 10**12, and
decimal quotients by their rounding. The query is rewritten for DuckDB where its SQL differs: in windows, retention, time zones, the types
of sums, and comparisons with NaN.
"""

import argparse
import gc
import logging
import random
import sys
import time
from collections import Counter, defaultdict

from odradek.sql.engines.views import reader
from tests.sql.engines.views.comparison import processes, replaced, shared, shuffled, simulated
from tests.sql.engines.views.comparison.large import large_case
from tests.sql.engines.views.comparison.oracle import differences, expected_rows
from tests.sql.engines.views.comparison.other_engines import ad_hoc_rows
from tests.sql.engines.views.comparison.planning import without_documented_rejections
from tests.sql.engines.views.comparison.queries import generate
from tests.sql.engines.views.comparison.shrinking import describe, shrink
from tests.sql.engines.views.comparison.streaming_syntax import syntax_case
from tests.sql.engines.views.comparison.tpch import tpch_case

MODES = {"shuffled": shuffled.run, "simulated": simulated.run, "shared": shared.run, "processes": processes.run, "replaced": replaced.run}
MODES["adhoc"] = ad_hoc_rows
CASES = {"generated": lambda seed: generate(seed)[0], "tpch": tpch_case, "large": large_case, "syntax": syntax_case}


def report(found, options):
    """Show the shortest queries with each symptom. Those that also differ without a broker are shrunk."""
    for symptom, examples in found.items():
        print(f"\n{len(examples)} times {symptom}:", *(f"{case.seed}/{one.view}" for case, one in examples[:12]))
        for case, difference in sorted(examples, key=lambda example: len(str(example[0].views)))[: options.examples]:
            can_shrink = options.cases == "generated" and options.tries
            shown = (
                shrink(case.seed, difference, lambda one: shuffled.run(one, Counter()), options.tries) if can_shrink else (case, difference)
            )
            print(describe(*shown), flush=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--mode", choices=MODES, default="simulated")
    parser.add_argument("--cases", choices=CASES, default="generated")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--first", type=int, default=random.randrange(1 << 30), help="the first seed; random by default")
    parser.add_argument("--views", nargs="+", help="run only these views, such as v3 or q17")
    parser.add_argument("--examples", type=int, default=1, help="the examples to show for each symptom")
    parser.add_argument("--tries", type=int, default=60, help="the attempts to shrink an example")
    parser.add_argument("--columns", action="store_true", help="read even a single record in columns")
    options = parser.parse_args()
    if options.columns:
        reader.COLUMN_RECORDS_MIN = 1
    logging.disable(logging.WARNING)
    gc.freeze()
    gc.set_threshold(100_000)
    found, counts = defaultdict(list), Counter()
    for seed in range(options.first, options.first + options.seeds):
        case = CASES[options.cases](seed)
        case = without_documented_rejections(case.only(options.views) if options.views else case, counts)
        expected = expected_rows(case)
        # An empty result proves little, so a case keeps only one of them.
        case = case.only(expected.keys() - [name for name, rows in expected.items() if not rows][1:])
        counts.update({"queries": len(case.views), "empty results": sum(not expected[view.name] for view in case.views)})
        for difference in differences(case, expected, MODES[options.mode](case, counts)):
            found[difference.symptom].append((case.only([difference.view]), difference))
        differing = sum(map(len, found.values()))
        summary = f"seeds {options.first} to {seed}: {differing} of {counts['queries']} queries differ ({time.process_time():.0f} CPU s)"
        if (seed - options.first) % 10 == 9:
            print(summary, file=sys.stderr)
    report(found, options)
    print(f"\n{summary};", ", ".join(f"{count} {name}" for name, count in sorted(counts.items()) if name != "queries"))
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
