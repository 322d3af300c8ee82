"""Holds the high watermarks of a primary's broker while the other brokers read theirs.

A record can depend on another only after that one was committed. If no broker commits anything between its own reading and the last
broker's, the readings together are the committed logs at one instant. Appends and replication continue during a hold.
"""

from __future__ import annotations

import asyncio
from typing import final

from odradek.base.error_codes import NO_ERROR, ErrorCode
from odradek.base.errors import RequestRefused
from odradek.broker.replicas.partition import Partition
from odradek.broker.replicas.registry import PartitionRegistry
from odradek.metadata.standby_offsets import PartitionPoint
from odradek.metadata.standby_state import is_local_topic
from odradek.standby.readings import Reading


@final
class Holds:
    """At most one hold at a time."""

    def __init__(self, partitions: PartitionRegistry) -> None:
        self._partitions = partitions
        self._hold_id: str | None = None
        self._held: list[Partition] = []
        self._readings: list[Reading] = []
        self._timer: asyncio.TimerHandle | None = None

    def check_ready(self) -> None:
        """Raises RequestRefused if a hold would be in vain."""
        for partition in self._led():
            _require_known_end(partition)

    def read(self) -> list[Reading]:
        """The offsets of the partitions that this broker leads. Raises RequestRefused if one has an outdated high watermark."""
        return [_reading_of(partition) for partition in self._led()]

    def hold(self, hold_id: str, limit_ms: int) -> None:
        """Read the offsets, and keep them unchanged until `release` or for `limit_ms`. Raises RequestRefused if that is not possible."""
        if self._hold_id is not None:
            raise RequestRefused(ErrorCode.LEADER_NOT_AVAILABLE, "Another snapshot is in progress.")
        led = self._led()
        self._readings = [_reading_of(partition) for partition in led]
        self._hold_id, self._held = hold_id, led
        for partition in led:
            partition.is_held = True
        self._timer = asyncio.get_running_loop().call_later(limit_ms / 1000, self._end)

    def release(self, hold_id: str) -> list[Reading] | None:
        """End the hold and return its readings, or None if it has expired."""
        if hold_id != self._hold_id:
            return None
        readings = self._readings
        self._end()
        return readings

    def _end(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        held = self._held
        self._hold_id, self._held, self._readings, self._timer = None, [], [], None
        for partition in held:
            partition.release_high_watermark()

    def _led(self) -> list[Partition]:
        return [
            partition
            for partition in self._partitions
            if partition.refusal(-1, is_leader_required=True) is NO_ERROR and not is_local_topic(partition.topic)
        ]


def _require_known_end(partition: Partition) -> None:
    """The previous leader may have committed more than a new leader's high watermark shows (KIP-207)."""
    if not partition.is_end_known:
        raise RequestRefused(ErrorCode.LEADER_NOT_AVAILABLE, f"The new leader of {partition.topic_partition} is waiting for its ISR.")


def _reading_of(partition: Partition) -> Reading:
    _require_known_end(partition)
    log = partition.log
    end_offset = log.high_watermark
    point = PartitionPoint(log.log_start_offset, log.last_stable_offset, end_offset, log.leader_epochs.epoch_for_offset(end_offset - 1))
    is_final = partition.is_read_only and end_offset == log.staged_end_offset
    return Reading(partition.topic_id, partition.index, partition.leader_epoch, point, log.configuration.is_compacted, is_final)
