"""Looks up what `core.completeness` needs to know of a topic that is read as a table."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import aclosing
from typing import Final, final

from odradek.base.identifiers import EARLIEST_TIMESTAMP, TopicPartition
from odradek.client.admin.admin_client import AdminClient
from odradek.client.consumer.core.fetch_calls import IsolationLevel
from odradek.client.consumer.core.reading_plan import OffsetRange, ReadingPlan
from odradek.client.consumer.partition_reader import PartitionReader
from odradek.client.errors import ClientError
from odradek.records.batch import iterate_batches
from odradek.services.core.completeness import SETTING_NAMES, Cause, Retention
from odradek.services.upstream.source_watch import SourceWatch

_TIMEOUT_S: Final = 30.0


@final
class TableTopic:
    """The methods raise ClientError if the cluster is unavailable."""

    def __init__(self, admin: AdminClient, name: str, *, follows_progress: bool = False, checks_source: bool = True) -> None:
        """With `follows_progress`, the source's warning also covers snapshots, short repairs and staleness.

        A caller that follows the source's catalog itself disables `checks_source`.
        """
        self.retention = Retention()
        self._admin, self._name = admin, name
        self._may_describe, self._checks_source = True, checks_source
        self._source = SourceWatch(admin, name, follows_progress=follows_progress)
        # Set while the topic's source reports that it differs from its table.
        self.source_warning = ""

    async def refresh(self) -> None:
        """Update `retention` and `source_warning`. A reader needs no permission for either, and a denied request is not repeated."""
        await self._refresh_retention()
        if self._checks_source:
            self.source_warning = await self._source.warning()

    def warnings(self, log_start: int = 0) -> list[str]:
        """Why a reader that starts at `log_start` may not get the whole table."""
        return list(self.causes_by_warning(log_start))

    def causes_by_warning(self, log_start: int) -> dict[str, Cause | None]:
        """The `warnings` with their causes. That of the source has none."""
        causes: dict[str, Cause | None] = {cause.message(self._name): cause for cause in self.retention.causes(log_start)}
        if self.source_warning:
            causes[self.source_warning] = None
        return {text: causes[text] for text in sorted(causes)}

    async def _refresh_retention(self) -> None:
        if not self._may_describe:
            return
        try:
            settings = (await self._admin.topic_settings([self._name], SETTING_NAMES)).single()
        except ClientError as error:
            if error.retriable:
                raise
            self._may_describe = False
        else:
            self.retention = Retention.of({name: one.value for name, one in settings.items()})

    async def warnings_for_new_reader(self, partitions: Collection[TopicPartition]) -> dict[str, Cause | None]:
        """Why these partitions cannot give the whole table to a reader that starts now."""
        await self.refresh()
        starts = (await self._admin.offsets_at(partitions, EARLIEST_TIMESTAMP, timeout_s=_TIMEOUT_S)).all()
        return self.causes_by_warning(max(starts.values(), default=0))

    async def was_compacted(self, partition: TopicPartition, offsets: range) -> bool:
        """Whether compaction has removed records of the batches with these offsets. The scan ends at the first such batch."""
        if not offsets:
            return False
        plan = ReadingPlan({partition: OffsetRange(offsets.start, offsets.stop)})
        async with aclosing(PartitionReader(self._admin.requester, _TIMEOUT_S, IsolationLevel.READ_UNCOMMITTED).read(plan)) as fetches:
            async for read in fetches:
                expected = read.wanted.first
                for _, header in iterate_batches(read.fetched.batches):
                    if expected < offsets.stop and (header.base_offset > expected or header.record_count <= header.last_offset_delta):
                        return True
                    expected = header.next_offset()
                if expected < min(read.fetched.next_offset, offsets.stop):
                    return True
        return False
