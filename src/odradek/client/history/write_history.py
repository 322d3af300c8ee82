"""Detects that a log has lost records that it acknowledged to a producer. It needs no permission to read the topic.

A loss shows as an offset that is assigned again, or a log that ends too early or is gone. Other producers can fill the gap and hide it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from typing import Final, NamedTuple, final

from odradek.base.error_codes import ErrorCode
from odradek.base.identifiers import LATEST_TIMESTAMP, TopicPartition
from odradek.client.admin.core.offset_calls import ListOffsets
from odradek.client.connection.requester import Deadline, Requester
from odradek.client.errors import BrokerError, ClientError

# A partition is gone if it stays unknown for this many lookups. One broker's metadata may lag behind a new topic.
_LOOKUPS_MAX: Final = 10
_LOOKUP_INTERVAL_S: Final = 0.3


class _Batch(NamedTuple):
    send_order: int
    offset: int


@final
class WriteHistory:
    """The result of `Producer.track_history`. `loss` describes the loss once one was found."""

    def __init__(self, requester: Requester) -> None:
        self.loss: str | None = None
        self.requester = requester
        self._latest: dict[TopicPartition, _Batch] = {}

    def on_acknowledged(self, partition: TopicPartition, send_order: int, offset: int) -> None:
        """Called by the sender. A batch that was retried can be acknowledged after its successors."""
        latest = self._latest.get(partition)
        if offset < 0 or (latest is not None and send_order <= latest.send_order):
            return
        if latest is not None:
            self._compare(partition, latest, offset)
        self._latest[partition] = _Batch(send_order, offset)

    def unchecked_offsets(self) -> dict[TopicPartition, int]:
        """The first offset of the latest batch of each partition that was written since the previous check."""
        return {one: batch.offset for one, batch in self._latest.items()}

    async def check(self, timeout_s: float) -> None:
        """Compare the writes since the previous check with the ends of their logs. Raises ClientError if the cluster is unreachable."""
        if not (written := dict(self._latest)):
            return
        ends, gone = await self._end_offsets(written, Deadline.after(timeout_s))
        if gone:
            self.loss = (
                f"{min(gone)} was deleted or removed by a restore after it acknowledged a record at offset {written[min(gone)].offset}"
            )
        for partition, end in ends.items():
            self._compare(partition, written[partition], end)
        self._latest = {one: batch for one, batch in self._latest.items() if batch != written.get(one)}

    async def _end_offsets(
        self, partitions: Collection[TopicPartition], deadline: Deadline
    ) -> tuple[dict[TopicPartition, int], list[TopicPartition]]:
        """Return the end offsets, and the partitions that no longer exist."""
        ends: dict[TopicPartition, int] = {}
        unknown = list(partitions)
        # A short timeout must still reach a verdict, so the pauses take at most half of it.
        interval_s = min(_LOOKUP_INTERVAL_S, deadline.remaining_s() / (2 * _LOOKUPS_MAX))
        for attempt in range(_LOOKUPS_MAX):
            if attempt:
                await asyncio.sleep(min(interval_s, deadline.remaining_s()))
                self.requester.pool.ask_another()
            outcomes = await self.requester.ask(ListOffsets(LATEST_TIMESTAMP), unknown, deadline)
            ends |= outcomes.done
            unknown = [one for one, error in outcomes.refused.items() if _is_unknown_partition(error)]
            if not unknown:
                break
        return ends, unknown

    def _compare(self, partition: TopicPartition, written: _Batch, end: int) -> None:
        if end <= written.offset:
            self.loss = (
                f"{partition} was rewound or replaced: it acknowledged a record at offset {written.offset}, and later ended at {end}"
            )


def _is_unknown_partition(error: ClientError) -> bool:
    return isinstance(error, BrokerError) and error.code == ErrorCode.UNKNOWN_TOPIC_OR_PARTITION
