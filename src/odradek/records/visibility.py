"""Decides which fetched batches a consumer sees: no control batches and, with `read_committed`, no aborted records.

A fetch response lists the overlapping aborted transactions by producer id and first offset. Each ends at that producer's next abort marker
(`CompletedFetch.java`). Compaction can remove the marker, but only together with all records of the transaction.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable
from typing import NamedTuple, final

from odradek.records.batch import decode_records
from odradek.records.control import ControlType, control_type_of
from odradek.records.header import BatchHeader


class AbortedProducer(NamedTuple):
    """A producer whose transaction, begun at `first_offset`, was aborted."""

    first_offset: int
    producer_id: int


@final
class Visibility:
    """Call `shows` for each batch in order. Without aborted transactions, every batch except control batches is visible."""

    def __init__(self, aborted: Iterable[AbortedProducer] = ()) -> None:
        self._to_come = deque(sorted(aborted))
        self._aborted: set[int] = set()

    def shows(self, data: bytes, position: int, header: BatchHeader) -> bool:
        """Whether the records of this batch are visible.

        Raises:
            CorruptRecords: the batch is a malformed marker.
        """
        while self._to_come and self._to_come[0].first_offset <= header.last_offset():
            self._aborted.add(self._to_come.popleft().producer_id)
        if header.is_control():
            if header.producer_id in self._aborted and _is_abort(data, position):
                self._aborted.remove(header.producer_id)
            return False
        return not (header.is_transactional() and header.producer_id in self._aborted)


def _is_abort(data: bytes, position: int) -> bool:
    return any(control_type_of(record.key) is ControlType.ABORT for record in decode_records(data, position))
