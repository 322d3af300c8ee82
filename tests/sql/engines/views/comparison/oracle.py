"""Computes the expected rows with plain DuckDB, and compares a view's rows with them."""

import math
import re
import traceback
from collections import Counter
from decimal import Decimal
from functools import cache
from pathlib import Path
from typing import NamedTuple

import duckdb
import pyarrow as pa

from tests.sql.engines.views.comparison.cases import as_number

# Only averages, variances, interpolations and quotients are rounded. The results of other queries must be identical.
ROUNDED = re.compile(r"(AVG|VAR_POP|STDDEV_SAMP)\(|_CONT\(.*0\.(9|33)\)| / ", re.IGNORECASE)
RELATIVE_TOLERANCE = 1e-12


class Difference(NamedTuple):
    """Differences are grouped by their `symptom`."""

    view: str
    symptom: str
    details: str


@cache
def _database():
    """DuckDB 2.0.1's statistics propagation can drop a LIMIT (seed 13979044)."""
    return duckdb.connect(config={"threads": 1, "autoinstall_known_extensions": False, "disabled_optimizers": "statistics_propagation"})


def expected_rows(case):
    """Return each view's rows, or DuckDB's error."""
    results, changes = {}, case.final_changes()
    with _database().cursor() as database:
        for name, source in case.sources.items():
            columns = source.columns | {"rowtime": "BIGINT"}
            listed = ", ".join(map(" ".join, columns.items())).replace("ARRAY<INT>", "INT[]").replace("TIMESTAMPTZ", "TIMESTAMP")
            database.execute(f"CREATE TEMP TABLE {name} ({listed})")
            if rows := [(*one.key, *one.values, one.time_ms) for one in changes if one.source == name]:
                database.register("loaded", pa.table(list(map(list, zip(*rows, strict=True))), list(columns)))
                database.execute(f"INSERT INTO {name} FROM loaded")
        for view in case.views:
            try:
                results[view.name] = database.execute(f"CREATE TEMP TABLE {view.name} AS {view.batch_query}; FROM {view.name}").fetchall()
            except duckdb.Error as error:
                results[view.name] = error
    if any(isinstance(one, duckdb.InternalException | duckdb.FatalException) for one in results.values()):
        # The database is unusable after such an error.
        _database.cache_clear()
    return results


def differences(case, expected, found):
    """`found` has each view's rows, or the error that rejected or stopped it."""
    return [one for view in case.views if (one := _difference(view, expected[view.name], found[view.name]))]


def _difference(view, expected, found):
    for who, result in (("DuckDB", expected), ("the view", found)):
        if isinstance(result, Exception):
            summary = re.sub(r"\d+|`.*?`", "_", str(result).partition("\n")[0])[:70]
            return Difference(view.name, f"{who} failed: {type(result).__name__}: {summary}", _with_origin(result))
    expected, found = (Counter(tuple(map(_comparable, row)) for row in rows) for rows in (expected, found))
    missing, unexpected = list((expected - found).elements()), list((found - expected).elements())
    for row in list(missing) if ROUNDED.search(view.text) else ():
        if close := next((one for one in unexpected if len(one) == len(row) and all(map(_is_close, row, one))), None):
            missing.remove(row)
            unexpected.remove(close)
    if not (missing or unexpected):
        return None
    details = f"of {expected.total()} rows, {len(missing)} missing {missing!s:.300}, {len(unexpected)} unexpected {unexpected!s:.300}"
    return Difference(view.name, "wrong rows", details)


def _with_origin(error):
    while error.__cause__ is not None:
        error = error.__cause__
    frames = traceback.extract_tb(error.__traceback__)[-4:]
    return f"{error!r:.500} at {', '.join(f'{Path(one.filename).name}:{one.lineno}' for one in frames)}"


def _comparable(value):
    if isinstance(value, list):
        return tuple(value)
    if isinstance(value, bool) or (isinstance(value, float) and math.isnan(value)):
        return str(value).encode()
    return as_number(value)


def _is_close(expected, found):
    """DuckDB divides decimals as doubles, and we round their quotient to its scale."""
    if isinstance(expected, float) and isinstance(found, float | Decimal):
        rounding = 10.0 ** found.as_tuple().exponent / 2 if isinstance(found, Decimal) else 0
        return math.isclose(expected, found, rel_tol=RELATIVE_TOLERANCE, abs_tol=rounding)
    return expected == found
