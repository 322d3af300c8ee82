"""Measures how long ago the target last had everything that the source had. Record timestamps cannot tell, because producers set them."""

from __future__ import annotations

from collections.abc import Mapping
from typing import final

from odradek.base.identifiers import TopicPartition


@final
class LagAge:
    """It samples the source's end offsets, and samples them again once they are copied. A stalled flow's age keeps growing."""

    def __init__(self, now_ms: int) -> None:
        self.caught_up_ms = now_ms
        self._sampled_ms = now_ms
        self._ends: Mapping[TopicPartition, int] | None = None

    def note(self, positions: Mapping[TopicPartition, int | None], lags: Mapping[TopicPartition, int], now_ms: int) -> None:
        """A partition whose position or lag is unknown is behind."""
        known = {partition: offset for partition, offset in positions.items() if offset is not None and partition in lags}
        if len(known) < len(positions):
            return
        behind = {partition: offset for partition, offset in known.items() if lags[partition]}
        if self._ends is not None:
            if any(offset < self._ends.get(partition, 0) for partition, offset in behind.items()):
                return
            self.caught_up_ms = self._sampled_ms
        if not behind:
            self.caught_up_ms = now_ms
        self._sampled_ms = now_ms
        self._ends = {partition: offset + lags[partition] for partition, offset in behind.items()}
