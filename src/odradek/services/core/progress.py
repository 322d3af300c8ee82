"""Decides whether the parts of a service make progress. A part is stalled if it has input and none of its positions moves."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple, final

from odradek.base.identifiers import TopicPartition

STALL_S: Final = 30.0

# The offset of the next record that each part of a service will process, or None where it has no position yet.
PartPositions = Mapping[str, Mapping[TopicPartition, int | None]]


class LogEnd(NamedTuple):
    last_stable_offset: int
    high_watermark: int


class _Waiting(NamedTuple):
    positions: Mapping[TopicPartition, int | None]
    since_s: float
    reason: str


@final
class ProgressWatch:
    """`stalled` has the reason for each part that was stalled at the latest observation."""

    def __init__(self, stall_s: float = STALL_S) -> None:
        self.stalled: dict[str, str] = {}
        self._stall_s = stall_s
        self._waiting: dict[str, _Waiting] = {}

    def observe(self, parts: PartPositions, ends: Mapping[TopicPartition, LogEnd], now_s: float) -> None:
        """`ends` omits the partitions that cannot be read."""
        before, self._waiting = self._waiting, {}
        for name, positions in parts.items():
            reasons = (_pending_input(partition, offset, ends.get(partition)) for partition, offset in positions.items())
            if (reason := next(filter(None, reasons), None)) is not None:
                self._waiting[name] = _continued(before.get(name), _Waiting(dict(positions), now_s, reason))
        self.stalled = {
            name: f"{name} has made no progress for {now_s - one.since_s:.0f} s: {one.reason}"
            for name, one in self._waiting.items()
            if now_s - one.since_s >= self._stall_s
        }


def _continued(before: _Waiting | None, now: _Waiting) -> _Waiting:
    """A part that restarts in a loop loses and regains the same positions, which is not progress."""
    if before is None:
        return now
    known = {partition: offset for partition, offset in now.positions.items() if offset is not None}
    if any(before.positions.get(partition) != offset for partition, offset in known.items()):
        return now
    return before._replace(reason=now.reason)


def _pending_input(partition: TopicPartition, offset: int | None, end: LogEnd | None) -> str | None:
    if end is None:
        return f"{partition} is missing, has no reachable leader, or may not be read"
    if offset is None:
        return f"it has not started to read {partition}" if end.last_stable_offset > 0 else None
    if offset > end.high_watermark:
        return f"its offset {offset} is past the end of {partition}, which is {end.high_watermark}"
    return f"it is at offset {offset} of {partition}, which ends at {end.last_stable_offset}" if offset < end.last_stable_offset else None
