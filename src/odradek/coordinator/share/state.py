"""The durable state of a share partition: its start offset, and the delivery state of the records after it (KIP-932).

mypyc compiles this module.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from functools import lru_cache
from heapq import heappop, heappush
from itertools import pairwise
from typing import Final, NamedTuple

from odradek.base.identifiers import Uuid, uuid_from_text, uuid_to_text
from odradek.coordinator.placement import PLACES_KEPT_MAX
from odradek.protocol.share_requeue import REQUEUED

# As a start offset: not set yet, or unchanged in an update. As an epoch: not checked. As a count: unknown.
UNSET: Final = -1
_AVAILABLE: Final = 0
_ACKNOWLEDGED: Final = 2
_ARCHIVED: Final = 4
# Above every stored delivery count, which is an int16.
_WINNING_COUNT: Final = 1 << 15
_INT32_MAX: Final = 0x7FFF_FFFF


class ShareKey(NamedTuple):
    """Identifies a share partition: one topic partition as one share group consumes it."""

    group_id: str
    topic_id: Uuid
    partition: int


class StateBatch(NamedTuple):
    """Consecutive offsets with the same delivery state and delivery count. `last_offset` is inclusive."""

    first_offset: int
    last_offset: int
    delivery_state: int
    delivery_count: int


class StateUpdate(NamedTuple):
    """A change that the leader of a share partition persists.

    `delivery_complete_count` is the number of acknowledged or archived offsets at or after the start offset.
    `gap_summary` is a packed `GapSummary` of the offsets that were deleted before the group had finished them.
    """

    state_epoch: int
    leader_epoch: int
    start_offset: int
    delivery_complete_count: int
    batches: Sequence[StateBatch]
    gap_summary: int = 0


class SharePartitionState(NamedTuple):
    """The stored state. `batches` are sorted and disjoint.

    ReadShareGroupState returns the first three fields and the last, and ReadShareGroupStateSummary returns all but `batches`.
    """

    state_epoch: int = 0
    start_offset: int = UNSET
    batches: tuple[StateBatch, ...] = ()
    delivery_complete_count: int = UNSET
    leader_epoch: int = 0
    gap_summary: int = 0


@lru_cache(maxsize=PLACES_KEPT_MAX)
def coordinator_key(key: ShareKey) -> str:
    """Return the text whose hash selects the `__share_group_state` partition (`SharePartitionKey.asCoordinatorKey`)."""
    return f"{key.group_id}:{uuid_to_text(key.topic_id)}:{key.partition}"


def parse_coordinator_key(text: str) -> ShareKey | None:
    """Parse a FindCoordinator key, or return None if it is invalid. The group id may contain colons."""
    try:
        group_id, topic_id, partition = text.rstrip(":").rsplit(":", 2)
        key = ShareKey(group_id, uuid_from_text(topic_id), int(partition))
    except ValueError:
        return None
    is_int32 = partition.lstrip("+-").isdecimal() and -(1 << 31) <= key.partition < 1 << 31
    return key if group_id.strip() and is_int32 else None


def is_requeue(update: StateUpdate) -> bool:
    """Whether the update returns complete records to the queue. Unlike others, it can lower the start offset, so it is never merged."""
    return bool(update.batches) and update.batches[0].delivery_state == REQUEUED


def with_requeued(state: SharePartitionState, requeued: Sequence[StateBatch]) -> SharePartitionState:
    """Make the offsets of `requeued` available for a first delivery. The others between them and the start offset stay complete."""
    start_offset = min(state.start_offset, *(batch.first_offset for batch in requeued))
    passed = StateBatch(start_offset, state.start_offset - 1, _ARCHIVED, 0)
    winning = [batch._replace(delivery_count=_WINNING_COUNT) for batch in requeued]
    batches = tuple(
        batch._replace(delivery_state=_AVAILABLE, delivery_count=0) if batch.delivery_count == _WINNING_COUNT else batch
        for batch in combine([passed, *state.batches, *winning], start_offset)
    )
    complete_count = sum(it.last_offset - it.first_offset + 1 for it in batches if it.delivery_state in (_ACKNOWLEDGED, _ARCHIVED))
    return state._replace(start_offset=start_offset, batches=batches, delivery_complete_count=min(complete_count, _INT32_MAX))


def combine(batches: Iterable[StateBatch], start_offset: int) -> list[StateBatch]:
    """Return sorted, disjoint and maximal batches, without the offsets below `start_offset` (`PersisterStateBatchCombiner`).

    Where batches overlap, the higher delivery count wins, and then the higher delivery state. The order of `batches` therefore does not
    matter, and applying an update twice has no effect.
    """
    live = [
        batch if batch.first_offset >= start_offset else batch._replace(first_offset=start_offset)
        for batch in batches
        if batch.last_offset >= max(start_offset, batch.first_offset)
    ]
    if len(live) < 2:
        return live
    live.sort()
    edges = sorted({batch.first_offset for batch in live} | {batch.last_offset + 1 for batch in live})
    combined: list[StateBatch] = []
    # A max-heap of the batches that have started. Those that have ended are removed when they reach the top.
    started: list[tuple[int, int, int]] = []
    for first, end in pairwise(edges):
        index = bisect_left(live, (first,))
        while index < len(live) and live[index].first_offset == first:
            heappush(started, (-live[index].delivery_count, -live[index].delivery_state, live[index].last_offset))
            index += 1
        while started and started[0][2] < first:
            heappop(started)
        if not started:
            continue
        count, state = -started[0][0], -started[0][1]
        extends = bool(combined) and combined[-1][1:] == (first - 1, state, count)
        combined.append(StateBatch(combined.pop().first_offset if extends else first, end - 1, state, count))
    return combined
