"""Polls the topic of a view or of a table without a version, and reports its changes and the ends of its Kafka transactions."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final, final

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import ConsumerRecord, TopicPartition
from odradek.records.header import BatchHeader
from odradek.sql.faults import Finding
from odradek.sql.runtime.followed.table_log import HistoryLost
from odradek.sql.runtime.server.cluster import Cluster
from odradek.sql.serving.reads.followers.followed_rows import BATCH_ROWS, OpenTopic
from odradek.sql.serving.reads.followers.published_rows import PublishedRows
from odradek.sql.serving.reads.push import IDLE_S
from odradek.sql.serving.subscriptions.commits import FetchedOffsets, KafkaCommits
from odradek.sql.serving.subscriptions.position import Offsets, has_reached
from odradek.sql.serving.subscriptions.staged_changes import ChangeDecoder, StagedChange

# A marker alone does not end a poll, so an open commit is polled for.
_OPEN_COMMIT_POLL_S: Final = 0.02
# The more records a poll of the history has, the fewer of them have to be decoded.
_HISTORY_RECORDS: Final = 20_000


@final
class TopicCommits:
    """The methods raise HistoryLost, SqlError and ClientError.

    It starts with the `published` rows, if any. With `skips_replaced`, the first cut needs only the last record of each key.
    """

    def __init__(
        self,
        cluster: Cluster,
        topic: OpenTopic,
        decoder: ChangeDecoder,
        findings: Sequence[Finding],
        published: PublishedRows | None,
        *,
        skips_replaced: bool,
    ) -> None:
        self._cluster = cluster
        self._consumer = topic.consumer
        self._decoder = decoder
        self._findings = findings
        self._partitions = sorted(topic.ends)
        self._skips_replaced = skips_replaced
        self._published_pages = None if published is None else published.pages
        self._fetched = FetchedOffsets((0,) * len(self._partitions) if published is None else published.ends)
        floor = self._in_order(topic.ends)
        if published is not None:
            floor = tuple(map(max, floor, published.floor))
            for partition, end in zip(self._partitions, published.ends, strict=True):
                self._consumer.seek(partition, end)
        self._commits = KafkaCommits(floor)
        topic.history.on_batches = self._on_batches

    @property
    def floor(self) -> Offsets | None:
        """Until the first cut, the offsets that it will include."""
        return self._commits.floor

    def findings(self) -> list[Finding]:
        return list(self._findings)

    def _in_order(self, offsets: dict[TopicPartition, int]) -> Offsets:
        return tuple(offsets.get(partition, 0) for partition in self._partitions)

    def _on_batches(self, partition: TopicPartition, headers: Sequence[BatchHeader]) -> None:
        self._fetched.on_batches(partition.partition, headers)
        self._commits.on_batches(partition.partition, headers)

    async def poll(self, *, is_urgent: bool) -> list[StagedChange]:
        """Return the next changes, or none after a second at most."""
        if self._published_pages is not None:
            if (page := next(self._published_pages, None)) is not None:
                return await self._decoder.decode(page)
            self._published_pages = None
        if self._skips_replaced and (floor := self.floor) is not None:
            records = await self._consumer.get_many(_HISTORY_RECORDS, timeout_s=_OPEN_COMMIT_POLL_S)
            return await self._decoder.decode(_without_replaced(records, floor))
        timeout_s = _OPEN_COMMIT_POLL_S if is_urgent or self._commits.is_waiting else IDLE_S
        return await self._decoder.decode(await self._consumer.get_many(BATCH_ROWS, timeout_s=timeout_s))

    async def take_cuts(self) -> list[Offsets]:
        """Return the ends of the commits that the changes so far have completed."""
        if self._published_pages is not None:
            return []
        commits, fetched = self._commits, self._fetched
        positions = self._in_order(self._consumer.positions())
        fetched.on_positions(positions)
        if commits.needs_watermarks(positions):
            commits.on_watermarks(positions, self._in_order(await self._cluster.end_offsets(self._partitions)))
        while fetched.has_gap and commits.floor is not None and has_reached(positions, commits.floor):
            # The record that replaced a compacted one was committed before this request.
            fetched.has_gap = False
            commits.floor = self._in_order(await self._consumer.offsets_at(LATEST_TIMESTAMP, self._partitions))
        if fetched.has_repeated or (fetched.has_gap and commits.floor is None):
            raise HistoryLost("records were removed or replaced before they were read")
        return commits.take_cuts(positions)


def _without_replaced(records: Sequence[ConsumerRecord], ends: Offsets) -> list[ConsumerRecord]:
    """Omit each record that a later one before `ends` replaces."""
    last_offsets = {(record.partition, record.key): record.offset for record in records if record.offset < ends[record.partition]}
    return [record for record in records if record.offset >= last_offsets.get((record.partition, record.key), 0)]
