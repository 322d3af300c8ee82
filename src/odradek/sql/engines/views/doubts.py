"""Lets any task of a view warn the compute tasks that its next changes may make the result wrong.

A *doubt* is a header of an empty repartition record, which precedes those changes. An earlier release ignores it. A compute task that
receives one holds its output until the server grants a `Clearance`, because no single task can tell when the result is right again.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, MutableMapping
from dataclasses import dataclass
from typing import Final, final

from odradek.changes.channels import FILL_VALUES, REPAIR_HEADER, SUBSTITUTES_HEADER
from odradek.changes.differences import version_of
from odradek.changes.versions import Versions
from odradek.records.record import Header
from odradek.sql.language.catalog.model import Source
from odradek.streams.records import RawRecord

DOUBT: Final = Header("view:doubt", b"")
# The id of the table version of a reader task's latest event.
_VERSION: Final = "view:version"


@dataclass
class Clearance:
    """The server sets `is_granted` when the view is right, and has applied all records that existed at the request."""

    partition: int
    is_granted: bool = False


@dataclass
class OutputControl:
    """A server sets these before it starts the tasks, which call them in another thread. Without a server, a view holds nothing."""

    # Whether reading the view fails while it is wrong. Otherwise it shows and publishes such a result, as ksqlDB does.
    is_strict: Callable[[], bool] = lambda: False
    # Whether the server knows of a fault that no task can see, such as a repair or a migration.
    is_blocked: Callable[[], bool] = lambda: False
    request: Callable[[Clearance], object] = lambda clearance: None


@final
class EventDoubts:
    """Recognizes the change events that follow a migration, or lack their true values. `used` has the upper-case column names."""

    def __init__(self, table: Source, used: Collection[str], offset_metadata: MutableMapping[str, int], *, doubts_repairs: bool) -> None:
        """A view with whole transactions waits for the end of a repair anyway."""
        self._used, self._offset_metadata, self._doubts_repairs = frozenset(used), offset_metadata, doubts_repairs
        values = {column.name for column in table.schema.values}
        self._required = (self._used & values) - table.value_format.missing_values.keys()
        self._right_tag = ""

    def is_doubtful(self, record: RawRecord, tag: str, versions: Versions) -> bool:
        """`tag` is that of the event's row, or empty for a delete. `versions` has the version of that row."""
        has_doubtful_tag = bool(tag) and tag != self._right_tag and self._note_tag(tag, versions)
        return has_doubtful_tag or (bool(record.headers) and any(map(self._is_doubtful_header, record.headers)))

    def _note_tag(self, tag: str, versions: Versions) -> bool:
        version_id = version_of(tag)
        self._right_tag = version_id
        previous, self._offset_metadata[_VERSION] = self._offset_metadata.get(_VERSION), int(version_id, 16)
        if tag != version_id:
            # A value does not fit its column, or is a placeholder.
            return True
        if previous is not None:
            return previous != self._offset_metadata[_VERSION]
        return not self._required <= {name.upper() for name in versions.periods[version_id].version.by_name}

    def _is_doubtful_header(self, header: Header) -> bool:
        if header.key == SUBSTITUTES_HEADER:
            names = bytes(header.value or b"").decode(errors="replace").upper().split(",")
            return not self._used.isdisjoint(name.strip('" ') for name in names)
        # A fill of a column that the view uses starts with another table version. Any other fill must not delay the view.
        return self._doubts_repairs and header.key == REPAIR_HEADER and header.value not in FILL_VALUES
