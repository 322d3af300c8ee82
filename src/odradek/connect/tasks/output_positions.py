"""Ties a standalone source's offsets to the history of the topics that it has written.

A distributed worker's offsets are restored together with the records. A standalone worker's are not, so after a restore they would skip
the lost records. Each task therefore stores how far it has written each partition, as a hidden source partition next to its offsets.
"""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.connection.requester import Deadline
from odradek.client.errors import BrokerError, UnsupportedByBroker
from odradek.client.history.checking import check_positions
from odradek.client.history.core.divergence import LogDiverged
from odradek.client.history.core.position import LogPosition
from odradek.client.history.write_history import WriteHistory
from odradek.connect.core.source_offsets import Fields
from odradek.connect.plugin.connector import RETAINED
from odradek.connect.plugin.errors import PositionLost
from odradek.connect.tasks.host import TaskPlan

log = logging.getLogger("odradek.connect")

_MARKER: Final = "output"


def holds_output_positions(partition: Fields) -> bool:
    return partition.get(RETAINED) == _MARKER


@final
class OutputPositions:
    """Its methods raise PositionLost if Kafka has lost records whose source offsets are stored, and ClientError if it is unreachable."""

    def __init__(self, plan: TaskPlan, history: WriteHistory) -> None:
        self._task = plan.id
        self._history = history
        self._timeout_s = plan.worker.offset_flush_timeout_ms / 1_000
        self._key = {RETAINED: _MARKER, "task": plan.id.task}
        self._positions = next((_parsed(offset) for key, offset in plan.offsets if key == self._key), {})
        # This task may have taken over the work of any other, so their positions are checked once.
        self._inherited = [_parsed(offset) for key, offset in plan.offsets if holds_output_positions(key) and key != self._key]
        self._written: dict[TopicPartition, int] = {}
        self._is_enabled = True

    async def verify(self) -> None:
        """A deleted topic is only reported, because a distributed worker does not send its records again either."""
        for positions in self._inherited:
            await self._valid(positions)
        self._inherited = []
        valid = await self._valid(self._positions)
        if self._is_enabled and (gone := sorted({one.topic for one in self._positions.keys() - valid.keys()})):
            log.warning(
                "a source's topics were deleted or replaced",
                extra={
                    "task": str(self._task),
                    "topics": ", ".join(gone),
                    "help": "the source continues at its stored offsets; reset them to send the earlier records again",
                },
            )
        self._positions = valid

    async def advance(self) -> tuple[Fields, Fields]:
        """Include the latest writes, and return the entry to store. Call it before `WriteHistory.check`, which forgets them."""
        self._written |= self._history.unchecked_offsets()
        await self.verify()
        moved = {one: self._positions.get(one, LogPosition(0)).at(offset + 1) for one, offset in self._written.items()}
        for partition, found in (await self._checked(moved)).items():
            if isinstance(found, LogDiverged):
                self._history.loss = str(found)
            else:
                self._positions[partition] = found
                del self._written[partition]
        return self._key, {f"{one.topic}:{one.partition}": f"{found.offset}:{found.history}" for one, found in self._positions.items()}

    async def _valid(self, positions: Mapping[TopicPartition, LogPosition]) -> dict[TopicPartition, LogPosition]:
        results = await self._checked(positions)
        for partition, found in results.items():
            if isinstance(found, LogDiverged) and not found.is_replaced:
                raise PositionLost(
                    f"{partition} was rewound and has lost records that this source wrote at offset {found.resume.offset} or later, but "
                    "the standalone worker's source offsets are past them. Restore the offsets file from the same backup, or stop the "
                    "connector and reset or alter its offsets"
                )
        return {one: found for one, found in results.items() if isinstance(found, LogPosition)}

    async def _checked(self, positions: Mapping[TopicPartition, LogPosition]) -> dict[TopicPartition, LogPosition | LogDiverged]:
        """Omits the partitions that do not exist."""
        if not positions or not self._is_enabled:
            return {}
        requester = self._history.requester
        cluster = await requester.cluster(sorted({one.topic for one in positions}), Deadline.after(self._timeout_s))
        existing = {one: position for one, position in positions.items() if cluster.partition(one) is not None}
        try:
            return await check_positions(requester, existing, self._timeout_s)
        except (BrokerError, UnsupportedByBroker) as error:
            if error.retriable:
                raise
            log.warning(
                "a standalone source cannot detect a restore of its topics",
                extra={"task": str(self._task), "reason": str(error), "help": "grant the source's producer Read on its topics"},
            )
            self._is_enabled = False
            return {}


def _parsed(stored: Fields) -> dict[TopicPartition, LogPosition]:
    entries = (f"{name}:{text}".split(":") for name, text in stored.items())
    return {TopicPartition(topic, int(index)): LogPosition.parse(int(offset), history) for topic, index, offset, history in entries}
