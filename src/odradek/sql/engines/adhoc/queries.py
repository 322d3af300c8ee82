"""Writes the bound tree of a query in DuckDB's SQL. A CTE runs once for each use."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final, assert_never, final

from odradek.sql.engines.adhoc.program import Program, Sql, Translated
from odradek.sql.engines.adhoc.scalars import Scalars
from odradek.sql.engines.adhoc.select import SelectWriter, WriteCondition, final_clauses
from odradek.sql.engines.adhoc.text_times import set_operation
from odradek.sql.errors import LimitExceeded, Position
from odradek.sql.language.binder import tree
from odradek.sql.language.binder.queries import Binder
from odradek.sql.language.syntax.queries import Query, SourceRef
from odradek.sql.language.types.sql_types import STRING

TEXT_LENGTH_MAX: Final = 8 << 20
ITERATIONS_MAX: Final = 100_000


def _write_condition(condition: tree.Scalar, scalars: Scalars) -> str:
    return scalars.condition([condition], "WHERE")


def translate_query(
    query: Query, sources: Callable[[SourceRef], tree.Table], program: Program, write_condition: WriteCondition = _write_condition
) -> Translated:
    """Bind a query and write it. Raises SqlError if it is invalid; `program.uses` then has the columns that the binder had reached."""
    binder = Binder(sources, program.functions)
    try:
        bound = binder.bind(query)
    finally:
        for scan in binder.scans:
            program.use_of(scan)
    return write_query(bound, program, write_condition)


def write_query(bound: tree.Query, program: Program, write_condition: WriteCondition = _write_condition) -> Translated:
    return _QueryWriter(program, write_condition).write(bound)


def check_length(length: int, position: Position | None) -> None:
    if length > TEXT_LENGTH_MAX:
        raise LimitExceeded(f"The query is too large: its translation exceeds {TEXT_LENGTH_MAX:,} characters.", position)


@final
class _QueryWriter:
    def __init__(self, program: Program, write_condition: WriteCondition) -> None:
        self._write_condition = write_condition
        self._program = program
        self._previous_rows: dict[tree.PreviousRows, Translated] = {}

    def write(self, query: tree.Query) -> Translated:
        match query:
            case tree.Select():
                result = SelectWriter(query, self._program, self.write, self._write_condition).write()
            case tree.SetOperation():
                result = self._set_operation(query)
            case tree.Recursion():
                result = self._recursion(query)
            case tree.PreviousRows():
                outputs = self._outputs(query)
                result = Translated(self._converted(self._previous_rows[query], outputs, as_keys=False), outputs, query.columns)
            case _:
                assert_never(query)
        check_length(len(result.text), query.position)
        return result

    def _outputs(self, query: tree.Query) -> list[Sql]:
        return [Sql(self._program.name(), sql_type) for sql_type in query.types]

    def _converted(self, part: Translated, outputs: Sequence[Sql], *, as_keys: bool) -> str:
        scalars = Scalars(self._program, self.write)

        def item(value: Sql, output: Sql) -> str:
            value = scalars.converted(value, output.type or STRING)
            return f"{(scalars.key(value) if as_keys else value).text} AS {output.text}"

        return f"SELECT {', '.join(map(item, part.outputs, outputs))} FROM ({part.text})"

    def _set_operation(self, query: tree.SetOperation) -> Translated:
        outputs = self._outputs(query)
        scalars = Scalars(self._program, self.write, has_text_times=query.has_text_times)
        if all(isinstance(part, tree.Select) and not part.sources for part in query.parts):
            self._program.has_values_list = True
        compares_rows = query.distinct or query.operator != "UNION"
        parts = [self._converted(self.write(part), outputs, as_keys=compares_rows) for part in query.parts]
        if compares_rows and any(map(scalars.may_be_time, outputs)):
            compared = [scalars.comparable(output) if scalars.may_be_time(output) else output.text for output in outputs]
            text = set_operation(query.operator, query.distinct, parts, [output.text for output in outputs], compared)
        else:
            text = f" {query.operator} {'' if query.distinct else 'ALL '}".join(parts)
        sort_keys = [scalars.probed_sort_key(key, outputs[query.fields.index(key.value.as_input)]) for key in query.order_by]
        return Translated(f"SELECT * FROM ({text}) {final_clauses(query, sort_keys)}", outputs, query.columns)

    def _recursion(self, query: tree.Recursion) -> Translated:
        program = self._program
        table, outputs = program.name("cte"), self._outputs(query)
        rows = Translated(f"SELECT * FROM {table}", outputs, query.columns)
        self._previous_rows[query.previous] = rows
        first, step = (self._converted(self.write(part), outputs, as_keys=query.distinct) for part in (query.first, query.step))
        # Each iteration reads the sources again, so they must be loaded first.
        program.has_joins = True
        program.setup.append(f"CREATE TEMP SEQUENCE {table}_iterations MAXVALUE {ITERATIONS_MAX}")
        counted = f"{step} WHERE (SELECT count(*) + nextval('{table}_iterations') FROM {table}) > 0"
        return rows._replace(text=f"WITH RECURSIVE {table} AS ({first} UNION {'' if query.distinct else 'ALL '}{counted}) {rows.text}")
