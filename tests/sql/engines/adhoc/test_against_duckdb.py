"""Random queries must return what DuckDB returns. ODRADEK_SQL_SEED and ODRADEK_SQL_QUERIES repeat or lengthen the search."""

import os
import random

import duckdb

from odradek.sql.engines.adhoc.execution import Execution
from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.queries import translate_query
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.adhoc.sources import Scan
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types.schema import Column
from odradek.sql.language.types.sql_types import BIGINT, DOUBLE, STRING
from tests.sampling import random_seed

SEED = int(os.environ.get("ODRADEK_SQL_SEED") or random_seed())
QUERIES = int(os.environ.get("ODRADEK_SQL_QUERIES") or 40)
TABLES = ("T1", "T2", "T3")


class Table:
    columns = (Column("A", BIGINT), Column("B", BIGINT), Column("D", DOUBLE), Column("S", STRING))
    hidden = frozenset()
    is_declared = False

    def __init__(self, rows):
        self.rows = rows

    def scan(self, used, bounds):
        rows = [tuple(row[index] for index in used) for row in self.rows]
        return Scan("scan", lambda: (rows[start : start + 4] for start in range(0, len(rows), 4)))


class Generator:
    """Every relation has the columns of `Table`, so any of them can stand in FROM."""

    def __init__(self, rng):
        self.rng = rng
        self.alias_count = 0

    def pick(self, *choices):
        return self.rng.choice(choices)()

    def column(self, aliases, names):
        return f"{self.rng.choice(aliases)}.{self.rng.choice(names)}"

    def integer(self, aliases, depth=1):
        if depth == 0 or self.rng.random() < 0.6:
            return self.column(aliases, "ab")
        return self.pick(
            lambda: f"({self.integer(aliases, 0)} {self.rng.choice('+-*')} {self.rng.choice([self.integer(aliases, 0), 2])})",
            lambda: f"COALESCE({self.integer(aliases, 0)}, 0::BIGINT)",
            lambda: f"CASE WHEN {self.condition(aliases, 0)} THEN {self.integer(aliases, 0)} ELSE {self.integer(aliases, 0)} END",
        )

    def condition(self, aliases, depth=1):
        rng = self.rng
        if depth and rng.random() < 0.4:
            one, other = self.condition(aliases, depth - 1), self.condition(aliases, depth - 1)
            return rng.choice([f"({one} AND {other})", f"({one} OR {other})", f"(NOT {one})"])
        number, operator, negation = self.integer(aliases, depth), rng.choice(["=", "<>", "<", ">="]), rng.choice(["", "NOT "])
        return self.pick(
            lambda: f"{number} {operator} {rng.randrange(4)}",
            lambda: f"{number} {operator} {self.column(aliases, 'abd')}",
            lambda: f"{self.column(aliases, 'abds')} IS {negation}NULL",
            lambda: f"{number} {negation}IN (1, 3)",
            lambda: f"{number} {negation}BETWEEN 1 AND 2",
            lambda: f"{self.column(aliases, 's')} {negation}LIKE 'x%'",
        )

    def subquery_condition(self, aliases):
        source, inner = self.source(0)
        negation, number = self.rng.choice(["", "NOT "]), self.integer(aliases)
        where = self.condition([inner])
        if self.rng.random() < 0.6:
            where += f" AND {self.column([inner], 'ab')} = {self.column(aliases, 'abd')}"
        return self.pick(
            lambda: f"{negation}EXISTS (SELECT 1 FROM {source} WHERE {where})",
            lambda: f"{number} {negation}IN (SELECT {inner}.b FROM {source} WHERE {where})",
            lambda: f"{number} >= (SELECT {self.rng.choice(['COUNT', 'MAX'])}({inner}.a) FROM {source} WHERE {where})",
        )

    def source(self, depth):
        self.alias_count += 1
        alias = f"r{self.alias_count}"
        name = f"({self.query(depth - 1)})" if depth and self.rng.random() < 0.3 else self.rng.choice(TABLES)
        return f"{name} {alias}", alias

    def select(self, depth):
        rng = self.rng
        text, alias = self.source(depth)
        aliases = [alias]
        for _ in range(rng.choice([0, 0, 1, 1, 2])):
            source, alias = self.source(depth)
            kind = rng.choice(["INNER", "LEFT", "RIGHT", "FULL", "CROSS"])
            on = f"{self.integer(aliases)} {rng.choice('===<')} {self.column([alias], 'abd')}"
            aliases.append(alias)
            on += f" AND {self.condition(aliases)}" * (rng.random() < 0.5)
            text += f" {kind} JOIN {source}" + f" ON {on}" * (kind != "CROSS")
        conditions = [self.condition(aliases) for _ in range(rng.randrange(2))] + [self.subquery_condition(aliases)] * (rng.random() < 0.3)
        text += f" WHERE {' AND '.join(conditions)}" * bool(conditions)
        number, double, string = self.integer(aliases), self.column(aliases, "d"), self.column(aliases, "s")
        if rng.random() < 0.6:
            distinct = rng.choice(["", "DISTINCT "])
            return f"SELECT {distinct}{number} AS a, {self.integer(aliases)} AS b, {double} AS d, {string} AS s FROM {text}"
        total = rng.choice(["COUNT(*)", *(f"{name}{self.integer(aliases)})" for name in ("COUNT(", "COUNT(DISTINCT ", "SUM(", "MIN("))])
        others = f"{total}::BIGINT AS b, {rng.choice(['SUM', 'MAX'])}({double}) AS d"
        having = " HAVING COUNT(*) > 1" * (rng.random() < 0.3)
        return self.pick(
            lambda: f"SELECT {number} AS a, {others}, {string} AS s FROM {text} GROUP BY 1, {string}{having}",
            lambda: f"SELECT {number} AS a, {others}, MIN({string}) AS s FROM {text} GROUP BY {number}{having}",
            lambda: f"SELECT MAX({number}) AS a, {others}, MAX({string}) AS s FROM {text}{having}",
        )

    def query(self, depth):
        rng = self.rng
        text = self.select(depth)
        if rng.random() < 0.2:
            text += f" {rng.choice(['UNION', 'UNION ALL'])} {self.select(depth)}"
        if rng.random() < 0.3:
            # All columns are in the order, so that LIMIT is deterministic.
            keys = [f"{key} {rng.choice(['', 'DESC', 'NULLS FIRST', 'DESC NULLS FIRST'])}" for key in rng.sample("1234", 4)]
            text += f" ORDER BY {', '.join(keys)} LIMIT {rng.randrange(9)} OFFSET {rng.randrange(3)}"
        return text


def test_random_queries_agree_with_duckdb():
    rng, functions, oracle = random.Random(SEED), Functions(), duckdb.connect(config={"threads": 1})
    values = ([None, 0, 1, 2, 3], [None, 1, 2, 3], [None, 0.5, 1.0, 2.0], [None, "x", "xy", "z"])
    tables = {name: Table([tuple(map(rng.choice, values)) for _ in range(size)]) for name, size in zip(TABLES, (13, 6, 9), strict=True)}
    for name, table in tables.items():
        oracle.execute(f"CREATE TABLE {name} (a BIGINT, b BIGINT, d DOUBLE, s VARCHAR)")
        oracle.executemany(f"INSERT INTO {name} VALUES (?, ?, ?, ?)", table.rows)
    for _ in range(QUERIES):
        generator = Generator(rng)
        text = generator.query(1)
        if rng.random() < 0.2:
            text = f"WITH c AS ({generator.query(0)}) {text.replace('T3', 'c')}"
        run = Run()
        context = f"seed {SEED}: {text}"
        try:
            program = Program(functions, run)
            query = translate_query(parse_statement(text).query, lambda source: tables[source.name], program)
            found = [row for part in Execution(query, program, 0).tables() for row in rows_of(part, [one.type for one in query.columns])]
        except Exception as error:
            raise AssertionError(context) from error
        expected = oracle.execute(text).fetchall()
        if not text.rpartition(" ")[0].endswith("OFFSET"):
            found, expected = (sorted(rows, key=lambda row: [(value is None, value) for value in row]) for rows in (found, expected))
        assert (found, run.warnings()) == (expected, []), context
