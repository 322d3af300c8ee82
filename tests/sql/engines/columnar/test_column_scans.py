"""Filters on columns against the generated code, on values at the limits of their types."""

import asyncio
import math
import random
from decimal import Decimal

import pytest

from odradek.sql.engines.columnar.column_copy import ColumnCopy
from odradek.sql.engines.columnar.space import CopySpace
from odradek.sql.errors import SqlError
from odradek.sql.language.catalog.model import Source, ViewInfo
from odradek.sql.language.dialect import Dialect
from odradek.sql.language.formats.spec import FormatSpec
from odradek.sql.language.functions.registry import Functions
from odradek.sql.language.syntax.parser import parse_statement
from odradek.sql.language.types import sql_types as t
from odradek.sql.language.types.schema import Column, Schema
from odradek.sql.serving.reads.bound_queries import BoundTable, bind_query
from odradek.sql.serving.reads.column_scans import ColumnScan
from odradek.sql.serving.reads.projection import Projection, combined
from tests.sampling import random_seed

VALUES = {
    Column("I", t.INTEGER): (0, 1, -1, -7, 2**31 - 1, -(2**31)),
    Column("N", t.BIGINT): (0, 2, -1, 2**53 + 1, 2**63 - 1, -(2**63)),
    Column("M", t.DecimalType(6, 2)): tuple(map(Decimal, ("0.00", "1.00", "1.50", "-9999.99"))),
    Column("F", t.DOUBLE): (0.0, -0.0, 1.5, math.inf, math.nan),
    Column("S", t.STRING): ("", "a", "A", "é", "a\nb", "a\n", "a.b", "%", "7", "a\0b"),
    Column("D", t.DATE): (0, 1, -1),
    Column("Z", t.TIMESTAMP_TZ): (0, 1, -3_600_000_000),
    Column("W", t.TIMESTAMP): (0, 1, 86_400_000),
    Column("B", t.BOOLEAN): (True, False),
}
# The columns and the constants that can be compared.
FAMILIES = (
    (("i", "n", "m", "f"), ("0", "1", "-1", "2", "1.5", "1.505", "'1'", "2147483648", "9007199254740992e0", "NULL")),
    (("s",), ("''", "'a'", "'é'", "'7'", "NULL")),
    (("d", "z", "w"), ("'1970-01-01'", "'1970-01-01T00:00:00.000001'", "DATE '1970-01-02'")),
    (("b",), ("true", "false")),
)


def condition(rng, depth=1):
    columns, constants = rng.choice((FAMILIES[0], *FAMILIES))
    column, (first, second), sign = rng.choice(columns), rng.sample(constants, 2), rng.choice(("=", "<>", "<", "<=", ">", ">="))
    pattern = "".join(rng.choices("a%_.b", k=rng.randrange(4)))
    forms = [
        f"{column} {sign} {first}",
        f"{rng.choice(columns + constants)} {sign} {column}",
        f"{column} BETWEEN {first} AND {second}",
        f"{column} IN ({first}, {second})",
        f"{rng.choice('in')} {rng.choice('+-*/%')} {rng.choice(('i', 'n', '2', '-1'))} {sign} {rng.randrange(-3, 2)}",
        rng.choice((f"s LIKE '{pattern}'", f"s LIKE '%{pattern}'", f"{column} IS NULL", "b")),
    ]
    if depth:
        forms += [f"NOT ({condition(rng, 0)} {operator} {condition(rng, 0)})" for operator in ("AND", "OR")]
    return rng.choice(forms)


@pytest.mark.parametrize("dialect", [Dialect(), Dialect(True, "Europe/Berlin")], ids=["ksqldb", "standard"])
def test_filter_selects_the_rows_and_reports_the_errors_of_the_generated_code(dialect):
    rng, errors, evaluated = random.Random(random_seed()), [], []
    columns, spec = tuple(VALUES), FormatSpec("JSON")
    view = Source("V", "TABLE", Schema(columns), "v", spec, spec, view=ViewInfo("", columns))
    functions = Functions(dialect.settings)
    rows = [(*(rng.choice((*values, None)) for values in VALUES.values()), number) for number in range(30)]
    copy = ColumnCopy([*(column.type for column in columns), t.BIGINT], CopySpace())
    copy.write({bytes([row[-1]]): row for row in rows})
    batches = [copy.batches()[0].slice(start, 3) for start in range(0, len(rows), 3)]

    async def evaluate(stored, function):
        evaluated.append(stored)
        return list(filter(None, map(function, stored)))

    def bound(text):
        query = parse_statement(f"SELECT ROWTIME FROM v WHERE {text}", dialect=dialect).query
        select = bind_query(query, lambda name: BoundTable.declared(name, view), functions, is_three_valued=True).query
        return Projection(select, view, functions, lambda message, *_: errors.append(message)), combined(select.where)

    async def compare():
        compared_batches = 0
        for _ in range(400):
            text = condition(rng)
            try:
                projection, where = bound(text)
                expected = [row[-1] for row in filter(projection.compile_filter(where), rows)], list(errors)
            except SqlError:
                continue
            errors.clear()
            results = ColumnScan(projection, where, projection.compile_filter(where), None).results(batches, evaluate, lambda: True)
            found = [number async for table in results if len(table) for number in table.column(0).to_pylist()]
            assert (found, errors) == expected, text
            errors.clear()
            compared_batches += len(batches)
        assert 0 < len(evaluated) < compared_batches * (0.6 if dialect.is_standard else 1)

    asyncio.run(compare())
