"""Runs generated ad hoc queries here and in the last release, and compares rows, column names, types and the presence of warnings.

python -m tests.sql.engines.adhoc.release_comparison RELEASE/.venv/bin/python [COUNT [SEED]]
DuckDB may also skip an expression whose value cannot affect the result, which omits that expression's warning.
Before 0.2.0, LEN and SUBSTRING counted an emoji as two characters under standard rules too.
"""

import asyncio
import json
import random
import subprocess
import sys

from odradek.client import Admin
from odradek.sql.errors import SqlError
from odradek.sql.serving.reads.running import QueryContext, run_query
from odradek.sql.testing.engine import MemoryEngine

VALUES = {
    "i": [0, 1, -7, 3, 2**31 - 1, -(2**31)],
    "l": [0, -1, 2, 1_700_000_000_123, 2**63 - 1, -(2**63)],
    "d": [0.0, 0.5, -2.5, 3.0, 1e308, 0.1],
    "m": [0, 1.25, -9.99, 9999.99],
    "s": ["", "a", "Ab%", "ß", "İ😀", "12", " 7", "1.5", "it's", "a\\b", "NaN", "a\nb"],
    "t": ["2026-01-31", "2024-02-29T23:59:59.5Z", "1969-12-31 23:59:59", "2026-03-29T02:30:00+02:00", "2026-02-30", "2026", "epoch"],
    "b": [True, False],
    "a": [[], [1, None], [3, 1, 3]],
    "o": [{"x": 1, "y": 2}, {"y": 2, "x": 1}, {"x": None}],
}
DECLARATION = (
    "CREATE STREAM declared (id INT, i INT, l BIGINT, d DOUBLE, m DECIMAL(6, 2), s STRING, t STRING, b BOOLEAN, a ARRAY<INT>, "
    "o MAP<STRING, INT>) WITH (KAFKA_TOPIC = 'awkward', VALUE_FORMAT = 'JSON')"
)
# For each kind of expression, its leaves and its compound forms.
GRAMMAR = {
    "I": ("i;l;2;-1;0;id", "({I} + {I});({I} - {I});({I} * {I});({I} / {I});({I} % {I});CAST({N} AS INT);CAST({S} AS BIGINT);LENGTH({S});"
          "LEN({S});a[{I}];COALESCE({I}::BIGINT, l);DATE_PART('{U}', {T});UNIX_TIMESTAMP({T});CASE WHEN {B} THEN {I} ELSE {I} END"),
    "N": ("d;m;i;1.5;2e0;(d / d);m::DECIMAL(50, 3)", "{I};({N} + {N});({N} * {N});({N} / {N});({N} - {I});ROUND({N});ABS({N});"
          "CAST({S} AS DOUBLE);CAST({N} AS DECIMAL(24, 2));CASE {I} WHEN 1 THEN {N} WHEN 2 THEN NULL ELSE {N} END"),
    "S": ("s;s;'a';'it''s';'ß'", "UCASE({S});LOWER({S});({S} || {S});CAST({N} AS STRING);SUBSTRING({S}, 2);IFNULL({S}, {S})"),
    "T": ("t::TIMESTAMP;FROM_UNIXTIME(l % 2000000000000);TIMESTAMP '2025-01-01'",
          "DATE_TRUNC('{U}', {T});({T} - INTERVAL '36' HOURS);{T}::DATE::TIMESTAMP"),
    "B": ("b;(i > 0);(d < 1)", "({N} {C} {N});({I} {C} {I});({S} {C} {S});({T} {C} {T});(t {C} {T});(NOT {B});({B} AND {B});({B} OR {B});"
          "({N} IS NULL);({I} IN (1, 2, i));({S} NOT IN ('a', '12'));({N} BETWEEN {N} AND {N});({S} LIKE '_%b');({S} LIKE 'a\\b')"),
    "C": ("=;<>;<;<=;>;>=;IS DISTINCT FROM;IS NOT DISTINCT FROM",) * 2,
    "U": ("year;quarter;month;week;day;hour;minute;second",) * 2,
    "K": ("a;o;b", "{I};{S};{B};{T};a;o;m;m::DECIMAL(50, 3)"),
    "A": ("COUNT(*)", "COUNT({N});COUNT(DISTINCT {K});SUM({I} % 1000);SUM(m);SUM(m::DECIMAL(50, 3));AVG(i);AVG(m);MIN({N});MAX({S});"
          "MAX({T});MEDIAN(i);STDDEV(i);VAR_POP(m);BOOL_OR({B});COLLECT_LIST({K});COLLECT_SET({S});LATEST_BY_OFFSET({K});"
          "EARLIEST_BY_OFFSET({N}, false);LATEST_BY_OFFSET(i, 2);TOPK({I}, 2);TOPKDISTINCT(s, 3);TOPK(i, s, 2);HISTOGRAM({S});"
          "STRING_AGG({S}, '-');ATTR({B});SUM_LIST(a);SUM(DISTINCT i);CORR(id, m);COUNT_DISTINCT({S})"),
}  # fmt: skip
QUERIES = (
    *["SELECT {I}, {N}, {S}, {T}, {B}, {B} FROM @ ORDER BY id"] * 3,
    "SELECT * FROM @ WHERE {B} ORDER BY {N} DESC LIMIT 20",
    *["SELECT {K} k, {A}, {A}, {A} FROM @ GROUP BY 1 ORDER BY MIN(id)"] * 2,
    "SELECT {A}, {A}, {A} FROM @ WHERE {B} AND id IN (SELECT id * 2 FROM @)",
    "SELECT WINDOWSTART, WINDOWEND, {A} FROM @ WINDOW HOPPING (SIZE 9 SECONDS, ADVANCE BY 4 SECONDS) ORDER BY 1",
    "SELECT id, EXPLODE(a), EXPLODE(ARRAY[{S}, 'x']) FROM @ ORDER BY id",
    "SELECT x.id, y.id FROM (SELECT id, {N} k FROM @) x LEFT JOIN (SELECT id, {N} k FROM @) y ON x.k {C} y.k ORDER BY 1, 2",
    "WITH c AS (SELECT id, {K} k FROM @) SELECT COUNT(*), SUM(x.id) FROM c x JOIN c y ON x.k = y.k",
    "SELECT {I} NOT IN (SELECT {I} FROM @), (SELECT {A} FROM @ WHERE i = x.l) FROM @ x ORDER BY id",
    "SELECT {I} FROM @ UNION SELECT m FROM @ UNION SELECT NULL ORDER BY 1",
)


def records(rng):
    return [{"id": n} | {name: rng.choice([None, *values]) for name, values in VALUES.items()} for n in range(40)]


def expanded(template, rng, depth=2):
    class Forms(dict):
        def __missing__(self, kind):
            return expanded(rng.choice(GRAMMAR[kind][depth > 0 and rng.random() < 0.85].split(";")), rng, depth - 1)

    return template.format_map(Forms())


def comparable(value):
    """Doubles keep 12 digits, because statistics depend on the order of their additions."""
    if isinstance(value, dict):
        return {repr(key): comparable(one) for key, one in value.items()}
    if isinstance(value, list | tuple):
        return list(map(comparable, value))
    return f"{value:.12g}" if isinstance(value, float) else repr(value)


def outcomes(bootstrap, queries):
    engine = MemoryEngine()
    engine.run(DECLARATION)

    async def outcome(query, context):
        try:
            async with await run_query(engine.parse(query).query, context) as result:
                rows = [comparable(row) async for batch in result for row in batch]
            return {"columns": list(map(str, result.columns)), "rows": rows, "warns": bool(result.warnings)}
        except SqlError as error:
            return {"error": error.message}

    async def run_all():
        async with Admin(bootstrap) as admin:
            context = QueryContext(catalog=engine.catalog, formats=engine.formats, functions=engine.functions, admin=admin)
            return [await outcome(query, context) for query in queries]

    return asyncio.run(run_all())


def main(release_python, count="500", seed=None):
    from odradek.testing import Kafka
    from tests.sql.engines.adhoc.conftest import Cluster

    rng = random.Random(seed := seed or str(random.randrange(1 << 32)))
    values = records(rng)
    queries = [expanded(rng.choice(QUERIES), rng).replace("@", rng.choice(["awkward", "declared"])) for _ in range(int(count))]
    differences = rejected = 0
    with Kafka() as kafka:
        Cluster(kafka).fill("awkward", values, timestamps=[1_700_000_000_000 + 700 * n for n in range(len(values))])

        def in_release(texts):
            return json.loads(subprocess.check_output([release_python, __file__], input=json.dumps([kafka.bootstrap, texts]), text=True))

        for query, old, new in zip(queries, in_release(queries), outcomes(kafka.bootstrap, queries), strict=True):
            rejected += "error" in old
            if "error" not in old and old != new:
                differences += 1
                part = next(name for name in new if old.get(name) != new[name])
                pairs = zip(old["rows"], new["rows"], strict=False) if part == "rows" else ()
                shown = next((pair for pair in pairs if pair[0] != pair[1]), (old.get(part), new[part]))
                print(f"{query}\n  {part}: {shown[0]!s:.300} became {shown[1]!s:.300}", flush=True)
    print(f"seed {seed}: {differences} of {len(queries) - rejected} queries differ; the release rejected another {rejected}")
    return bool(differences)


if __name__ == "__main__":
    if sys.argv[1:]:
        sys.exit(main(*sys.argv[1:]))
    json.dump(list(outcomes(*json.load(sys.stdin))), sys.stdout)
