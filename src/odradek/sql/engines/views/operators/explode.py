"""Table functions, which also assign rows to hopping windows."""

from __future__ import annotations

from typing import Any, final

from odradek.sql.engines.views.encoding import Change, consolidator, pack, row_decoder
from odradek.sql.engines.views.operators.base import Operator, Resources
from odradek.sql.engines.views.plan import ExplodeStep
from odradek.sql.engines.views.stages import scope_of, slots_of
from odradek.sql.language.codegen.table_functions import compile_table_functions


@final
class Explode(Operator):
    def __init__(self, step: ExplodeStep, resources: Resources) -> None:
        super().__init__(step)
        scope = scope_of(slots_of(step.inputs[0].columns), resources.functions)
        self._problems = resources.problems
        self._values = compile_table_functions(step.calls, scope, self._problems.on_error).rows
        self._decode = row_decoder(step.inputs[0].types)
        self._consolidate = consolidator(step.inputs[0].types)

    def accept(self, side: int, items: list[Change]) -> None:
        self.jobs.extend([(pack(row), weight) for row, weight in self._consolidate(items)])

    def work(self, job: Any) -> int:
        row, weight = self._decode(job[0]), job[1]
        self._problems.weight = weight
        values = self._values(row)
        self.output += [(row + one, weight) for one in values]
        return len(values)
