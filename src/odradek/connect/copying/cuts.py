"""Finds the offsets at which the tables of a transactional target add up to one commit of their database.

As in a SQL server's follower, only the records after the source's reported progress are ordered. All earlier ones precede any cut.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial
from typing import final

from odradek.base.errors import OdradekError
from odradek.base.identifiers import TopicPartition
from odradek.changes.commits.commit_order import Mark, Offsets
from odradek.changes.commits.restarts import BACKLOG_OFFSETS, Restarts, skips_backlog, unread_count
from odradek.changes.commits.sequencer import CLOCK_SKEW_MS
from odradek.serde.errors import RegistryError
from odradek.serde.reader import RecordReader
from odradek.serde.registry_client import RegistryClient
from odradek.services.upstream.ordered_topics import OrderedTopics
from odradek.services.upstream.source_topics import Listing, SourceTopics
from odradek.services.upstream.transaction_records import ValueDecoder


@final
class Cuts:
    """`has_more` is whether the next call can make progress without a new record."""

    def __init__(self, topics: SourceTopics, registry: Callable[[], RegistryClient]) -> None:
        self.has_more = False
        self._topics, self._registry = topics, registry
        self._reader: OrderedTopics | None = None
        self._collections: Mapping[str, str] = {}
        self._restarts = Restarts()

    @property
    def covered(self) -> Mark | None:
        """The latest mark whose transactions the last cut includes."""
        return None if self._reader is None else self._reader.order.covered

    def obstacle(self, now_ms: int, wait_ms: int) -> str:
        """What the order has been waiting for, if for that long."""
        if self._reader is None or not self._restarts.has_waited(now_ms, wait_ms):
            return ""
        return self._reader.order.obstacle()

    def reset(self) -> None:
        self._reader, self.has_more = None, False
        self._restarts.reset()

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
        reader = await self._choose_reader(collections, TopicPartition(transaction_topic, 0), listing, horizon_ms, mark.latest_ms)
        order = reader.order
        order.expect(listing.ends, mark)
        unread = order.unread(listing.ends)
        reader.add(await self._topics.fetch(unread) if unread else [])
        reader.kept.clear()
        self.has_more = bool(order.unread(listing.ends)) or order.needs_listing
        self._restarts.note(order, mark.time_ms)
        return None if reader.unsettled_topics(horizon_ms) else order.cut

    async def _choose_reader(
        self, collections: Mapping[str, str], boundaries: TopicPartition, listing: Listing, horizon_ms: int, latest_ms: int | None
    ) -> OrderedTopics:
        reader = self._reader if collections == self._collections else None
        if reader is not None and self._restarts.is_due(reader.order, listing.ends, horizon_ms, listing.time_ms, has_more=self.has_more):
            reader = None
        if reader is not None and self._restarts.has_clock_stepped_back(reader.order, horizon_ms, latest_ms):
            reader = None
        if reader is not None and unread_count(reader.order.offsets, listing.ends) <= BACKLOG_OFFSETS:
            return reader
        starts = await self._topics.offsets_after(list(collections), horizon_ms, listing, latest_ms)
        # An END record can be slightly older than its events.
        boundary_starts = await self._topics.offsets_after([boundaries.topic], horizon_ms - CLOCK_SKEW_MS, listing, latest_ms)
        starts[boundaries] = boundary_starts.get(boundaries, 0)
        if reader is None or skips_backlog(reader.order.offsets, starts, listing.ends):
            reader = OrderedTopics(collections, starts, boundaries, horizon_ms, self._decoder)
            self._reader, self._collections = reader, collections
            self._restarts.reset()
        return reader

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
