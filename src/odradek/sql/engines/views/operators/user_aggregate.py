"""An aggregate that is written in Python.

The summary of a group has its result, so removing that result runs no user code. It also has the function's state, which `add` and `undo`
update. The group is folded again from its values if they have an order, if the function lacks `undo`, if it has failed, or if its code has
changed: the new `undo` need not reverse the old `add`. A stream's values are stored only for ORDER BY or DISTINCT.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, NamedTuple, final

from odradek.sql.engines.views.encoding import END, pack, row_decoder, unpack
from odradek.sql.engines.views.operators.base import Resources
from odradek.sql.engines.views.operators.ordered_values import OrderedValues, accumulator_of
from odradek.sql.engines.views.operators.window import report
from odradek.sql.engines.views.plan import COLLECTED_VALUES_MAX, Input
from odradek.sql.engines.views.problems import OVER_LIMIT
from odradek.sql.engines.views.relations import Call
from odradek.sql.engines.views.state import Section
from odradek.sql.language.syntax.expressions import Literal
from odradek.sql.sqlstates import sqlstate_of, tagged


class _Summary(NamedTuple):
    """`state` and `result` are packed. Each is None if a `problem` has prevented it."""

    size: int
    code_digest: str
    state: bytes | None = None
    result: bytes | None = None
    problem: str | None = None


@final
class UserAggregate(OrderedValues):
    def __init__(self, call: Call, rows: Input, section: Section, resources: Resources) -> None:
        super().__init__(call, rows.columns, section, resources)
        assert call.folded is not None
        self._name = call.folded.name
        self._code_digest = resources.functions.get(self._name).code_digest
        *arguments, empty = call.folded.arguments
        self._accumulator = accumulator = accumulator_of(replace(call.folded, arguments=tuple(arguments)), call, resources.functions)
        self._decode_state, self._decode_result = row_decoder([accumulator.state_type]), row_decoder([accumulator.result_type])
        assert isinstance(empty, Literal)
        assert isinstance(empty.value, bytes)
        self._empty_result = empty.value
        self._stores_values = not call.keeps_only_state(rows.is_append_only)
        # Each change of such a group can fold all its values.
        self._is_limited = bool(call.order) or (accumulator.undo is None and not rows.is_append_only)

    def update(self, summary: bytes | None, prefix: bytes, deltas: Mapping[bytes, int]) -> bytes | None:
        return super().update(summary, prefix, deltas) if self._stores_values else self._summarize(summary, prefix, deltas)

    def _summarize(self, summary: bytes | None, prefix: bytes, added: Mapping[bytes, int]) -> bytes | None:
        old = None if summary is None else _Summary(*unpack(summary))
        size = sum(added.values()) + (0 if old is None else old.size)
        if not size:
            return None
        new = _Summary(size, self._code_digest)
        if self._is_limited and size > COLLECTED_VALUES_MAX:
            new = new._replace(problem=OVER_LIMIT)
        elif old is not None and old.state is None and not self._stores_values:
            new = new._replace(problem=old.problem)
        else:
            try:
                state = self._new_state(old, prefix, added)
                new = new._replace(state=pack((state,)))
                new = new._replace(result=pack((state if self._accumulator.result is None else self._accumulator.result(state),)))
            except Exception as error:
                new = new._replace(problem=tagged(f"Error computing aggregate {self._name}: {error}", sqlstate_of(error)))
        return pack(tuple(new))

    def _new_state(self, old: _Summary | None, prefix: bytes, added: Mapping[bytes, int]) -> Any:
        accumulator = self._accumulator
        if old is None:
            return self._folded(accumulator.initial(), sorted(added.items()))
        can_update = accumulator.undo is not None or min(added.values()) >= 0
        is_current = can_update and old.code_digest == self._code_digest and not self._call.order
        if old.state is not None and (is_current or not self._stores_values):
            # Adding first keeps the state from becoming empty in between.
            return self._folded(self._decode_state(old.state)[0], sorted(added.items(), key=lambda item: item[1] < 0))
        self.cost += old.size
        return self._folded(accumulator.initial(), self._scan(prefix, prefix + END))

    def _folded(self, state: Any, entries: Iterable[tuple[bytes, int]]) -> Any:
        for entry, copies in entries:
            step = self._accumulator.add if copies >= 0 else self._accumulator.undo
            assert step is not None
            for _ in range(abs(copies)):
                state = step(state, *self.values.arguments(entry))
        return state

    def result(self, summary: bytes | None) -> Any:
        if summary is None:
            return self._decode_result(self._empty_result)[0]
        stored = _Summary(*unpack(summary))
        if stored.problem is not None:
            report(self._problems, stored.problem, self._problems.weight)
        return stored.result and self._decode_result(stored.result)[0]
