"""Where a consumer begins to read: at the committed offset, or where `auto.offset.reset` says; and looking offsets up by time."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Iterable
from typing import Final, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.core.offset_calls import UNKNOWN_OFFSET, CommittedByPartition, FetchOffsets, ListOffsets
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.consumer.core.positions import NO_EPOCH, Positions
from odradek.client.consumer.core.truncation import Truncation
from odradek.client.errors import ClientError, Refused
from odradek.config.group.offset_reset import duration_ms

log = logging.getLogger("odradek.client")

_BY_DURATION: Final = "by_duration:"
# How long partitions without a position wait before they are looked after again.
RETRY_S: Final = 0.1
# For so long a partition may be unknown before the user hears of it.
UNKNOWN_S_MAX: Final = 5.0


@final
class NoOffset(ClientError):
    """A partition has no committed offset, or has lost it, and `auto.offset.reset` is none."""


@final
class RecordsLost(ClientError):
    """A new leader lacks records that were read, and `auto.offset.reset` is none. What it has instead begins at `offset`: `seek` there."""

    def __init__(self, partition: TopicPartition, position: int, offset: int) -> None:
        super().__init__(
            f"{partition} was read up to offset {position}, and its new leader lacks what stood from {offset} on (an unclean election?): "
            f"`seek` to {offset} goes on there, and so does auto.offset.reset where it is not none"
        )
        self.partition = partition
        self.offset = offset


@final
class PositionFinder:
    """`on_found` is called when partitions have positions, or errors for the user."""

    def __init__(
        self,
        positions: Positions,
        requester: Requester,
        group_requester: Requester,
        *,
        group_id: str | None,
        reset: str,
        is_committed_only: bool,
        timeout_s: float,
        on_found: Callable[[], None],
        time_ns: Callable[[], int],
    ) -> None:
        self._positions = positions
        self._requester = requester
        self._group_requester = group_requester
        self._group_id = group_id
        self._reset = reset
        self._is_committed_only = is_committed_only
        self._timeout_s = timeout_s
        self._on_found = on_found
        self._time_ns = time_ns
        self._finding: asyncio.Task[None] | None = None
        # Since when a partition is not known to the brokers that are asked.
        self._unknown_since_s: float | None = None

    def begin(self) -> None:
        """Have positions looked for where there are none."""
        if self._finding is None and any(state.position is None and state.error is None for state in self._positions.states()):
            self._finding = asyncio.create_task(self._find(), name="positions")

    async def close(self) -> None:
        if self._finding is not None:
            self._finding.cancel()
            await asyncio.gather(self._finding, return_exceptions=True)

    def on_out_of_range(self, partition: TopicPartition) -> None:
        """The offset is gone, or was never there."""
        state = self._positions[partition]
        timestamp = self._reset_timestamp()
        if timestamp is None:
            state.error = NoOffset(f"{partition} does not have offset {state.position} any more, and auto.offset.reset is none")
        else:
            state.reset(timestamp)
        self._on_found()

    def on_truncated(self, partition: TopicPartition, truncation: Truncation) -> None:
        """A new leader lacks records that were handed out."""
        state = self._positions[partition]
        if truncation.offset is None:
            self.on_out_of_range(partition)
            return
        if self._reset == "none":
            state.error = RecordsLost(partition, state.position or 0, truncation.offset)
        else:
            log.warning(
                "records that were read are lost",
                extra={"partition": str(partition), "position": state.position, "next_offset": truncation.offset},
            )
            state.seek(truncation.offset, truncation.leader_epoch)
        self._on_found()

    async def committed(self, partitions: Iterable[TopicPartition]) -> dict[TopicPartition, int]:
        """What the group remembers of these partitions; nothing without a group."""
        found = await self._all_committed()
        return {partition: found[partition].offset for partition in partitions if partition in found}

    async def _all_committed(self) -> CommittedByPartition:
        if self._group_id is None:
            return {}
        call = FetchOffsets(is_stable=self._is_committed_only)
        return (await self._group_requester.ask(call, [self._group_id], Deadline.after(self._timeout_s))).single()

    async def offsets_at(self, partitions: Iterable[TopicPartition], timestamp: int) -> dict[TopicPartition, int]:
        """The offset that a timestamp means in each partition; its end, where no record is as late as that."""
        found = await self._listed(partitions, timestamp)
        beyond = [partition for partition, offset in found.items() if offset == UNKNOWN_OFFSET]
        return found | (await self._listed(beyond, LATEST_TIMESTAMP) if beyond else {})

    async def _listed(self, partitions: Iterable[TopicPartition], timestamp: int) -> dict[TopicPartition, int]:
        call = ListOffsets(timestamp, isolation_level=int(self._is_committed_only))
        return (await self._requester.ask(call, partitions, Deadline.after(self._timeout_s))).all()

    async def _find(self) -> None:
        try:
            await self._go_to_committed()
            await self._go_to_reset()
        except ClientError as error:
            if isinstance(error, Refused) and not self._may_pass(error):
                for state in self._positions.states():
                    state.error = state.error or (error if state.position is None else None)
            await asyncio.sleep(RETRY_S)
        else:
            self._unknown_since_s = None
        finally:
            self._finding = None
            self._on_found()

    def _may_pass(self, error: Refused) -> bool:
        """Whether a broker may only not have heard yet of a partition that was just made, or be cut off from those that have."""
        if error.code != ErrorCode.UNKNOWN_TOPIC_OR_PARTITION:
            return False
        now_s = asyncio.get_running_loop().time()
        if self._unknown_since_s is None:
            self._unknown_since_s = now_s
        self._requester.pool.ask_another()
        return now_s - self._unknown_since_s < UNKNOWN_S_MAX

    async def _go_to_committed(self) -> None:
        unknown = [partition for partition, state in self._positions.items() if state.position is None and state.reset_to is None]
        committed = await self._all_committed() if unknown else {}
        for partition in unknown:
            state = self._positions.get(partition)
            if state is None or state.position is not None:
                continue
            if (found := committed.get(partition)) is not None:
                state.seek(found.offset, NO_EPOCH if found.leader_epoch is None else found.leader_epoch)
            elif (timestamp := self._reset_timestamp()) is not None:
                state.reset(timestamp)
            else:
                state.error = NoOffset(f"{partition} has no committed offset, and auto.offset.reset is none")

    async def _go_to_reset(self) -> None:
        by_timestamp: dict[int, list[TopicPartition]] = {}
        for partition, state in self._positions.items():
            if state.reset_to is not None:
                by_timestamp.setdefault(state.reset_to, []).append(partition)
        for timestamp, partitions in by_timestamp.items():
            for partition, offset in (await self.offsets_at(partitions, timestamp)).items():
                found = self._positions.get(partition)
                if found is not None and found.reset_to == timestamp:
                    found.seek(offset)

    def _reset_timestamp(self) -> int | None:
        match self._reset:
            case "earliest":
                return EARLIEST_TIMESTAMP
            case "latest":
                return LATEST_TIMESTAMP
            case "none":
                return None
            case text:
                return self._time_ns() // 1_000_000 - (duration_ms(text.removeprefix(_BY_DURATION)) or 0)
