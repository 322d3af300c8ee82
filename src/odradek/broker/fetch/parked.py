"""A fetch that waits in the purgatory until its partitions have `min_bytes` for it (`DelayedFetch`).

mypyc compiles this module; it also runs as it stands.
"""

from __future__ import annotations

from collections.abc import Callable, Hashable
from typing import Final, final

from odradek.broker.fetch.plan import FetchParameters, PartitionFetch, read_one
from odradek.broker.replicas.partition import Partition
from odradek.broker.requests.purgatory import Parking, Purgatory

BYTES_ALL: Final = 2**31 - 1


@final
class AwaitedPartition:
    """What is asked of one partition, and how many bytes it had for that at the last look."""

    __slots__ = ("fetch", "size")

    def __init__(self, fetch: PartitionFetch, size: int) -> None:
        self.fetch = fetch
        self.size = size


@final
class ParkedFetch:
    """A fetch that waits. `cancel` when its connection is gone."""

    __slots__ = ("_awaited", "_finish", "_is_over", "_parameters", "_parking", "_size")

    def __init__(self, finish: Callable[[], None], parameters: FetchParameters, awaited: dict[Partition, AwaitedPartition]) -> None:
        self._finish = finish
        self._parameters = parameters
        self._awaited = awaited
        self._size = sum([one.size for one in awaited.values()])
        self._parking: Parking | None = None
        self._is_over = False

    @property
    def is_over(self) -> bool:
        """Whether the response was sent, or is not wanted any more."""
        return self._is_over

    def park(self, purgatory: Purgatory, deadline_ms: int) -> None:
        """Begin to wait; finishes at once when too many wait already."""
        self._parking = purgatory.park(self, self._awaited, deadline_ms)

    def include(self, partition: Partition, fetch: PartitionFetch) -> None:
        """Also wait for a partition of the session that was idle when the request arrived."""
        if not self._is_over and self._parking is not None and partition not in self._awaited:
            self._awaited[partition] = AwaitedPartition(fetch, 0)
            self._parking.add_key(partition)

    def cancel(self) -> None:
        """Nobody waits for the response any more."""
        if not self._is_over and self._parking is not None:
            self._is_over = True
            self._parking.cancel()

    def hurry(self) -> None:
        """Finish now, with what there is."""
        if not self._is_over and self._parking is not None:
            self._parking.cancel()
            self.expire()

    def try_complete(self, key: Hashable) -> bool:
        """`key`, one of the partitions, has changed: count what it has now."""
        assert isinstance(key, Partition)
        # What a follower asks for says how far it is. That may move a high watermark, which wakes whoever waits: this fetch too, in the
        # middle of being looked at or of having its response made.
        if self._is_over:
            return True
        awaited = self._awaited[key]
        fetch = awaited.fetch
        result = read_one(key, fetch, self._parameters, BYTES_ALL, True)
        if self._is_over:
            return True
        # Who deletes records waits until every follower knows it.
        is_to_delete = 0 <= fetch.log_start_offset < result.log_start_offset
        if result.error == 0 and result.diverging_epoch < 0 and not is_to_delete:
            size = min(result.size, fetch.bytes_max)
            self._size += size - awaited.size
            awaited.size = size
            if self._size < self._parameters.bytes_min:
                return False
        self._is_over = True
        self._finish()
        return True

    def expire(self) -> None:
        """The deadline has come: respond with what there is."""
        self._is_over = True
        self._finish()
