"""Looks up the end offsets that `Consumer.process` needs: for the lag, and for `until_caught_up`.

A fetch reports the end of its partition, but a full partition is not fetched. Without these lookups, its lag would stop growing just when
the worker falls behind.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable
from contextlib import suppress
from typing import Final, final

from odradek.base.identifiers import TopicPartition
from odradek.client.consumer.core.positions import PartitionState, Positions
from odradek.client.errors import ClientError
from odradek.client.processing.core.backlog import Backlog

REFRESH_INTERVAL_S: Final = 5.0
# The pause between lookups while `until_caught_up` waits for one.
_RETRY_S: Final = 0.2


@final
class LogEnds:
    """`look_up` returns the offsets that the consumer can read up to. `is_group_stable` is explained at `is_caught_up`."""

    def __init__(
        self,
        positions: Positions,
        backlog: Backlog,
        *,
        look_up: Callable[[list[TopicPartition]], Awaitable[dict[TopicPartition, int]]],
        is_group_stable: Callable[[], Awaitable[bool]],
        is_committed_only: bool,
        until_caught_up: bool,
    ) -> None:
        self._positions = positions
        self._backlog = backlog
        self._look_up = look_up
        self._is_group_stable = is_group_stable
        self._is_committed_only = is_committed_only
        self._until_caught_up = until_caught_up
        self._clock = asyncio.get_running_loop().time
        # The end of each partition when it was assigned.
        self._targets: dict[PartitionState, int] = {}
        self._is_empty_assignment_final = False
        self._refresh_s = self._clock() + REFRESH_INTERVAL_S
        self._retry_s = -math.inf
        self._task: asyncio.Task[None] | None = None

    def lag(self) -> dict[TopicPartition, int]:
        """The unfinished records of each partition, and the offsets from its position to its end. Any thread may call this."""
        lag = {}
        for name, state in self._positions.items():
            end = state.last_stable_offset if self._is_committed_only else state.high_watermark
            position = state.position
            if end is not None and position is not None:
                partition = self._backlog.partitions.get(name)
                unfinished_count = 0 if partition is None else len(partition.jobs)
                lag[name] = unfinished_count + max(end - position, 0)
        return lag

    def finished_position(self, state: PartitionState) -> int | None:
        """The offset of the first record that has not finished."""
        position = state.position
        partition = self._backlog.partitions.get(state.partition)
        unfinished_offset = None if partition is None else partition.first_unfinished_offset()
        if position is None or unfinished_offset is None:
            return position
        return min(position, unfinished_offset)

    def is_caught_up(self) -> bool:
        """Whether each partition has finished up to its target. Positions also pass markers, aborted records and compacted gaps.

        A new member's first assignment can be empty only because the coordinator has not computed one yet, or because a member that
        has crashed still owns the partitions. An empty assignment therefore counts only when the group is stable.
        """
        if not self._positions:
            return self._is_empty_assignment_final
        for state in self._positions.states():
            target = self._targets.get(state)
            position = self.finished_position(state)
            if target is None or position is None or position < target:
                return False
        return True

    def on_assignment(self) -> None:
        self._targets = {state: end for state, end in self._targets.items() if self._positions.is_current(state)}
        self._is_empty_assignment_final = False
        self._retry_s = -math.inf

    def refresh_if_due(self) -> None:
        if self._task is not None:
            if not self._task.done():
                return
            task, self._task = self._task, None
            task.result()
        now_s = self._clock()
        lacks_targets = self._until_caught_up and len(self._targets) < max(len(self._positions), 1)
        if now_s >= self._refresh_s or (lacks_targets and now_s >= self._retry_s):
            self._refresh_s = now_s + REFRESH_INTERVAL_S
            self._retry_s = now_s + _RETRY_S
            self._task = asyncio.create_task(self._refresh(), name="look up end offsets")

    def close(self) -> None:
        if self._task is not None:
            self._task.cancel()

    async def _refresh(self) -> None:
        states = [state for state in self._positions.states() if self._until_caught_up or not state.wants_records]
        # The polls report a cluster that is unavailable or denies access.
        with suppress(ClientError):
            if states:
                ends = await self._look_up([state.partition for state in states])
                for state in filter(self._positions.is_current, states):
                    self._set_end(state, ends[state.partition])
            elif self._until_caught_up:
                self._is_empty_assignment_final = await self._is_group_stable()

    def _set_end(self, state: PartitionState, end: int) -> None:
        if self._until_caught_up:
            # A log that was truncated or recreated may never reach its earlier end.
            self._targets[state] = min(self._targets.get(state, end), end)
        if self._is_committed_only:
            state.last_stable_offset = max(state.last_stable_offset or 0, end)
        else:
            state.high_watermark = max(state.high_watermark or 0, end)
