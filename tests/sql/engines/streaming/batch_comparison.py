"""Compares the final table of generated persistent queries with DuckDB's batch result over the same records.

Each query runs on the real runtime and a simulated broker, on three partitions, and restarts once. Half of them have default settings.

python -m tests.sql.engines.streaming.batch_comparison [COUNT [FIRST_SEED]]
"""

import gc
import logging
import math
import random
import sys
from collections import defaultdict

import duckdb

from odradek.sql.language.rows.source_rows import key_reader
from tests.sql.engines.streaming.broker_runs import run_on_broker
from tests.sql.engines.streaming.generated_cases import generate

# Sums of doubles depend on the order of the rows.
RELATIVE_TOLERANCE = 1e-9


def final_table(case, output):
    formats, sink = case.engine.formats, case.engine.catalog.sources["RESULT"]
    read_key, read_value = key_reader(sink, formats), formats.reader(sink.value_format, sink.schema.values, sink.topic, False)
    # EMIT FINAL must write each window once.
    latest = {(one.partition, one.key, one.offset if "EMIT FINAL" in case.streaming else 0): one for one in output}
    return [read_key(one.key, ()) + read_value(one.value) for one in latest.values() if one.value is not None]


def unmatched(rows, others):
    """Return the rows that have no equal in `others`. Only the last column can be a double."""
    candidates, missing = defaultdict(list), []
    for *first, last in others:
        candidates[repr(first)].append(last)
    for *first, last in rows:
        values = candidates[repr(first)]
        if not values or not is_equal(last, values.pop()):
            missing.append((*first, last))
    return missing


def is_equal(one, other):
    return math.isclose(one, other, rel_tol=RELATIVE_TOLERANCE) if type(one) is type(other) is float else repr(one) == repr(other)


def difference(seed, oracle):
    case = generate(seed)
    expected = oracle.execute(case.batch).fetchall()

    def compare(output):
        found = final_table(case, output)
        missing, unexpected = unmatched(expected, found), unmatched(found, expected)
        return (missing or unexpected) and f"{len(missing)} missing {missing[:3]}\n  {len(unexpected)} unexpected {unexpected[:3]}"

    try:
        problem = compare(run_on_broker(seed, case, lambda output: not compare(output)))
    except Exception as error:
        problem = repr(error)[:600]
    return problem and f"seed {seed}, {case.formats}{', repaired' * bool(case.replacement)}: {case.streaming}\n  {problem}"


def differences(seeds):
    with duckdb.connect(config={"threads": 1}) as oracle:
        return [found for seed in seeds if (found := difference(seed, oracle))]


def main(count=1000, first=None):
    logging.disable(logging.WARNING)
    gc.freeze()
    gc.set_threshold(100_000)
    first = random.randrange(1 << 32) if first is None else first
    found = differences(range(first, first + count))
    print(*sorted(found, key=len), f"seeds from {first}: {len(found)} of {count} queries differ", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
