"""Notices that a bucket has lost the sink's objects, because it was emptied or restored.

Readers may move or delete the records' objects, so each run has a marker object with the time of its last renewal. That time is also the
run's mark. A lifecycle rule can expire the marker too, but only after a day, and a running sink renews it long before.
"""

from __future__ import annotations

import asyncio
import time
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.connect.connectors.s3.positions import PositionObjects
from odradek.connect.plugin.positions import Slot, TargetPositions

RENEWAL_S: Final = 3_600
EXPIRY_S_MIN: Final = 24 * 3_600


@final
class BucketWatch:
    """Its methods raise PositionLost, RetriableError and ConnectError."""

    def __init__(self, objects: PositionObjects, positions: TargetPositions) -> None:
        self._objects, self._positions = objects, positions
        # The partitions that have got an object since their marker was renewed.
        self._written: set[TopicPartition] = set()

    def on_written(self, partition: TopicPartition) -> None:
        self._written.add(partition)

    async def mark_new_runs(self) -> None:
        for partition, run in list(self._positions.runs.items()):
            if run.target == 0:
                await self._check(partition)

    async def check(self) -> None:
        for outcome in await asyncio.gather(*map(self._check, self._positions.runs), return_exceptions=True):
            if outcome is not None:
                raise outcome

    async def _check(self, partition: TopicPartition) -> None:
        run, now_s = self._positions.runs[partition], int(time.time())
        slot, age_s = Slot(run.id, partition), now_s - run.target
        if run.target:
            marked_s = await self._objects.read_marker(slot, if_denied=run.target)
            if marked_s is None and age_s < EXPIRY_S_MIN:
                raise self._positions.lost(f"The bucket had the records of {partition}, but it was emptied or replaced")
            if marked_s is not None and marked_s < run.target:
                raise self._positions.lost(f"The bucket had the records of {partition}, but it was restored to an earlier time")
        if partition in self._written or (run.target and age_s >= RENEWAL_S):
            renewed_s = max(now_s, run.target + 1)
            await self._objects.store_marker(slot, renewed_s)
            self._positions.mark(partition, renewed_s)
            self._written.discard(partition)
