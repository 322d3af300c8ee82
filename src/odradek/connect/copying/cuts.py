"""Finds the offsets at which the tables of a transactional target add up to one commit of their database.

As in a SQL server's follower, only the records after the source's reported progress are ordered. All earlier ones precede any cut.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import Final, final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.changes.commits.commit_order import TRANSACTIONS_MAX, CommitOrder, Mark, Offsets
from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.client.history.ordered_topics import OrderedTopics
from odradek.client.history.source_topics import Listing, SourceTopics
from odradek.client.history.transaction_records import ValueDecoder
from odradek.serde.errors import RegistryError
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient

# With more unread records, a later horizon is considered.
BACKLOG_OFFSETS: Final = 10_000
# An order that has made no progress for this long may be waiting for records that will never come.
STALL_MS: Final = 1_000


@final
class Cuts:
    """`has_more` is whether the next call can make progress without a new record."""

    def __init__(self, topics: SourceTopics, registry: Callable[[], RegistryClient]) -> None:
        self.has_more = False
        self._topics, self._registry = topics, registry
        self._reader: OrderedTopics | None = None
        self._collections: Mapping[str, str] = {}
        # The order's `waiting_since`, when it got that value, and the order's newest timestamp then.
        self._stall: tuple[int, int, int] | None = None

    @property
    def covered(self) -> Mark | None:
        """The latest mark whose transactions the last cut includes."""
        return None if self._reader is None else self._reader.order.covered

    def obstacle(self, now_ms: int, wait_ms: int) -> str:
        """What the order has been waiting for, if for that long."""
        if self._reader is None or self._stall is None or now_ms - self._stall[1] < wait_ms:
            return ""
        return self._reader.order.obstacle()

    def reset(self) -> None:
        self._reader, self._stall, self.has_more = None, None, False

    def doubt(self) -> None:
        """The next cut will be after all records that exist now."""
        if self._reader is not None:
            self._reader.order.doubt()

    async def advance(self, collections: Mapping[str, str], transaction_topic: str, listing: Listing, mark: Mark) -> Offsets | None:
        """`collections` is by topic. Return the latest cut, if there is one."""
        if mark.complete_ms is None:
            self.reset()
            return None
        horizon_ms = mark.complete_ms - CLOCK_SKEW_MS
        reader = await self._choose_reader(collections, TopicPartition(transaction_topic, 0), listing, horizon_ms)
        order = reader.order
        order.expect(listing.ends, mark)
        unread = order.unread(listing.ends)
        reader.add(await self._topics.fetch(unread) if unread else [])
        reader.kept.clear()
        self.has_more = bool(order.unread(listing.ends)) or order.needs_listing
        if (waiting_since := order.waiting_since) is None:
            self._stall = None
        elif self._stall is None or self._stall[0] != waiting_since:
            self._stall = waiting_since, mark.time_ms, order.newest_ms
        return None if reader.unsettled_topics(horizon_ms) else order.cut

    async def _choose_reader(
        self, collections: Mapping[str, str], boundaries: TopicPartition, listing: Listing, horizon_ms: int
    ) -> OrderedTopics:
        reader = self._reader
        if reader is not None and (collections != self._collections or self._has_to_restart(reader.order, listing, horizon_ms)):
            reader = None
        if reader is not None and _count(reader.order.offsets, listing) <= BACKLOG_OFFSETS:
            return reader
        starts = await self._topics.offsets_after(list(collections), horizon_ms, listing)
        # An END record can be slightly older than its events.
        starts[boundaries] = (await self._topics.offsets_after([boundaries.topic], horizon_ms - CLOCK_SKEW_MS, listing)).get(boundaries, 0)
        if reader is None or _count(reader.order.offsets, listing) - _count(starts, listing) > BACKLOG_OFFSETS // 2:
            reader = OrderedTopics(collections, starts, boundaries, horizon_ms, self._decoder)
            self._reader, self._collections, self._stall = reader, collections, None
        return reader

    def _has_to_restart(self, order: CommitOrder, listing: Listing, horizon_ms: int) -> bool:
        if order.transaction_count > TRANSACTIONS_MAX or (order.gap_ms is not None and horizon_ms >= order.gap_ms):
            return True
        if any(listing.ends.get(partition, 0) < offset for partition, offset in order.offsets.items()):
            return True
        if self._stall is None or self.has_more:
            return False
        # Kafka has all that the source will write of the transactions before the horizon.
        return horizon_ms > self._stall[2] and listing.time_ms - self._stall[1] >= STALL_MS

    def _decoder(self, topic: str) -> ValueDecoder:
        reader = RecordReader(self._registry(), lambda codec: codec.decoder(), is_key=False)
        return ValueDecoder(partial(_decode, reader, topic), ValueError)


def _decode(reader: RecordReader[object], topic: str, data: bytes, _headers: object) -> object:
    try:
        return reader.read(topic, data, ())
    except RegistryError:
        raise
    except OdradekError as error:
        raise ValueError("the record is invalid") from error


def _count(offsets: Offsets, listing: Listing) -> int:
    return sum(max(listing.ends.get(partition, 0) - offset, 0) for partition, offset in offsets.items())
