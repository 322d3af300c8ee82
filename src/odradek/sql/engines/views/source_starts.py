"""Detects that a view reads a stream's partition again because its committed offset was deleted.

A reader task cannot know this, because a new partition has no offset either. So a reader whose offset lacks a mark reports its first record
to compute task 0, which remembers one for each partition. The report is a header of an empty repartition record.
"""

from __future__ import annotations

from collections.abc import MutableMapping, Sequence
from typing import Final

from odradek.records.record import Header
from odradek.sql.engines.views.encoding import pack, unpack
from odradek.sql.engines.views.problems import REREAD
from odradek.sql.engines.views.state import Section
from odradek.streams.records import RawRecord
from odradek.streams.runtime.positions.offset_metadata import RESET

_STARTED: Final = "view:started"


def start_headers(first: RawRecord, offset_metadata: MutableMapping[str, int]) -> Sequence[Header]:
    """Return the report that a reader has to send, if any. An offset that was reset has its own warning."""
    if _STARTED in offset_metadata or RESET in offset_metadata:
        return ()
    offset_metadata[_STARTED] = 1
    return (Header(_STARTED, pack((first.topic, first.partition, first.offset, first.timestamp_ms))),)


def note_starts(headers: Sequence[Header], starts: Section, offset_metadata: MutableMapping[str, int]) -> None:
    """Store the reports in `headers`, and count those of partitions that were read before."""
    for topic, partition, offset, timestamp_ms in (unpack(one.value) for one in headers if one.key == _STARTED and one.value):
        key = starts.prefix + pack((topic, partition))
        if (stored := starts.synced().get(key)) is not None:
            earlier_offset, earlier_ms = unpack(stored)
            is_recreated = offset <= earlier_offset and timestamp_ms > earlier_ms
            if not is_recreated:
                offset_metadata[REREAD] = offset_metadata.get(REREAD, 0) + 1
        starts.writes[key] = pack((offset, timestamp_ms))
