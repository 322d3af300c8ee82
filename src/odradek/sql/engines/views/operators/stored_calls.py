"""User functions of rows that can change.

Each distinct row has an entry under its hash, with its weight, its results and its failures. The entry exists while the weight is not zero,
so the output for a row cancels whenever its input does.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Any, cast, final

from odradek.sql.engines.views.encoding import Change, consolidator, pack, row_decoder, unpack
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.operators.window import report
from odradek.sql.engines.views.stages import scope_of, slots_of
from odradek.sql.engines.views.stored_calls import StoredCallStep
from odradek.sql.language.codegen.compiler import compile_row
from odradek.sql.language.codegen.table_functions import compile_table_functions
from odradek.sql.language.expressions.text_order import NumericTextWarning
from odradek.sql.language.syntax.expressions import FunctionCall
from odradek.sql.language.types.sql_types import Row
from odradek.sql.sqlstates import sqlstate_of, tagged


@final
class StoredCalls(Operator):
    """A job is a packed row and its weight, because a function can be slow."""

    def __init__(self, step: StoredCallStep, resources: Resources) -> None:
        super().__init__(step)
        rows = step.inputs[0]
        self._entries, self._problems = resources.section(0), resources.problems
        self._decode, self._consolidate = row_decoder(rows.types), consolidator(rows.types)
        self._decode_results = row_decoder(column.type for column in step.columns[len(rows.columns) :])
        self._failures: list[str] = []
        scope = scope_of(slots_of(rows.columns), resources.functions)
        if step.has_table_functions:
            self._evaluate = compile_table_functions(cast("list[FunctionCall]", step.expressions), scope, self._on_error).rows
        else:
            compute = compile_row(step.expressions, scope, self._on_error)
            self._evaluate = lambda row: [compute(row) or ()]

    def _on_error(self, message: str, cause: BaseException | None, row: Row | None) -> None:
        if isinstance(cause, NumericTextWarning):
            self._problems.on_error(message, cause, row)
        else:
            self._failures.append(tagged(message, sqlstate_of(cause)))

    def accept(self, side: int, items: list[Change]) -> None:
        self.jobs.extend([(pack(row), weight) for row, weight in self._consolidate(items)])

    def entry_of(self, packed_row: bytes) -> bytes:
        return self._entries.prefix + pack(blake2b(packed_row, digest_size=16).digest())

    def work(self, job: Any) -> int:
        data, weight = job
        row, key = self._decode(data), self.entry_of(data)
        if (stored := self._entries.get(key)) is None:
            self._failures = []
            total, results, failures = 0, list(map(pack, self._evaluate(row))), self._failures
        else:
            total, results, failures = unpack(stored)
        total += weight
        self._entries.writes[key] = pack((total, results, failures)) if total else None
        for failure in failures:
            report(self._problems, failure, weight)
        self.output += [(row + self._decode_results(values), weight) for values in results]
        return max(len(results), 1)
