"""Compares the rows before the JDBC source's offset with what the source has delivered. Every call blocks, and changes no state."""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from odradek.connect.connectors.jdbc.new_rows import NewRows, Position, Row
from odradek.connect.connectors.jdbc.passed_rows import ROW_COUNT, PassedRows
from odradek.connect.plugin.errors import PositionLost

if TYPE_CHECKING:
    from sqlalchemy import Connection

_REMEDY: Final = (
    "Ids that are reserved in blocks, early timestamps, imports and replication cause that. Use a CDC connector for such a table, or "
    "raise timestamp.delay.interval.ms. To read the rows, stop the connector and set an earlier offset. To continue without them, remove "
    f"{ROW_COUNT} from its offset. open.transactions=wait_if_possible turns this check off"
)


class Recheck(NamedTuple):
    """`changed` has the current rows of each recent position that has gained or lost one."""

    older_count: int
    changed: Mapping[Position, Sequence[Row]]


def recheck(connection: Connection, new_rows: NewRows, passed: PassedRows, start: Position, end: Position, label: str) -> Recheck:
    """Check the rows after `start` up to `end`, which is the offset. Raises PositionLost if the source cannot tell which it has missed."""
    older_count = new_rows.count(connection, start, passed.older_end)
    if passed.older_count is not None and older_count > passed.older_count:
        raise _missed(f"{older_count - passed.older_count} or more", label, passed.older_end)
    count_max = passed.recent_count + passed.recent_count_min
    current = Counter(new_rows.positions(connection, passed.older_end, end, count_max + 1))
    if current.total() > count_max:
        raise _missed(f"more than {passed.recent_count_min}", label, end)
    changed = {position: new_rows.at(connection, position) if current[position] else [] for position in passed.changed_positions(current)}
    return Recheck(older_count, changed)


def _missed(count: str, label: str, position: Position) -> PositionLost:
    return PositionLost(
        f"The source has missed {count} rows of {label}, which appeared at or before its offset {position.as_json()}. {_REMEDY}"
    )
