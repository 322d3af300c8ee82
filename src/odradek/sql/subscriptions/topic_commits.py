"""Polls the topic of a view or a table, and reports its changes and the offsets at which they are whole commits."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, final

from odradek.base.identifiers import LATEST_TIMESTAMP
from odradek.client import ConsumerRecord, TopicPartition
from odradek.client.admin.admin_client import wall_clock_ms
from odradek.records.header import BatchHeader
from odradek.sql.catalog.model import Source
from odradek.sql.formats.spec import FormatSpec
from odradek.sql.reads.followed_rows import BATCH_ROWS, FollowedRows, OpenTopic
from odradek.sql.reads.push import IDLE_S
from odradek.sql.server.services import Services
from odradek.sql.subscriptions.commits import DatabaseCommits, FetchedOffsets, KafkaCommits
from odradek.sql.subscriptions.position import Offsets, has_reached
from odradek.sql.subscriptions.staged_changes import StagedChange
from odradek.sql.types.sql_types import Row
from odradek.sql.user_threads import UserThread

# A marker alone does not end a poll, so an open commit is polled for.
_OPEN_COMMIT_POLL_S: Final = 0.02


class HistoryLost(Exception):
    """Records were removed or replaced before they were read, so the topic has to be read again from its start."""


@final
class TopicCommits:
    """The methods raise HistoryLost, SqlError and ClientError. `thread` decodes the records."""

    def __init__(
        self,
        services: Services,
        source: Source,
        topic: OpenTopic,
        rows: FollowedRows,
        to_json: Callable[[Row], bytes],
        thread: UserThread,
    ) -> None:
        self._services = services
        self._source = source
        self._consumer = topic.consumer
        self._rows = rows
        self._to_json = to_json
        self._thread = thread
        self._partitions = sorted(topic.ends)
        self._fetched = FetchedOffsets(len(self._partitions))
        self._commits: KafkaCommits | DatabaseCommits = KafkaCommits(self._in_order(topic.ends))
        self._decode_boundary: Callable[..., Any]
        topic.history.on_batches = self._on_batches

    @property
    def floor(self) -> Offsets | None:
        """Until the first cut, the offsets that it will include."""
        return self._commits.floor

    async def follow_database(self) -> None:
        """Call this before the first poll. A table of CREATE SOURCE then uses the commits of its database, as a query does."""
        source, floor = self._source, self._commits.floor
        if source.upstream is None or len(self._partitions) > 1:
            return
        assert floor is not None
        database = self._services.state.catalog.databases[source.upstream.database]
        boundaries = await self._services.cluster.partitions([database.transaction_topic])
        since_ms = wall_clock_ms() - 2 * database.staleness_limit_ms
        self._commits = DatabaseCommits(floor, source.upstream.collection, since_ms)
        self._decode_boundary = self._services.formats.part_reader(FormatSpec(source.value_format.name), database.transaction_topic, False)
        starts = await self._consumer.offsets_at(since_ms, boundaries)
        await self._consumer.assign([*self._partitions, *boundaries])
        for partition, offset in starts.items():
            self._consumer.seek(partition, offset)

    def _in_order(self, offsets: dict[TopicPartition, int]) -> Offsets:
        return tuple(offsets.get(partition, 0) for partition in self._partitions)

    def _on_batches(self, partition: TopicPartition, headers: Sequence[BatchHeader]) -> None:
        if partition.topic != self._source.topic:
            return
        self._fetched.on_batches(partition.partition, headers)
        if isinstance(self._commits, KafkaCommits):
            self._commits.on_batches(partition.partition, headers)

    async def poll(self, *, is_urgent: bool) -> list[StagedChange]:
        """Return the next changes, or none after a second at most."""
        timeout_s = _OPEN_COMMIT_POLL_S if is_urgent or self._commits.is_waiting else IDLE_S
        records = await self._consumer.get_many(BATCH_ROWS, timeout_s=timeout_s)
        changes: list[StagedChange | None] = []
        await self._thread.in_slices(lambda chunk: changes.extend(map(self._decode, chunk)), records, lambda: None)
        return [change for change in changes if change is not None]

    def _decode(self, record: ConsumerRecord) -> StagedChange | None:
        commits = self._commits
        if record.topic != self._source.topic:
            assert isinstance(commits, DatabaseCommits)
            if record.value is not None:
                commits.on_boundary(self._decode_boundary(record.value, record.headers)[1])
            return None
        change = self._rows.evaluate(record)
        if change is None:
            return None
        if isinstance(commits, DatabaseCommits):
            commits.on_event(record.offset, record.timestamp_ms, self._rows.last_event)
        row = change[1]
        return StagedChange(record.partition, record.offset, change, None if row is None else self._to_json(row))

    async def take_cuts(self) -> list[Offsets]:
        """Return the ends of the commits that the changes so far have completed."""
        commits, fetched = self._commits, self._fetched
        positions = self._in_order(self._consumer.positions())
        fetched.on_positions(positions)
        if isinstance(commits, KafkaCommits) and commits.needs_watermarks(positions):
            commits.on_watermarks(positions, self._in_order(await self._services.cluster.end_offsets(self._partitions)))
        while fetched.has_gap and commits.floor is not None and has_reached(positions, commits.floor):
            # The record that replaced a compacted one was committed before this request.
            fetched.has_gap = False
            commits.floor = self._in_order(await self._consumer.offsets_at(LATEST_TIMESTAMP, self._partitions))
        if fetched.has_repeated or (fetched.has_gap and commits.floor is None):
            raise HistoryLost
        return commits.take_cuts(positions)
