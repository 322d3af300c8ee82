"""Reads the batches that a producer snapshot omits back from the log.

A snapshot has one batch per producer, but a producer can have five in flight when the broker dies or truncates its log. Kafka rejects the
retries of the other four with OUT_OF_ORDER_SEQUENCE_NUMBER, which is fatal for librdkafka.

The search blocks the event loop, so it runs only as far as a retry needs, and is limited. Batches that were in flight are close to the
snapshot. All producers share one search, so no part of the log is read twice.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, final

from odradek.base.errors import CorruptRecords
from odradek.records.header import BatchHeader
from odradek.storage.errors import CorruptIndex
from odradek.storage.producers.entry import CACHED_BATCHES_MAX, SEQUENCE_MAX, CachedBatch, ProducerEntry
from odradek.storage.segment.segments import Segments

SEARCHED_BATCHES_MAX: Final = 50_000
SEARCHED_BYTES_MAX: Final = 256 << 20
# A log can only be read forwards, so the search moves back in windows of this many offsets. They grow from the first size to the second.
_WINDOW_MIN: Final = 16
_WINDOW_MAX: Final = 4096


@final
class EarlierBatches:
    """The search backwards from the snapshot at `snapshot_offset`."""

    __slots__ = ("_batches_count", "_bytes_count", "_end_offset", "_window")

    def __init__(self, snapshot_offset: int) -> None:
        self._end_offset = snapshot_offset
        self._window = _WINDOW_MIN
        self._batches_count = self._bytes_count = 0

    def load(self, wanted: ProducerEntry, first_sequence: int, entries: Mapping[int, ProducerEntry], segments: Segments) -> None:
        """Extend the caches of `entries` backwards, until that of `wanted` is full or reaches `first_sequence`.

        Raises:
            OSError: the log could not be read. A later call continues.
        """
        while wanted.may_lack(wanted.epoch, first_sequence):
            headers = self._previous_window(segments)
            if headers is None:
                wanted.is_partial = False
                return
            for header in reversed(headers):
                entry = entries.get(int(header.producer_id))
                if entry is not None and entry.is_partial and not header.is_control():
                    _prepend(entry, header)

    def _previous_window(self, segments: Segments) -> list[BatchHeader] | None:
        """None at a limit, at the start of the local log, or at damage."""
        segment = segments.floor(self._end_offset - 1)
        if segment is None or self._batches_count >= SEARCHED_BATCHES_MAX or self._bytes_count >= SEARCHED_BYTES_MAX:
            return None
        first_offset = max(self._end_offset - self._window, segment.base_offset)
        try:
            headers = [header for _, header in segment.batches(first_offset, self._end_offset)]
        except CorruptRecords, CorruptIndex:
            return None
        self._end_offset = min(first_offset, int(headers[0].base_offset)) if headers else first_offset
        self._window = min(2 * self._window, _WINDOW_MAX)
        # A window in a gap that compaction has left takes time too.
        self._batches_count += len(headers) or _WINDOW_MIN
        self._bytes_count += sum(int(header.size) for header in headers)
        return headers


def _prepend(entry: ProducerEntry, header: BatchHeader) -> None:
    oldest = entry.batches[0]
    if header.last_offset() >= oldest.first_offset():
        return
    # Compaction may have removed a batch, and an expired producer may have started again.
    is_previous = header.producer_epoch == entry.epoch and (header.last_sequence() + 1) & SEQUENCE_MAX == oldest.first_sequence()
    if is_previous and len(entry.batches) < CACHED_BATCHES_MAX:
        entry.batches.insert(0, CachedBatch(header.last_sequence(), header.last_offset(), header.last_offset_delta, header.max_timestamp))
    else:
        entry.is_partial = False
