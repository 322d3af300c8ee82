"""Write docs/sql-functions.md from the built-in SQL functions: `generate_sql_functions.py [--check]`.

The introduction is in `sql_functions.txt`. The results of the examples are computed, so `--check` also detects a change in behaviour.
"""

from __future__ import annotations

import argparse
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from odradek.base.java.date_time_formatter import TIME_PATTERN_LENGTH_MAX
from odradek.sql.language.codegen.aggregation import Aggregation, compile_aggregates
from odradek.sql.language.codegen.compiler import compile_value
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.expressions.checker import type_of
from odradek.sql.language.expressions.scope import Scope
from odradek.sql.language.functions import limits
from odradek.sql.language.functions.registry import Function, FunctionKind, Functions
from odradek.sql.language.functions.values import to_text
from odradek.sql.language.syntax.expressions import ColumnRef
from odradek.sql.language.syntax.parser import parse_expression
from odradek.sql.language.types.sql_types import INTEGER, STRING

TARGET: Final = Path(__file__).parent.parent / "docs" / "sql-functions.md"
INTRODUCTION: Final = Path(__file__).with_name("sql_functions.txt")

_SCOPE: Final = Scope(lambda expression: (0, INTEGER) if expression == ColumnRef("X") else None, Functions())
_TITLES: Final = {
    "STRING": "Strings",
    "REGULAR EXPRESSION": "Regular expressions",
    "MATHEMATICAL": "Numbers",
    "DATE / TIME": "Dates and times",
    "CONDITIONAL": "Conditionals",
    "ARRAY": "Arrays",
    "MAP": "Maps",
    "LAMBDA": "Lambda functions",
    "JSON": "JSON",
    "URL": "URLs",
    "CONVERSIONS": "Numbers from bytes",
    "OTHER": "Other scalar functions",
    "AGGREGATE": "Aggregate functions",
    "TABLE": "Table functions",
}
_LIMITS: Final = {
    "Length of a string or byte string": limits.TEXT_LENGTH_MAX,
    "Elements of an array or map": limits.ELEMENTS_MAX,
    "Lambda steps per expression and row": limits.LAMBDA_STEPS_MAX,
    "Seconds of CPU time for lambdas per expression and row": limits.LAMBDA_SECONDS_MAX,
    "Parts of an expression's type, including nested fields": limits.TYPE_PARTS_MAX,
    "Length of a regular expression, LIKE pattern or JSON path": limits.PATTERN_LENGTH_MAX,
    "Length of a time pattern": TIME_PATTERN_LENGTH_MAX,
}


def page_text() -> str:
    table = "\n".join(["| Limit | Value |", "|---|--:|", *(f"| {name} | {value:,} |" for name, value in _LIMITS.items())])
    return "\n".join([INTRODUCTION.read_text().replace("{LIMITS}", table), *_sections()]).rstrip() + "\n"


def _sections() -> Iterator[str]:
    functions = sorted(_SCOPE.functions.all(), key=lambda function: list(_TITLES).index(function.category))
    for category, title in _TITLES.items():
        yield from (f"### {title}", "", "| Function | Description | Example |", "|---|---|---|")
        yield from (_row(function) for function in functions if function.category == category)
        yield ""


def _row(function: Function) -> str:
    declarations = (each.partition("->") for each in function.declarations)
    signatures = [f"`{function.name}({parameters.strip()}) → {result.strip()}`" for parameters, _, result in declarations]
    description = function.description
    if function.kind is FunctionKind.AGGREGATE and function.examples and not _aggregation(function.examples[0]).without_undo:
        description += " It can also aggregate a table."
    cells = (
        "<br>".join(signatures or [f"`{function.name}`"]) + (" †" if function.is_addition else ""),
        description,
        "<br>".join(f"`{example}` → `{_result(function.kind, example)}`" for example in function.examples),
    )
    return "| " + " | ".join(cell.replace("|", "\\|") for cell in cells) + " |"


def _aggregation(example: str) -> Aggregation:
    call: Any = parse_expression(example)
    return compile_aggregates([call], _SCOPE)


def _result(kind: FunctionKind, example: str) -> str:
    expression: Any = parse_expression(example)
    if kind is FunctionKind.SCALAR:
        values = [compile_value(expression, _SCOPE)(())]
    elif kind is FunctionKind.TABLE:
        values = [value for (value,) in compile_table_functions([expression], _SCOPE).rows(())]
    else:
        aggregation = _aggregation(example)
        state = aggregation.initial()
        for value in (1, 2, None, 2, 3):
            state = aggregation.add(state, (value,))
        values = list(aggregation.result(state))
    # The last digits of a double may depend on the C library.
    shown = [round(value, 6) if isinstance(value, float) else value for value in values]
    return "; ".join(to_text(value, type_of(expression, _SCOPE) or STRING) for value in shown)


def main() -> None:
    """Write the page, or compare it."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--check", action="store_true", help="only compare")
    if not parser.parse_args().check:
        TARGET.write_text(page_text())
    elif not TARGET.exists() or TARGET.read_text() != page_text():
        sys.exit("docs/sql-functions.md is not up to date; run python -m tools.generate_sql_functions")


if __name__ == "__main__":
    main()
