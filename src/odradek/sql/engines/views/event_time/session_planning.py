"""Recognizes an aggregate that `session_aggregate` can compute: it groups by whole sessions, and its calls store no values."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from odradek.sql.engines.views.event_time.analysis import is_last_time
from odradek.sql.engines.views.relations import Aggregate, Call, Compute, Relation, Variable, Windowed, variables_in


class WholeSessions(NamedTuple):
    """`rows` has the keys, the time and the arguments of the calls. `start` and `last` are the first and the last time of a session."""

    rows: Relation
    keys: Sequence[Variable]
    time: Variable
    gap: int
    start: Variable
    last: Variable
    calls: Mapping[Variable, Call]


def session_ends(aggregate: Aggregate) -> list[Variable]:
    """A session closes by its end, even if the query does not use that."""
    window, _ = _session_window(aggregate)
    if window is None:
        return []
    return [result for result, call in aggregate.calls.items() if is_last_time(call) and call.arguments[0] == window.order[0].variable]


def whole_sessions(aggregate: Aggregate, calls: Mapping[Variable, Call]) -> WholeSessions | None:
    """`calls` are the needed ones."""
    (window, layers), ends = _session_window(aggregate), session_ends(aggregate)
    if window is None or len(window.calls) != 1 or not ends:
        return None
    ((start, (session, _, _)),) = window.calls.items()
    rows, after_start = window.input, {start}
    for layer in layers:
        after_start |= {target for target, value in layer.values.items() if variables_in(value) & after_start}
        rows = Compute(rows, {target: value for target, value in layer.values.items() if target not in after_start})
    others = {result: call for result, call in calls.items() if result != ends[0]}
    needs_rows = any(call.distinct or call.is_ordered or after_start.intersection(call.inputs) for call in others.values())
    if needs_rows or set(aggregate.keys) != {start, *window.partition}:
        return None
    return WholeSessions(rows, window.partition, session.arguments[0], int(session.constant or 0), start, ends[0], others)


def _session_window(aggregate: Aggregate) -> tuple[Windowed | None, list[Compute]]:
    """Return the window that assigns the aggregate's rows to sessions, and what is computed after it."""
    layers: list[Compute] = []
    rows = aggregate.input
    while isinstance(rows, Compute):
        layers.insert(0, rows)
        rows = rows.input
    if isinstance(rows, Windowed) and any(window_call.call.function == "SESSION" for window_call in rows.calls.values()):
        return rows, layers
    return None, layers
