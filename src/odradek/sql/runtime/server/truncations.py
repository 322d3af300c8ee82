"""Makes TRUNCATE and the rows of its transaction visible together.

Kafka cannot delete records in a transaction, so the old rows are deleted after the new ones are committed. To bridge that time, the
transaction also commits the table's new start as the offset of a group. A query whose end offset includes the new rows starts there.
The group is deleted after the records. If the server fails before that, the group keeps hiding the old rows, because Odradek's brokers keep
offsets while their topic exists. No later server finishes the deletion: a mere reader of the topic may be allowed to commit such offsets.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from typing import final

from odradek.client import ClientError, OffsetAndMetadata, Producer, TopicPartition
from odradek.client.admin.core.offset_calls import CommittedByPartition, FetchOffsets
from odradek.client.connection.requester import Deadline
from odradek.client.consumer.core.reading_plan import OffsetRange
from odradek.sql.runtime.server.services import Services


@final
class Truncations:
    """The methods raise ClientError. An offset's metadata is the topic's id and the end offset of the new rows."""

    def __init__(self, services: Services) -> None:
        self._services = services
        self._cluster = services.cluster

    async def record(
        self, producer: Producer, topic: str, starts: Mapping[TopicPartition, int], ends: Mapping[TopicPartition, int]
    ) -> None:
        """Call this in the producer's transaction, after it has written the new rows up to `ends`."""
        topic_id = (await self._cluster.topic_ids([topic])).get(topic, "")
        offsets = {partition: OffsetAndMetadata(start, f"{topic_id}:{ends[partition]}") for partition, start in starts.items()}
        await producer.send_offsets_to_transaction(offsets, self._group_id(topic))

    async def forget(self, topic: str, starts: Mapping[TopicPartition, int]) -> None:
        """Call this after the records before `starts` are deleted. A group that stays behind does no harm."""
        with suppress(ClientError):
            # A later TRUNCATE may have replaced the offsets.
            if {partition: committed.offset for partition, committed in (await self._committed(topic)).items()} == starts:
                await self._cluster.admin.delete_groups([self._group_id(topic)])

    async def without_old_rows(self, topic: str, ranges: Mapping[TopicPartition, OffsetRange]) -> Mapping[TopicPartition, OffsetRange]:
        """Call this after the end offsets were listed."""
        tables = self._services.state.catalog.sources.values()
        if not any(table.topic == topic and table.kind == "STREAM" and table.is_plain_table for table in tables):
            return ranges
        remaining = dict(ranges)
        for partition, committed in (await self._committed(topic)).items():
            offsets = ranges.get(partition)
            if offsets is None or committed.offset <= offsets.first:
                continue
            topic_id, _, end = committed.metadata.partition(":")
            has_new_rows = end.isdecimal() and offsets.until >= int(end)
            if has_new_rows and topic_id == (await self._cluster.topic_ids([topic])).get(topic, ""):
                remaining[partition] = OffsetRange(committed.offset, offsets.until)
        return remaining

    async def _committed(self, topic: str) -> CommittedByPartition:
        """The rows can be visible before the offsets are, so this waits for an open transaction."""
        deadline = Deadline.after(self._cluster.timeout_s)
        return (await self._cluster.admin.requester.ask(FetchOffsets(is_stable=True), [self._group_id(topic)], deadline)).single()

    def _group_id(self, topic: str) -> str:
        return f"{self._services.settings.topic_prefix}truncate_{topic}"
