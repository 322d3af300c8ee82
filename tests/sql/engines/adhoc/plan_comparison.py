"""Compares reused plans with new ones, on generated queries whose literals vary.

For a longer search, run `python -m tests.sql.engines.adhoc.plan_comparison SEED COUNT`.
It needs PostgreSQL, which lists the functions to generate.
"""

import random
import re
import sys
from collections import Counter

from odradek.sql.engines.adhoc.execution import Execution
from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.queries import translate_query
from odradek.sql.engines.adhoc.run import Run
from odradek.sql.engines.duck.storage import rows_of
from odradek.sql.errors import SqlError
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.fingerprints import fingerprint
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.serving.reads.planning import for_duckdb, translate
from odradek.sql.serving.reads.plans import PlanCache
from tests.sql.engines.adhoc.test_against_duckdb import Generator, Table
from tests.sql.standard.comparison import ZONES, Comparison, postgres
from tests.sql.standard.generator import COLUMNS, VALUES, quoted

_LITERAL = re.compile(r"'(?:[^']|'')*'|(?<![\w.])\d+(?![\w.])")
_NUMBERS = ("0", "1", "2", "3", "0", "1", "2", "3", "1.0", "1.50", "2e0", "NULL", "'2'")
_TEXTS = ("'x%'", "'%y'", "'_'", "'%%x%%'", "'10'", "''", "NULL")


class PlanComparison:
    def __init__(self, functions, table):
        self.functions, self.table = functions, table
        self.plans = PlanCache()

    def is_reused(self, text):
        """Assert that the cache changes nothing, and return whether it had a plan."""
        before = self.plans.reuse_count
        found = self.outcome(text, self.translate)
        expected = self.outcome(text, translate_query)
        assert found == expected, (text, found, expected)
        return self.plans.reuse_count > before

    def translate(self, query, sources, program):
        return translate(for_duckdb(query, self.functions, self.plans, "ann"), sources, program, self.plans)

    def outcome(self, text, translate):
        program = Program(self.functions, Run())
        try:
            query = translate(parse_statement(text, dialect=self.functions.dialect).query, lambda _: self.table, program)
            types = [column.type for column in query.columns]
            rows = [repr(row) for part in Execution(query, program, 1 << 28, user="ann").tables() for row in rows_of(part, types)]
        except SqlError as error:
            return type(error), error.message, error.position
        bounds = [use.bounds and fingerprint(use.bounds.conditions) for use in program.uses]
        return rows, program.run.warnings(), fingerprint(query.columns), bounds

    def vary(self, text, rng, counts):
        self.is_reused(text)
        counts["reused with the same text" if self.is_reused(text) else "bound again"] += 1
        for start in (text.rfind("WHERE"), text.find("WHERE")):
            varied = _with_other_literal(text, max(start, 0), rng)
            if varied != text:
                counts["reused with other literals" if self.is_reused(varied) else "bound again"] += 1


def _with_other_literal(text, start, rng):
    literals = [found for found in _LITERAL.finditer(text) if found.start() >= start]
    if not literals:
        return text
    chosen = rng.choice(literals)
    choices = _NUMBERS
    if chosen[0].startswith("'"):
        choices = [quoted(value) for values in VALUES.values() if chosen[0] in map(quoted, values) for value in values] or _TEXTS
    return text[: chosen.start()] + rng.choice(choices) + text[chosen.end() :]


def compare_ksqldb(seed, count):
    """Continue until `count` queries have reused a plan with other literals."""
    rng, counts, functions = random.Random(seed), Counter(), Functions()
    values = ([None, 0, 1, 2, 3], [None, 1, 2, 3], [None, 0.5, 1.0, 2.0], [None, "x", "xy", "z"])
    for _ in range(100 * count):
        table = Table([tuple(map(rng.choice, values)) for _ in range(7)])
        table.is_declared = rng.random() < 0.5
        generator = Generator(rng)
        text = f"WITH c AS ({generator.query(0)}) SELECT * FROM c WHERE {generator.condition(['c'])}"
        PlanComparison(functions, table).vary(text, rng, counts)
        if counts["reused with other literals"] >= count:
            break
    return counts


def compare_standard(connection, seed, count):
    """Like `compare_ksqldb`, with the generator of the standard dialect."""
    source, counts = Comparison(connection, seed), Counter()
    generator, rng = source.generator, source.generator.rng
    for number in range(100 * count):
        if number % 20 == 0:
            source._fill(rng.choice(ZONES))
        table = Table(source.rows)
        table.columns = source.columns
        name, kind = rng.choice(list(COLUMNS.items()))
        condition = f"{name} {rng.choice(['=', '<>', '<', '>='])} {quoted(rng.choice(VALUES[kind]))}"
        if rng.random() < 0.4:
            condition += f" {rng.choice(['AND', 'OR'])} ({generator.expression()[1]})::text > '1'"
        text = f"WITH t AS (SELECT * FROM base WHERE {condition}) SELECT * FROM ({generator.query()}) AS q LIMIT 100"
        # A series can have billions of rows.
        if "generate_series" not in text:
            PlanComparison(source.functions, table).vary(text, rng, counts)
        if counts["reused with other literals"] >= count:
            break
    return counts


if __name__ == "__main__":
    seed, count = map(int, sys.argv[1:])
    print("ksqlDB dialect:", dict(compare_ksqldb(seed, count)), flush=True)
    with postgres() as connection:
        print("standard dialect:", dict(compare_standard(connection, seed, count)))
