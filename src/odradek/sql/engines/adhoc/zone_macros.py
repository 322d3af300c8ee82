"""Time zone conversion in DuckDB with Python's zone rules, which DuckDB's own copy of the rules need not equal."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from datetime import tzinfo
from functools import lru_cache
from typing import Final

from odradek.sql.engines.adhoc.program import Program
from odradek.sql.engines.adhoc.text_times import once
from odradek.sql.language.functions.standard import timestamps
from odradek.sql.language.functions.standard.intervals import DAY, SECOND

# No zone changes its offset twice within one step.
_STEPS: Final = range(timestamps.midnight(1998, 1, 1), timestamps.midnight(2040, 1, 1), 4 * DAY)
# The times that can be converted, also after they were truncated to their year.
COVERED: Final = f"{timestamps.midnight(2000, 1, 1)} AND {_STEPS[-1]}"


def in_zone(text: str, zone: tzinfo, program: Program, *, to_local: bool) -> str:
    """Return an expression that converts microseconds to or from local time. It is NULL outside the years of `_STEPS`."""
    name = f"{'local' if to_local else 'instant'}_{str(zone).encode().hex()}"
    shifts = [(start, offset) if to_local else (start + offset, -offset) for start, offset in _offsets(zone)]
    macro = f"CREATE TEMP MACRO {name}(t) AS CASE WHEN t BETWEEN {_STEPS[1]} AND {_STEPS[-1]} THEN t + {_search(shifts)} END"
    if macro not in program.setup:
        program.setup.append(macro)
    return once(text, f"{name}({{}})".format)


def _search(shifts: Sequence[tuple[int, int]]) -> str:
    if (middle := len(shifts) // 2) == 0:
        return f"({shifts[0][1]})"
    return f"CASE WHEN t < {shifts[middle][0]} THEN {_search(shifts[:middle])} ELSE {_search(shifts[middle:])} END"


@lru_cache(maxsize=64)
def _offsets(zone: tzinfo) -> list[tuple[int, int]]:
    """The instants from which each offset applies."""

    def offset(instant: int) -> int:
        return timestamps.to_local(instant, zone) - instant

    found = [(_STEPS[0], offset(_STEPS[0]))]
    for start in _STEPS:
        if offset(start + _STEPS.step) != found[-1][1]:
            change = start + SECOND * bisect_left(
                range(start, start + _STEPS.step, SECOND), True, key=lambda at: offset(at) != found[-1][1]
            )
            found.append((change, offset(change)))
    return found
