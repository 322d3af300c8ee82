"""Fetches the newest records of some tables and of their transaction topic, and gives them to a `CommitOrder`.

It keeps the fetched batches until the tables have applied them. So a record is fetched once, and compaction cannot remove it in between.
"""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from itertools import chain
from typing import Final

from odradek.base.identifiers import TopicPartition
from odradek.changes.commits.commit_order import CommitOrder, Offsets
from odradek.changes.transactions import ALL_TOPICS, is_unsettled
from odradek.client.consumer.partition_reader import ReadBatches
from odradek.services.upstream.source_topics import has_gaps, next_offset_of, record_lists
from odradek.services.upstream.transaction_records import Boundaries, EventOrigins, ValueDecoder

KEPT_BYTES_MAX: Final = 32 << 20
_RECORDS_PER_LIST: Final = 8_192


class OrderedTopics:
    """One thread at a time may use it. `collections` is by topic. See `CommitOrder` for the other arguments."""

    def __init__(
        self,
        collections: Mapping[str, str],
        starts: Offsets,
        boundaries: TopicPartition,
        horizon_ms: int,
        decoder_of: Callable[[str], ValueDecoder],
    ) -> None:
        self.order = CommitOrder(starts, boundaries, horizon_ms)
        self.kept: defaultdict[TopicPartition, deque[ReadBatches]] = defaultdict(deque)
        self._decoder_of = decoder_of
        self._collections = collections
        self._origins: dict[str, EventOrigins] = {}
        self._steps = {collection: self.order.steps[topic] for topic, collection in collections.items()}
        self._boundaries: Boundaries | None = None

    def add(self, reads: Sequence[ReadBatches]) -> None:
        """Decode the fetches, and advance the order. Raises the errors of a registry that is unavailable."""
        for read in reads:
            if read.partition.topic in self._collections:
                self._add_events(read)
            else:
                self._add_boundaries(read)
        self.order.advance()
        if sum(len(read.fetched.batches) for kept in self.kept.values() for read in kept) > KEPT_BYTES_MAX:
            self.kept.clear()

    def _add_events(self, read: ReadBatches) -> None:
        topic = read.partition.topic
        if topic not in self._origins:
            self._origins[topic] = EventOrigins(self._decoder_of(topic))
        events = self._origins[topic].events(chain.from_iterable(record_lists(read, _RECORDS_PER_LIST)))
        self.order.add_events(read.partition, events, next_offset_of(read), has_gaps=has_gaps(read))
        self.kept[read.partition].append(read)

    def _add_boundaries(self, read: ReadBatches) -> None:
        if self._boundaries is None:
            self._boundaries = Boundaries(self._decoder_of(read.partition.topic))
        boundaries, last_commits = self._boundaries.read(chain.from_iterable(record_lists(read, _RECORDS_PER_LIST)), self._steps)
        self.order.add_boundaries(boundaries, next_offset_of(read), last_commits)

    def unsettled_topics(self, horizon_ms: int) -> set[str]:
        """The topics that an END record after the horizon lists as unsettled.

        In data format 8, an END record can precede the catalog's record about a row that its transaction lacks. In later formats,
        the catalog changes first. So ALL_TOPICS is ignored, with which the tables in repair would hold back all others.
        """
        if self._boundaries is None:
            return set()
        texts = {text: time_ms for text, time_ms in self._boundaries.unsettled_ms.items() if time_ms > horizon_ms and text != ALL_TOPICS}
        self._boundaries.unsettled_ms = texts
        return {topic for text in texts for topic in self._collections if is_unsettled(text, [topic])}

    def forget_applied(self, cut: Offsets) -> None:
        for partition, kept in list(self.kept.items()):
            while kept and next_offset_of(kept[0]) <= cut[partition]:
                kept.popleft()
            if not kept:
                del self.kept[partition]
